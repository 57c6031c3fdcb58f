//! Patterns of names, in which `*` stands for any text, and every other character for itself.

pub use milepost_client::pattern::matches;
use regex::Regex;

/// Returns the regular expression that the user probably meant, if `expression` or one of its alternatives
/// looks like the pattern of a shell.
pub(crate) fn meant_by_shell_pattern(expression: &str) -> Option<String> {
    // After an anchor, these are the ordinary tools of somebody who knows regular expressions.
    let is_deliberate =
        expression.starts_with('^') && (expression.contains(['[', '?']) || expression.contains(")*"));
    if is_deliberate || !expression.split('|').any(is_shell_pattern) {
        return None;
    }

    let alternatives: Vec<String> = expression.split('|').map(as_regular_expression).collect();
    if alternatives.len() > 1 {
        return Some(format!("^({})$", alternatives.join("|")));
    }
    // "Anything until the end" adds nothing to a regular expression.
    Some(format!("^{}$", alternatives[0]).trim_end_matches(".*$").to_owned())
}

/// Whether an expression matches a name only from within a word, as `test-.*` matches `latest-prices`.
pub(crate) fn matches_only_within_word(expression: &Regex, name: &str) -> bool {
    let is_within_word = |start: usize| {
        name[..start].ends_with(char::is_alphabetic) && name[start..].starts_with(char::is_lowercase)
    };
    expression.is_match(name) && expression.find_iter(name).all(|found| is_within_word(found.start()))
}

/// In a pattern such as `test-*` or `test-[0-9]?`, a wildcard follows no dot, and only brackets and
/// parentheses have the syntax of a regular expression.
fn is_shell_pattern(text: &str) -> bool {
    let has_syntax = ["\\", "{", "+", ".*", ".?", ")?", "(?"].iter().any(|syntax| text.contains(syntax));
    text.contains(['*', '?']) && !has_syntax
}

fn as_regular_expression(alternative: &str) -> String {
    let text = alternative.trim_start_matches('^').trim_end_matches('$');
    if !is_shell_pattern(text) {
        return text.to_owned();
    }
    text.replace('.', "\\.").replace('?', ".").replace('*', ".*")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_after_a_plain_character_is_a_shell_pattern() {
        assert_eq!(meant_by_shell_pattern("test-*").unwrap(), "^test-");
        assert_eq!(meant_by_shell_pattern("^a.b-*-eu").unwrap(), r"^a\.b-.*-eu$");
        assert_eq!(meant_by_shell_pattern("test-?").unwrap(), "^test-.$");
        assert_eq!(meant_by_shell_pattern("test-[0-9]*").unwrap(), "^test-[0-9]");
        assert_eq!(meant_by_shell_pattern("test-*|tmp-.*").unwrap(), "^(test-.*|tmp-.*)$");
        assert_eq!(meant_by_shell_pattern("(test|tmp)-*").unwrap(), "^((test|tmp)-.*)$");
        for expression in
            ["a|b", "(a|b)(-eu)?", "^test-", "^test-[0-9]*$", "^colou?r$", "test-.*", r"^v\d*$", "^(ab)*$"]
        {
            assert_eq!(meant_by_shell_pattern(expression), None, "{expression}");
        }
    }

    #[test]
    fn a_pattern_matches_whole_names() {
        for (pattern, name, expected) in [
            ("pay", "pay", true),
            ("pay", "payroll", false),
            ("pay.*", "pay.eu", true),
            ("pay.*", "payroll", false),
            ("pay.*", "x.pay.eu", false),
            ("*", "", true),
            ("*", "line\nend", true),
            ("a*a", "a", false),
            ("*.eu.*.ü", "x.eu.y.ü", true),
            ("*b*a*", "ab", false),
            ("**", "x", true),
            ("?", "x", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }
}
