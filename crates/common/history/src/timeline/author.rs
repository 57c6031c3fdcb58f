//! Decides who has made a step. Kafka does not say that, and tools, mirrors and consumers that use `assign()`
//! all commit from outside a group. So [`author`] weighs these signs:
//!
//! - Our server knows the client, and whether the group was given the records.
//! - Most tools commit no leader epoch. That counts only in a group whose consumers commit one.
//! - A tool commits once or twice, and the others again and again. So a *row* of commits from outside, each
//!   from where the last one ended, proves less the longer it gets.
//! - A recorder that polls has noted whether an advance fits the group's pace.

use milepost_model::Offset;

use super::step::{Author, Step};
use crate::delivery::Delivery;
use crate::event::{EventKind, Move, is_mirror};
use crate::position::{Members, Place};

/// The longest row that only a tool would write.
const SHORT_ROW: usize = 2;
/// Consumers commit leader epochs if more commits from outside have had one than a tool would make.
const TOOL_EPOCHS_MAX: usize = 3;

/// What the caller knows about an event, beyond the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// The log of operations has the command that made the event.
    Ours,
    /// A person takes the event for a reset, and undoes it or has done so.
    Suspected,
}

/// Whether the consumers of a group commit leader epochs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Epochs {
    /// `None` until a consumer's commit has shown it.
    are_sent: Option<bool>,
    /// How many events from outside have had an epoch since the last one without.
    outside_count: usize,
    /// Whether the last offset to which the group has read had no epoch.
    has_read_without: bool,
}

impl Epochs {
    pub(super) const NOT_SENT: Self =
        Self { are_sent: Some(false), outside_count: 0, has_read_without: true };

    /// Who has brought the group from its last known offset to its present one, while no history was kept.
    #[must_use]
    pub fn author_since(self, from: Option<Offset>, to: Offset, has_epoch: bool, members: Members) -> Author {
        let by = of_unseen_advance(has_epoch, members);
        let lacks_epoch = by == Author::Unknown && self.are_sent == Some(true);
        if lacks_epoch || from.is_some_and(|from| to < from) { Author::LikelyTool } else { by }
    }

    /// Learns from the offsets to which the group has read before the steps of one event.
    pub(super) fn learn_before(
        &mut self,
        steps: &[Step<'_>],
        last_offset: impl Fn(&Place) -> Option<Offset>,
    ) {
        let mut reached = steps.iter().filter(|step| step.from > last_offset(&step.moved.place));
        // The log of operations has no epochs, and a partition that was never read has none either.
        let shows_lack = |step: &Step<'_>| !step.event.is_from_operation() && step.from > Some(Offset::ZERO);
        if let Some(step) = reached.clone().find(|step| step.moved.has_epoch_before()) {
            // Without members, a tool's commit can pass for reading, so one epoch proves no new client.
            let is_in_doubt = self.has_read_without && step.event.members == Members::Never;
            if !is_in_doubt {
                self.are_sent = Some(true);
            }
            self.has_read_without = false;
        } else if reached.any(shows_lack) {
            *self = Self::NOT_SENT;
        }
    }

    /// Learns from the commits of one event.
    pub(super) fn learn_after(&mut self, steps: &[Step<'_>]) {
        let mut commits = steps.iter().filter(|step| step.by != Author::Us && step.to != step.from);
        let has_epoch =
            |step: &&Step<'_>| step.moved.next_position().is_some_and(|next| next.leader_epoch.is_some());
        if let Some(step) = commits.clone().find(has_epoch) {
            self.outside_count += 1;
            let members = step.moved.resumed.as_ref().map_or(step.event.members, |resumed| resumed.members);
            // A tool may have made the last commit at a stop, so that overrules nothing.
            let is_by_member = if step.is_stop {
                self.are_sent.is_none()
            } else {
                members == Members::Active && !step.event.is_in_live_move()
            };
            if is_by_member || self.outside_count > TOOL_EPOCHS_MAX {
                *self = Self { are_sent: Some(true), has_read_without: false, ..*self };
            }
        } else if let Some(step) = commits.find(|step| !step.by.is_tool() && step.to > Some(Offset::ZERO)) {
            let are_sent = *self.are_sent.get_or_insert(false);
            self.has_read_without |= !are_sent && step.is_forward();
            self.outside_count = 0;
        }
    }
}

/// The commits from outside that have last moved a partition forward, with nothing between them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Row {
    length: usize,
    /// Whether something shows that the committer has not read up to its commits.
    shows_tool: bool,
}

/// Sets the author of a step, and of the `earlier` steps of its row, which have the same committer.
pub(super) fn assign(
    step: &mut Step<'_>,
    earlier: &mut [Step<'_>],
    row: &mut Row,
    epochs: Epochs,
    hint: Option<Hint>,
) {
    let moved = step.moved;
    let is_ours = hint == Some(Hint::Ours) || step.event.has_own_client();
    let can_join_row =
        step.event.kind == EventKind::Reset && moved.is_forward() && !moved.is_jump() && !is_ours;
    // One committer either always sends leader epochs or never. The run of a job says nothing about a suspect
    // commit before it.
    let continues = can_join_row
        && earlier.last().is_some_and(|last| last.moved.after == moved.before)
        && moved.has_epoch_before() == moved.has_epoch_after()
        && !may_be_short_run(step, epochs);
    let row_before = if continues { *row } else { Row::default() };

    let has_read_nothing = is_ours || has_marks_of_tool(step, epochs);
    let shows_tool = has_read_nothing
        || matches!(moved.delivery, Delivery::Nothing | Delivery::Part)
        || (row_before.shows_tool && moved.delivery != Delivery::All);
    let length = if row_before.shows_tool == shows_tool { row_before.length + 1 } else { 1 };
    *row = Row { length, shows_tool };

    step.by = if is_ours { Author::Us } else { author(step, earlier.last(), *row, epochs) };
    step.may_have_read_part = (!has_read_nothing || moved.is_jump()) && moved.delivery == Delivery::Part;
    for other in earlier.iter_mut().rev().take(length - 1).take_while(|other| other.by < step.by) {
        other.by = step.by.min(Author::LikelyConsumer);
    }
    // The log may have grown beyond a reset by now, but the consumers have never read on from there.
    let last = earlier.last_mut().filter(|last| last.to == step.from && last.is_forward());
    let is_reset = |last: &Step<'_>| last.event.kind == EventKind::Reset && last.by != Author::Consumer;
    let is_refused = step.event.kind == EventKind::Rewind && last.as_deref().is_some_and(is_reset);
    step.is_fallback = moved.is_backward() && !is_ours && (is_refused || step.returns_into_log());
    if let Some(last) = last
        && (step.is_fallback || step.returns_into_log())
    {
        last.by = last.by.min(Author::LikelyTool);
    }
    if !can_join_row || hint.is_some() {
        *row = Row::default();
    }
}

/// Takes a person's word that an event was a reset. If it has a tool's step already, its other steps are
/// commits that have followed within seconds. Beside a proven miss, a delivered step is reading.
pub(super) fn suspect(steps: &mut [Step<'_>]) {
    if steps.iter().any(|step| step.by.is_tool()) {
        return;
    }
    let has_miss = steps.iter().any(|step| step.moved.delivery.is_miss());
    let is_suspect = |moved: &Move| moved.is_forward() && (!has_miss || moved.delivery != Delivery::All);
    for step in steps.iter_mut().filter(|step| is_suspect(step.moved)) {
        step.by = step.by.min(Author::LikelyTool);
    }
}

/// Marks the unknown steps that are like a consumer's commit, a restart, or a run of a job. The group is a
/// job if it has advanced twice from outside with no reading between.
pub(super) fn mark_usual(steps: &mut [Step<'_>]) {
    let is_run = |step: &&Step<'_>| step.may_hide_reset() && !step.is_stop && !step.event.is_in_live_move();
    let runs = steps.iter().filter(is_run);
    let is_job = runs.clone().zip(runs.skip(1)).any(|(run, next)| run.to == next.from);
    for step in steps.iter_mut().filter(|step| step.may_hide_reset() && !step.moved.delivery.is_miss()) {
        step.is_usual = !step.by.is_tool() && (step.by == Author::LikelyConsumer || step.is_stop || is_job);
    }
}

/// Decides who has made a step that is not ours. `row` ends with that step.
fn author(step: &Step<'_>, last: Option<&Step<'_>>, row: Row, epochs: Epochs) -> Author {
    let Step { event, moved, .. } = step;
    let has_epoch = moved.has_epoch_after();
    match event.kind {
        EventKind::Expiry | EventKind::TopicDeletion | EventKind::Overtaken => return Author::Broker,
        EventKind::Deletion => return Author::Tool,
        EventKind::Removal => return Author::LikelyTool,
        EventKind::Jump if step.is_stop && moved.is_in_doubt() => {
            return of_unseen_advance(has_epoch, event.members);
        }
        EventKind::Jump if !step.is_stop && event.is_polled() => return Author::LikelyTool,
        EventKind::Start | EventKind::Rewind | EventKind::Jump | EventKind::SelfAssigned => {
            return Author::Consumer;
        }
        EventKind::Reset => {}
    }

    let is_first_poll = event.is_polled() && event.previous.is_none();
    if step.is_seek()
        || is_first_poll
        || event.actor.as_ref().is_some_and(|actor| is_mirror(&actor.client_id))
    {
        return Author::Consumer;
    }
    // In a group that never had members, the consumers commit from outside.
    let is_usual = !step.had_members && moved.delivery != Delivery::ToOthers;
    if moved.is_backward() {
        let drops_epoch = moved.drops_epoch() && epochs.are_sent == Some(true);
        return if is_usual && !drops_epoch { Author::Unknown } else { Author::Tool };
    }
    let is_delivered = moved.delivery == Delivery::All;
    let follows_tool = last.is_some_and(|last| last.by.is_tool() && last.to == step.from);
    let lacks_epoch = follows_tool && epochs.are_sent == Some(true) && !has_epoch && !is_delivered;
    if is_usual && !row.shows_tool && !lacks_epoch {
        let has_epoch_of_consumer = has_epoch && !epochs.has_read_without && !step.has_tool_client();
        let has_read = has_epoch_of_consumer || (is_delivered && !moved.drops_epoch());
        return if has_read { Author::Consumer } else { Author::Unknown };
    }

    let unproven = if has_epoch { Author::LikelyConsumer } else { Author::Unknown };
    // The epoch that the first poll has found was a tool's if the group advances repeatedly without one.
    let is_job = event.is_polled() && row.length > 1 && !has_epoch && epochs.are_sent.is_none();
    if moved.is_continued || is_job || row.length >= usize::from(Move::LONG_ROW) {
        return unproven;
    }
    let is_short = row.length <= SHORT_ROW;
    if row.shows_tool {
        return if is_short { Author::Tool } else { Author::LikelyTool };
    }
    // During a live move, the members beside our guest can commit too.
    if event.is_in_live_move() {
        return Author::Unknown;
    }
    // The members have left, so a short row needs both signs of a consumer.
    let is_like_consumer = if is_short { has_epoch && is_delivered } else { has_epoch || is_delivered };
    if is_like_consumer || may_be_short_run(step, epochs) { unproven } else { Author::LikelyTool }
}

/// The author of an advance of which only the last commit is known. A reset may hide before that commit.
fn of_unseen_advance(has_epoch: bool, members: Members) -> Author {
    if has_epoch || members == Members::Active { Author::LikelyConsumer } else { Author::Unknown }
}

/// Whether the leader epoch or the client id shows a tool, which reads none of the records that it passes.
fn has_marks_of_tool(step: &Step<'_>, epochs: Epochs) -> bool {
    let Step { event, moved, .. } = step;
    let is_delivered = moved.delivery == Delivery::All;
    let may_be_other_consumer = event.members == Members::Never && is_delivered;
    if moved.drops_epoch() && epochs.are_sent == Some(true) && !may_be_other_consumer {
        return true;
    }
    // A job may read as a member, leave, and then commit through an admin client, without epochs.
    let is_unlike_job = moved.has_epoch_before() || (event.members == Members::Empty && !is_delivered);
    step.has_tool_client() && is_unlike_job
}

/// Whether a job that has come and gone between two polls explains a commit in an empty group.
fn may_be_short_run(step: &Step<'_>, epochs: Epochs) -> bool {
    let Step { event, moved, .. } = step;
    if !event.is_polled() || event.members == Members::Active || !step.had_members {
        return false;
    }
    // A recorder compares only advances with epochs or metadata to the pace, and none of a restored group.
    if moved.has_epoch_after() && event.members == Members::Empty {
        return moved.is_in_doubt() || !moved.is_forward();
    }
    let expects_epoch = epochs.are_sent.unwrap_or(epochs.outside_count > 0);
    (moved.has_epoch_after() || !expects_epoch) && moved.fits_short_run()
}
