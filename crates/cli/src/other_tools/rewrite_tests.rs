use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::Arguments;

fn rewritten(typed: &str) -> Option<Rewritten> {
    let typed: Vec<String> = typed.split_whitespace().map(str::to_owned).collect();
    rewrite(Arguments::command(), &typed)
}

#[track_caller]
fn assert_read(typed: &str, trust: Trust, ours: &str) {
    let found = rewritten(typed).unwrap_or_else(|| panic!("nothing was recognised in {typed:?}"));
    assert_eq!(
        (found.command().as_str(), found.trust),
        (format!("milepost {ours}").as_str(), trust),
        "{typed}"
    );
    if trust != Trust::Incomplete {
        Arguments::try_parse_from(found.arguments()).unwrap_or_else(|refused| panic!("{typed}: {refused}"));
    }
}

#[test]
fn other_names_and_positions_of_flags_mean_the_same_command() {
    for (typed, ours) in [
        ("--bootstrap a:1 group list", "group list --bootstrap a:1"),
        ("group -b a:1 list --lag", "group list --bootstrap a:1 --lag"),
        ("--timeout=5 doctor g", "doctor g --timeout 5"),
        ("group list --bootstrap-server a:1 -o json", "group list --bootstrap a:1 --format json"),
        ("group reset g -3 --all --yes --brokers a:1", "group reset --all --yes --bootstrap a:1 -- g -3"),
        ("topic describe t --command-config c.properties", "topic describe t --client-config c.properties"),
        // The command refuses this target and suggests the right one.
        ("group reset g -1h --topic t", "group reset --topic t -- g -1h"),
    ] {
        assert_read(typed, Trust::Same, ours);
    }
}

#[test]
fn commands_that_read_are_translated() {
    for (typed, ours) in [
        ("group describe --group g", "group describe g"),
        ("groups ls", "group list"),
        ("kafka-consumer-groups.sh --bootstrap-server a:1 --list", "group list --bootstrap a:1"),
        ("kafka-consumer-groups --describe --group g --members --verbose", "group members g"),
        ("--describe --group g --state", "group state g"),
        ("--describe --all-groups", "group describe --all"),
        ("kafka-topics --describe --topic t", "topic describe t"),
        ("kcat -b a:1 -L", "topic list --bootstrap a:1"),
        (
            "-C -b a:1 -t t -o beginning -e -J",
            "consume t --bootstrap a:1 --from earliest --until-end --format json",
        ),
        (
            "kafka-console-consumer --topic t --from-beginning --max-messages 5",
            "consume t --from earliest --count 5",
        ),
        ("rpk topic consume t -o end -n 3", "consume t --from latest --count 3"),
        ("rpk group describe g -X brokers=a:1", "group describe g --bootstrap a:1"),
        ("kafkactl get consumer-groups -o yaml", "group list --format yaml"),
        ("kafkactl describe consumer-group g", "group describe g"),
        ("kafkactl consume t --from-beginning --exit", "consume t --from earliest --until-end"),
        ("kcl group describe g", "group describe g"),
        ("kcat -b a:1 -G g t u", "consume t u --bootstrap a:1 --group g"),
        ("rpk cluster info -b a:1", "topic list --bootstrap a:1"),
        ("members g", "group members g"),
    ] {
        assert_read(typed, Trust::Reads, ours);
    }
}

#[test]
fn commands_that_change_something_are_translated_for_the_user_to_run() {
    let reset = "group reset g --topic t";
    for (typed, ours) in [
        ("group reset --group g --topic t --to-earliest --execute", "group reset g earliest --topic t --yes"),
        ("group reset g --to-offset 7 --all-topics", "group reset g 7 --all-topics"),
        ("group reset g --shift-by -5 --topic t", "group reset --topic t -- g -5"),
        ("group reset g --shift-by 5 --topic t", "group reset g +5 --topic t"),
        ("group reset g --by-duration PT1H --topic t", "group reset g @-1h --topic t"),
        (
            &format!("{reset} --to-datetime 2026-12-17T13:00:00.000"),
            "group reset g @2026-12-17T13:00:00.000Z --topic t",
        ),
        (
            "kafka-consumer-groups --bootstrap-server a:1 --reset-offsets --group g --to-latest --all-topics --execute",
            "group reset g latest --bootstrap a:1 --all-topics --yes",
        ),
        ("kafka-consumer-groups --delete --group g --group h", "group delete g h"),
        ("kafka-consumer-groups --delete-offsets --group g --topic t", "group delete-offsets g --topic t"),
        ("rpk group seek g --to start --topics t,u", "group reset g earliest --topic t --topic u"),
        ("rpk group seek g --to end", "group reset g latest --all-topics"),
        ("kcl group seek g --to 1797513068", "group reset g @1797513068000 --all-topics"),
        ("rpk group seek g --to-group h", "group reset g group:h --all-topics"),
        (
            "kafkactl reset consumer-group-offset g --topic t --partition 3 --offset 9 --execute",
            "group reset g 9 --topic t:3 --yes",
        ),
        (
            "kafka-topics --create --topic t --partitions 3 --replication-factor 1",
            "topic create t --partitions 3 --replicas 1",
        ),
        ("kafkactl delete topic t", "topic delete t"),
        (
            "kafka-topics --bootstrap-server a:1 --alter --topic t --partitions 6",
            "topic alter t --bootstrap a:1 --partitions 6",
        ),
        ("kafkactl alter topic t -p 6", "topic alter t --partitions 6"),
        ("kafkactl reset offset g --topic t --oldest", "group reset g earliest --topic t"),
        ("reset g earliest --topic t", "group reset g earliest --topic t"),
        ("kcat -P -t t -K :", "produce t --key-separator :"),
    ] {
        assert_read(typed, Trust::Changes, ours);
    }
}

#[test]
fn missing_operands_are_shown_in_capitals() {
    assert_read("group reset --to-earliest", Trust::Incomplete, "group reset GROUP earliest");
    assert_read("kafka-consumer-groups --reset-offsets --group g", Trust::Incomplete, "group reset g TARGET");
    assert_read("kafkactl reset", Trust::Incomplete, "group reset GROUP TARGET");
}

#[test]
fn commands_for_settings_users_and_acls_are_translated() {
    for (typed, trust, ours) in [
        (
            "kafka-configs --describe --entity-type groups --entity-name g --all",
            Trust::Reads,
            "group config g --all",
        ),
        (
            "kafka-configs.sh --alter --entity-type topics --entity-name t --add-config a=[x,y],b=1 --delete-config c",
            Trust::Changes,
            "topic config t --set a=x,y --set b=1 --unset c",
        ),
        ("rpk topic alter-config t --set a=1", Trust::Changes, "topic config t --set a=1"),
        ("kafka-acls --list --principal User:a", Trust::Reads, "acl list --user User:a"),
        (
            "kafka-acls --add --allow-principal User:a --producer --topic t --resource-pattern-type prefixed",
            Trust::Changes,
            "acl create --allow User:a --producer --topic t --prefixed",
        ),
        (
            "kafka-acls --remove --force --deny-principal User:a --operation Read --group g",
            Trust::Changes,
            "acl delete --yes --deny User:a --operation Read --group g",
        ),
        ("rpk security user list", Trust::Reads, "user list"),
        ("rpk acl user delete a", Trust::Changes, "user delete a"),
        ("kafkactl get brokers", Trust::Reads, "cluster brokers"),
        ("rpk topic delete users", Trust::Changes, "topic delete users"),
    ] {
        assert_read(typed, trust, ours);
    }
}

#[test]
fn invalid_commands_are_left_to_clap() {
    for typed in
        ["", "frobnicate", "list", "group", "group reset g", "group describe g --nonsense", "topic create"]
    {
        assert!(rewritten(typed).is_none(), "{typed}");
    }
    // An unknown flag is kept, so that clap refuses it.
    let found = rewritten("--bootstrap a:1 group list --nonsense").unwrap();
    let refused = Arguments::try_parse_from(found.arguments()).unwrap_err();
    assert!(refused.to_string().contains("--nonsense"), "{refused}");
}

#[test]
fn commands_without_an_equivalent_are_answered_with_an_alternative() {
    for (typed, advice) in [
        (
            "kafka-configs --alter --entity-type users --entity-name u --add-config SCRAM-SHA-256=[password=x]",
            "milepost user",
        ),
        ("rpk security user create u --password x", "no password on the command line"),
        ("rpk topic add-partitions t --num 3", "use milepost topic alter TOPIC --partitions N"),
    ] {
        let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
        assert!(rewrite(Arguments::command(), &words).is_none(), "{typed}");
        assert!(elsewhere(&words).is_some_and(|found| found.contains(advice)), "{typed}");
        assert_eq!(elsewhere(&words[..1]), None);
    }
}

#[test]
fn every_alias_names_an_existing_flag_and_command() {
    let mut root = Arguments::command();
    root.build();
    let exists =
        |path: &str| path.split(' ').try_fold(&root, |command, name| command.find_subcommand(name)).is_some();
    for alias in FLAG_ALIASES {
        for of in alias.of.iter().filter(|of| !of.is_empty()) {
            assert!(exists(of), "{alias:?}");
        }
        let flags: Vec<&str> = match alias.becomes {
            Becomes::Flag(name) => vec![name],
            Becomes::Flags(flags) => flags.iter().map(|(name, _)| *name).collect(),
            _ => Vec::new(),
        };
        for name in flags {
            assert!(is_known(&root, &format!("--{name}")), "{alias:?}");
        }
    }
    assert!(READING.iter().all(|path| exists(path)));
}

fn is_known(command: &Command, flag: &str) -> bool {
    own(command, flag).is_some() || command.get_subcommands().any(|one| is_known(one, flag))
}

#[test]
fn under_the_name_of_kafkas_tool_a_command_prints_names_and_asks_nothing() {
    for (typed, ours) in [
        ("kafka-topics --list", "topic list --no-headers --columns topic"),
        (
            "kafka-broker-api-versions.sh --bootstrap-server a:1",
            "topic list --bootstrap a:1 --no-headers --columns topic",
        ),
        (
            "kafka-topics.sh --create --if-not-exists --topic t --partitions 3 --replication-factor 1",
            "topic create t --if-not-exists --partitions 3 --replicas 1",
        ),
        ("kafka-topics --delete --topic t", "topic delete t --yes"),
        (
            "kafka-consumer-groups --reset-offsets --group g --topic t --to-earliest",
            "group reset g earliest --topic t --dry-run",
        ),
        (
            "kafka-consumer-groups --reset-offsets --group g --topic t --to-earliest --execute",
            "group reset g earliest --topic t --yes",
        ),
    ] {
        let found = rewritten(typed).unwrap().like_kafka();
        assert_eq!(found.command(), format!("milepost {ours}"), "{typed}");
        Arguments::try_parse_from(found.arguments()).unwrap_or_else(|refused| panic!("{typed}: {refused}"));
    }
}
