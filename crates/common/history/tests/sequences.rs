//! Plays every sequence of up to four actions on one partition, and compares the history's claims with the
//! records that the consumers have read. A recorder follows the log, or polls after any choice of the
//! actions. Without a recorder, commands poll and read the log after any choice of them, and compaction
//! follows each action.

use std::collections::BTreeSet;
use std::ops::Range;

use milepost_history::{
    Certainty, Event, Evidence, Fate, GroupPoll, History, LogEnds, Members, Memory, Move, NoContext,
    OwnChange, Position, Rank, merge,
};
use milepost_model::{LeaderEpoch, Offset, Timestamp};

use crate::polls::{EPOCH, Polls};
use crate::rig::{Rig, evidence, topic_partition};

const ACTIONS_MAX: usize = 4;
/// How many records arrive before each action.
const BATCH: i64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A member reads to the end, and stays. Without a usable offset, it begins at the start of the log.
    Read,
    /// A member without a usable offset begins just before the end.
    ReadFromEnd,
    Stop,
    /// A consumer with `assign()` reads to the end.
    Job,
    /// Kafka's tool moves the group to the end, without a leader epoch.
    Reset,
    /// Another tool does the same with one.
    ResetWithEpoch,
    /// Kafka's tool moves the group to the start of the log.
    Rewind,
    OwnReset,
    OwnRewind,
    /// We commit the same offset again, without a leader epoch.
    Renew,
    Expire,
    /// Retention deletes all records, and so passes the offset.
    Retention,
    /// The group has read everything but the marker of a transaction, and retention deletes that.
    MarkerDeleted,
}

const ACTIONS: [Action; 13] = [
    Action::Read,
    Action::ReadFromEnd,
    Action::Stop,
    Action::Job,
    Action::Reset,
    Action::ResetWithEpoch,
    Action::Rewind,
    Action::OwnReset,
    Action::OwnRewind,
    Action::Renew,
    Action::Expire,
    Action::Retention,
    Action::MarkerDeleted,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum View {
    Log,
    ClosePolls,
    DistantPolls,
}

/// The partition and its group, as they really are.
#[derive(Clone, Debug)]
struct World {
    consumer_epoch: Option<LeaderEpoch>,
    log: Range<i64>,
    committed: Option<Position>,
    is_commit_ours: bool,
    members: Members,
    starts: usize,
    read: BTreeSet<i64>,
}

impl World {
    /// A member has read the first records, and still runs.
    fn new(consumer_epoch: Option<LeaderEpoch>) -> Self {
        let committed = Some(Position { leader_epoch: consumer_epoch, ..Position::at(Offset(0)) });
        let read = BTreeSet::new();
        Self {
            consumer_epoch,
            log: 0..0,
            committed,
            is_commit_ours: false,
            members: Members::Active,
            starts: 0,
            read,
        }
        .after(Action::Read)
    }

    fn offset(&self) -> Option<i64> {
        self.committed.as_ref().map(|position| position.offset.0)
    }

    fn usable_offset(&self) -> Option<i64> {
        self.offset().filter(|offset| self.log.start <= *offset)
    }

    /// Whether the action is possible, and differs from all others.
    fn allows(&self, action: Action) -> bool {
        match action {
            Action::ReadFromEnd => self.usable_offset().is_none(),
            Action::Stop => self.members == Members::Active,
            Action::Rewind | Action::OwnRewind => self.offset() != Some(self.log.start),
            Action::Renew | Action::Expire => self.committed.is_some(),
            Action::MarkerDeleted => self.offset() == Some(self.log.end),
            _ => true,
        }
    }

    fn after(&self, action: Action) -> Self {
        let mut world = self.clone();
        world.log.end += BATCH;
        let Range { start, end } = world.log;
        // Kafka refuses commits from outside while the group has members, so those leave first.
        if matches!(action, Action::Read | Action::ReadFromEnd) {
            if self.members != Members::Active {
                world.starts += 1;
            }
            world.members = Members::Active;
        } else if !is_retention(action) && self.members == Members::Active {
            world.members = Members::Empty;
        }

        let (offset, leader_epoch) = match action {
            Action::Read | Action::Job => {
                world.read.extend(self.usable_offset().unwrap_or(start)..end);
                (end, self.consumer_epoch)
            }
            Action::ReadFromEnd => {
                world.read.insert(end - 1);
                (end, self.consumer_epoch)
            }
            Action::Reset => (end, None),
            Action::ResetWithEpoch | Action::OwnReset => (end, EPOCH),
            Action::Rewind => (start, None),
            Action::OwnRewind => (start, EPOCH),
            Action::Renew => (self.offset().unwrap(), None),
            Action::Stop => return world,
            Action::Expire => return Self { committed: None, members: Members::Never, ..world },
            Action::Retention => return Self { log: end..end, ..world },
            Action::MarkerDeleted => {
                world.read.insert(self.log.end);
                return Self { log: self.log.end + 1..end, ..world };
            }
        };
        world.committed = Some(Position { leader_epoch, ..Position::at(Offset(offset)) });
        // A commit that changes nothing leaves no trace.
        if world.committed != self.committed {
            world.is_commit_ours = is_ours(action);
        }
        world
    }

    fn ends(&self) -> LogEnds {
        LogEnds { start: Offset(self.log.start), end: Offset(self.log.end) }
    }
}

fn is_ours(action: Action) -> bool {
    matches!(action, Action::OwnReset | Action::OwnRewind | Action::Renew)
}

fn is_retention(action: Action) -> bool {
    matches!(action, Action::Retention | Action::MarkerDeleted)
}

/// Whether no record is lost by the action, unless a plan of ours has shown that.
fn is_healthy(action: Action) -> bool {
    matches!(action, Action::Read | Action::Stop | Action::MarkerDeleted) || is_ours(action)
}

/// Some actions, and the world before the first and after each.
#[derive(Clone)]
struct Sequence {
    actions: Vec<Action>,
    worlds: Vec<World>,
}

impl Sequence {
    fn last(&self) -> &World {
        self.worlds.last().unwrap()
    }

    fn operation(&self, index: usize, time: Timestamp) -> Option<OwnChange> {
        if !is_ours(self.actions[index]) {
            return None;
        }
        let after = self.worlds[index + 1].offset().map(|offset| Position::at(Offset(offset)));
        let moved = Move::new(topic_partition(0), self.worlds[index].committed.clone(), after);
        let event = Event::from_operation("g", time, vec![moved]);
        Some(OwnChange { event: Event { previous: Some(time), ..event }, may_be_added: true })
    }

    /// Writes the log of the actions, and calls `observe` before the first and after each. Returns our
    /// operations, and the time before the last action.
    fn write_log(
        &self,
        rig: &mut Rig,
        mut observe: impl FnMut(&mut Rig, usize),
    ) -> (Vec<OwnChange>, Timestamp) {
        rig.leader_epoch = self.worlds[0].consumer_epoch;
        rig.join("g");
        rig.commit("g", &[(0, 0)]);
        rig.commit("g", &[(0, BATCH)]);
        observe(rig, 0);

        let mut operations = Vec::new();
        let mut before_last = rig.now;
        for (index, action) in self.actions.iter().enumerate() {
            before_last = rig.now;
            let [before, after] = [&self.worlds[index], &self.worlds[index + 1]];
            rig.now = rig.now.plus_ms(10_000);
            operations.extend(self.operation(index, rig.now));
            if after.members == Members::Active && before.members != Members::Active {
                rig.join("g");
            } else if after.members != Members::Active && before.members == Members::Active {
                rig.leave("g");
            }
            if *action == Action::Expire {
                rig.delete("g", &[0]);
            } else if *action != Action::Stop && !is_retention(*action) {
                rig.leader_epoch = after.committed.as_ref().unwrap().leader_epoch;
                rig.commit("g", &[(0, after.offset().unwrap())]);
            }
            observe(rig, index + 1);
        }
        (operations, before_last)
    }

    /// Returns the history, and the time before the last action.
    fn follow_log(&self) -> (History, Timestamp) {
        let mut rig = Rig::new();
        let (operations, before_last) = self.write_log(&mut rig, |rig, index| {
            if index > 0 {
                rig.read(usize::MAX);
                rig.recorder.note_log("t", topic_partition(0).partition, self.worlds[index].ends(), rig.now);
                rig.recorder.find_overtaken(&mut NoContext);
            }
        });
        rig.follow();
        (merge(vec![evidence(Rank::Log, &rig.stored, rig.now)], operations), before_last)
    }

    /// Runs a command before the first action, after each whose bit is set in `seen`, and after the last.
    fn remember(&self, seen: u32) -> History {
        let mut rig = Rig::new();
        let mut memory = Memory::default();
        let (operations, _) = self.write_log(&mut rig, |rig, index| {
            rig.now = rig.now.plus_ms(60_000);
            if index == 0 || index == self.actions.len() || seen & (1 << (index - 1)) != 0 {
                let world = &self.worlds[index];
                let id = (world.members == Members::Active).then(|| world.starts.to_string());
                let mut poll = GroupPoll::new("g", rig.now, world.members, id.as_deref());
                poll.positions.extend(world.committed.clone().map(|position| (topic_partition(0), position)));
                poll.log_starts.insert(topic_partition(0), Offset(world.log.start));
                memory.take_poll(poll);
                memory.take_reading(&rig.read_anew(rig.now), |_| true, rig.now);
            }
            rig.compact();
        });
        merge(
            vec![rig.read_anew(Evidence::PRESENT), memory.earlier_log(|_| true), memory.polls()],
            operations,
        )
    }

    /// Polls after each action whose bit is set in `polled`, and after the last one.
    fn poll(&self, view: View, polled: u32) -> (History, Timestamp) {
        let pause_ms = if view == View::ClosePolls { 300 } else { 60_000 };
        let mut polls = Polls::new();
        let observe = |polls: &mut Polls, world: &World| {
            polls.now = polls.now.plus_ms(pause_ms);
            let id = world.starts.to_string();
            let ids = if world.members == Members::Active { vec![id.as_str()] } else { Vec::new() };
            polls.observe(world.members, &ids, world.committed.clone(), world.ends());
        };
        let first = Position { offset: Offset::ZERO, ..self.worlds[0].committed.clone().unwrap() };
        observe(&mut polls, &World { committed: Some(first), ..self.worlds[0].clone() });
        observe(&mut polls, &self.worlds[0]);

        let mut operations = Vec::new();
        let mut before_last = polls.now;
        for index in 0..self.actions.len() {
            before_last = polls.now;
            polls.now = polls.now.plus_ms(pause_ms);
            operations.extend(self.operation(index, polls.now));
            if polled & (1 << index) != 0 || index + 1 == self.actions.len() {
                observe(&mut polls, &self.worlds[index + 1]);
            }
        }

        (merge(vec![polls.evidence()], operations), before_last)
    }

    /// Whether the last commit is higher than the offset before it, which may be removed.
    fn returns_higher(&self) -> bool {
        let mut offsets = self.worlds.iter().rev().filter_map(World::offset);
        offsets.next() > offsets.next()
    }

    /// The row that the last action must get from a recorder that has seen each action by itself. `None`
    /// stands for no step.
    fn expected_row(&self, view: View) -> Option<u8> {
        let action = *self.actions.last()?;
        let before = &self.worlds[self.actions.len() - 1];
        let after = self.last();
        let had_epoch = before.committed.as_ref().is_some_and(|position| position.leader_epoch.is_some());
        let has_epoch = after.committed.as_ref().is_some_and(|position| position.leader_epoch.is_some());
        let has_members = [before.members, after.members].contains(&Members::Active);

        match action {
            Action::Stop | Action::Renew => return None,
            Action::OwnReset | Action::OwnRewind => return Some(1),
            Action::Retention | Action::MarkerDeleted => return before.committed.as_ref().map(|_| 2),
            Action::Expire => return Some(3),
            Action::Rewind if before.usable_offset().is_some() => return Some(3),
            _ if before.usable_offset().is_none() && !self.returns_higher() => return Some(11),
            _ if before.usable_offset().is_none() => return Some(6),
            Action::Read if view == View::Log || before.members == Members::Active => return None,
            _ => {}
        }
        if had_epoch && !has_epoch && !before.is_commit_ours {
            Some(8)
        } else if view == View::Log || (view == View::ClosePolls && !has_members) {
            Some(9)
        } else if has_epoch && (had_epoch || before.is_commit_ours) && has_members {
            Some(10)
        } else {
            Some(11)
        }
    }

    /// Returns what is wrong with the findings of a history, or else whether it must have none. `polled` has
    /// a bit for each action that it has seen.
    fn judge_findings(&self, history: &History, view: View, polled: u32) -> Result<bool, String> {
        let is_seen = |index: usize| polled & (1 << index) != 0 || index + 1 == self.actions.len();
        let world = self.last();
        let is_unread = |offset: i64| !world.read.contains(&offset);
        let findings = history.unconfirmed_skips(Timestamp(0));
        // Row 8 is a guess. It takes a job without leader epochs for a tool if another tool has left an
        // epoch.
        let is_guess_wrong = world.consumer_epoch.is_none()
            && self
                .actions
                .iter()
                .skip_while(|action| **action != Action::ResetWithEpoch)
                .any(|action| *action == Action::Job);
        for skip in findings.iter().filter(|skip| skip.evidence == Certainty::Certain && !is_guess_wrong) {
            let mut offsets = skip.offsets.start.0..skip.offsets.end.0;
            let is_true = if skip.is_bound { offsets.any(is_unread) } else { offsets.all(is_unread) };
            if !is_true {
                return Err(format!("the group has read {:?}, which is called skipped", skip.offsets));
            }
        }
        // Row 9 doubts a member that starts and ends between close polls.
        let is_unseen_start =
            |index: usize| self.worlds[index].starts != self.worlds[index + 1].starts && !is_seen(index);
        let has_short_run = view == View::ClosePolls && (0..self.actions.len()).any(is_unseen_start);
        // Row 2 doubts a loss to retention if polls have missed a commit before it.
        let hides_commit = |index: usize| self.actions[index] == Action::MarkerDeleted && !is_seen(index - 1);
        let has_hidden_commit = (1..self.actions.len()).any(hides_commit);
        let is_healthy = self.actions.iter().copied().all(is_healthy) && !has_short_run && !has_hidden_commit;
        if is_healthy && let Some(skip) = findings.iter().find(|skip| skip.evidence != Certainty::Unverified)
        {
            return Err(format!("a healthy group has a finding about {:?}", skip.offsets));
        }
        Ok(is_healthy)
    }

    /// The same for all claims of a recorded history.
    fn judge(
        &self,
        (history, before_last): &(History, Timestamp),
        view: View,
        polled: u32,
    ) -> Result<(), String> {
        let is_healthy = self.judge_findings(history, view, polled)?;
        let sees_each = polled.count_ones() as usize + 1 >= self.actions.len();
        let world = self.last();
        let is_unread = |offset: i64| !world.read.contains(&offset);

        let mut timeline = history.timelines("g").into_values().next().unwrap();
        if let Some(offset) = world.offset() {
            timeline.read_to(Offset(offset));
        }
        let last_change = timeline.steps.iter().rfind(|step| step.is_change());
        if matches!(self.actions.last(), Some(Action::OwnReset | Action::OwnRewind))
            && last_change.and_then(|step| step.to) != world.offset().map(Offset)
        {
            return Err("a plain undo misses our own last change".to_owned());
        }

        // The table gives up what polls cannot show: an action that shares its poll with a later one, and
        // a reset with a leader epoch right after a stop.
        let stops_with_epoch = |(world, action): (&World, &Action)| {
            view != View::Log && world.members == Members::Active && *action == Action::ResetWithEpoch
        };
        let may_miss = !sees_each || self.worlds.iter().zip(&self.actions).any(stops_with_epoch);
        let called_read = timeline.ranges().select(&(Offset::ZERO..Offset(world.log.end)), Fate::is_read);
        let missed = called_read.iter().find(|range| (range.start.0..range.end.0).any(is_unread));
        if let Some(range) = missed
            && (is_healthy || !may_miss)
        {
            return Err(format!("the group has skipped some of {range:?}, which is called read"));
        }

        // The first commit after an unusable offset is a part of the step that has caused that.
        let rows = timeline.steps.iter().flat_map(|step| {
            let resumed = step.moved.resumed.as_ref();
            [
                step.claim.map(|claim| (step.event.time, claim)),
                resumed.map(|first| first.time).zip(step.return_claim),
            ]
        });
        let row = rows.flatten().rfind(|(time, _)| before_last < time).map(|(_, claim)| claim.row);
        let expected = self.expected_row(view);
        // Retention that goes on only extends the loss that it has begun.
        let extends_loss =
            expected == Some(2) && self.worlds[self.actions.len() - 1].usable_offset().is_none();
        if sees_each && row != expected && !extends_loss {
            return Err(format!("row {row:?} for {expected:?}"));
        }
        Ok(())
    }

    /// Judges this sequence in each view, and then all that continue it. Returns the number of histories.
    fn play(&self, failures: &mut Vec<String>) -> usize {
        let all_polled = (1 << self.actions.len().saturating_sub(1)) - 1;
        let mut histories = vec![(View::Log, all_polled, self.follow_log())];
        for view in [View::ClosePolls, View::DistantPolls] {
            histories.extend((0..=all_polled).map(|polled| (view, polled, self.poll(view, polled))));
        }
        for (view, polled, history) in &histories {
            if let Err(why) = self.judge(history, *view, *polled) {
                failures.push(format!("{:?} {view:?}, polled {polled:03b}: {why}", self.actions));
            }
        }

        // Reading the log anew after each action is too slow for the longest sequences.
        for seen in (0..=all_polled).filter(|_| self.actions.len() < ACTIONS_MAX) {
            // The log takes a marker for a record, unless a poll has seen retention delete it.
            let is_unseen = |index: usize| seen & (1 << index) == 0 && index + 1 < self.actions.len();
            let mut actions = self.actions.iter().enumerate();
            if actions.any(|(index, action)| *action == Action::MarkerDeleted && is_unseen(index)) {
                continue;
            }
            if let Err(why) = self.judge_findings(&self.remember(seen), View::DistantPolls, seen) {
                failures.push(format!("{:?} commands, seen {seen:03b}: {why}", self.actions));
            }
        }

        let mut count = histories.len();
        if self.actions.len() == ACTIONS_MAX {
            return count;
        }
        for action in ACTIONS.into_iter().filter(|action| self.last().allows(*action)) {
            let mut longer = self.clone();
            longer.actions.push(action);
            longer.worlds.push(self.last().after(action));
            count += longer.play(failures);
        }
        count
    }
}

fn play_all(consumer_epoch: Option<LeaderEpoch>) {
    let mut failures = Vec::new();
    let count =
        Sequence { actions: Vec::new(), worlds: vec![World::new(consumer_epoch)] }.play(&mut failures);

    failures.sort_by_key(|failure| failure.find(']').map(|end| failure[..end].matches(',').count()));
    let shortest = &failures[..failures.len().min(30)];
    assert!(failures.is_empty(), "{} of {count} histories fail:\n{}", failures.len(), shortest.join("\n"));
    assert!(count > 100_000, "{count}");
}

#[test]
fn every_short_sequence_of_a_group_with_leader_epochs_gets_true_claims() {
    play_all(EPOCH);
}

#[test]
fn every_short_sequence_of_a_group_without_leader_epochs_gets_true_claims() {
    play_all(None);
}
