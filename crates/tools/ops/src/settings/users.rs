//! The file with the people who may log in to the page.

use std::collections::BTreeMap;
use std::path::Path;

use super::{properties, read, resolved};
use crate::Error;

const PROVIDERS: &str = "config.providers";
/// How the hashes of `htpasswd` begin: bcrypt, MD5, SHA-256, SHA-512 and SHA-1. Only bcrypt is usable, but
/// none may count as a password.
const HASH_PREFIXES: [&str; 8] = ["$2a$", "$2b$", "$2x$", "$2y$", "$apr1$", "$5$", "$6$", "{SHA}"];

/// What the file has for a person. It has no `Debug`, because it is a secret.
pub enum Password {
    /// The password itself.
    Plain(String),
    /// A hash of the password.
    Hashed(String),
}

/// Reads a file with a line NAME=PASSWORD or NAME:HASH for each person, and resolves its placeholders.
pub fn users(path: &Path) -> Result<BTreeMap<String, Password>, Error> {
    let invalid = |why: String| Error::Usage(format!("{}: {why}", path.display()));
    let mut lines = milepost_properties::properties::parse(&read(path)?, htpasswd_line).map_err(invalid)?;
    properties::trim_values(&mut lines);

    // The lines that declare providers are no users, or anybody could log in with them.
    let is_user = |name: &str| name != PROVIDERS && !name.starts_with(&format!("{PROVIDERS}."));
    if let Some((name, _)) = lines.iter().find(|(name, value)| is_user(name) && is_quoted(value)) {
        return Err(invalid(format!("the quotes would be part of the password of {name:?}; remove them")));
    }

    let passwords = resolved(lines, is_user)?;
    if passwords.is_empty() {
        return Err(invalid("expected a line NAME=PASSWORD for each person".to_owned()));
    }

    let mut users = BTreeMap::new();
    for (name, value) in passwords {
        // Such a line may be a password that was pasted alone, so the message does not repeat it.
        if value.is_empty() {
            return Err(invalid(
                "expected a line NAME=PASSWORD for each person; remove any other line, such as [hashed]"
                    .to_owned(),
            ));
        }
        let password = if is_hash(&value) { Password::Hashed(value) } else { Password::Plain(value) };
        users.insert(name, password);
    }
    Ok(users)
}

fn is_hash(value: &str) -> bool {
    HASH_PREFIXES.iter().any(|prefix| value.starts_with(prefix))
}

fn is_quoted(value: &str) -> bool {
    value.len() > 1 && ['"', '\''].into_iter().any(|quote| value.starts_with(quote) && value.ends_with(quote))
}

/// Returns the name and the hash in a line of the form NAME:HASH. `htpasswd` escapes nothing, so a space or a
/// backslash is a part of the name.
fn htpasswd_line(line: &str) -> Option<(String, String)> {
    let (name, hash) = line.split_once(':')?;
    if name.contains('=') || !is_hash(hash) {
        return None;
    }
    Some((name.trim().to_owned(), hash.trim().to_owned()))
}
