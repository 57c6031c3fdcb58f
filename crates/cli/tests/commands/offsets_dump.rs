//! `milepost offsets dump`.

use serde_json::Value;

use crate::commands::group_describe::{commit, server};
use crate::commands::support::{eventually, run_alone};

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_log_of_a_cluster_is_shown_and_filtered() {
    let server = server();
    commit(&server, "a", &[(0, 4, Some(0), "m"), (1, 0, None, "")]);
    commit(&server, "b", &[(0, 5, None, "")]);
    server.run(&["group", "delete", "b", "--yes"]).ok();
    let dumped = lines(&server.run(&["offsets", "dump", "--format", "json"]).ok());
    let of_a = |record: &&Value| record["name"] == "OffsetCommit" && record["key"]["group"] == "a";
    let of_a: Vec<&Value> = dumped.iter().filter(of_a).collect();
    assert_eq!(of_a.len(), 2, "{dumped:?}");
    assert_eq!((&of_a[0]["value"]["offset"], &of_a[0]["value"]["leaderEpoch"]), (&4.into(), &0.into()));
    assert_eq!(of_a[0]["version"], 4);

    let of_b =
        server.run(&["offsets", "dump", "--group", "b", "--only", "offsets", "--format", "kafka3"]).lines();
    assert!(
        of_b[0].starts_with("[b,t,0]::OffsetAndMetadata(offset=5, leaderEpoch=Optional.empty, metadata=, ")
    );
    assert_eq!(of_b[1], "[b,t,0]::NULL");
    assert_eq!(of_b.len(), 2);
    let kafka =
        lines(&server.run(&["offsets", "dump", "-g", "b", "--only", "offsets", "--format", "kafka"]).ok());
    assert_eq!(kafka[1]["value"], Value::Null);
    assert_eq!(kafka[0]["key"]["type"], 1);
    assert!(server.run(&["offsets", "dump", "--topic", "other"]).ok().is_empty());
}

#[test]
fn new_records_are_followed_until_ctrl_c() {
    let server = server();
    commit(&server, "a", &[(0, 4, None, "")]);
    let mut dump = server.spawn(&["offsets", "dump", "--follow", "--topic", "t", "--format", "kafka3"]);
    assert!(dump.line().starts_with("[a,t,0]::OffsetAndMetadata(offset=4,"));
    commit(&server, "a", &[(0, 6, None, "")]);
    assert!(dump.line().starts_with("[a,t,0]::OffsetAndMetadata(offset=6,"));
    dump.signal("INT");
    dump.end().ok();
}

#[test]
fn files_have_the_same_records_as_the_cluster_and_damage_hides_no_others() {
    let server = server();
    commit(&server, "a", &[(0, 4, Some(0), "m")]);
    let folder = tempfile::tempdir().unwrap();
    let of_cluster = server.run(&["offsets", "dump", "--group", "a", "--format", "json"]).ok();
    let partition = lines(&of_cluster)[0]["partition"].to_string();
    // The server writes the segment a moment after the commit is durable.
    let from = server.folder.path().join(format!("data/__consumer_offsets-{partition}"));
    let is_written = |file: std::fs::DirEntry| {
        file.path().extension().is_some_and(|end| end == "log") && file.metadata().unwrap().len() > 0
    };
    eventually("the segment is written", || {
        std::fs::read_dir(&from).is_ok_and(|files| files.flatten().any(is_written))
    });
    let copy = folder.path().join(format!("__consumer_offsets-{partition}"));
    std::fs::create_dir(&copy).unwrap();
    let mut segment = None;
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap().path();
        let to = copy.join(file.file_name().unwrap());
        std::fs::copy(&file, &to).unwrap();
        segment = segment.or(Some(to).filter(|path| path.extension().is_some_and(|end| end == "log")));
    }
    let segment = segment.unwrap();
    let dump = |path: &std::path::Path, flags: &[&str]| {
        let arguments = [&["offsets", "dump", path.to_str().unwrap(), "--format", "json"], flags].concat();
        run_alone(&arguments, folder.path()).ok()
    };
    for path in [folder.path(), &copy, &segment] {
        assert_eq!(dump(path, &["--group", "a"]), of_cluster, "{path:?}");
    }

    // Change the last byte of the first batch, and truncate the last one.
    let mut bytes = std::fs::read(&segment).unwrap();
    let whole = bytes.clone();
    let first = usize::try_from(u32::from_be_bytes(bytes[8..12].try_into().unwrap())).unwrap() + 12;
    bytes[first - 1] ^= 0xff;
    let again = whole[..first].to_vec();
    // The appended records need the next offsets, because a log has no overlaps.
    let next = lines(&dump(&segment, &[])).last().unwrap()["offset"].as_i64().unwrap() + 1;
    bytes.extend(next.to_be_bytes());
    bytes.extend(&again[8..]);
    bytes.extend(b"torn");
    std::fs::write(&segment, bytes).unwrap();
    let dumped = lines(&dump(&segment, &[]));
    assert!(dumped[0]["error"].as_str().unwrap().contains("checksum"), "{dumped:?}");
    assert!(dumped.last().unwrap()["error"].as_str().unwrap().contains("incomplete batch"), "{dumped:?}");
    assert!(dumped.iter().any(|record| record["offset"] == next), "{dumped:?}");
    assert_eq!(
        run_alone(&["offsets", "dump", folder.path().join("no").to_str().unwrap()], folder.path()).code,
        1
    );
}
