//! What a move does to a consumer, and whether it can be taken back.

use milepost_positions::{Effect, Measure, Plan, Position, Problem, Step, Undo, Unit};
use serde_json::{Value, json};

use super::answers::{Delivery, Retention};
use super::keepers;
use super::reader::{Facts, Log, before};

/// A move of a consumer that exists.
pub(super) struct Move<'a> {
    pub stream: &'a str,
    pub log: &'a Log,
    pub facts: &'a Facts,
    /// The next sequence now, and afterwards.
    pub from: u64,
    pub to: u64,
    /// The lowest sequence that the consumer's start policy allows.
    pub lowest: u64,
    /// Whether the target is a saved position. If it is the present one, what is done above it stays done.
    pub is_restore: bool,
}

impl Move<'_> {
    pub(super) fn plan(&self) -> Result<Plan, Problem> {
        let (from, to) = (Position::At(before(self.from)), Position::At(before(self.to)));
        let mut step = Step::new(self.stream, &from, to, Some(self.distance()));
        let done = self.done_from(self.from);
        // A reset to the present position frees the open messages.
        let repeated =
            if done.amount > 0 { done } else { Measure::exact(self.facts.num_ack_pending, Unit::Messages) };
        if step.effect == Effect::Nothing && !self.is_restore && repeated.amount > 0 {
            step.effect = Effect::Replays(Some(repeated));
        }
        let mut plan = Plan::new(vec![step], Undo::Exact);
        if plan.is_noop() {
            return Ok(plan);
        }
        let again = self.done_from(self.to);
        if self.to != self.from && again.amount > 0 {
            plan.notes.push(format!(
                "a move forgets what is acknowledged above the floor: {again} will come again"
            ));
        }
        let mut lost = Vec::new();
        if self.facts.config.leaves_out_superseded() {
            let words = "the consumer then also gets the messages that last_per_subject has left out";
            plan.notes.push(format!("{words}, from {} on", self.to));
            lost.push(words.to_owned());
        }
        if done.amount > 0 {
            lost.push(format!("{done} that the consumer has acknowledged above its floor will come again"));
        }
        if self.from > self.log.end() {
            lost.push(
                "the old position is beyond the end, and is refused until the stream reaches it".to_owned(),
            );
        }
        if let Some(why) = self.obstacle() {
            let change = policy_change(&self.facts.config, self.log, self.to)?;
            let what = change.as_deref().unwrap_or("its configuration stays the same");
            plan.recreates =
                Some(format!("{why}, so milepost must delete the consumer and create it again; {what}"));
            lost.extend(change.map(|_| "deliver_policy stays by_start_sequence".to_owned()));
        }
        if !lost.is_empty() {
            plan.undo = Undo::Partial(lost.join(", and "));
        }
        self.add_retention(&mut plan);
        Ok(plan)
    }

    /// What the stream does with the messages that are skipped, given up, or wanted again.
    fn add_retention(&self, plan: &mut Plan) {
        let skipped = Some(self.distance()).filter(|skipped| self.to > self.from && skipped.amount > 0);
        let given_up = keepers::given_up(self.facts, self.log, self.to);
        let deletes =
            skipped.zip(given_up).and_then(|(one, other)| one.combined_with(other)).or(skipped).or(given_up);
        match self.log.retention {
            Retention::Limits => return,
            Retention::Interest => {
                plan.steps[0].deletes = deletes;
                let is_exposed = keepers::is_exposed(self.log, plan);
                if is_exposed {
                    plan.notes.push(keepers::exposure(self.from));
                }
                if deletes.is_some() || is_exposed {
                    plan.keeper = Some(keepers::cost(
                        self.log,
                        keepers::start(self.facts, self.log, self.from, self.to),
                    ));
                }
                if let Some(given_up) = given_up {
                    plan.limit_undo(format!(
                        "the consumer forgets {given_up} that it has given up, which then exist only as long as the keeper"
                    ));
                }
            }
            // A cluster checks its work queues every few minutes and at each election.
            Retention::Workqueue if self.log.is_clustered && deletes.is_some() => {
                plan.steps[0].deletes = deletes;
                let which = if given_up.is_some() { "skipped and given-up" } else { "skipped" };
                plan.undo = Undo::Impossible(format!(
                    "in a cluster, a work queue deletes the {which} messages, and it allows no keeper"
                ));
            }
            Retention::Workqueue if skipped.is_some() => {
                plan.notes
                    .push("the skipped messages stay in the work queue, where nothing reads them".to_owned());
            }
            Retention::Workqueue => {}
        }
        if skipped.is_none() && self.log.gaps() > 0 {
            plan.notes.push(
                "the stream has gaps where it has deleted messages; those do not come again".to_owned(),
            );
        }
    }

    /// Why a reset cannot do it.
    pub(super) fn obstacle(&self) -> Option<String> {
        let policy = self.facts.config.deliver_policy.as_str();
        if !self.log.has_reset() {
            Some("a server before version 2.14 cannot reset a consumer".to_owned())
        } else if !["all", "by_start_sequence", "by_start_time"].contains(&policy) {
            Some(format!("the server does not reset a consumer with deliver_policy {policy}"))
        } else {
            (self.to < self.lowest).then(|| {
                format!("the server does not reset a consumer to before its own start ({})", self.lowest)
            })
        }
    }

    fn messages(&self, amount: u64, is_exact: bool) -> Measure {
        let is_dense = self.log.is_dense() && !self.facts.config.leaves_out_superseded();
        let measure = if is_exact && is_dense { Measure::exact } else { Measure::at_most };
        measure(amount, Unit::Messages)
    }

    /// The messages that are skipped, or those below the floor that come again.
    fn distance(&self) -> Measure {
        let within = |next: u64| next.clamp(self.log.start(), self.log.end());
        let (facts, span) = (self.facts, within(self.to).abs_diff(within(self.from)));
        let lag = facts.num_pending.saturating_add(facts.num_ack_pending);
        if self.to <= self.from {
            self.messages(span.min(self.log.messages), true)
        } else if self.to >= self.log.end() {
            Measure::exact(lag, Unit::Messages)
        } else if self.to > facts.delivered {
            let undelivered = self.to.saturating_sub(within(facts.delivered + 1));
            self.messages(undelivered.saturating_add(facts.num_ack_pending).min(lag), true)
        } else {
            self.messages(span.min(facts.num_ack_pending), facts.done_above_floor_max == 0)
        }
    }

    /// The messages above the floor, from this sequence on, that are done and still exist.
    pub(super) fn done_from(&self, next: u64) -> Measure {
        let span = self.facts.delivered.saturating_add(1).saturating_sub(next.max(self.log.start()));
        let done =
            if self.log.retention == Retention::Workqueue { 0 } else { self.facts.done_above_floor_max };
        self.messages(done.min(span), next <= self.from && self.from >= self.log.start())
    }
}

/// The plan that creates a consumer again that is gone.
pub(super) fn creation(stream: &str, log: &Log, config: &Delivery, to: u64) -> Result<Plan, Problem> {
    let step = Step::new(stream, &Position::Never, Position::At(before(to)), None);
    let undo = Undo::Impossible("it creates the consumer, and milepost deletes none".to_owned());
    let mut plan = Plan::new(vec![step], undo);
    plan.recreates = policy_change(config, log, to)?.map(|change| format!("the consumer is gone; {change}"));
    plan.notes.push(match config.others.is_empty() {
        true => "the snapshot has only the consumer's main settings; all others, such as replay_policy, priority_groups and metadata, get their defaults",
        false => "the consumer gets all its saved settings",
    }.to_owned());
    Ok(plan)
}

/// Whether a new consumer gets to `to` with the start policy `all`: at once, or by a reset that no subscriber can overtake.
pub(super) fn keeps_policy(config: &Delivery, log: &Log, to: u64) -> bool {
    config.deliver_policy == "all" && (to <= log.start() || (log.has_reset() && !config.is_push()))
}

fn policy_change(config: &Delivery, log: &Log, to: u64) -> Result<Option<String>, Problem> {
    match (keeps_policy(config, log, to), log.retention) {
        (true, _) => Ok(None),
        (false, Retention::Workqueue) => Err(Problem::other(
            "a new consumer of a work queue can only start at the oldest message; move an existing one on a server of version 2.14 or later",
        )),
        (false, _) => Ok(Some(format!(
            "it then has deliver_policy by_start_sequence and opt_start_seq {to}, and an application that declares the old configuration fails"
        ))),
    }
}

/// A configuration with another start.
pub(super) fn starting_at(mut config: Value, next: u64) -> Value {
    if let Some(fields) = config.as_object_mut() {
        fields.remove("opt_start_time");
        fields.insert("deliver_policy".to_owned(), json!("by_start_sequence"));
        fields.insert("opt_start_seq".to_owned(), json!(next));
    }
    config
}
