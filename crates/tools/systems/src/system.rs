//! What shared code knows about a system.

use milepost_positions::rules::Rule;
use milepost_positions::{Adapter, Address, Problem, Reader};

use crate::{Context, SYSTEMS};

/// An adapter, or why the settings allow none.
pub type Opened = Result<Box<dyn Adapter>, Problem>;

/// How the readers of a system get other positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moves {
    /// By `group reset`. The words name its targets for people, each between backticks.
    Reset(&'static str),
    /// As `Reset`. The system only stores the positions for their reader, so `group delete-offsets` and `group copy` work too.
    Stored(&'static str),
    /// The positions are offsets of a Kafka cluster. milepost only reads them, and `group copy` writes them into a group.
    Copy,
}

/// A system.
#[derive(Debug)]
pub struct System {
    /// Its name in JSON and labels, and the first word of its settings in a profile.
    pub name: &'static str,
    /// The schemes of its addresses.
    pub schemes: &'static [&'static str],
    /// The parts of the path of a reader, in upper case. Empty if an address is the path of a file.
    pub path: &'static [&'static str],
    /// Whether an address may have a user. Elsewhere, people put tokens there.
    pub has_user: bool,
    /// The options of an address. None of them is secret.
    pub options: &'static [&'static str],
    /// The settings in a profile, without the name of the system and its dot.
    pub settings: &'static [&'static str],
    /// Its rules, the shared ones included.
    pub rules: &'static [Rule],
    /// What is wrong with a reader apart from its positions, in a few words for a table.
    pub trouble: fn(&Reader) -> Option<String>,
    /// How its readers move.
    pub moves: Moves,
    /// Makes an adapter for an address that [`System::check`] accepts. It reads settings and files, but connects to nothing.
    pub open: fn(&Address, &Context) -> Opened,
}

impl System {
    /// The system of a text that begins with a known scheme.
    #[must_use]
    pub fn of_text(text: &str) -> Option<&'static Self> {
        Self::of_scheme(&Address::scheme_of(text)?)
    }

    fn of_scheme(scheme: &str) -> Option<&'static Self> {
        SYSTEMS.iter().copied().find(|system| system.schemes.contains(&scheme))
    }

    /// The system of an address.
    ///
    /// # Errors
    /// If this build has none, or the address is not valid for it.
    pub fn of(address: &Address) -> Result<&'static Self, Problem> {
        let system = Self::of_scheme(&address.scheme).ok_or_else(|| {
            let known: Vec<&str> = SYSTEMS.iter().flat_map(|system| system.schemes).copied().collect();
            Problem::invalid(format!("unknown scheme {}://; use one of {}", address.scheme, known.join(", ")))
        })?;
        system.check(address).map(|()| system)
    }

    /// Gives an address the usual name of its scheme, so that snapshots and histories know it under both.
    #[must_use]
    pub fn normalised(&self, address: Address) -> Address {
        let is_plain = |scheme: &str| !scheme.contains('+');
        match self.schemes.iter().find(|scheme| is_plain(scheme) && is_plain(&address.scheme)) {
            Some(scheme) => Address { scheme: (*scheme).to_owned(), ..address },
            None => address,
        }
    }

    /// The form of the address of a reader.
    #[must_use]
    pub fn form(&self, scheme: &str) -> String {
        match self.path {
            [] => format!("{scheme}:///PATH"),
            path => format!("{scheme}://HOST/{}", path.join("/")),
        }
    }

    /// Whether an address names one reader, and not all below it.
    #[must_use]
    pub fn names_one(&self, address: &Address) -> bool {
        address.path.len() >= self.path.len()
    }

    /// Refuses what the system does not know. The error repeats no value, because it may be a secret.
    ///
    /// # Errors
    /// The first wrong part.
    pub fn check(&self, address: &Address) -> Result<(), Problem> {
        let invalid =
            |why: String| Err(Problem::invalid(format!("invalid {}:// address: {why}", address.scheme)));
        let form = self.form(&address.scheme);
        if address.user.is_some() && !self.has_user {
            return invalid(
                "it has a user or a token; put the login into a profile, or into the system's usual variable"
                    .to_owned(),
            );
        }
        if let Some(name) = address.options.keys().find(|name| !self.options.contains(&name.as_str())) {
            return invalid(match self.options {
                [] => format!("unknown option {name:?}; this system has none"),
                known => format!("unknown option {name:?}; use {}", known.join(", ")),
            });
        }
        if !self.path.is_empty() && address.path.len() > self.path.len() {
            return invalid(format!("the path is too long; expected {form}, with %2F for a slash in a name"));
        }
        Ok(())
    }
}
