//! What `topic delete` and `topic config` say before they destroy records.

use crate::commands::released_page::server_with_groups;
use crate::commands::support::Server;

const ALL_CLEAR: &str = "no group that you may describe loses";

/// Returns the plan on standard error, with single blanks between its words.
fn plan(server: &Server, line: &str) -> String {
    let ran = server.run(&line.split(' ').chain(["--dry-run"]).collect::<Vec<_>>());
    let words = ran.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    ran.ok();
    words
}

#[test]
fn a_topic_with_state_gets_no_all_clear() {
    let server = server_with_groups(&[("billing", 2)]);
    server.run(&["topic", "create", "shop-sums-changelog", "--config", "cleanup.policy=compact"]).ok();
    server.run(&["topic", "create", "schemas", "--config", "cleanup.policy=compact"]).ok();
    assert!(plan(&server, "topic delete orders").contains(ALL_CLEAR));

    for (line, loss) in [
        ("topic delete orders __consumer_offsets", "every group may lose its offsets"),
        ("topic delete schemas", "is compacted, so it may hold state"),
        ("topic config schemas --unset cleanup.policy", "is compacted, so it may hold state"),
        ("topic delete shop-sums-changelog", "the only durable copy"),
        ("topic config shop-sums-changelog --set cleanup.policy=delete", "the only durable copy"),
        ("topic config shop-sums-changelog --set delete.retention.ms=1", "keeps the last value of each key"),
    ] {
        let said = plan(&server, line);
        assert!(said.contains(loss) && !said.contains(ALL_CLEAR), "{line}: {said}");
    }
    let unconfirmed = server.run(&["topic", "delete", "shop-sums-changelog"]);
    assert!(unconfirmed.stderr.contains("The state in shop-sums-changelog may be lost."), "{unconfirmed:?}");
}

#[test]
fn the_list_of_groups_fits_the_setting_and_the_policy() {
    let server = server_with_groups(&[("billing", 0)]);
    let roomy = plan(&server, "topic config orders --set retention.bytes=1000000000");
    assert!(!roomy.contains("billing"), "{roomy}");
    let for_one_batch = plan(&server, "topic config orders --set retention.bytes=1500000");
    assert!(for_one_batch.contains("billing orders 0 2 1"), "{for_one_batch}");

    let compact = ["--set", "cleanup.policy=compact", "--set", "min.compaction.lag.ms=9000000"];
    server
        .run(&[&["topic", "config", "orders", "--yes", "--accept", "retention"], &compact[..]].concat())
        .ok();
    let by_compaction = plan(&server, "topic config orders --unset min.compaction.lag.ms");
    assert!(by_compaction.contains("billing orders 0 2 2"), "{by_compaction}");
    let harmless = plan(&server, "topic config orders --set retention.ms=1 --set retention.bytes=1");
    assert!(!harmless.contains("billing") && !harmless.contains("may delete"), "{harmless}");
}

#[test]
fn a_topic_that_is_named_twice_counts_once() {
    let server = server_with_groups(&[("billing", 0)]);
    server.run(&["topic", "create", "refunds"]).ok();
    let ran = server.run(&["topic", "delete", "orders", "refunds", "orders", "--yes"]);
    assert_eq!(ran.stderr.matches("billing").count(), 1, "{ran:?}");
    assert_eq!(ran.ok(), "deleted orders\ndeleted refunds\n");
}
