//! Patterns of names, in which `*` stands for any text, and every other character for itself.

/// Whether the pattern matches the whole name.
#[must_use]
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
