//! The file with the people who may log in to the page.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Properties, properties, read, resolved};
use crate::Error;

const PROVIDERS: &str = "config.providers";
/// The passwords below a line with this word are hashes. A mark within the value would change the meaning of
/// a password that happens to have it.
const HASHED: &str = "[hashed]";

/// What the file has for a person. It has no `Debug`, because it is a secret.
pub enum Password {
    /// The password itself.
    Plain(String),
    /// A hash of the password.
    Hashed(String),
}

/// Reads a file with a line NAME=PASSWORD for each person, and resolves its placeholders.
pub fn users(path: &Path) -> Result<BTreeMap<String, Password>, Error> {
    let invalid = |why: String| Error::Usage(format!("{}: {why}", path.display()));
    let text = read(path)?;
    let mut lines = properties::parse(&text).map_err(invalid)?;

    // A line that has only `[hashed]` parses as a setting without a value.
    let mut hashed = Properties::new();
    if lines.get(HASHED).is_some_and(String::is_empty) {
        let sections = parse_sections(&text).map_err(invalid)?;
        lines = sections.plain;
        hashed = sections.hashed;
        lines.extend(hashed.clone());
        properties::trim_values(&mut lines);
    }

    // The lines that declare providers are no users, or anybody could log in with them.
    let is_user = |name: &str| name != PROVIDERS && !name.starts_with(&format!("{PROVIDERS}."));
    let passwords = resolved(lines, is_user)?;
    if passwords.is_empty() || passwords.values().any(String::is_empty) {
        return Err(invalid("expected a line NAME=PASSWORD for each person".to_owned()));
    }

    let mut users = BTreeMap::new();
    for (name, value) in passwords {
        let password =
            if hashed.contains_key(&name) { Password::Hashed(value) } else { Password::Plain(value) };
        users.insert(name, password);
    }
    Ok(users)
}

/// The lines of a file above and below `[hashed]`, by name.
struct Sections {
    plain: Properties,
    hashed: Properties,
}

/// Parses a file with a line `[hashed]`. Below that line, it also accepts the lines that `htpasswd` writes.
fn parse_sections(text: &str) -> Result<Sections, String> {
    let lines: Vec<&str> = text.lines().flat_map(|line| line.split('\r')).collect();
    let mark = lines.iter().position(|line| line.trim() == HASHED).unwrap_or(lines.len());
    let above = lines[..mark].join("\n");
    let below = lines.get(mark + 1..).unwrap_or_default().join("\n");

    let hashed = milepost_properties::properties::parse(&below, htpasswd_line)?;
    let plain = milepost_properties::properties::parse(&above, |_| None)?;
    if hashed.is_empty() {
        return Err(format!("expected {HASHED} alone on its line, and a line NAME:HASH below it"));
    }
    Ok(Sections { plain, hashed })
}

/// Returns the name and the hash in a line of the form NAME:$HASH. `htpasswd` escapes nothing, so a space or
/// a backslash is a part of the name.
fn htpasswd_line(line: &str) -> Option<(String, String)> {
    let (name, hash) = line.split_once(':')?;
    if !hash.starts_with('$') {
        return None;
    }
    Some((name.trim().to_owned(), hash.trim().to_owned()))
}
