//! Roles: who may look, see records and move, by pattern of groups.

use std::collections::BTreeMap;
use std::path::Path;

use milepost_ops::{Error, settings};
use serde::Deserialize;

use crate::model::{Key, WatchedCluster};
use crate::patterns::{Names, Patterns};

/// What a person does with a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    Look,
    SeeRecords,
    /// Plan, apply and acknowledge.
    Move,
}

/// From where a change may take its positions. The limit matters because a target can name another group or a
/// snapshot, and because the page would show the records of a new topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Any topic, group or snapshot.
    Everything,
    /// Only the reader's own topics and past.
    Limited,
}

/// What limits a person, whatever their roles are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// The page needs its token for records and changes, and the person has not shown it.
    Token,
    /// A proxy or a file lets people in, and no file of roles says who of them may see records.
    Roles,
}

impl Lack {
    fn forbids(self, act: Act) -> bool {
        match self {
            Self::Token => act != Act::Look,
            Self::Roles => act == Act::SeeRecords,
        }
    }

    /// Says what the person cannot do, and what would help.
    pub(crate) const fn explanation(self) -> &'static str {
        match self {
            Self::Token => {
                "records and changes need the token of this web UI; open the address that it printed at its start"
            }
            Self::Roles => {
                "only a role lets you see records; the owner of this web UI can start it with --roles"
            }
        }
    }
}

/// The file of roles.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Roles {
    /// The readers at which people may look if they have no role, or a role without its own `look`. The
    /// default is all readers, or none if a role limits `look`.
    look: Option<Patterns>,
    #[serde(default)]
    roles: BTreeMap<String, Role>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Role {
    #[serde(default, deserialize_with = "Patterns::deserialize_people")]
    users: Patterns,
    /// The groups of people that the proxy names.
    #[serde(default, deserialize_with = "Patterns::deserialize_people")]
    user_groups: Patterns,
    #[serde(default = "Patterns::all")]
    clusters: Patterns,
    /// The readers at which the role may look. The next two fields name those whose records it may see, and
    /// those that it may move.
    look: Option<Patterns>,
    #[serde(default)]
    records: Patterns,
    #[serde(default, rename = "move")]
    moves: Patterns,
}

impl Roles {
    /// Reads and checks the file of `--roles`.
    ///
    /// # Errors
    /// If the file cannot be read, or is invalid.
    pub fn read(path: &Path, clusters: &[WatchedCluster]) -> Result<Self, Error> {
        let mut roles: Self = settings::toml_file(path)?;
        for (name, role) in &roles.roles {
            let invalid = |why: String| Error::Usage(format!("{}: the role {name:?}: {why}", path.display()));
            if role.users.is_empty() && role.user_groups.is_empty() {
                let why = r#"nobody has it; name people in users or user_groups, or write "*" for everybody"#;
                return Err(invalid(why.to_owned()));
            }
            role.clusters.check_clusters(clusters).map_err(invalid)?;
        }

        // Otherwise, a person would see more after losing their role.
        if roles.look.is_none() && roles.roles.values().any(Role::limits_looking) {
            roles.look = Some(Patterns::default());
        }
        Ok(roles)
    }

    /// Whether the `look` at the top of the file covers these readers.
    fn may_look_by_default(&self, readers: Names<'_>) -> bool {
        self.look.as_ref().is_none_or(|look| look.covers(readers))
    }

    /// Whether one role allows an act with these readers.
    fn role_allows(&self, role: &Role, act: Act, cluster: &str, readers: Names<'_>) -> bool {
        // Whom a role must not see, it must not read or move either.
        if role.look.as_ref().is_some_and(|look| look.excludes_any(readers)) {
            return false;
        }

        let applies_to_cluster = role.clusters.matches(cluster);
        let grants = |granted: &Patterns| applies_to_cluster && granted.covers(readers);
        match act {
            Act::Look => {
                let may_look = match &role.look {
                    Some(look) => grants(look),
                    None => self.may_look_by_default(readers),
                };
                // The right to see a reader's records, or to move the reader, includes the right to view the
                // reader.
                may_look || grants(&role.records) || grants(&role.moves)
            }
            Act::SeeRecords => grants(&role.records),
            Act::Move => grants(&role.moves),
        }
    }
}

impl Role {
    fn limits_looking(&self) -> bool {
        self.look.as_ref().is_some_and(|look| !look.is_all() || !self.clusters.is_all())
    }

    /// Whether a person has the role. An exclusion of their name or of any of their groups wins.
    fn is_given_to(&self, user: Option<&str>, user_groups: &[&str]) -> bool {
        let is_excluded = user.is_some_and(|user| self.users.excludes_any(Names::One(user)))
            || user_groups.iter().any(|group| self.user_groups.excludes_any(Names::One(group)));
        let is_named = user.is_some_and(|user| self.users.matches(user))
            || user_groups.iter().any(|group| self.user_groups.matches(group));
        is_named && !is_excluded
    }
}

/// What one person may do.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights<'a> {
    /// The file of roles. It is `None` on a page without roles, where only `lack` limits people.
    roles: Option<&'a Roles>,
    /// The roles that the person has, with their names.
    own_roles: Vec<(&'a str, &'a Role)>,
    pub(crate) lack: Option<Lack>,
}

impl<'a> Rights<'a> {
    /// Finds the roles of a person by their name, and by the groups of people in which a proxy says that they
    /// are.
    pub(crate) fn new(roles: Option<&'a Roles>, user: Option<&str>, user_groups: &[&str]) -> Self {
        let Some(file) = roles else { return Self::default() };

        let mut own_roles = Vec::new();
        for (name, role) in &file.roles {
            if role.is_given_to(user, user_groups) {
                own_roles.push((name.as_str(), role));
            }
        }
        Self { roles, own_roles, lack: None }
    }

    /// Returns the names of the person's roles with commas between them, or `None` on a page without roles.
    pub(crate) fn role_names(&self) -> Option<String> {
        let names: Vec<&str> = self.own_roles.iter().map(|(name, _)| *name).collect();
        self.roles.is_some().then(|| names.join(","))
    }

    /// Whether the person may do this with a reader. `None` stands for all readers of the cluster, and for
    /// the cluster itself.
    pub(crate) fn allows(&self, act: Act, cluster: &str, reader: Option<&str>) -> bool {
        self.allows_names(act, cluster, reader.into())
    }

    /// Whether the person may do this with each reader that the patterns can match.
    pub(crate) fn allows_matching(&self, act: Act, cluster: &str, readers: &Patterns) -> bool {
        readers.parts().into_iter().all(|part| self.allows_names(act, cluster, part))
    }

    fn allows_names(&self, act: Act, cluster: &str, readers: Names<'_>) -> bool {
        if self.lack.is_some_and(|lack| lack.forbids(act)) {
            return false;
        }
        let Some(roles) = self.roles else { return true };
        if self.own_roles.is_empty() {
            return act == Act::Look && roles.may_look_by_default(readers);
        }
        self.own_roles.iter().any(|(_, role)| roles.role_allows(role, act, cluster, readers))
    }

    /// Like [`Rights::allows`] for a name that a request has, with the reason for a refusal.
    pub(crate) fn require(
        &self,
        act: Act,
        cluster: &WatchedCluster,
        name: Option<&str>,
    ) -> Result<(), String> {
        // A path that is too short for one reader stands for all readers below it, and so needs the right for
        // the whole cluster.
        let single_reader =
            name.filter(|name| cluster.is_kafka() || name.split('/').count() >= cluster.depth);
        if self.allows(act, &cluster.name, single_reader) {
            return Ok(());
        }
        if let Some(lack) = self.lack
            && lack.forbids(act)
        {
            return Err(lack.explanation().to_owned());
        }

        let what = match act {
            Act::Look => "look at",
            Act::SeeRecords => "see the records of",
            Act::Move => "change",
        };
        let whom = name.map_or_else(|| "all readers".to_owned(), |name| format!("{name:?}"));
        Err(format!(
            "no role lets you {what} {whom} in {}; ask the owner of this web UI for one",
            cluster.name
        ))
    }

    /// Whether the person may move any reader at all.
    pub(crate) fn may_move_any(&self) -> bool {
        if self.lack.is_some_and(|lack| lack.forbids(Act::Move)) {
            return false;
        }
        self.roles.is_none() || self.own_roles.iter().any(|(_, role)| !role.moves.is_empty())
    }

    /// Whether a first offset of this group in a topic could show that topic to somebody who may not see it.
    /// That depends on the roles of all people, and not on who makes the change.
    pub(crate) fn would_open_new_topic(&self, key: &Key) -> bool {
        let Some(file) = self.roles else { return false };
        file.roles.values().any(|role| {
            let shows = |readers| file.role_allows(role, Act::SeeRecords, &key.cluster, readers);
            shows(Names::One(&key.name)) && !shows(Names::All)
        })
    }

    /// Returns the reach of the person's changes in a cluster. It is unlimited only if no change could show
    /// them something forbidden.
    pub(crate) fn reach<'p>(
        &self,
        cluster: &str,
        mut clusters: impl Iterator<Item = &'p WatchedCluster>,
    ) -> Reach {
        if !self.allows(Act::Move, cluster, None) {
            return Reach::Limited;
        }

        // A person who may see the records of only some groups could give one of those groups any topic, and
        // then read that topic.
        let may_see_some_records = self.own_roles.iter().any(|(_, role)| !role.records.is_empty());
        if may_see_some_records && !self.allows(Act::SeeRecords, cluster, None) {
            return Reach::Limited;
        }

        // A snapshot can have the offsets of any reader in any cluster.
        if !clusters.all(|cluster| self.allows(Act::Look, &cluster.name, None)) {
            return Reach::Limited;
        }
        Reach::Everything
    }
}
