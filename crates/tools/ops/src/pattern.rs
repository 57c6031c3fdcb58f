//! Patterns of names, in which `*` stands for any text, and every other character for itself.

/// Whether the pattern matches the whole name.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(mut between) = name.strip_prefix(first).and_then(|name| name.strip_suffix(last)) else {
        return false;
    };

    for part in middle.split('*') {
        let Some(start) = between.find(part) else { return false };
        between = &between[start + part.len()..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::matches;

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
