//! libpq's file with passwords, `~/.pgpass`. Each line is `HOST:PORT:DATABASE:USER:PASSWORD`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

use milepost_properties::input;

use crate::host::Host;

/// The permissions of the group and of others.
const SHARED: u32 = 0o077;

/// The password in the first line that fits.
///
/// # Errors
/// Why the file is ignored. A login may succeed without it.
pub(crate) fn find(file: &Path, host: &Host, database: &str, user: &str) -> Result<Option<String>, String> {
    let ignored =
        |why: &dyn std::fmt::Display| format!("the password file {} is ignored: {why}", file.display());
    match fs::metadata(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ignored(&error)),
        Ok(found) if found.permissions().mode() & SHARED != 0 => {
            return Err(ignored(&"others have access to it; change its mode to 0600"));
        }
        Ok(_) => {}
    }
    let text = input::read_text(file, input::FILE_BYTES_MAX).map_err(|error| ignored(&error))?;
    Ok(find_in(&text, host, database, user))
}

fn find_in(text: &str, host: &Host, database: &str, user: &str) -> Option<String> {
    // For the usual folders of sockets, libpq looks for this name.
    let is_usual = ["/tmp", "/run/postgresql", "/var/run/postgresql"].contains(&host.name.as_str());
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let [name, port, its_database, its_user, password, ..] = &fields(line)[..] else { return None };
        let fits = |field: &str, value: &str| field == "*" || unescaped(field) == value;
        let is_for_host = fits(name, &host.name) || (is_usual && *name == "localhost");
        (is_for_host
            && fits(port, &host.port.to_string())
            && fits(its_database, database)
            && fits(its_user, user))
        .then(|| unescaped(password))
    })
}

/// Splits at each colon without a backslash before it.
fn fields(line: &str) -> Vec<&str> {
    let mut fields = Vec::new();
    let mut start = 0;
    let mut is_escaped = false;
    for (at, character) in line.char_indices() {
        if character == ':' && !is_escaped {
            fields.push(&line[start..at]);
            start = at + 1;
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    fields.push(&line[start..]);
    fields
}

fn unescaped(field: &str) -> String {
    let mut text = String::new();
    let mut characters = field.chars();
    while let Some(character) = characters.next() {
        text.push(if character == '\\' { characters.next().unwrap_or(character) } else { character });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_that_fits_has_the_password() {
        let text = "#db:*:*:*:comment\nshort\ndb:1:one:ann:first\ndb:*:*:ann:a\\:b\\\\\n\\:\\:1:*:*:*:six\r\nlocalhost:*:*:*:local\n";
        let found = |name: &str, port, user| {
            find_in(text, &Host { number: 0, name: name.to_owned(), port, address: None }, "one", user)
        };
        assert_eq!(found("db", 1, "ann").unwrap(), "first");
        assert_eq!(found("db", 2, "ann").unwrap(), "a:b\\");
        assert_eq!(found("::1", 2, "bob").unwrap(), "six");
        assert_eq!(found("/tmp", 2, "bob").unwrap(), "local");
        assert_eq!(found("db", 1, "bob"), None);
        assert_eq!(found("#db", 1, "bob"), None);
    }
}
