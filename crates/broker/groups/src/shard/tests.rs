use std::sync::Arc;

use milepost_model::{
    Atomicity, Budget, ClockWatch, DeletedTopic, DependsOn, Generation, Instant, Now, Offset,
    OffsetsWithoutTopicId, Origin, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity, Shard,
    Ticket, Timestamp, TopicId,
};

use super::Groups;
use crate::decision::GroupOutcome;
use crate::{
    Assignment, ClassicGroup, CollectGroups, ConsumerChange, ConsumerGroupHeartbeat, GroupError, GroupRecord,
    GroupSettings, GroupState, HeartbeatStep, JoinGroup, JoinProtocol, ListGroups, Member, MissingGroup,
    NewMember, OffsetCommit, OffsetToCommit, Record, Reply, Request, StaticLeader, TxnOffsetCommit,
    VisibleTopics,
};

mod cost;
mod deletion;
mod expiry;
mod scans;
mod shortage;

const START: Now = Now { monotonic: Instant(0), wall: Timestamp(1_700_000_000_000) };

fn later(ms: u64) -> Now {
    Now { monotonic: START.monotonic.plus_ms(ms), wall: START.wall.plus_ms(ms.cast_signed()) }
}

/// A shard and the next position of its log.
struct Driven {
    shard: Groups,
    end: i64,
}

impl Driven {
    fn new(settings: GroupSettings) -> Self {
        Self { shard: Groups::new(settings, 3), end: 0 }
    }

    fn apply(&mut self, outcome: GroupOutcome) -> GroupOutcome {
        for record in &outcome.records {
            self.shard.encode(record, &mut milepost_model::Encoded::default());
            self.shard.replay(Offset(self.end), Origin::Plain, record.clone());
            self.end += 1;
        }
        outcome
    }

    fn handle(&mut self, now: Now, request: Request<'_>) -> GroupOutcome {
        let outcome = self.shard.handle(now, Ticket(0), request);
        self.apply(outcome)
    }

    fn has_due_work(&self, now: Now) -> bool {
        self.shard.next_deadline().is_some_and(|due| due <= now.monotonic)
    }

    /// Does what is due with the budget of one step, as the runtime does. Returns the outcomes.
    fn step(&mut self, now: Now) -> Vec<GroupOutcome> {
        let clock = ClockWatch::for_new_data(START).look(now);
        let (mut budget, mut outcomes) = (Budget::default(), Vec::new());
        while !budget.is_exceeded() && self.has_due_work(now) {
            let outcome = self.shard.on_deadline(now, clock, &|_| None, &mut budget);
            outcomes.push(self.apply(outcome));
        }
        outcomes
    }
}

fn commit<'a>(group_id: &'a str, offsets: Vec<OffsetToCommit<'a>>) -> Request<'a> {
    Request::OffsetCommit(OffsetCommit {
        group_id,
        member_id: None,
        group_instance_id: None,
        generation: None,
        retention_ms: None,
        missing_group: MissingGroup::GroupIdNotFound,
        offsets,
    })
}

fn to_commit(topic: &str, offset: i64) -> OffsetToCommit<'_> {
    let partition = PartitionIndex(0);
    let offset = Offset(offset);
    OffsetToCommit { topic, topic_id: None, partition, offset, leader_epoch: None, metadata: "" }
}

#[test]
fn a_commit_of_a_transaction_counts_as_fenced_like_any_other() {
    let mut driven = Driven::new(GroupSettings::default());
    let _ = driven.handle(START, commit("g", vec![to_commit("t", 1)]));
    let producer = ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) };
    let asked = |member_id, generation| TxnOffsetCommit {
        group_id: "g",
        member_id,
        group_instance_id: None,
        generation,
        producer,
        offsets: vec![to_commit("t", 2)],
    };
    let stranger = asked(Some("gone"), Some(Generation(1)));
    let outcome = driven.handle(START, Request::TxnOffsetCommit(stranger));
    assert_eq!((outcome.counts.fenced_commits, outcome.counts.offset_commits), (1, 0));
    let outcome = driven.handle(START, Request::TxnOffsetCommit(asked(None, None)));
    assert_eq!((outcome.counts.fenced_commits, outcome.counts.offset_commits), (0, 1));
}

fn join<'a>(group_id: &'a str, client_id: &'a str) -> JoinGroup<'a> {
    JoinGroup {
        reason: None,
        group_id,
        member_id: None,
        group_instance_id: None,
        client_id,
        client_host: "/10.0.0.5",
        protocol_type: "consumer",
        protocols: vec![JoinProtocol { name: "range", metadata: b"" }],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: None,
        member_id_suffix: "uuid",
        bare_member_id: "uuid",
        new_member: NewMember::JoinsAtOnce,
        static_leader: StaticLeader::CanSkipAssignment,
        visible_topics: VisibleTopics::All,
    }
}

#[test]
fn a_listing_waits_for_everything() {
    let mut driven = Driven::new(GroupSettings::default());
    let listed = driven.handle(START, Request::ListGroups(ListGroups::default()));
    assert_eq!(listed.depends_on, DependsOn::ShardEnd);
}

#[test]
fn names_that_no_record_can_hold_are_refused() {
    let long = "x".repeat(40_000);
    let mut driven =
        Driven::new(GroupSettings { offset_metadata_max_units: 100_000, ..GroupSettings::default() });
    let refused = |outcome: &GroupOutcome| match &outcome.replies[0].1 {
        Reply::JoinGroup(Err(refused)) => Some(refused.error),
        Reply::OffsetCommit(Err(error)) => Some(*error),
        Reply::OffsetCommit(Ok(refused)) => match refused.first()?.error {
            crate::OffsetError::Invalid(error) => Some(error),
            crate::OffsetError::Foreign => None,
        },
        _ => None,
    };
    let mut requests = vec![
        (Request::JoinGroup(join(&long, "c")), GroupError::InvalidGroupId),
        (Request::JoinGroup(join("g", &long)), GroupError::InvalidRequest),
        (commit(&long, vec![to_commit("t", 1)]), GroupError::InvalidGroupId),
        (commit("g", vec![to_commit(&long, 1)]), GroupError::InvalidRequest),
        (
            commit("g", vec![OffsetToCommit { metadata: &long, ..to_commit("t", 1) }]),
            GroupError::OffsetMetadataTooLarge,
        ),
    ];
    let protocols = vec![JoinProtocol { name: &long, metadata: b"" }];
    requests
        .push((Request::JoinGroup(JoinGroup { protocols, ..join("g", "c") }), GroupError::InvalidRequest));
    for (request, error) in requests {
        assert_eq!(refused(&driven.handle(START, request)), Some(error));
    }
    assert_eq!(driven.end, 0, "nothing is written");
}

#[test]
fn a_long_client_name_makes_a_member_id_that_fits() {
    let long = "ä".repeat(15_000);
    let mut driven = Driven::new(GroupSettings::default());
    let request = JoinGroup { new_member: NewMember::JoinsAgainWithId, ..join("g", &long) };
    let outcome = driven.handle(START, Request::JoinGroup(request));
    let Reply::JoinGroup(Err(refused)) = &outcome.replies[0].1 else { panic!("{outcome:?}") };
    assert_eq!(refused.error, GroupError::MemberIdRequired);
    let member_id = refused.member_id.as_deref().unwrap();
    assert!(member_id.ends_with("ä-uuid") && member_id.len() < 2_000, "{} bytes", member_id.len());
}

#[test]
fn the_last_offset_of_a_partition_named_twice_stays() {
    let mut driven = Driven::new(GroupSettings::default());
    let outcome = driven.handle(START, commit("g", vec![to_commit("t", 1), to_commit("t", 2)]));
    assert_eq!((outcome.records.len(), outcome.atomicity), (2, Atomicity::OneBatch));
    assert!(driven.shard.describe_hard_state().contains("offset: 2"));
}

/// Loads the shard in steps of the usual budget. Returns how many steps it took.
fn load(shard: &mut Groups) -> usize {
    for steps in 1..=100 {
        let mut budget = Budget::default();
        let outcome = shard.on_loaded(START, &mut budget);
        assert!(outcome.records.is_empty(), "a load writes nothing");
        if !budget.is_exceeded() {
            return steps;
        }
    }
    panic!("the load does not end")
}

#[test]
fn a_sweep_goes_in_bounded_steps() {
    let groups = 2_005;
    let mut driven = Driven::new(GroupSettings::default());
    assert_eq!(load(&mut driven.shard), 1);
    for number in 0..groups {
        let _ = driven.handle(START, commit(&format!("g{number}"), vec![to_commit("t", 1)]));
    }
    let now = later(8 * 86_400_000);
    let mut written = 0;
    let mut expired = 0;
    let mut steps = 0;
    while driven.has_due_work(now) {
        let outcomes = driven.step(now);
        let records: usize = outcomes.iter().map(|outcome| outcome.records.len()).sum();
        assert!(records <= 1_000, "{records} records");
        expired += outcomes.iter().map(|outcome| outcome.counts.offset_expirations).sum::<u64>();
        written += records;
        steps += 1;
    }
    // KAFKA-18980: only removed offsets are counted, neither offsets that were checked nor removed groups.
    assert_eq!(expired, groups as u64);
    assert_eq!(written, 2 * groups, "one tombstone for each offset and one for each group");
    assert_eq!(steps, 5, "a budget is spent on groups and on their offsets");
    assert_eq!((driven.shard.group_count(), driven.shard.offset_count()), (0, 0));
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_in_bounded_steps() {
    let mut driven = Driven::new(GroupSettings::default());
    for number in 0..1_200 {
        let _ = driven.handle(START, commit(&format!("g{number}"), vec![to_commit("t", 1)]));
    }
    let offset = |index| OffsetToCommit { partition: PartitionIndex(index), ..to_commit("t", 1) };
    let _ = driven.handle(START, commit("large", (0..2_500).map(offset).collect()));
    let deleted = |name: &str| DeletedTopic {
        name: name.to_owned(),
        id: TopicId([1; 16]),
        without_topic_id: OffsetsWithoutTopicId::Delete,
    };
    let mut nothing = Budget::new(0);
    let outcome = driven.shard.on_topics_deleted(START, &[deleted("other")], &mut nothing);
    assert!(outcome.records.is_empty() && !nothing.is_exceeded(), "no group needs a look");
    for group in ["g7", "z"] {
        let _ = driven.handle(START, commit(group, vec![to_commit("rare", 1)]));
    }
    let mut little = Budget::new(4);
    let outcome = driven.shard.on_topics_deleted(START, &[deleted("rare")], &mut little);
    assert!(driven.apply(outcome).records.len() == 2 && !little.is_exceeded(), "only its groups need a look");
    let mut steps = Vec::new();
    loop {
        let mut budget = Budget::default();
        let outcome = driven.shard.on_topics_deleted(START, &[deleted("t")], &mut budget);
        steps.push(driven.apply(outcome).records.len());
        if !budget.is_exceeded() {
            break;
        }
    }
    assert_eq!(steps, [&[500, 500, 200 + 100][..], &[100; 24], &[0]].concat());
    assert_eq!(driven.shard.offset_count(), 0);
}

#[test]
fn kafka_18980_what_expires_is_counted_not_what_is_looked_at() {
    let mut driven = Driven::new(GroupSettings::default());
    let _ = driven.shard.on_loaded(START, &mut Budget::default());
    let _ = driven.handle(START, commit("g", vec![to_commit("old", 1)]));
    let _ = driven.handle(later(4 * 86_400_000), commit("g", vec![to_commit("a", 1), to_commit("b", 1)]));
    let now = later(8 * 86_400_000);
    let outcome = driven.shard.on_deadline(
        now,
        ClockWatch::for_new_data(START).look(now),
        &|_| None,
        &mut Budget::default(),
    );
    assert_eq!((outcome.counts.offset_expirations, outcome.records.len()), (1, 1));
}

#[test]
fn a_jump_of_the_wall_clock_is_counted() {
    let mut driven = Driven::new(GroupSettings::default());
    let _ = driven.shard.on_loaded(START, &mut Budget::default());
    let _ = driven.handle(START, commit("g", vec![to_commit("t", 1)]));
    let mut clock = ClockWatch::for_new_data(START);
    // Eight days ahead: by that clock the offset has expired.
    let mut skipped = Vec::new();
    for due_ms in [600_000, 1_200_000, 1_800_000] {
        let at = later(due_ms);
        let now = Now { wall: at.wall.plus_ms(8 * 86_400_000), ..at };
        let outcome = driven.shard.on_deadline(now, clock.look(now), &|_| None, &mut Budget::default());
        skipped.push((outcome.counts.skipped_sweeps, outcome.counts.offset_expirations));
    }
    assert_eq!(skipped, [(1, 0), (1, 0), (0, 1)], "the clock must settle before it counts");
}

/// A stable group with these members, whose sessions last ten seconds.
fn classic_of(member_ids: &[&str]) -> ClassicGroup {
    let member = |id: &&str| Member {
        member_id: (*id).into(),
        group_instance_id: None,
        client_id: "c".into(),
        client_host: "/10.0.0.5".into(),
        rebalance_timeout_ms: 10_000,
        session_timeout_ms: 10_000,
        subscription: (*b"").into(),
        assignment: (*b"").into(),
    };
    ClassicGroup {
        protocol_type: Some("consumer".into()),
        generation: Generation(4),
        protocol: Some("range".into()),
        leader: member_ids.first().map(|id| (*id).into()),
        state_timestamp: None,
        members: member_ids.iter().map(member).collect::<Vec<_>>().into(),
    }
}

#[test]
fn sessions_of_a_restart_begin_and_end_in_bounded_steps() {
    let groups = 1_205;
    let mut driven = Driven::new(GroupSettings::default());
    let classic = Some(Arc::new(classic_of(&["a"])));
    for number in 0..groups {
        let record = GroupRecord { group: format!("g{number}").into(), classic: classic.clone() };
        driven.shard.replay(Offset(number), Origin::Plain, Record::Group(record));
    }
    driven.end = groups;
    assert_eq!(load(&mut driven.shard), 3);
    let now = later(10_001);
    let mut steps = Vec::new();
    while driven.has_due_work(now) {
        let outcomes = driven.step(now);
        let is_one_group = |outcome: &GroupOutcome| outcome.records.len() == 1;
        steps.push(outcomes.iter().filter(|outcome| is_one_group(outcome)).count());
    }
    assert_eq!(steps, [500, 500, 205], "each group is recorded as empty, in an outcome of its own");
}

/// The first heartbeat of a member.
fn first_heartbeat(member_id: &str) -> ConsumerGroupHeartbeat<'_> {
    ConsumerGroupHeartbeat {
        group_id: "g",
        member_id,
        step: HeartbeatStep::Join,
        instance_id: None,
        rack_id: None,
        client_id: "c",
        client_host: "/10.0.0.5",
        rebalance_timeout_ms: Some(60_000),
        subscribed_topics: Some(vec!["t"]),
        subscribed_regex: None,
        regex_check: None,
        visible_topics: VisibleTopics::All,
        server_assignor: None,
        owned: Some(Assignment::default()),
    }
}

#[test]
fn silent_members_are_removed_in_parts_that_fit_a_batch_each_with_its_epoch() {
    let mut driven = Driven::new(GroupSettings::default());
    for number in 0..250 {
        let member_id = format!("m{number}");
        let _ = driven.handle(START, Request::ConsumerGroupHeartbeat(first_heartbeat(&member_id)));
    }
    let count = |outcome: &GroupOutcome, is_counted: fn(&ConsumerChange) -> bool| {
        let changes = outcome.records.iter().filter_map(|record| match record {
            Record::Consumer(record) => Some(&record.change),
            _ => None,
        });
        changes.filter(|change| is_counted(change)).count()
    };
    let mut parts = Vec::new();
    let now = later(45_000);
    while driven.has_due_work(now) {
        for outcome in driven.step(now).iter().filter(|outcome| !outcome.records.is_empty()) {
            assert_eq!(outcome.atomicity, Atomicity::OneBatch);
            let gone = count(outcome, |change| matches!(change, ConsumerChange::Member(_, None)));
            let epochs = count(outcome, |change| matches!(change, ConsumerChange::Group(Some(_))));
            assert_eq!(gone, epochs);
            parts.push(gone);
        }
    }
    assert_eq!(parts, [100, 100, 50]);
}

#[test]
fn a_long_listing_goes_in_bounded_steps_and_others_wait_for_it() {
    let mut driven = Driven::new(GroupSettings::default());
    for number in 0..1_105 {
        let _ = driven.handle(START, commit(&format!("g{number}"), vec![to_commit("t", 1)]));
    }
    let all = ListGroups::default();
    let none = ListGroups { states: Some(vec![GroupState::Stable]), ..ListGroups::default() };
    for (ticket, request) in [(Ticket(1), all), (Ticket(2), none)] {
        let outcome = driven.shard.handle(START, ticket, Request::ListGroups(request));
        assert!(outcome.replies.is_empty(), "the shard has too many groups to look at all at once");
    }
    let mut steps = Vec::new();
    while driven.has_due_work(START) {
        let replies = driven.step(START).into_iter().flat_map(|outcome| outcome.replies);
        let listed = replies.map(|(ticket, reply)| match reply {
            Reply::ListGroups(groups) => (ticket.0, groups.len()),
            other => panic!("{other:?}"),
        });
        steps.push(listed.collect::<Vec<_>>());
    }
    assert_eq!(steps, [vec![], vec![(1, 1_105)], vec![(2, 0)]]);
}

#[test]
fn a_load_ends_although_its_last_group_exceeds_the_budget() {
    let ids: Vec<String> = (0..1_500).map(|number| format!("m{number:04}")).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    let mut driven = Driven::new(GroupSettings::default());
    let record = GroupRecord { group: "g".into(), classic: Some(Arc::new(classic_of(&ids))) };
    driven.shard.replay(Offset(0), Origin::Plain, Record::Group(record));
    assert_eq!(load(&mut driven.shard), 2);
}

#[test]
fn a_group_larger_than_allowed_rebalances_when_it_is_loaded() {
    let classic = classic_of(&["a", "b", "c"]);
    for (max_size, state) in [(3, "Stable"), (2, "PreparingRebalance")] {
        let mut driven = Driven::new(GroupSettings { max_size, ..GroupSettings::default() });
        let classic = Some(classic.clone().into());
        let record = Record::Group(GroupRecord { group: "g".into(), classic });
        driven.shard.replay(Offset(0), Origin::Plain, record);
        let _ = driven.shard.on_loaded(START, &mut Budget::default());
        let outcome = driven.handle(START, Request::ListGroups(ListGroups::default()));
        let Reply::ListGroups(groups) = &outcome.replies[0].1 else { panic!("{outcome:?}") };
        assert_eq!(groups[0].state.name(), state);
    }
}

#[test]
fn regular_expressions_are_evaluated_once_each_in_bounded_steps() {
    let mut driven = Driven::new(GroupSettings::default());
    for number in 0..70 {
        let (member_id, regex) = (format!("m{number}"), format!("topic-{number}"));
        let heartbeat = ConsumerGroupHeartbeat {
            subscribed_topics: None,
            subscribed_regex: Some(&regex),
            ..first_heartbeat(&member_id)
        };
        let _ = driven.handle(START, Request::ConsumerGroupHeartbeat(heartbeat));
    }
    let mut steps = Vec::new();
    while driven.shard.next_deadline().is_some_and(|due| due <= START.monotonic) {
        let clock = ClockWatch::for_new_data(START).look(START);
        let outcome = driven.shard.on_deadline(START, clock, &|_| None, &mut Budget::default());
        steps.push(driven.apply(outcome).records.len());
    }
    assert_eq!(steps, [5; 14]);
}

#[test]
fn state_made_with_another_seed_is_the_same() {
    let record = |number: i64| {
        let mut shard = Groups::new(GroupSettings::default(), 3);
        let group = format!("g{number}");
        let outcome = shard.handle(START, Ticket(0), commit(&group, vec![to_commit("t", number)]));
        outcome.records[0].clone()
    };
    let states = [1, 2].map(|seed| {
        let mut shard = Groups::new(GroupSettings::default(), seed);
        for number in 0..100 {
            shard.replay(Offset(number), Origin::Plain, record(number));
        }
        shard.describe_hard_state()
    });
    assert_eq!(states[0], states[1]);
}

#[test]
fn metrics_get_all_groups_in_parts_and_wait_for_the_records_about_them() {
    let mut driven = Driven::new(GroupSettings::default());
    for group_id in ["a", "b", "c", "d"] {
        let _ = driven.handle(START, commit(group_id, vec![to_commit("t", 1), to_commit("u", 2)]));
    }
    // The last record is about the group that comes last.
    let (mut after, mut parts) = (None, Vec::new());
    loop {
        let request = CollectGroups { after, entries_max: 4 };
        let outcome = driven.handle(START, Request::CollectGroups(request));
        let Reply::CollectGroups(part) = &outcome.replies[0].1 else { panic!("{outcome:?}") };
        let names: Vec<&str> = part.groups.iter().map(|group| &*group.group_id).collect();
        parts.push((names.join(" "), outcome.depends_on));
        if part.is_last {
            break;
        }
        after = part.groups.last().map(|group| group.group_id.clone());
    }
    let at = |offset| DependsOn::Position(Offset(offset));
    assert_eq!(parts, [("a b".to_owned(), at(3)), ("c d".to_owned(), at(7))]);
}

#[test]
fn metrics_get_members_and_offsets() {
    let mut driven = Driven::new(GroupSettings::default());
    let _ = driven.handle(START, commit("g", vec![to_commit("t", 7)]));
    let record = GroupRecord { group: "g".into(), classic: Some(Arc::new(classic_of(&["a", "b"]))) };
    driven.shard.replay(Offset(9), Origin::Plain, Record::Group(record));
    let request = CollectGroups { after: None, entries_max: 100 };
    let outcome = driven.handle(START, Request::CollectGroups(request));
    let Reply::CollectGroups(collected) = &outcome.replies[0].1 else { panic!("{outcome:?}") };
    let [group] = &collected.groups[..] else { panic!("{collected:?}") };
    assert_eq!((group.state, group.members), (GroupState::Stable, 2));
    let [topic] = &group.topics[..] else { panic!("{group:?}") };
    assert_eq!(
        (&*topic.topic, topic.topic_id, &topic.offsets[..]),
        ("t", None, &[(PartitionIndex(0), Offset(7))][..])
    );
}
