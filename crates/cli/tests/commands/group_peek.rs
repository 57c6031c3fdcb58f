//! `milepost group peek`.

use serde_json::json;

use crate::commands::group_describe::{commit, server};

#[test]
fn the_records_around_a_committed_offset_are_shown() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, ""), (1, 0, None, "")]);
    let peek = |flags: &[&str]| {
        let arguments =
            [&["group", "peek", "g", "--format", "csv", "--columns", "offset,place,value"], flags].concat();
        server.run(&arguments).lines()
    };
    assert_eq!(
        peek(&[]),
        ["OFFSET,PLACE,VALUE", "2,before,2", "3,before,3", "4,next,4", "5,ahead,5", "6,ahead,6"]
    );
    assert_eq!(peek(&["--before", "0", "--after", "1", "--topic", "t:0"])[1..], ["4,next,4"]);
    assert_eq!(peek(&["--topic", "t:1"]).len(), 1, "the partition has no records");

    commit(&server, "g", &[(0, 10, None, "")]);
    assert_eq!(peek(&[])[1..], ["8,before,8", "9,before,9"]);
    commit(&server, "g", &[(0, 40, None, "")]);
    assert_eq!(peek(&[])[1..], ["8,before,8", "9,before,9"]);

    let shown = server.run(&["group", "peek", "g", "--before", "1", "--format", "json"]).json();
    let first = &shown["partitions"][0];
    assert_eq!((&first["position"], &first["records"][0]["value"]), (&json!(40), &json!("9")));
    assert_eq!((&first["standing"], &first["log_end"]), (&json!("beyond end"), &json!(10)));
    let ran = server.run(&["group", "peek", "g"]);
    assert_eq!(
        ran.stderr,
        "milepost: t:0: the committed offset 40 is beyond the log end 10; showing the last records\n"
    );
    let nothing = server.run(&["group", "peek", "nobody"]);
    assert!(nothing.code == 1 && nothing.stderr.contains("nobody: the group does not exist"), "{nothing:?}");
}

#[test]
fn any_record_is_printed_whole_and_cannot_drive_the_terminal() {
    let server = server();
    let value = format!("{}\nthe end \u{202e}", "long ".repeat(100));
    let record = json!({ "key": "k", "value": value, "headers": [{ "key": "trace", "value": "7" }] });
    server.run_with(&["produce", "t", "--partition", "0", "--format", "json"], &format!("{record}\n")).ok();
    commit(&server, "g", &[(0, 4, None, "")]);

    let lines = server.run(&["group", "peek", "g", "--topic", "t:0", "--offset", "10", "--whole"]).lines();
    assert_eq!(lines[0], "t:0 offset 10, ahead");
    let long_line = format!("value: {}", "long ".repeat(100));
    assert_eq!(lines[2..], ["header: trace=7", "key: k", &long_line, "the end \\u{202e}"]);

    let vague = server.run(&["group", "peek", "g", "--topic", "t", "--offset", "10"]);
    assert!(vague.code == 2 && vague.stderr.contains("needs exactly one partition"), "{vague:?}");
}
