//! Masks the passwords in lanes and positions. A connector chooses both itself, and some put the URL of their
//! source there.
//!
//! A masked text is only for showing. Snapshots and histories keep the whole text, because a restore must
//! write it.

use std::ops::Range;

pub(crate) const MASK: &str = "***";
/// The names of the options and fields whose values are masked. A longer name that ends in one counts too.
const PASSWORD_NAMES: [&str; 3] = ["password", "passwd", "pwd"];
/// The text before the user, after the user and after the password: in Oracle's URLs, and in an encoded URL.
const OTHER_LOGINS: [[&str; 3]; 2] = [["jdbc:oracle:", "/", "@"], ["%3a%2f%2f", "%3a", "%40"]];
/// What follows the password in a data source name of Go, such as `app:PASSWORD@tcp(db:3306)/shop`.
const GO_LOGIN_ENDS: [&str; 5] = ["@tcp(", "@tcp4(", "@tcp6(", "@unix(", "@/"];

/// Returns the text with `***` in place of each password: in the login of a URL, in an option such as
/// `password=…`, and in a field of JSON such as `"password":"…"`. JSON stays valid.
#[must_use]
pub fn mask_passwords(text: &str) -> String {
    mask_with(text, MASK)
}

pub(crate) fn mask_with(text: &str, mask: &str) -> String {
    let mut passwords = passwords_in_logins(text);
    passwords.extend(passwords_in_other_logins(text));
    passwords.extend(passwords_in_go_logins(text));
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
        if let Some(login_end) = login_end(value_at(&text[start..], &['\n']))
            && let Some(colon) = text[start..start + login_end].find(':')
        {
            passwords.push(start + colon + 1..start + login_end);
        }
    }
    passwords
}

/// Takes the rest of a line after `://`, and returns the index of the `@` that ends the login.
///
/// A password can have any character, so it may reach beyond what looks like the authority or the URL.
fn login_end(line: &str) -> Option<usize> {
    let url = value_at(line, &[' ']);
    let authority = url.split(['/', '?']).next().unwrap_or_default();
    if let Some((login, _)) = authority.rsplit_once('@') {
        return if login.contains(':') { line.rfind('@') } else { None };
    }

    let (_, after_colon) = authority.rsplit_once(':').filter(|(_, rest)| !rest.ends_with(']'))?;
    if after_colon.is_empty() || after_colon.ends_with([',', ';', ')', '`']) {
        // A sentence goes on after the address, and its `@` is none of the address.
        return url.rfind('@');
    }
    if after_colon.parse::<u16>().is_err() {
        return line.rfind('@');
    }

    // After what may be a port, an `@` is harmless in the value of an option, and at the start of a word.
    let reach = if url == authority { line } else { url };
    let is_harmless = |before: &str| {
        before.ends_with(' ') || before.split_once('?').is_some_and(|(_, query)| query.contains('='))
    };
    reach.rmatch_indices('@').map(|(index, _)| index).find(|index| !is_harmless(&reach[..*index]))
}

/// Finds the password before one of the [`GO_LOGIN_ENDS`], in each line and each string of JSON.
fn passwords_in_go_logins(text: &str) -> Vec<Range<usize>> {
    let mut passwords = Vec::new();
    let mut start = 0;
    while start < text.len() {
        let value = value_at(&text[start..], &['\n']);
        if let Some(end) = GO_LOGIN_ENDS.iter().filter_map(|login_end| value.rfind(login_end)).max()
            && let Some(colon) = value[..end].find(':')
        {
            passwords.push(start + colon + 1..start + end);
        }
        start += value.len() + 1;
    }
    passwords
}

/// Finds the password of each login in one of the [`OTHER_LOGINS`].
fn passwords_in_other_logins(text: &str) -> Vec<Range<usize>> {
    let lowercase = text.to_ascii_lowercase();
    let mut passwords = Vec::new();
    for [before_user, after_user, after_password] in OTHER_LOGINS {
        for (index, _) in lowercase.match_indices(before_user) {
            let start = index + before_user.len();
            let url = value_at(&lowercase[start..], &['\n']);
            if let Some(end) = url.rfind(after_password)
                && let Some(user_end) = url[..end].find(after_user)
            {
                passwords.push(start + user_end + after_user.len()..start + end);
            }
        }
    }
    passwords
}

/// Finds the values of the options and fields with one of the [`PASSWORD_NAMES`].
fn named_passwords(text: &str) -> Vec<Range<usize>> {
    let lowercase = text.to_ascii_lowercase();
    let mut passwords = Vec::new();
    for (index, name) in PASSWORD_NAMES.iter().flat_map(|name| lowercase.match_indices(name)) {
        let rest = &lowercase[index + name.len()..];
        let Some(value) = after_separator(rest) else { continue };
        let start = text.len() - value.len();
        let password = password_in(value, option_ends(&lowercase[..index]));
        passwords.push(start + password.start..start + password.end);
    }
    passwords
}

/// Takes the text before a name, and returns what ends its value: only the separator that began the option.
fn option_ends(before: &str) -> &'static [char] {
    let is_in_name = |character: char| character.is_alphanumeric() || "._- ".contains(character);
    match before.trim_end_matches(is_in_name).chars().next_back() {
        Some(';') => &[';', '\n'],
        Some('?' | '&') => &['&', '\n'],
        _ => &['\n'],
    }
}

/// Returns the quote at the start of a text, with the backslashes that it has in nested JSON.
fn leading_quote(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches('\\').strip_prefix(['"', '\''])?;
    Some(&text[..text.len() - rest.len()])
}

/// Takes the text after a name, and returns it from the value on. In JSON, only a string counts as a value.
fn after_separator(text: &str) -> Option<&str> {
    if let Some(value) = text.trim_start().strip_prefix('=').or_else(|| text.strip_prefix("%3d")) {
        let value = value.trim_start();
        // This quote ends the string of JSON that has the option.
        return if value.starts_with('"') { None } else { Some(value) };
    }
    let quote = leading_quote(text)?;
    let value = text[quote.len()..].trim_start().strip_prefix(':')?.trim_start();
    if value.starts_with(quote) { Some(value) } else { None }
}

/// Returns where the password is in a text that begins with a value, which may be in quotes or braces.
/// Any other value reaches to one of `ends`.
fn password_in(text: &str, ends: &[char]) -> Range<usize> {
    if let Some(string) = text.strip_prefix('"') {
        return 1..1 + value_at(string, &[]).len();
    }
    let quotes = leading_quote(text).map(|quote| (quote, quote));
    for (opening, closing) in quotes.into_iter().chain([("{", "}")]) {
        let Some(rest) = text.strip_prefix(opening) else { continue };
        let rest = value_at(rest, &[]);
        // A backslash or a repetition makes the closing character a part of the password.
        let is_end = |index: &usize| {
            let is_repeated =
                rest[..*index].ends_with(closing) || rest[*index + closing.len()..].starts_with(closing);
            !is_repeated && !rest[..*index].ends_with('\\')
        };
        let length = rest.match_indices(closing).map(|(index, _)| index).find(is_end).unwrap_or(rest.len());
        return opening.len()..opening.len() + length;
    }
    0..value_at(text, ends).len()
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
            ("jdbc:oracle:thin:scott/a/b@db:1521/x", "jdbc:oracle:thin:scott/***@db:1521/x"),
            ("a=1;password={a;}}b};c=2", "a=1;password={***};c=2"),
            ("password='a b' user=u", "password='***' user=u"),
            ("a=1; Password = a b;c=2", "a=1; Password = ***;c=2"),
            ("password=a;b&c", "password=***"),
            ("x://db;password=a&b;c=2", "x://db;password=***;c=2"),
            ("x://db?ssl.password=a;b&c=2", "x://db?ssl.password=***&c=2"),
            ("mongodb://app:a@b/c@db/x", "mongodb://app:***@db/x"),
            ("mongodb://app:a@b c@db/x", "mongodb://app:***@db/x"),
            ("mongodb://app:12?a@db/x", "mongodb://app:***@db/x"),
            ("sftp://u:12 a@h/x", "sftp://u:***@h/x"),
            (r#""{\"a\":\"{\\\"pwd\\\": \\\"b\\\"}\"}""#, r#""{\"a\":\"{\\\"pwd\\\": \\\"***\\\"}\"}""#),
            (r#"{"dsn":"app:a:b@c@tcp(db:3306)/x"}"#, r#"{"dsn":"app:***@tcp(db:3306)/x"}"#),
            ("app:a@/x", "app:***@/x"),
            (r#"{"a":"{\"password\": \"b\\\"c\"}"}"#, r#"{"a":"{\"password\": \"***\"}"}"#),
            (r#"{"a":"pwd=","b":"pwd={c"}"#, r#"{"a":"pwd=","b":"pwd={***"}"#),
            ("mongodb://app:1234/a@db/x", "mongodb://app:***@db/x"),
            ("sftp://u:a b@h/x", "sftp://u:***@h/x"),
            ("x%3A%2F%2Fu%3Aa%40db", "x%3A%2F%2Fu%3A***%40db"),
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
        for sentence in ["x://db:1: add USER@HOST", "x://db:1, or @-1h", "x://db:1 or @-1h"] {
            assert_eq!(mask_passwords(sentence), sentence);
        }
    }
}
