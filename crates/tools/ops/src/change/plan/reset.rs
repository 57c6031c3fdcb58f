//! Plans a reset, and the creation of a group, which is the reset of a new one.

use std::collections::{BTreeMap, BTreeSet};

use milepost_history::is_repartition_topic;
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::plan::{OffsetPlan, Shift, Unchanged, create};
use milepost_kafka_admin::snapshot::{NO_TOPIC, may_hide_topics};
use milepost_kafka_admin::{Cause, GroupFacts, Position, Target, TopicFilter, few};
use milepost_model::Timestamp;

use super::filtered::{self, Wants};
use super::{check_new_name, flink_copy};
use crate::addresses::is_address;
use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::readers::{Choice, ReaderChange};
use crate::change::words::only_back_note;
use crate::change::{IfAt, Options, Prepared, Reset, condition};
use crate::log::Kind;
use crate::pipeline::{Pipeline, check_groups};
use crate::select::{self, Selection};
use crate::targets::groups::{Wanted, had_no_offsets, too_late};
use crate::targets::offsets::Source;
use crate::{Code, Error, Remark, Remedy, Session, targets};

/// Plans `group reset`: as a move of readers in other systems, or as a change of Kafka groups.
pub(super) fn plan(session: &Session, reset: &Reset, options: &Options) -> Result<Prepared, Error> {
    // The target is the last argument. If that is an address, the user has forgotten the target.
    let operands = [&reset.selection.names[..], std::slice::from_ref(&reset.target)].concat();
    if is_address(&reset.target) && Pipeline::resolve(session, &operands)?.is_some() {
        return Err(Error::Usage(
            "no target after the address: add where the reader continues, such as earliest".to_owned(),
        ));
    }

    if let Some(pipeline) = filtered::pipeline(session, &reset.selection)? {
        let change = plan_for_readers(&pipeline, reset, options)?;
        return Ok(Prepared::new(session, options, Kind::Reset, change));
    }

    options.check_for_groups()?;
    let target = Target::parse(&reset.target, session.clock.now())?;
    let (session, selection) = reset.selection.resolve_groups(session)?;
    let change = plan_for_groups(&session, &selection, &target, reset, options)?;
    Ok(Prepared::new(&session, options, Kind::Reset, change))
}

/// Plans the reset of readers in other systems than Kafka.
fn plan_for_readers(pipeline: &Pipeline, reset: &Reset, options: &Options) -> Result<ReaderChange, Error> {
    select::refuse(&[
        ("--if-at", !options.if_at.is_empty()),
        ("--once-since", options.once_since.is_some()),
        ("--keep-metadata", reset.metadata == Metadata::Kept),
        ("--renew", reset.unchanged == Unchanged::Renewed),
    ])?;
    let (addresses, choice) = if reset.selection.has_filters() {
        (filtered::readers(pipeline, &reset.selection, options.lanes(), Wants::Readers)?, Choice::Filtered)
    } else {
        (pipeline.addresses.clone(), Choice::Named)
    };

    // A target that does not fit a reader is an error only if the user has named that reader.
    let targets = targets::readers::resolve(pipeline, &reset.target, &addresses)?;
    let mut wanted = Vec::new();
    let mut skipped = Vec::new();
    for (target, address) in targets.into_iter().zip(addresses) {
        match target {
            Ok(target) => wanted.push((address, target)),
            Err(problem) if choice == Choice::Filtered => skipped.push(format!("skipped: {problem}")),
            Err(problem) => return Err(problem.into()),
        }
    }
    pipeline.session.note_few(&skipped);
    if wanted.is_empty() {
        return Err(Error::Failed("no reader to move".to_owned()));
    }

    // A reset to the snapshot of a skip is the undo of that skip.
    if let Ok(Target::Snapshot(name)) = Target::parse(&reset.target, pipeline.session.clock.now()) {
        for (address, target) in &wanted {
            if matches!(target, milepost_positions::Target::Saved(saved) if saved.is_before_skip) {
                super::skip_message::check_undo(pipeline, address, &name)?;
            }
        }
    }

    ReaderChange::plan(pipeline, options, wanted, choice)
}

/// Plans the reset of Kafka groups that were chosen by name or by filters.
fn plan_for_groups(
    session: &Session,
    selection: &Selection,
    target: &Target,
    reset: &Reset,
    options: &Options,
) -> Result<GroupChange, Error> {
    if !selection.is_by_name() && !selection.has_filters() {
        return Err(Error::Usage(
            "no group given; name it before the target, or select groups with --match or --all-groups"
                .to_owned(),
        ));
    }
    // A file names every partition itself.
    if options.topics.is_empty() && !reset.all_topics && !matches!(target, Target::File(_)) {
        return Err(Error::Usage(
            "this would move every partition of the group; specify topics with --topic, or use --all-topics"
                .to_owned(),
        ));
    }

    let mut topics: Vec<&str> = options.topics.iter().map(|filter| filter.topic.as_str()).collect();
    if reset.all_topics {
        topics.push(NO_TOPIC);
    }
    let mut cluster =
        gathering::connect(session, &Vec::from_iter(selection.names.iter().map(String::as_str)), topics)?;
    let (names, unlisted) = selection.names_to_change(session, &mut cluster)?;
    let source = Source::for_target(session, &mut cluster, target, &names)?;
    if let Some(source) = &source
        && !selection.is_one_name()
    {
        source.check_for_many()?;
    }
    if reset.all_topics && may_hide_topics(&mut cluster)? {
        session.note("--all-topics covers only topics that this user may describe");
    }
    let wanted = Wanted { session, target, source: source.as_ref(), topics: &options.topics };

    let mut gathered = wanted.gather(&mut cluster, &names)?;

    let deadlines = saved_deadlines(source.as_ref());
    let mut planned = Planned::default();
    for name in &names {
        let group = gathered.group(name).clone();
        let mut scope = if selection.is_by_name() { wanted.named() } else { wanted.known_to(&group) };
        scope.takes_share = selection.is_by_name();
        planned.used.extend(scope.topics.iter().map(|filter| filter.topic.clone()));

        let (mut plan, late) = match scope.plan(&mut cluster, &mut gathered, &group, reset.metadata)? {
            Ok(plan_and_note) => plan_and_note,
            Err(why) if selection.is_one_name() && group.absence().is_some() && why.cause == Cause::Other => {
                return Err(Error::Refused(Remark::new(Code::NoGroup, why.message, Remedy::Create)));
            }
            // An error for a named group ends the command. Groups that filters select may be unsuitable,
            // and are skipped.
            Err(why) if selection.is_by_name() || why.cause != Cause::Other => return Err(why.into()),
            Err(why) => {
                planned.left_alone.entry(scope.left_alone(&group, why)).or_default().push(group.group);
                continue;
            }
        };

        let unmet = condition::apply(session, &options.if_at, &mut plan);
        // `--if-at invalid` only fills gaps, and expects valid offsets in the other partitions.
        if options.if_at != [IfAt::Invalid] {
            condition::note_possible_skips(session, &unmet);
        }
        plan.unchanged = reset.unchanged;
        plan.kept_until = deadlines.get(&group.group).copied();
        if plan.is_renewal() && plan.is_in_place {
            keep_positions(&mut plan, &group);
        }
        if reset.all_topics && source.is_none() {
            spare_repartition_topics(session, &mut plan);
        }
        if options.only_back {
            planned.ahead_count += plan.keep_only_moves_back();
        }
        planned.late.extend(late);
        if !plan.is_noop() && flink_copy::is_possible(&group) {
            planned.possible_flink_copies.push(group.group.clone());
        }
        planned.plans.push(plan);
    }

    if !names.is_empty() {
        planned.check_used(&options.topics)?;
    }
    planned.report(session);
    flink_copy::warn(session, &mut cluster, &planned.possible_flink_copies)?;
    if planned.plans.is_empty() {
        // A broker that did not list its groups is the better explanation.
        session.fail(unlisted)?;
        return Err(Error::Failed("no group to move".to_owned()));
    }

    if let Some(since) = options.once_since {
        condition::apply_once(session, &mut cluster, since, &mut planned.plans)?;
    }
    let mut change = GroupChange::new(session, cluster, gathered, planned.plans)?;
    change.unlisted = unlisted;
    Ok(change)
}

/// Returns until when the groups of a snapshot or an export were kept.
fn saved_deadlines(source: Option<&Source>) -> BTreeMap<String, Timestamp> {
    match source {
        Some(Source::Snapshot(snapshot, _)) => snapshot.kept_until(),
        _ => BTreeMap::new(),
    }
}

/// A renewal moves nothing, and has nothing to do in a partition without an offset.
fn keep_positions(plan: &mut OffsetPlan, group: &GroupFacts) {
    plan.keep_positions();
    let without_offset = group.partitions.iter().filter(|facts| facts.position == Position::Never);
    let without_offset: BTreeSet<_> = without_offset.map(|facts| &facts.partition).collect();
    plan.left_out.retain(|left_out| !without_offset.contains(&left_out.partition));
}

/// Kafka Streams writes its repartition topics anew from its input, so a rewind of both would repeat records
/// twice.
pub(super) fn spare_repartition_topics(session: &Session, plan: &mut OffsetPlan) {
    let spared = plan.moves.extract_if(.., |planned| {
        is_repartition_topic(&plan.group, &planned.partition.topic)
            && matches!(planned.shift(), Shift::Replays(1..))
    });
    let topics: BTreeSet<String> = spared.map(|planned| planned.partition.topic.to_string()).collect();
    if !topics.is_empty() {
        let topics = few(topics.iter().map(String::as_str));
        session.note(&format!("only --topic rewinds a repartition topic of Kafka Streams: {topics}"));
    }
}

/// The plans of all groups, and messages about them.
#[derive(Default)]
struct Planned {
    plans: Vec<OffsetPlan>,
    /// The topics of `--topic` that some group uses.
    used: BTreeSet<String>,
    /// Skipped groups, by reason.
    left_alone: BTreeMap<String, Vec<String>>,
    /// Messages about times after the last record.
    late: Vec<String>,
    /// The number of partitions that stay, because the target is ahead of them and the reset may only go
    /// back.
    ahead_count: usize,
    /// Groups that may be copies of the positions of Flink jobs.
    possible_flink_copies: Vec<String>,
}

impl Planned {
    /// Refuses a topic that no group uses, because it is probably mistyped.
    fn check_used(&self, topics: &[TopicFilter]) -> Result<(), Error> {
        match topics.iter().find(|filter| !self.used.contains(&filter.topic)) {
            Some(filter) => Err(Error::Usage(format!(
                "--topic {}: none of these groups has committed offsets for it or subscribes to it",
                filter.topic
            ))),
            None => Ok(()),
        }
    }

    fn report(&self, session: &Session) {
        for (why, groups) in &self.left_alone {
            session.note(&format!("skipped ({why}): {}", few(groups.iter().map(String::as_str))));
        }
        if self.ahead_count > 0 {
            session.note(&only_back_note(self.ahead_count, "partition"));
        }
        session.note_few(&self.late);
    }
}

/// Plans `group create`, which gives a group that does not exist its first offsets.
pub(super) fn plan_create(
    session: &Session,
    name: &str,
    target: &str,
    options: &Options,
) -> Result<Prepared, Error> {
    check_groups(session, &[name])?;
    check_new_name(name)?;
    let target = Target::parse(target, session.clock.now())?;
    let names_partitions =
        matches!(target, Target::Position(_) | Target::Group(_) | Target::File(_) | Target::Snapshot(_));
    if options.topics.is_empty() && !names_partitions {
        return Err(Error::Usage("specify the topics with --topic".to_owned()));
    }

    let mut cluster =
        gathering::connect(session, &[name], options.topics.iter().map(|filter| filter.topic.as_str()))?;
    let names = [name.to_owned()];
    let source = Source::for_target(session, &mut cluster, &target, &names)?;
    let wanted = Wanted { session, target: &target, source: source.as_ref(), topics: &options.topics };
    let mut gathered = wanted.gather(&mut cluster, &names)?;
    let group = gathered.group(name).clone();
    let (facts, destination) = wanted.named().facts(&mut cluster, &mut gathered, &group)??;
    if let Some(late) = too_late(&group.group, &destination) {
        session.note(&late);
    }

    let mut plan = create::plan(&facts, &destination)?;
    plan.kept_until = saved_deadlines(source.as_ref()).remove(name);
    if plan.all_partitions().is_empty() && matches!(target, Target::Position(_)) {
        return Err(had_no_offsets(&group.group).into());
    }
    let change = GroupChange::new(session, cluster, gathered, vec![plan])?;
    Ok(Prepared::new(session, options, Kind::Create, change))
}
