//! What a move does to a consumer, and whether it can be taken back.
//!
//! A consumer's position is its *floor*: all messages up to there are acknowledged. Above the floor, a
//! delivered message is *open* or, if it is acknowledged too, *done*. A move sets the floor, and forgets
//! which messages above it were done.

use milepost_positions::{Effect, Measure, Plan, Position, Problem, Step, Undo, Unit};

use super::answers::{Delivery, Retention};
use super::keepers;
use super::reader::{Facts, Log, place_before};

/// A move of a consumer that exists.
pub(super) struct Move<'a> {
    pub stream: &'a str,
    pub log: &'a Log,
    pub facts: &'a Facts,
    /// The sequence of the consumer's next message before the move.
    pub from: u64,
    /// The sequence of the consumer's next message after the move.
    pub to: u64,
    /// The lowest sequence that the consumer's start policy allows.
    pub lowest: u64,
    /// Whether the target is a saved position, with no fewer done messages than now. Such a restore of the
    /// present position changes nothing, so done messages stay done.
    pub is_restore: bool,
}

impl Move<'_> {
    pub(super) fn plan(&self) -> Result<Plan, Problem> {
        let mut plan = self.plan_without_keeper()?;
        if self.log.retention == Retention::Interest && !plan.is_noop() {
            self.add_keeper(&mut plan);
        }
        Ok(plan)
    }

    pub(super) fn plan_without_keeper(&self) -> Result<Plan, Problem> {
        let mut plan = Plan::new(vec![self.step()], Undo::Exact);
        if plan.is_noop() {
            return Ok(plan);
        }

        let repeated = self.done_from(self.to);
        if self.to != self.from && repeated.amount > 0 {
            plan.notes.push(format!(
                "a move forgets what is acknowledged above the floor: {repeated} will come again"
            ));
        }

        // These are the ways in which the consumer will differ from now after an undo.
        let mut undo_limits = Vec::new();
        if self.facts.config.leaves_out_superseded() {
            let effect = "the consumer then also gets the messages that last_per_subject has left out";
            plan.notes.push(format!("{effect}, from {} on", self.to));
            undo_limits.push(effect.to_owned());
        }
        let done = self.done_from(self.from);
        if done.amount > 0 {
            undo_limits
                .push(format!("{done} that the consumer has acknowledged above its floor will come again"));
        }
        if self.from > self.log.end() {
            undo_limits.push(
                "the old position is beyond the end, and is refused until the stream reaches it".to_owned(),
            );
        }
        if let Some(why) = self.why_no_reset() {
            let policy_change = policy_change(&self.facts.config, self.log, self.to)?;
            let effect = policy_change.as_deref().unwrap_or("its configuration stays the same");
            plan.recreates =
                Some(format!("{why}, so milepost must delete the consumer and create it again; {effect}"));
            if policy_change.is_some() {
                undo_limits.push("deliver_policy stays by_start_sequence".to_owned());
            }
        }
        if !undo_limits.is_empty() {
            plan.undo = Undo::Partial(undo_limits.join(", and "));
        }

        self.add_retention(&mut plan);
        Ok(plan)
    }

    fn step(&self) -> Step {
        let from = Position::At(place_before(self.from));
        let to = Position::At(place_before(self.to));
        let mut step = Step::new(self.stream, &from, to, Some(self.distance()));

        // Even a reset to the present position has an effect: the done messages come again, and the open ones
        // are freed.
        if step.effect == Effect::Nothing && !self.is_restore {
            let done = self.done_from(self.from);
            let open = Measure::exact(self.facts.num_ack_pending, Unit::Messages);
            let repeated = if done.amount > 0 { done } else { open };
            if repeated.amount > 0 {
                step.effect = Effect::Replays(Some(repeated));
            }
        }
        step
    }

    /// Adds to the plan what the stream's retention does with the messages that are skipped, given up, or
    /// wanted again.
    fn add_retention(&self, plan: &mut Plan) {
        let distance = self.distance();
        let skipped = if self.to > self.from && distance.amount > 0 { Some(distance) } else { None };
        let given_up = keepers::forgotten_given_up(self.facts, self.log, self.to);

        // The consumer holds neither kind of message after the move.
        let released = match (skipped, given_up) {
            (Some(skipped), Some(given_up)) => Some(skipped.combined_with(given_up).unwrap_or(skipped)),
            _ => skipped.or(given_up),
        };

        match self.log.retention {
            // Such a stream keeps its messages wherever the consumers are.
            Retention::Limits => return,
            Retention::Interest => plan.steps[0].deletes = released,
            Retention::Workqueue => {
                if self.log.is_clustered && released.is_some() {
                    // A cluster removes the messages below the floor from its work queues, every few minutes
                    // and at each election.
                    plan.steps[0].deletes = released;
                    let which = if given_up.is_some() { "skipped and given-up" } else { "skipped" };
                    plan.undo = Undo::Impossible(format!(
                        "in a cluster, a work queue deletes the {which} messages, and it allows no keeper"
                    ));
                } else if skipped.is_some() {
                    plan.notes.push(
                        "the skipped messages stay in the work queue, where nothing reads them".to_owned(),
                    );
                }
            }
        }

        if skipped.is_none() && self.log.gaps() > 0 {
            plan.notes.push(
                "the stream has gaps where it has deleted messages; those do not come again".to_owned(),
            );
        }
    }

    /// Adds a keeper to a move on an interest stream, if the stream could delete messages after it.
    fn add_keeper(&self, plan: &mut Plan) {
        let given_up = keepers::forgotten_given_up(self.facts, self.log, self.to);
        // The undo is a move too, and may find given-up messages again.
        plan.undo_needs_keeper = self.to < self.from || given_up.is_some();
        plan.reader_needs_keeper = keepers::leaves_messages_unheld(self.log, plan);
        if plan.reader_needs_keeper {
            plan.notes.push(keepers::describe_unheld(self.from));
        }
        if plan.steps[0].deletes.is_some() || plan.reader_needs_keeper {
            let keeper_start = keepers::start(self.facts, self.log, self.from, self.to);
            plan.keeper = Some(keepers::describe_cost(self.log, keeper_start));
        }
        if let Some(given_up) = given_up {
            plan.limit_undo(format!(
                "the consumer forgets {given_up} that it has given up, which then exist only as long as the keeper"
            ));
        }
    }

    /// Returns why the server cannot make this move with a reset, or `None` if it can.
    pub(super) fn why_no_reset(&self) -> Option<String> {
        if !self.log.has_reset() {
            return Some("a server before version 2.14 cannot reset a consumer".to_owned());
        }
        let policy = self.facts.config.deliver_policy.as_str();
        if !["all", "by_start_sequence", "by_start_time"].contains(&policy) {
            return Some(format!("the server does not reset a consumer with deliver_policy {policy}"));
        }
        if self.to < self.lowest {
            return Some(format!(
                "the server does not reset a consumer to before its own start ({})",
                self.lowest
            ));
        }
        None
    }

    /// Turns a number of sequences into messages. The result is only an upper bound unless each sequence is a
    /// message for the consumer.
    fn messages_in(&self, sequences: u64) -> Measure {
        if self.log.is_dense() && !self.facts.config.leaves_out_superseded() {
            Measure::exact(sequences, Unit::Messages)
        } else {
            Measure::at_most(sequences, Unit::Messages)
        }
    }

    /// Counts the unfinished messages that a move forward skips, or the messages below the floor that a move
    /// back repeats.
    fn distance(&self) -> Measure {
        let facts = self.facts;
        let within_stream = |next: u64| next.clamp(self.log.start(), self.log.end());
        let span = within_stream(self.to).abs_diff(within_stream(self.from));
        if self.to <= self.from {
            return self.messages_in(span.min(self.log.messages));
        }

        // A move to the end skips the whole lag, which the server has counted.
        let lag = facts.num_pending.saturating_add(facts.num_ack_pending);
        if self.to >= self.log.end() {
            return Measure::exact(lag, Unit::Messages);
        }

        // A move past the last delivery skips all open messages, and the undelivered ones before the target.
        if self.to > facts.delivered {
            let undelivered = self.to.saturating_sub(within_stream(facts.delivered + 1));
            return self.messages_in(undelivered.saturating_add(facts.num_ack_pending).min(lag));
        }

        // A move among the delivered messages skips only open ones. If some are done, the server does not
        // tell which.
        let open = span.min(facts.num_ack_pending);
        if facts.done_above_floor_max > 0 {
            return Measure::at_most(open, Unit::Messages);
        }
        self.messages_in(open)
    }

    /// Counts the done messages above the floor that the stream still has, from the sequence `next` on.
    pub(super) fn done_from(&self, next: u64) -> Measure {
        // A work queue deletes a message when it is acknowledged.
        let done =
            if self.log.retention == Retention::Workqueue { 0 } else { self.facts.done_above_floor_max };
        let first = next.max(self.log.start());
        let delivered_from_first = self.facts.delivered.saturating_add(1).saturating_sub(first);
        let count = done.min(delivered_from_first);

        // The server does not tell where the done messages are, so a count of only a part of the range above
        // the floor is a bound.
        let covers_whole_range = next <= self.from && self.from >= self.log.start();
        if covers_whole_range { self.messages_in(count) } else { Measure::at_most(count, Unit::Messages) }
    }
}

/// Plans to create a consumer that is gone, with its saved configuration.
pub(super) fn plan_creation(stream: &str, log: &Log, config: &Delivery, to: u64) -> Result<Plan, Problem> {
    let step = Step::new(stream, &Position::Never, Position::At(place_before(to)), None);
    let undo = Undo::Impossible("it creates the consumer, and milepost deletes none".to_owned());
    let mut plan = Plan::new(vec![step], undo);
    plan.recreates = policy_change(config, log, to)?.map(|change| format!("the consumer is gone; {change}"));

    // The snapshots of earlier releases have only the named fields of a configuration.
    let note = if config.others.is_empty() {
        "the snapshot has only the consumer's main settings; all others, such as replay_policy, priority_groups and metadata, get their defaults"
    } else {
        "the consumer gets all its saved settings"
    };
    plan.notes.push(note.to_owned());
    Ok(plan)
}

/// Whether a new consumer can keep the start policy `all`, and still get to `to`.
pub(super) fn keeps_policy(config: &Delivery, log: &Log, to: u64) -> bool {
    if config.deliver_policy != "all" {
        return false;
    }
    let starts_there = to <= log.start();
    // A push consumer would deliver to its subscriber between its creation and the reset.
    let can_reset_in_time = log.has_reset() && !config.is_push();
    starts_there || can_reset_in_time
}

/// Describes how the start policy of a new consumer must change to get to `to`. Returns `None` if the policy
/// stays.
fn policy_change(config: &Delivery, log: &Log, to: u64) -> Result<Option<String>, Problem> {
    if keeps_policy(config, log, to) {
        return Ok(None);
    }
    if log.retention == Retention::Workqueue {
        return Err(Problem::other(
            "a new consumer of a work queue can only start at the oldest message; move an existing one on a server of version 2.14 or later",
        ));
    }
    Ok(Some(format!(
        "it then has deliver_policy by_start_sequence and opt_start_seq {to}, and an application that declares the old configuration fails"
    )))
}
