use super::*;

fn place(partition: i32, committed: Option<Committed>) -> Option<Place> {
    Some(Place {
        partition: TopicPartition::new("orders", PartitionIndex(partition)),
        topic_id: Some("AAAAAAAAAAAAAAAAAAAAAQ".to_owned()),
        committed,
        commit_time: None,
        expire_time: None,
        log_start: Some(Offset(3)),
        log_end: Some(Offset(9)),
        record_time: Some(Timestamp(1_700_000_000_000)),
        previous_record_time: None,
        marks: None,
    })
}

fn snapshot() -> Snapshot {
    let committed =
        Committed { offset: Offset(5), leader_epoch: Some(LeaderEpoch(2)), metadata: "m \"q\"".to_owned() };
    let row = |group: &str, place| Row {
        group: group.to_owned(),
        kind: Some("classic".to_owned()),
        state: Some("Empty".to_owned()),
        captured: Captured::Group,
        others_checksum: None,
        place,
    };
    Snapshot {
        readers: Vec::new(),
        header: Header {
            name: "before".to_owned(),
            label: Some("incident 7".to_owned()),
            created: Timestamp(1_700_000_000_001),
            cluster_id: Some("c".to_owned()),
        },
        rows: vec![
            row("billing", place(0, Some(committed))),
            row("billing", place(1, None)),
            row("new", None),
        ],
    }
}

#[test]
fn a_snapshot_has_these_lines() {
    let mut out = Vec::new();
    write(&mut out, &snapshot()).unwrap();
    let text = String::from_utf8(out).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(
        lines[0],
        r#"{"format":"milepost-offsets","version":1,"name":"before","label":"incident 7","created_ms":1700000000001,"cluster_id":"c","rows":3}"#
    );
    assert_eq!(
        lines[1],
        r#"{"cluster_id":"c","group":"billing","group_type":"classic","state":"Empty","captured":"group","topic":"orders","topic_id":"AAAAAAAAAAAAAAAAAAAAAQ","partition":0,"offset":5,"leader_epoch":2,"metadata":"m \"q\"","commit_time_ms":null,"expire_time_ms":null,"log_start":3,"log_end":9,"record_time_ms":1700000000000}"#
    );
    assert_eq!(read(&mut text.as_bytes()), Ok(snapshot()));
}

#[test]
fn a_snapshot_may_be_indented_and_have_comments() {
    let mut out = Vec::new();
    write(&mut out, &snapshot()).unwrap();
    let text = String::from_utf8(out).unwrap();
    let indent = |line| format!("{:#}\n", serde_json::from_str::<serde_json::Value>(line).unwrap());
    let indented: String = text.lines().map(indent).collect();
    assert_eq!(read(&mut format!("\u{feff}# monday\n{indented}").as_bytes()), Ok(snapshot()));

    let lines: Vec<&str> = text.lines().collect();
    let partial =
        read(&mut format!("{}\n#{}\n{}\n{}\n", lines[0], lines[1], lines[2], lines[3]).as_bytes()).unwrap();
    assert_eq!(partial.rows.len(), 2);
    assert!(!partial.whole_groups().contains("billing"), "a restore leaves the commented partition alone");
}

#[test]
fn a_file_that_is_cut_after_any_line_is_refused() {
    let mut out = Vec::new();
    write(&mut out, &snapshot()).unwrap();
    let text = String::from_utf8(out).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    for count in 1..lines.len() {
        let error = read(&mut lines[..count].join("\n").as_bytes()).unwrap_err();
        assert!(error.contains(&format!("only {} of its 3 rows", count - 1)), "{error}");
    }
}

#[test]
fn a_retention_needs_version_4() {
    let text = include_str!("fixtures/version-4.jsonl");
    let kept = read(&mut text.as_bytes()).unwrap();
    assert_eq!(kept.kept_until(), [("billing".to_owned(), Timestamp(1_707_776_000_000))].into());

    let mut out = Vec::new();
    write(&mut out, &kept).unwrap();
    assert_eq!(String::from_utf8(out).unwrap().replace(r#","rows":1"#, ""), text);
}

#[test]
fn unknown_and_missing_fields_are_accepted() {
    let text = "{\"format\":\"milepost-offsets\",\"version\":1,\"name\":\"n\",\"created_ms\":0,\"mood\":1}\n\
                {\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"offset\":1,\"weather\":\"fine\"}\n";
    let rows = read(&mut text.as_bytes()).unwrap().rows;
    assert_eq!(rows[0].place.as_ref().unwrap().committed.as_ref().unwrap().offset, Offset(1));
}

#[test]
fn an_invalid_file_is_refused_with_the_line_number() {
    const HEADER: &str = "{\"format\":\"milepost-offsets\",\"version\":1,\"name\":\"n\",\"created_ms\":0}\n";
    let bad = [
        (String::new(), "the file is empty"),
        ("hello\n".to_owned(), "line 1: invalid JSON"),
        ("{}\n".to_owned(), "line 1: invalid snapshot header"),
        (HEADER.replace("\"version\":1", "\"version\":5"), "line 1: unsupported format milepost-offsets 5"),
        (format!("{HEADER}{{\"topic\":\"t\"}}\n"), "line 2: missing field `group`"),
        (
            format!("{HEADER}\n{{\"group\":\"g\",\"topic\":\"t\"}}\n"),
            "line 3: specify both topic and partition",
        ),
        (
            format!("{HEADER}{{\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"offset\":-1}}\n"),
            "line 2: invalid offset -1",
        ),
        (
            format!(
                "{HEADER}{}",
                [5, 6]
                    .map(|offset| format!(
                        "{{\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"offset\":{offset}}}\n"
                    ))
                    .concat()
            ),
            "conflicting rows for g t:0",
        ),
    ];
    for (text, words) in bad {
        let error = read(&mut text.as_bytes()).unwrap_err();
        assert!(error.starts_with(words), "{error}");
    }
    let long = format!("{HEADER}{{{}}}", " ".repeat(2 << 20));
    assert!(read(&mut long.as_bytes()).unwrap_err().contains("is too long"));
}
