//! Plans `group replay --from --until`: finds the offsets of the window in each partition.
//!
//! Both ends are targets of a reset, so each is found as the plan of a reset that is never applied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Certainty, Event};
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::plan::{Move, OffsetPlan};
use milepost_kafka_admin::recorded::passage::{Fates, Passage};
use milepost_kafka_admin::recorded::{uncommitted, words};
use milepost_kafka_admin::{
    Cause, GroupFacts, LogFacts, Target, TopicFilter, counted, gather, is_selected, shown_name,
};
use milepost_model::Offset;

use super::reset::spare_repartition_topics;
use super::skip_several::skipped_lately;
use crate::change::cover::Gaps;
use crate::change::replay::{Replay, Selected};
use crate::change::verdict::{Named, verdict};
use crate::change::words::with_others;
use crate::change::{Begin, Options, Prepared, gathering};
use crate::log::Kind;
use crate::pipeline::check_groups;
use crate::recorded::skipped::Skipped;
use crate::recorded::{self, Found, past};
use crate::targets::groups::Wanted;
use crate::targets::offsets::Source;
use crate::{Code, Error, Remark, Session};

/// Plans the replay of the records from the target `from` up to the target `until`, which is left out.
pub(super) fn plan(
    session: &Session,
    name: &str,
    [from, until]: [&str; 2],
    options: &Options,
) -> Result<Prepared, Error> {
    let now = session.clock.now();
    let from = Target::parse(from, now)?;
    let until = Target::parse(until, now)?;
    if is_reversed(&from, &until) {
        return Err(Error::Usage("--until must come after --from".to_owned()));
    }

    check_groups(session, &[name])?;
    let named_topics: Vec<&str> = options.topics.iter().map(|filter| filter.topic.as_str()).collect();
    let mut cluster = gathering::connect(session, &[name], named_topics)?;
    let group = gather::group_to_write(&mut cluster, name)??;
    session.fail(Vec::from_iter(group.unknown.clone().or_else(|| group.absence())))?;

    let topics = chosen_topics(&group, &options.topics)?;
    let mut starts = locate(session, &mut cluster, &group, &from, &topics)?;
    if options.topics.is_empty() {
        spare_repartition_topics(session, &mut starts);
    }
    let ends = locate(session, &mut cluster, &group, &until, &topics)?;

    let mut window = Window::default();
    window.add_unknown(&group, &topics, [&starts, &ends]);
    let ends: BTreeMap<_, _> = ends.moves.iter().map(|end| (&end.partition, end.new.offset)).collect();
    for start in &starts.moves {
        if let (Some(end), Some(log)) = (ends.get(&start.partition), &start.log) {
            window.add(start, *end, log, options.begin);
        }
    }
    window.report(session, name, &from, options.begin)?;
    window.warn_of_bad_record(session, &skipped_lately(session, &mut cluster, name)?);

    // The window needs no history. The replay only asks it whether others move the group.
    let mut found = recorded::load(session, &mut cluster, &past::want_events(name))?;
    for note in &found.notes {
        session.note(note);
    }
    uncommitted::add_to(&mut cluster, &mut found.history)?;
    judge_return(session, &found, &window.ranges)?;

    let records = Skipped {
        ranges: window.ranges,
        missing: window.missing,
        named_event: None,
        events: found.history.events_of(name).map(Event::id).collect(),
        is_current: found.is_current(),
        lacks_log: found.lacks_log(),
    };
    let selected = Selected::Window { assumed_positions: window.assumed_positions };
    let replay = Replay::new(session, cluster, name, records, selected, options)?;
    Ok(Prepared::new(session, options, Kind::Replay, replay))
}

/// Whether the arguments alone show that the window is empty.
fn is_reversed(from: &Target, until: &Target) -> bool {
    match (from, until) {
        (Target::Since(from), Target::Since(until)) => until <= from,
        (Target::At(from), Target::At(until)) => until <= from,
        (Target::Shift(from), Target::Shift(until)) => until <= from,
        _ => false,
    }
}

/// Returns the topics of `--topic`, or else all of the group, also with their partitions that have no offset.
fn chosen_topics(group: &GroupFacts, named: &[TopicFilter]) -> Result<Vec<TopicFilter>, Error> {
    let used = group.topics();
    if let Some(unused) = named.iter().find(|filter| !used.contains(filter.topic.as_str())) {
        return Err(Error::Usage(format!(
            "--topic {}: the group has no committed offsets for it, and does not subscribe to it",
            unused.topic
        )));
    }
    if !named.is_empty() {
        return Ok(named.to_vec());
    }

    // A member may subscribe to a topic that does not exist yet.
    let with_partitions =
        |topic: &&str| group.partitions.iter().any(|facts| *facts.partition.topic == **topic);
    let whole = |topic: &str| TopicFilter { topic: topic.to_owned(), partitions: Vec::new() };
    Ok(used.into_iter().filter(with_partitions).map(whole).collect())
}

/// Returns the plan of a reset to one end of the window.
fn locate(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    target: &Target,
    topics: &[TopicFilter],
) -> Result<OffsetPlan, Error> {
    let source = Source::for_target(session, cluster, target, std::slice::from_ref(&group.group))?;
    let wanted = Wanted { session, target, source: source.as_ref(), topics };
    let mut gathered = wanted.gather(cluster, std::slice::from_ref(&group.group))?;
    // Both ends count from the same committed offsets, although the group runs.
    let (plan, _) = wanted.named().plan(cluster, &mut gathered, group, Metadata::Cleared)??;
    Ok(plan)
}

/// What the window means for each partition.
#[derive(Default)]
struct Window {
    /// The offsets for which the group goes back.
    ranges: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    /// Where the group goes on in the partitions without an offset.
    assumed_positions: BTreeMap<TopicPartition, Offset>,
    gaps: Gaps,
    /// The partitions in which the group has not come to the window yet.
    ahead: Vec<TopicPartition>,
    /// The partitions in which the window begins at the start of a log that has lost records.
    at_cut_start: Vec<TopicPartition>,
    /// Why a part of the window cannot be replayed.
    missing: Vec<Error>,
}

impl Window {
    /// Reports the partitions with records in which an end of the window cannot be found.
    fn add_unknown(&mut self, group: &GroupFacts, topics: &[TopicFilter], plans: [&OffsetPlan; 2]) {
        let logs: BTreeMap<_, _> =
            group.partitions.iter().map(|facts| (&facts.partition, &facts.log)).collect();
        let is_empty =
            |partition: &TopicPartition| matches!(logs.get(partition), Some(Ok(log)) if log.is_empty());

        let mut reasons = BTreeMap::new();
        for plan in plans {
            for left_out in &plan.left_out {
                if !(left_out.why.cause == Cause::NoOrigin && is_empty(&left_out.partition)) {
                    reasons.entry(left_out.partition.clone()).or_insert_with(|| left_out.why.clone().into());
                }
            }
        }

        // The plan for a past position has no move where the group had no offset then.
        let never_committed = group.partitions.iter().filter(|facts| facts.position.next().is_none());
        let forgotten = plans.iter().flat_map(|plan| &plan.forgets).map(|(partition, _)| partition);
        for partition in never_committed.map(|facts| &facts.partition).chain(forgotten) {
            let has_move =
                |plan: &&OffsetPlan| plan.moves.iter().any(|planned| planned.partition == *partition);
            if is_selected(topics, partition) && !is_empty(partition) && !plans.iter().all(has_move) {
                let message = format!("{partition}: the group had no offset at that time; use @TIME there");
                reasons.entry(partition.clone()).or_insert(Error::Failed(message));
            }
        }
        self.missing.extend(reasons.into_values());
    }

    /// Adds the window of one partition. `start` is the move to its first offset.
    fn add(&mut self, start: &Move, end: Offset, log: &LogFacts, begin: Option<Begin>) {
        let partition = &start.partition;
        let mut offsets = start.new.offset..end;
        let asked = start.clamped.map_or(offsets.start, |clamped| clamped.asked.max(Offset::ZERO));
        if asked < offsets.start {
            self.missing.push(Error::Failed(format!(
                "{partition}: the window begins at {asked}, but the log only at {}",
                log.start.offset
            )));
        }
        if offsets.start == log.start.offset && log.start.offset > Offset::ZERO {
            self.at_cut_start.push(partition.clone());
        }
        if offsets.is_empty() {
            return;
        }

        match &start.old {
            Some(old) if !log.has(old.offset) => {
                self.missing.push(Error::Failed(format!(
                    "{partition}: the committed offset {} is outside the log, so the group cannot return to it",
                    old.offset
                )));
                return;
            }
            Some(old) if old.offset <= offsets.start => {
                self.ahead.push(partition.clone());
                return;
            }
            Some(_) => {}
            None => {
                self.gaps.add(partition, log);
                self.assumed_positions.insert(partition.clone(), log.end.offset);
                if begin == Some(Begin::Earliest) {
                    offsets = log.start.offset..log.end.offset;
                }
            }
        }
        self.ranges.insert(partition.clone(), vec![offsets]);
    }

    /// Warns of the first of the records that `group skip` has `named`, if the window has any.
    fn warn_of_bad_record(&self, session: &Session, named: &BTreeSet<(TopicPartition, Offset)>) {
        let is_in_window = |(partition, offset): &&(TopicPartition, Offset)| {
            self.ranges.get(partition).is_some_and(|ranges| ranges.iter().any(|range| range.contains(offset)))
        };
        let Some((partition, offset)) = named.iter().find(is_in_window) else { return };
        let message =
            format!("{partition}: the window includes offset {offset}, which `group skip` has named");
        session.warn(Remark::note(Code::BadRecord, message));
    }

    /// Says what is special about some partitions. It fails if there is nothing to replay.
    fn report(
        &self,
        session: &Session,
        group: &str,
        from: &Target,
        begin: Option<Begin>,
    ) -> Result<(), Error> {
        let place = |partitions: &[TopicPartition]| {
            Some(with_others(partitions.first()?.to_string(), partitions.len() - 1, "more partition"))
        };
        if let Some(place) = place(&self.ahead) {
            session.note(&format!("{}: the group has yet to read the window in {place}", shown_name(group)));
        }
        if let (Target::Since(_), Some(place)) = (from, place(&self.at_cut_start)) {
            let message = format!(
                "no record before the window is left in {place}, so retention may have deleted its first records"
            );
            session.warn(Remark::note(Code::Expiring, message));
        }
        self.gaps.report(session, group, begin);

        if self.ranges.is_empty() {
            session.fail(self.missing.clone())?;
            return Err(Error::Failed(format!(
                "{}: the group has passed no record in this window",
                shown_name(group)
            )));
        }
        Ok(())
    }
}

/// Judges the move from the window back to the group's position. It passes accidental skips once more, and
/// as a confirmed move it ends their findings.
fn judge_return(
    session: &Session,
    found: &Found,
    ranges: &BTreeMap<TopicPartition, Vec<Range<Offset>>>,
) -> Result<(), Error> {
    let skips = found.unconfirmed_skips(session.clock.now())?;
    for skip in skips.iter().filter(|skip| !skip.is_deleted && skip.evidence != Certainty::Unverified) {
        let Some(window) = ranges.get(skip.partition).and_then(|ranges| ranges.last()) else { continue };
        let missed = u64::try_from(skip.offsets.end.0 - skip.offsets.start.max(window.end).0).unwrap_or(0);
        let Some(code) = verdict(&Passage::over(Fates { missed, ..Fates::default() }), Named::Undo) else {
            continue;
        };
        let message = format!(
            "{}: the return passes {} that {} may have skipped, and ends their finding",
            skip.partition,
            counted(missed, "offset"),
            words::headline(skip.event)
        );
        session.warn(Remark::manual(code, message, "replay them first, without --from and --until"));
    }
    Ok(())
}
