//! Masks the passwords in lanes and positions. A connector chooses both itself, and some put the URL of their
//! source there.
//!
//! A masked text is only for showing. Snapshots and histories keep the whole text, because a restore must
//! write it.

use std::ops::Range;

pub(crate) const MASK: &str = "***";
/// The names of the options and fields whose values are masked. A longer name that ends in one counts too.
const PASSWORD_NAMES: [&str; 3] = ["password", "passwd", "pwd"];

/// Returns the text with `***` in place of each password: in the login of a URL, in an option such as
/// `password=…`, and in a field of JSON such as `"password":"…"`. JSON stays valid.
#[must_use]
pub fn mask_passwords(text: &str) -> String {
    mask_with(text, MASK)
}

pub(crate) fn mask_with(text: &str, mask: &str) -> String {
    let mut passwords = passwords_in_logins(text);
    passwords.extend(named_passwords(text));
    passwords.sort_by_key(|password| password.start);

    let mut masked = String::new();
    let mut copied_until = 0;
    for password in passwords.into_iter().filter(|password| !password.is_empty()) {
        if password.start >= copied_until {
            masked.push_str(&text[copied_until..password.start]);
            masked.push_str(mask);
        }
        copied_until = copied_until.max(password.end);
    }
    masked + &text[copied_until..]
}

/// Finds the password of each `SCHEME://USER:PASSWORD@HOST`.
fn passwords_in_logins(text: &str) -> Vec<Range<usize>> {
    let mut passwords = Vec::new();
    for (index, separator) in text.match_indices("://") {
        let start = index + separator.len();
        let url = value_at(&text[start..], &[' ', '\n']);
        let authority = url.split(['/', '?']).next().unwrap_or_default();

        // A password with a slash ends the authority early. What follows its colon is then no port.
        let is_port = |port: &str| port.ends_with(']') || port.parse::<u16>().is_ok();
        let is_cut_short = authority.rsplit_once(':').is_some_and(|(_, rest)| !is_port(rest));
        let login_end = authority.rfind('@').or_else(|| url.rfind('@').filter(|_| is_cut_short));
        if let Some(login_end) = login_end
            && let Some(colon) = url[..login_end].find(':')
        {
            passwords.push(start + colon + 1..start + login_end);
        }
    }
    passwords
}

/// Finds the values of the options and fields with one of the [`PASSWORD_NAMES`].
fn named_passwords(text: &str) -> Vec<Range<usize>> {
    let lowercase = text.to_ascii_lowercase();
    let mut passwords = Vec::new();
    for (index, name) in PASSWORD_NAMES.iter().flat_map(|name| lowercase.match_indices(name)) {
        let rest = &text[index + name.len()..];
        let (value, ends): (&str, &[char]) = if let Some(value) = rest.strip_prefix('=') {
            (value, &['&', ';', ' ', '\n'])
        } else if let Some(value) = rest.strip_prefix("\":\"") {
            (value, &[])
        } else {
            continue;
        };
        let start = text.len() - value.len();
        passwords.push(start..start + value_at(value, ends).len());
    }
    passwords
}

/// Returns the beginning of the text, up to one of `ends` or to the quote that ends a string of JSON.
fn value_at<'a>(text: &'a str, ends: &[char]) -> &'a str {
    let mut is_escaped = false;
    for (index, character) in text.char_indices() {
        if !is_escaped && (character == '"' || ends.contains(&character)) {
            return &text[..index];
        }
        is_escaped = !is_escaped && character == '\\';
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_password_is_masked() {
        for (text, masked) in [
            (r#"{"ns":"mongodb://app:hunter2@db:1/shop"}"#, r#"{"ns":"mongodb://app:***@db:1/shop"}"#),
            (r#"{"a":"x://u:h@n\"t@db","b":"y://:h/n@db"}"#, r#"{"a":"x://u:***@db","b":"y://:***@db"}"#),
            ("jdbc:x://db:1/s?user=a&Password=hünter&ssl=1", "jdbc:x://db:1/s?user=a&Password=***&ssl=1"),
            (r#"{"db.password":"a b\"c","pwd":7}"#, r#"{"db.password":"***","pwd":7}"#),
            ("x://u:pwd=a@db", "x://u:***"),
        ] {
            assert_eq!(mask_passwords(text), masked);
            assert_eq!(mask_passwords(masked), masked);
        }
    }

    #[test]
    fn an_address_without_a_password_stays() {
        for text in ["connect+http://a:1,b:2/shop?postgres=app@db:5432", "x://app@db:1", "x://[::1]/a@b"] {
            assert_eq!(mask_passwords(text), text);
        }
    }
}
