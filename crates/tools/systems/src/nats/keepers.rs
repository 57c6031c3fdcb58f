//! The keepers of interest streams: where they start, what they cost, and when they can go.
//!
//! The server remembers the highest floor of each consumer, and a reset never lowers that. From time to time it cuts the stream up to the
//! lowest of these floors. So after a move back, the consumer does not hold its own messages until it has reached its old position again.

use milepost_positions::rules::{Fix, Hit, Rule, RuleInfo, Severity, Survey, shared};
use milepost_positions::{Address, Listing, Measure, Plan, Problem, Reader, Room, Saved, Undo, Unit};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::answers::{Consumer, Delivery, Named as _, Retention, Stream, limit, limit_ms};
use super::api::{Api, if_found};
use super::capacity::Capacity;
use super::plan::starting_at;
use super::reader::{Facts, Log, lag, next, next_of};

/// A keeper is a warning, and then critical, when a stream that refuses messages at its limit is this full.
const FULL_PERCENT_WARNING: u64 = 75;
const FULL_PERCENT_CRITICAL: u64 = 90;

const CONSUMER_KEY: &str = "milepost.consumer";
const UNTIL_KEY: &str = "milepost.until";

/// A keeper's metadata if a consumer that has moved back needs it.
pub(super) struct Mark {
    pub consumer: String,
    /// The next sequence of that consumer before the move.
    pub until: u64,
}

impl Mark {
    fn of(keeper: &Delivery) -> Option<Self> {
        let text = |key: &str| keeper.others.get("metadata")?.get(key)?.as_str();
        Some(Self { consumer: text(CONSUMER_KEY)?.to_owned(), until: text(UNTIL_KEY)?.parse().ok()? })
    }

    pub(super) fn write(&self, config: &mut Value) {
        config["metadata"] = json!({ CONSUMER_KEY: self.consumer, UNTIL_KEY: self.until.to_string() });
    }

    /// With a filter, the position stays behind while only other subjects follow.
    fn is_passed(&self, next: u64, has_lag: bool, log: &Log) -> bool {
        next >= self.until || (!has_lag && log.end() >= self.until)
    }

    fn need(&self) -> String {
        format!(
            "{} has moved back, and needs the keeper until it has acknowledged all messages before {}",
            self.consumer, self.until
        )
    }
}

/// The old and the new next sequence of a consumer that a reset takes back.
fn way_back(plan: &Plan) -> Option<(u64, u64)> {
    let step = plan.changes().next().filter(|_| plan.recreates.is_none())?;
    next_of(&step.from).zip(next_of(&step.to)).filter(|(from, to)| to < from)
}

/// Whether the consumer does not hold its own messages after this plan.
pub(super) fn is_exposed(log: &Log, plan: &Plan) -> bool {
    log.retention == Retention::Interest && way_back(plan).is_some()
}

pub(super) fn exposure(until: u64) -> String {
    format!(
        "after a move back, the server can delete the messages before {until} unread, unless a keeper holds them"
    )
}

/// The given-up messages that a move leaves behind. The stream keeps them only while the consumer remembers them, and each move forgets them.
pub(super) fn given_up(facts: &Facts, log: &Log, to: u64) -> Option<Measure> {
    let most = facts.given_up_max().min(to.saturating_sub(log.start()));
    (most > 0).then(|| Measure::at_most(most, Unit::Messages))
}

/// The first sequence that the keeper of a move holds. The server does not tell which messages were given up.
pub(super) fn start(facts: &Facts, log: &Log, from: u64, to: u64) -> u64 {
    if given_up(facts, log, to).is_some() { log.start() } else { from.min(to).max(log.start()) }
}

pub(super) fn cost(log: &Log, start: u64) -> String {
    let full = log.capacity.as_ref().map_or_else(String::new, |capacity| format!("; {}", fullness(capacity)));
    format!("it holds the consumer's messages from {start} on, and all that arrive{full}")
}

fn fullness(Capacity { setting, limit, used, .. }: &Capacity) -> String {
    format!("producers fail when the stream reaches {setting} ({used} of {limit} are used)")
}

/// The configuration of a keeper for the messages of a consumer.
pub(super) fn config(name: &str, of: &Delivery, next: u64) -> Value {
    let config = Delivery {
        durable_name: name.to_owned(),
        ack_policy: "explicit".to_owned(),
        filter_subject: of.filter_subject.clone(),
        filter_subjects: of.filter_subjects.clone(),
        ..Delivery::default()
    };
    starting_at(json!(config), next)
}

/// Decides whether the keeper of restored positions stays. If it holds all that a move back needs, no second one is made.
/// Returns whether the positions had a keeper that no longer exists.
pub(super) fn plan_saved(
    api: &mut Api,
    stream: &Stream,
    now: Option<&Facts>,
    saved: &Saved,
    plan: &mut Plan,
) -> Result<bool, Problem> {
    let (Some(name), Some(to)) = (&saved.keeper, plan.steps.first().and_then(|step| next_of(&step.to)))
    else {
        return Ok(false);
    };
    let Some(keeper) = if_found(api.consumer::<Consumer>(stream.name(), name))? else { return Ok(true) };
    let log = Log::of(stream, &keeper.config);
    let first = next(&keeper).max(log.start());
    let is_enough = |now: &Facts| {
        first <= to && now.config.filters() == keeper.config.filters() && given_up(now, &log, to).is_none()
    };
    let mut until = Mark::of(&keeper.config).map(|mark| mark.until).filter(|until| *until > to);
    if is_exposed(&log, plan) {
        // It also stays beside a second keeper, because a move without a snapshot makes none.
        until = until.max(way_back(plan).map(|(from, _)| from));
        if now.is_some_and(is_enough) {
            plan.keeper = None;
        }
    }
    let mut reasons = Vec::new();
    reasons.extend(until.map(|until| format!("the consumer has acknowledged all messages before {until}")));
    let then = Facts::deserialize(&saved.native).ok();
    if let Some(ms) = now.or(then.as_ref()).and_then(|facts| limit_ms(facts.config.inactive_threshold)) {
        reasons.push(format!(
            "the consumer's clients run again (without them, inactive_threshold deletes it after {}, and its messages with it)",
            Measure::exact(ms, Unit::Milliseconds)
        ));
    }
    if first < to && then.is_some_and(|then| then.given_up_max() > 0) {
        reasons.push(format!("you no longer need the messages before {to} that the consumer had given up"));
    }
    if !reasons.is_empty() {
        let expiry = expiry(stream).map_or_else(String::new, |words| format!("; {words}"));
        plan.keeper_stays = Some(format!(
            "release it when {}; until then {}{expiry}",
            reasons.join(", and "),
            cost(&log, first)
        ));
    }
    Ok(false)
}

/// Each consumer inherits the `inactive_threshold` of its stream, and nobody reads a keeper.
fn expiry(stream: &Stream) -> Option<String> {
    let span =
        Measure::exact(limit_ms(stream.config.consumer_limits.inactive_threshold)?, Unit::Milliseconds);
    Some(format!("the stream's consumer_limits delete the keeper after {span}, and the messages with it"))
}

/// Applies the limits of a stream to a plan that needs more consumers: a keeper, or the trial of a configuration.
pub(super) fn fit(plan: &mut Plan, address: &Address, stream: &Stream) -> Result<(), Problem> {
    if let Some(most) = limit(stream.config.max_consumers) {
        let full = |what: &str| format!("max_consumers ({most}) leaves no room for {what}");
        let is_tried = plan.recreates.is_some() && plan.steps.iter().any(|step| step.from.place().is_some());
        let free = most.saturating_sub(stream.state.consumer_count).checked_sub(u64::from(is_tried));
        let free = free.ok_or_else(|| {
            Problem::other(format!("{}; raise it", full("a trial of the new configuration")))
        })?;
        match (plan.keeper.is_some() && free == 0, way_back(plan)) {
            (true, Some((from, _))) => {
                return Err(Problem::other(format!("{}, and {}; raise it", exposure(from), full("one"))));
            }
            (true, None) => (plan.keeper, plan.undo) = (None, Undo::Impossible(full("a keeper"))),
            (false, _) => {
                let scope = address.with_path([stream.name()]).to_string();
                plan.room = Some(Room { scope, setting: "max_consumers", free });
            }
        }
    }
    if let Some(words) = expiry(stream).filter(|_| plan.keeper.is_some()) {
        plan.limit_undo(words);
    }
    Ok(())
}

/// Marks a keeper that exists. An earlier mark may reach further.
pub(super) fn mark(api: &mut Api, stream: &str, keeper: &str, mut mark: Mark) -> Result<(), Problem> {
    let old = api.consumer::<Consumer>(stream, keeper)?.config;
    mark.until = mark.until.max(Mark::of(&old).map_or(0, |old| old.until));
    let mut config = json!(old);
    mark.write(&mut config);
    api.update(stream, keeper, &config)
}

pub(super) fn release(api: &mut Api, stream: &str, name: &str) -> Result<(), Problem> {
    if let Some(mark) = Mark::of(&api.consumer::<Consumer>(stream, name)?.config)
        && let Some(consumer) = if_found(api.consumer::<Consumer>(stream, &mark.consumer))?
        && !mark.is_passed(
            next(&consumer),
            lag(&consumer) > 0,
            &Log::of(&api.stream(stream)?, &consumer.config),
        )
    {
        return Err(Problem::other(format!(
            "{}; let it read on, or risk those messages with `nats consumer rm`",
            mark.need()
        )));
    }
    api.delete(stream, name)
}

/// It also names a limit that stops the producers, and does not advise to release a keeper that is needed.
pub(super) const FORGOTTEN_KEEPER: Rule = Rule {
    info: RuleInfo {
        exceptions: &[
            shared::FORGOTTEN_KEEPER.info.exceptions[0],
            (Severity::Critical, "if it [fills the stream](../systems/nats.md#interest-streams) to 90%"),
        ],
        ..shared::FORGOTTEN_KEEPER.info
    },
    check: forgotten,
    ..shared::FORGOTTEN_KEEPER
};

fn forgotten(listing: &Listing, survey: &Survey<'_>) -> Vec<Hit> {
    let mut hits = (shared::FORGOTTEN_KEEPER.check)(listing, survey);
    for Hit { address, alarm, .. } in &mut hits {
        let facts =
            |keeper: &Reader| keeper.native.get::<Facts>().zip(keeper.lanes.first()?.native.get::<Log>());
        let Some((facts, log)) = listing.reader(address).and_then(facts) else { continue };
        if let Some(capacity) = &log.capacity {
            alarm.message = format!("{}; {}", alarm.message, fullness(capacity));
            match capacity.percent() {
                FULL_PERCENT_CRITICAL.. => alarm.severity = Severity::Critical,
                FULL_PERCENT_WARNING.. => alarm.severity = Severity::Warning,
                _ => {}
            }
        }
        let Some(mark) = Mark::of(&facts.config) else { continue };
        let is_needed =
            match listing.reader(&address.sibling(&mark.consumer)).and_then(|one| one.lanes.first()) {
                Some(lane) => !mark.is_passed(next_of(&lane.position).unwrap_or(0), lane.has_lag(), &log),
                // A look at the keeper alone does not show the consumer.
                None => listing.address.is_same(address),
            };
        if is_needed {
            alarm.fix = Fix::ByHand(format!("{}; then release it with `milepost group delete`", mark.need()));
        }
    }
    hits
}
