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
        ("kcat -F c.conf -L", "topic list --client-config c.conf"),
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
        for of in alias.commands.iter().filter(|of| !of.is_empty()) {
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
    own_flag(command, flag).is_some()
        || command.get_subcommands().any(|subcommand| is_known(subcommand, flag))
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

#[test]
fn first_guesses_are_translated() {
    let kafkas_export =
        "kafka-consumer-groups --reset-offsets --group g --all-topics --to-current --export --dry-run";
    for (typed, trust, ours) in [
        ("lag", Trust::Reads, "group list --lag"),
        ("group lag -b a:1", Trust::Reads, "group list --bootstrap a:1 --lag"),
        ("lag g", Trust::Reads, "group describe g"),
        ("groups lag --group g --json", Trust::Reads, "group describe g --format json"),
        ("group list --json", Trust::Same, "group list --format json"),
        ("doctor --json g", Trust::Same, "doctor g --format json"),
        ("topic list --csv", Trust::Same, "topic list --format csv"),
        ("group export g --format csv", Trust::Reads, "group export g --as csv"),
        ("group export g --format json", Trust::Reads, "group export g --as jsonl"),
        (
            "snapshot create g --name n -b a:1",
            Trust::Changes,
            "group snapshot create g --name n --bootstrap a:1",
        ),
        ("group export g --json", Trust::Same, "group export g --as jsonl"),
        ("export --all --format csv", Trust::Reads, "group export --all --as csv"),
        (kafkas_export, Trust::Reads, "group export g --as csv"),
        ("peek g", Trust::Reads, "group peek g"),
        ("undo g --yes", Trust::Changes, "group undo g --yes"),
        ("kafkactl clone consumer-group old new", Trust::Changes, "group create new group:old"),
        ("group clone old new", Trust::Changes, "group create new group:old"),
        // A guessed verb can still be a name.
        ("rpk group describe lag", Trust::Reads, "group describe lag"),
        ("members clone", Trust::Reads, "group members clone"),
    ] {
        assert_read(typed, trust, ours);
    }
    assert_eq!(rewritten("undo --help").unwrap().trust, Trust::Same);
    for typed in ["kafkactl clone topic old new", "topic lag", "delete g", "serve --json", "group snapshot"] {
        assert!(rewritten(typed).is_none(), "{typed}");
    }
}

#[test]
fn a_first_guess_that_could_mean_several_commands_gets_a_hint() {
    let hint_for = |typed: &str| {
        let typed: Vec<String> = typed.split(' ').map(str::to_owned).collect();
        hint(Arguments::command(), &typed)
    };
    for (typed, expected) in [
        ("group restore g", "milepost group undo GROUP"),
        ("restore offsets.jsonl", "milepost group import FILE"),
        ("group backup", "milepost group export --all"),
        ("import offsets.csv --yes", "milepost group import FILE"),
        ("-b a:1 group delete g --topic t", "milepost group delete-offsets GROUP --topic TOPIC"),
        ("kafka-consumer-groups --delete --group g --topic t", "milepost group delete-offsets"),
    ] {
        assert!(hint_for(typed).is_some_and(|hint| hint.contains(expected)), "{typed}");
    }
    for typed in ["group snapshot restore", "import --nonsense", "group delete g --nonsense", "backup"] {
        assert_eq!(hint_for(typed), None, "{typed}");
    }
}

#[test]
fn an_export_of_kafkas_tool_is_translated_only_if_it_has_the_same_rows() {
    for flags in
        ["--all-topics --to-earliest", "--topic t --to-current", "--all-topics --to-current --execute"]
    {
        let typed = format!("kafka-consumer-groups --reset-offsets --group g --export {flags}");
        let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
        assert!(rewrite(Arguments::command(), &words).is_none(), "{typed}");
        assert!(elsewhere(&words).is_some_and(|advice| advice.contains("--as csv")), "{typed}");
    }
}

#[test]
fn a_format_flag_with_a_value_is_refused() {
    for typed in ["group list --json=false", "produce t --json=false", "group export g --csv=no"] {
        assert!(rewritten(typed).is_none(), "{typed}");
    }
}

#[test]
fn a_translated_change_covers_no_more_partitions_than_the_typed_one() {
    assert_read(
        "kafkactl delete consumer-group-offset g --topic t --partition 1",
        Trust::Changes,
        "group delete-offsets g --topic t:1",
    );
    assert_read(
        "kafkactl reset cgo g --topic a --topic b --partition 1 --offset 5",
        Trust::Changes,
        "group reset g 5 --topic a:1 --topic b:1",
    );
    assert_read("kafkactl delete consumer-group g", Trust::Changes, "group delete g");
    for typed in [
        "kafkactl delete consumer-group-offset g --partition 1",
        "kafkactl reset offset g --all-topics --partition 1 --oldest",
    ] {
        assert!(rewritten(typed).is_none(), "{typed}");
    }
}

#[test]
fn a_translated_change_has_the_subject_and_the_target_of_the_typed_one() {
    for (typed, ours) in [
        ("kcl group seek g --to 70 --topics a:0,1", "group reset g 70 --topic a:0,1"),
        ("rpk topic delete groups g", "topic delete groups g"),
        ("rpk topic create metadata", "topic create metadata"),
        ("rpk group delete cluster g", "group delete cluster g"),
        ("kafkactl delete consumer-group offset g --topic t", "group delete-offsets g --topic t"),
        ("kafkactl reset consumer-group offset g --topic t --oldest", "group reset g earliest --topic t"),
    ] {
        assert_read(typed, Trust::Changes, ours);
    }
    assert_read("rpk topic consume metadata", Trust::Reads, "consume metadata");
    assert_read("brokers list", Trust::Reads, "cluster brokers");
    assert_read("list acl users", Trust::Reads, "user list");
}

#[test]
fn a_change_with_two_actions_or_two_targets_is_not_translated() {
    for typed in [
        "kafka-topics --describe --delete --topic t",
        "kafka-consumer-groups --delete --delete-offsets --group g --topic t",
        "kafka-consumer-groups --reset-offsets --group g --all-topics --to-earliest --to-latest --execute",
    ] {
        assert!(rewritten(typed).is_none(), "{typed}");
    }
}

#[test]
fn the_fixed_key_of_another_producer_does_not_become_a_separator() {
    let hint_for =
        |typed: &str| hint(Arguments::command(), &Vec::from_iter(typed.split(' ').map(str::to_owned)));
    for typed in ["rpk topic produce t -k user", "kcat -P -t t -k user", "kafkactl produce t --key user"] {
        assert_eq!(hint_for(typed), Some(ambiguity::FIXED_KEY), "{typed}");
    }
    assert_eq!(hint_for("produce t -k : --bootstrap-server a:1"), None);
}

#[test]
fn only_the_timeout_of_kafkas_tool_counts_milliseconds() {
    for (typed, ours) in [
        ("kafka-consumer-groups --list --timeout 5000", "group list --timeout 5"),
        ("kafka-consumer-groups.sh --list --timeout=2500", "group list --timeout 2.5"),
        ("kafka-consumer-groups --list --timeout 30", "group list --timeout 0.03"),
        ("--describe --group g --timeout 5s", "group describe g --timeout 5s"),
        ("groups ls --timeout 5", "group list --timeout 5"),
    ] {
        assert_read(typed, Trust::Reads, ours);
    }
}

#[test]
fn an_uncertain_translation_gives_a_hint_and_no_command() {
    for (typed, expected) in [
        ("delete group offsets g", ambiguity::OFFSETS_OR_GROUP),
        ("reset group offsets g --to-earliest --all-topics", ambiguity::OFFSETS_OR_GROUP),
        ("--describe --group g --timeout 5000", ambiguity::TIMEOUT_UNIT),
    ] {
        let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
        assert_eq!(hint(Arguments::command(), &words), Some(expected), "{typed}");
        assert!(rewritten(typed).is_none(), "{typed}");
    }
    assert_read("kafka-consumer-groups --delete --group offsets", Trust::Changes, "group delete offsets");
}
