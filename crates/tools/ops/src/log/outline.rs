//! Reads an operation without its lanes, which are nearly all of a large file.
//!
//! Milepost writes a file without spaces, and `lanes` is the last field of a subject. So the lanes end where
//! the next subject begins, or at the end of the file. A string cannot contain the marks that are searched,
//! because its quotes are escaped. What remains is parsed as usual:
//!
//! ```text
//! …"subjects":[{"name":"a",…,"lanes":[CUT]},{"name":"b",…,"lanes":[CUT]}]}}
//! ```

use memchr::memmem::Finder;

use super::Operation;

const LANES_KEY: &[u8] = br#""lanes""#;
const LANES_START: &[u8] = br#""lanes":["#;
const NEXT_SUBJECT: &[u8] = br#"]},{"name":"#;
/// The state of an operation stands before its subjects, and that of a subject before its lanes.
const DONE: &[u8] = br#""state":"done","subjects":["#;
/// The end of a file whose last field is `subjects`.
const FILE_END: &[u8] = b"]}]}}\n";

/// Whether the start of a file proves that its operation is done.
pub(super) fn is_done(start: &[u8]) -> bool {
    memchr::memmem::find(start, DONE).is_some()
}

/// Returns the operation in a file, with no lanes in its subjects. Returns `None` if the file is not as
/// milepost writes most of them, as after an edit or damage. It must then be parsed whole.
pub(super) fn parse(file: &[u8]) -> Option<Operation> {
    // A disk that loses a block leaves zeros, where a subject may have been.
    if memchr::memchr(0, file).is_some() {
        return None;
    }
    let lanes_start = Finder::new(LANES_START);
    let lanes_key = Finder::new(LANES_KEY);
    let next_subject = Finder::new(NEXT_SUBJECT);

    let mut outline = Vec::new();
    let mut rest = file.strip_suffix(FILE_END)?;
    loop {
        let (before, lanes) = rest.split_at(lanes_start.find(rest)? + LANES_START.len());
        outline.extend_from_slice(before);
        let end = next_subject.find(lanes);
        // A further subject with other spaces or another order of fields would be cut out with these lanes.
        if lanes_key.find(&lanes[..end.unwrap_or(lanes.len())]).is_some() {
            return None;
        }
        let Some(end) = end else { break };
        rest = &lanes[end..];
    }
    outline.extend_from_slice(FILE_END);
    super::parse(&outline).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(names: &[&str]) -> String {
        let subjects = names.iter().map(|name| {
            let name = serde_json::to_string(name).unwrap();
            let lane = format!(r#"{{"lane":{name},"from":"5","to":null}}"#);
            format!(
                r#"{{"name":{name},"address":null,"cluster_id":"c","state":"done","lanes":[{lane},{lane}]}}"#
            )
        });
        let subjects = subjects.collect::<Vec<_>>().join(",");
        let head = r#""id":"i","time_ms":1,"user":null,"origin":null,"kind":"reset","state":"done""#;
        let operation: Operation =
            serde_json::from_str(&format!(r#"{{{head},"subjects":[{subjects}]}}"#)).unwrap();
        serde_json::to_string(&super::super::File { version: 2, operation }).unwrap() + "\n"
    }

    #[test]
    fn an_outline_lacks_only_the_lanes_whatever_the_names_are() {
        let names = ["a", r#"]},{"name":"#, r#""lanes":["#, "]}]}}\n", "]},{", "\\", "z"];
        for count in 1..=names.len() {
            let file = file(&names[..count]);
            let mut expected = super::super::parse(file.as_bytes()).unwrap();
            for subject in &mut expected.subjects {
                subject.lanes.clear();
            }
            assert_eq!(parse(file.as_bytes()), Some(expected));
        }
    }

    #[test]
    fn only_the_state_of_the_operation_itself_proves_it_done() {
        let done = file(&[r#""state":"done","subjects":["#]);
        assert!(is_done(done.as_bytes()));
        assert!(!is_done(done.replacen(r#""state":"done""#, r#""state":"started""#, 1).as_bytes()));
    }

    #[test]
    fn an_edited_or_damaged_file_has_no_outline() {
        let whole = file(&["a", "b", "c"]);
        for changed in [
            whole.replacen(r#"]},{"name":"b""#, r#"]}, {"name":"b""#, 1),
            whole.replacen(r#"]},{"name":"c""#, r#"]}, {"name":"c""#, 1),
            whole.replacen(r#""from":"5""#, "\0\0\0", 1),
            whole.replacen(r#""version":2"#, r#""version":3"#, 1),
            whole[..whole.len() - 9].to_owned(),
        ] {
            assert_ne!(changed, whole);
            assert_eq!(parse(changed.as_bytes()), None, "{changed}");
        }
    }
}
