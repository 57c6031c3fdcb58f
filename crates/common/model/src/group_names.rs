//! Names of groups whose offsets nobody needs after a run. The server and the tools must agree on them.

/// Whether the name is one that a tool chooses for a single run, such as `console-consumer-4711`.
#[must_use]
pub fn is_name_for_one_run(name: &str) -> bool {
    const PREFIXES: [&str; 2] = ["console-consumer-", "perf-consumer-"];
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    PREFIXES.iter().any(|prefix| name.strip_prefix(prefix).is_some_and(is_number))
}

/// Whether the name suggests that no consumer will use the group again: it is one for a single run, or has a
/// UUID, as when each start of a program makes a new group.
#[must_use]
pub fn is_throw_away_name(name: &str) -> bool {
    const UUID_LENGTH: usize = 36;
    let is_uuid = |bytes: &[u8]| {
        let fits = |(index, byte): (usize, &u8)| {
            if matches!(index, 8 | 13 | 18 | 23) { *byte == b'-' } else { byte.is_ascii_hexdigit() }
        };
        bytes.iter().enumerate().all(fits)
    };
    is_name_for_one_run(name) || name.as_bytes().windows(UUID_LENGTH).any(is_uuid)
}
