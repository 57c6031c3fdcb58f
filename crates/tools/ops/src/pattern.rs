//! Patterns of names, in which `*` stands for any text, and every other character for itself.

pub use milepost_client::pattern::matches;

/// Returns the regular expression that the user probably meant, if `expression` looks like the pattern of a
/// shell. In such a pattern, as in `test-*` or `test-[0-9]?`, a wildcard follows no dot, and nothing but brackets
/// has the syntax of a regular expression.
pub(crate) fn meant_by_shell_pattern(expression: &str) -> Option<String> {
    let has_syntax = expression.contains(['\\', '(', '{', '+', '|'])
        || expression.contains(".*")
        || expression.contains(".?");
    // After an anchor, brackets and `?` are the ordinary tools of somebody who knows regular expressions.
    let is_deliberate = expression.starts_with('^') && expression.contains(['[', '?']);
    if has_syntax || is_deliberate || !expression.contains(['*', '?']) {
        return None;
    }

    let without_anchors = expression.trim_start_matches('^').trim_end_matches('$');
    let parts: Vec<String> =
        without_anchors.split('*').map(|part| part.replace('.', "\\.").replace('?', ".")).collect();
    let anchored = format!("^{}$", parts.join(".*"));
    // "Anything until the end" adds nothing to a regular expression.
    Some(anchored.trim_end_matches(".*$").to_owned())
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
        for expression in ["^test-", "^test-[0-9]*$", "^colou?r$", "test-.*", r"^v\d*$", "^(ab)*$"] {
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
