//! The status of a reader with an address, as a function of its last polls.
//!
//! A [`Margin`] is what is left of a limit at which the system deletes records, or the position itself. A
//! *keeper* is a reader that milepost has made only to keep a system from deleting records.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_kafka_admin::watch;
use milepost_positions::{
    self as model, Activity, Holes, Known, Loss, Margin, Place, Position, PositionStatus, Quality, Reader,
    Unit, keeper,
};

use super::{position_and_end_sums, reader_name};
use crate::addresses::is_kafka;
use crate::monitor::status::{Bound, CatchUp, Lag, Lane, Measured, Member, Point, ReaderStatus, When, Why};
use crate::pipeline::Poll;

/// Rates compare the present with a poll that is one to two times this old, as those of `group watch` do.
const RATE_WINDOW_MS: i64 = 15_000;
/// While most of a limit is left, a trend reaches at most this many times as far ahead as the time that it
/// was measured over.
const SPANS_AHEAD_MAX: u64 = 20;
/// The most ranges that the note of a lane names.
const RANGES_MAX: usize = 5;

/// The polls with which a new poll is compared for its rates.
#[derive(Default)]
pub(super) struct EarlierPolls {
    /// There are at most two, and the older is first.
    polls: Vec<Arc<Poll>>,
}

impl EarlierPolls {
    /// Returns the statuses of the readers in `poll`, and keeps that poll for later comparisons if the last
    /// one is old enough.
    pub(super) fn statuses(&mut self, poll: &Arc<Poll>) -> Vec<ReaderStatus> {
        let now_ms = poll.time.0;
        // A rate needs time to have passed, and the clock may have stepped back.
        self.polls.retain(|earlier| earlier.time.0 < now_ms);

        let mut earlier_readers = BTreeMap::new();
        if let Some(oldest) = self.polls.first() {
            for (_, reader) in oldest.readers() {
                earlier_readers.insert(&reader.address, Earlier { reader, ago_ms: now_ms - oldest.time.0 });
            }
        }
        let statuses = poll
            .readers()
            .map(|(_, reader)| status(reader, earlier_readers.get(&reader.address).copied(), now_ms))
            .collect();

        if self.polls.last().is_none_or(|last| now_ms - last.time.0 >= RATE_WINDOW_MS) {
            if self.polls.len() == 2 {
                self.polls.remove(0);
            }
            self.polls.push(Arc::clone(poll));
        }
        statuses
    }
}

/// A reader as an earlier poll has shown it.
#[derive(Clone, Copy)]
struct Earlier<'a> {
    reader: &'a Reader,
    ago_ms: i64,
}

impl Earlier<'_> {
    /// Returns by how much a number has grown in each second since this poll, or `None` if it has shrunk.
    fn growth_per_second(self, before: u64, after: u64) -> Option<f64> {
        let growth = after.checked_sub(before)?;
        Some(growth as f64 * 1000.0 / self.ago_ms as f64)
    }
}

/// How fast a reader reads and its logs grow, in each second. `None` means unknown.
#[derive(Clone, Copy, Default)]
struct Rates {
    consumed: Option<f64>,
    produced: Option<f64>,
}

/// Returns the status of a reader. Without `earlier`, it has no rates and no trends.
fn status(reader: &Reader, earlier: Option<Earlier<'_>>, now_ms: i64) -> ReaderStatus {
    let lanes: Vec<Lane> =
        reader.lanes.iter().map(|lane| lane_status(reader, lane, earlier, now_ms)).collect();

    // A system may give the lag in several units. The first one is shown.
    let measures = reader.lag();
    let has_never_committed = !lanes.is_empty() && lanes.iter().all(|lane| lane.lag == Lag::NeverCommitted);
    let lag = if has_never_committed {
        Lag::NeverCommitted
    } else if let Some(measure) = measures.first() {
        lag_from_measure(measure)
    } else {
        Lag::Unknown(lanes.iter().find_map(|lane| lane.lag.why()).unwrap_or(Why::NoPosition))
    };
    // A lag of 0 in any unit is also a time lag of 0.
    let time_lag = measures.iter().find(|measure| measure.unit == Unit::Milliseconds || measure.amount == 0);
    let time_lag_ms = time_lag.and_then(|measure| measure.amount.try_into().ok());

    let unknown = reader.lanes.iter().find_map(|lane| match &lane.position {
        Position::Unknown(why) => Some(why.clone()),
        _ => None,
    });
    let state =
        if keeper::creation_time(&reader.address).is_some() { "keeper" } else { reader.activity.name() };
    let members = match &reader.activity {
        Activity::Active(client) => {
            Some(vec![Member { client: client.clone(), host: None, tag: None, lanes: Vec::new() }])
        }
        Activity::Idle | Activity::Absent => Some(Vec::new()),
        Activity::SeemsIdle | Activity::Unknown(_) => None,
    };
    let expiries =
        reader.lanes.iter().map(|lane| time_of_loss(reader, lane, Loss::Position, earlier, now_ms));

    let mut status = ReaderStatus {
        unknown,
        state: Some(state.to_owned()),
        lag,
        time_lag_ms: Measured::known_or(time_lag_ms, Why::NotTold),
        is_time_lag_bound: time_lag.is_some_and(|measure| measure.quality == Quality::AtLeast),
        loss: lanes.iter().map(|lane| lane.loss).min().unwrap_or(When::Never),
        has_lost: lanes.iter().any(|lane| lane.has_lost),
        expiry: expiries.min().unwrap_or(When::Never),
        members,
        lanes,
        ..ReaderStatus::unread(reader_name(&reader.address), now_ms)
    };
    add_rates(&mut status, earlier);
    status
}

/// Adds to a status its rates, and when its lag will be 0.
fn add_rates(status: &mut ReaderStatus, earlier: Option<Earlier<'_>>) {
    let mut rates = earlier.map(|earlier| rates_from_places(status, earlier)).unwrap_or_default();
    let (_, end_sum) = position_and_end_sums(&status.lanes);
    // If the ends are no numbers, more polls will not bring rates.
    let why = if status.lag.amount().is_some() && end_sum.is_none() {
        Why::NotTold
    } else {
        status.lag.why_no_rate()
    };
    status.consumed_per_second = Measured::known_or(rates.consumed, why);
    status.produced_per_second = Measured::known_or(rates.produced, why);

    // Without both rates, the trend of the lag still tells when the lag will be 0.
    if rates.consumed.is_none() || rates.produced.is_none() {
        rates = earlier.and_then(|earlier| rates_from_lag(status, earlier)).unwrap_or_default();
    }
    let lag = match status.lag {
        // "At least 0" does not mean that the reader has caught up.
        Lag::Behind { amount: 0, bound: Bound::AtLeast, .. } => None,
        lag => lag.amount().and_then(|amount| amount.try_into().ok()),
    };
    let estimate = lag.and_then(|lag| watch::CatchUp::estimate(lag, rates.consumed, rates.produced));
    status.catch_up = CatchUp::known_or(estimate, status.lag.why_no_rate());
}

/// Measures the rates by how far the positions and the ends have moved. This needs places that are numbers.
fn rates_from_places(status: &ReaderStatus, earlier: Earlier<'_>) -> Rates {
    // Only the places of the earlier lanes are used, so the time 0 has no effect.
    let lanes_before: Vec<Lane> =
        earlier.reader.lanes.iter().map(|lane| lane_status(earlier.reader, lane, None, 0)).collect();
    // A lane that has come or gone would look like a jump of the sums.
    if lanes_before.len() != status.lanes.len() {
        return Rates::default();
    }

    let (positions_before, ends_before) = position_and_end_sums(&lanes_before);
    let (positions, ends) = position_and_end_sums(&status.lanes);
    let rate = |before: Option<u64>, after: Option<u64>| earlier.growth_per_second(before?, after?);
    Rates { consumed: rate(positions_before, positions), produced: rate(ends_before, ends) }
}

/// Returns rates that explain the trend of the lag: nothing is produced, and the reader consumes as fast as
/// the lag shrinks.
fn rates_from_lag(status: &ReaderStatus, earlier: Earlier<'_>) -> Option<Rates> {
    let lag_before = earlier.reader.lag().first()?.amount;
    let shrinkage = lag_before.saturating_sub(status.lag.amount()?);
    Some(Rates { consumed: earlier.growth_per_second(0, shrinkage), produced: Some(0.0) })
}

/// Returns the status of a reader in one lane.
fn lane_status(reader: &Reader, lane: &model::Lane, earlier: Option<Earlier<'_>>, now_ms: i64) -> Lane {
    let point = |place: &Place| Point { text: Some(place.to_string()), number: place.number() };
    let position = match &lane.position {
        Position::At(place) => Some(point(place)),
        Position::Policy(..) | Position::Finished => {
            Some(Point { text: Some(lane.position.to_string()), number: None })
        }
        Position::Never | Position::Unknown(_) => None,
    };
    let lag = match (&lane.position, &lane.standing) {
        (Position::Never, _) => Lag::NeverCommitted,
        (_, PositionStatus::BeyondEnd) => Lag::BeyondEnd,
        _ => lane.lag.first().map_or(Lag::Unknown(why_no_lag(lane)), lag_from_measure),
    };
    let has_lost = matches!(lane.standing, PositionStatus::BelowStart(_) | PositionStatus::Invalid(_));
    let loss =
        if has_lost { When::At(now_ms) } else { time_of_loss(reader, lane, Loss::Records, earlier, now_ms) };

    Lane {
        name: lane.name.clone(),
        start: lane.start.get().map(point),
        position,
        end: lane.end.get().map(point),
        lag,
        loss,
        unknown_limit: if lane.has_unknown_margin { Some(Why::NoLimits) } else { None },
        has_lost,
        has_retention: lane.margins.iter().any(|margin| margin.loses == Loss::Records),
        is_offline: false,
        done: Vec::new(),
        note: lane_note(lane),
    }
}

/// Returns what is wrong with a lane, or else a description of the holes after its position.
fn lane_note(lane: &model::Lane) -> Option<String> {
    if let Position::Unknown(why) = &lane.position {
        return Some(why.clone());
    }
    if let PositionStatus::Invalid(why) = &lane.standing {
        return Some(why.clone());
    }
    if let Known::Unknown(why) = &lane.end {
        return Some(why.clone());
    }

    match &lane.holes {
        Holes::Open(count @ 1..) => Some(format!("{count} delivered, but not acknowledged")),
        Holes::Done(ranges) if !ranges.is_empty() => {
            let more = if ranges.len() > RANGES_MAX { " …" } else { "" };
            Some(format!("done: {}{more}", ranges[..ranges.len().min(RANGES_MAX)].join(" ")))
        }
        Holes::Impossible | Holes::Open(_) | Holes::Done(_) => None,
    }
}

/// Returns when a lane reaches the first limit at which the reader loses records, or its position, as `loss`
/// says.
fn time_of_loss(
    reader: &Reader,
    lane: &model::Lane,
    loss: Loss,
    earlier: Option<Earlier<'_>>,
    now_ms: i64,
) -> When {
    let lane_before = earlier.and_then(|earlier| earlier.reader.lane(&lane.name));
    // A program that is connected but reads nothing keeps its position alive, but not the records.
    let has_stalled =
        loss == Loss::Records && lane_before.is_some_and(|before| before.position == lane.position);
    let stands_still = has_stalled || matches!(reader.activity, Activity::Idle | Activity::SeemsIdle);

    let mut first = loss_apart_from_margins(reader, lane, loss);
    for margin in lane.margins.iter().filter(|margin| margin.loses == loss) {
        let left = margin.left.amount;
        // While nothing reads, a limit in time runs out with the clock.
        let runs_with_clock = stands_still && margin.left.unit == Unit::Milliseconds;
        let when = if left == 0 || runs_with_clock {
            time_after(now_ms, left as f64)
        } else if let (Some(earlier), Some(lane_before)) = (earlier, lane_before) {
            extrapolate_margin(margin, lane_before, earlier.ago_ms, now_ms)
        } else {
            When::Unknown(Why::NoRates)
        };
        first = first.min(when);
    }
    first
}

/// Returns "never" if the margins of a lane are all that can cause this loss, and otherwise why the time is
/// unknown.
fn loss_apart_from_margins(reader: &Reader, lane: &model::Lane, loss: Loss) -> When {
    // The lanes of a `kafka://` address say nothing about the retention of topics, nor about the expiry of
    // offsets.
    if is_kafka(&reader.address) {
        return When::Unknown(Why::NoLimits);
    }
    if loss == Loss::Records {
        if lane.has_unknown_margin {
            return When::Unknown(Why::NoLimits);
        }
        if lane.lag.is_empty() && lane.position != Position::Finished {
            return When::Unknown(why_no_lag(lane));
        }
    }
    When::Never
}

/// Returns when a margin is used up, if it goes on shrinking as it has since `lane_before` was read `ago_ms`
/// ago.
fn extrapolate_margin(margin: &Margin, lane_before: &model::Lane, ago_ms: i64, now_ms: i64) -> When {
    let is_same_limit = |other: &&Margin| other.loses == margin.loses && other.setting == margin.setting;
    let was_caught_up = lane_before.lag.first().is_some_and(|lag| lag.amount == 0);
    let left_before = match lane_before.margins.iter().find(is_same_limit) {
        Some(margin_before) => margin_before.left.amount,
        // A lane without lag has no margins for records, because all of each limit is left.
        None if margin.loses == Loss::Records && was_caught_up => margin.limit,
        None => return When::Unknown(Why::NoRates),
    };

    let left = margin.left.amount;
    let used = left_before.saturating_sub(left);
    if used == 0 {
        return When::Never;
    }
    // A trend over seconds says nothing about a time that is far ahead.
    if left > margin.limit / 2 && left / used > SPANS_AHEAD_MAX {
        return When::Unknown(Why::FarAhead);
    }
    time_after(now_ms, left as f64 / used as f64 * ago_ms as f64)
}

fn time_after(now_ms: i64, span_ms: f64) -> When {
    When::At(now_ms.saturating_add(span_ms as i64))
}

/// Returns the reason for a lane that has no lag in any unit.
fn why_no_lag(lane: &model::Lane) -> Why {
    match (&lane.position, &lane.end) {
        (Position::Unknown(_), _) | (_, Known::Unknown(_)) => Why::NotRead,
        (Position::Never, _) => Why::NoPosition,
        _ => Why::NotTold,
    }
}

fn lag_from_measure(measure: &model::Measure) -> Lag {
    let bound = match measure.quality {
        Quality::Exact => Bound::Exact,
        Quality::AtMost => Bound::AtMost,
        Quality::AtLeast | Quality::About => Bound::AtLeast,
    };
    Lag::Behind { amount: measure.amount, unit: measure.unit.name(), bound }
}

#[cfg(test)]
mod tests {

    use milepost_positions::{Address, Measure, Side};

    use super::*;

    /// A reader at `position` of a log that ends at 1000 + `grown`, with `left` until a limit.
    fn reader(activity: Activity, (position, grown): (u64, u64), left: Measure) -> Reader {
        let place = |number: u64| Place::new(number.to_string(), Side::Before, [number]);
        let lane = model::Lane {
            end: Known::Is(place(1000 + grown)),
            lag: vec![Measure::exact(1000 + grown - position, Unit::Messages)],
            margins: vec![Margin { loses: Loss::Records, left, limit: 1 << 20, setting: "limit" }],
            ..model::Lane::new("s", Position::At(place(position)))
        };
        Reader { activity, lanes: vec![lane], ..Reader::absent(&Address::parse("nats://h/s/c").unwrap()) }
    }

    #[test]
    fn a_margin_in_any_unit_becomes_a_time_by_its_trend() {
        let at = |places, left| {
            reader(Activity::Active(String::new()), places, Measure::exact(left, Unit::Messages))
        };
        let (then, now) = (at((100, 0), 500), at((200, 200), 400));
        assert_eq!(status(&now, None, 0).loss, When::Unknown(Why::NoRates));
        let falling = status(&now, Some(Earlier { reader: &then, ago_ms: 10_000 }), 0);
        assert_eq!((falling.loss, falling.catch_up), (When::At(40_000), CatchUp::Never));
        assert_eq!(
            (falling.consumed_per_second, falling.produced_per_second),
            (Measured::Is(10.0), Measured::Is(20.0))
        );
        let gaining = status(&at((400, 0), 800), Some(Earlier { reader: &then, ago_ms: 10_000 }), 0);
        assert_eq!((gaining.loss, gaining.catch_up), (When::Never, CatchUp::After(20_000)));
    }

    #[test]
    fn a_short_trend_is_not_projected_over_most_of_a_limit() {
        let at = |left| reader(Activity::SeemsIdle, (100, 0), Measure::exact(left, Unit::Messages));
        let earlier = Earlier { reader: &at(1_000_100), ago_ms: 16_000 };
        assert_eq!(status(&at(1_000_000), Some(earlier), 0).loss, When::Unknown(Why::FarAhead));
    }

    #[test]
    fn a_burst_has_a_forecast_at_once_although_a_reader_without_lag_has_no_margin() {
        let at =
            |grown| reader(Activity::Idle, (1000, grown), Measure::exact((1 << 20) - grown, Unit::Messages));
        let mut then = at(0);
        then.lanes[0].margins.clear();
        let earlier = Earlier { reader: &then, ago_ms: 2000 };
        assert_eq!(status(&at(1 << 19), Some(earlier), 0).loss, When::At(2000));
    }

    #[test]
    fn time_runs_out_for_an_idle_reader_at_the_first_look() {
        for activity in [Activity::Idle, Activity::SeemsIdle] {
            let idle = reader(activity, (100, 0), Measure::exact(5000, Unit::Milliseconds));
            assert_eq!(status(&idle, None, 1000).loss, When::At(6000));
        }
    }

    #[test]
    fn time_runs_out_for_a_stalled_reader_also_if_its_system_repeats_an_answer() {
        let stalled =
            reader(Activity::Active(String::new()), (100, 0), Measure::exact(5000, Unit::Milliseconds));
        assert_eq!(
            status(&stalled, Some(Earlier { reader: &stalled, ago_ms: 2000 }), 1000).loss,
            When::At(6000)
        );
    }

    #[test]
    fn a_limit_that_was_not_measured_leaves_the_loss_unknown() {
        let mut steady = reader(Activity::Idle, (100, 0), Measure::exact(500, Unit::Messages));
        let loss = |reader: &Reader| status(reader, Some(Earlier { reader, ago_ms: 2000 }), 0).loss;
        assert_eq!(loss(&steady), When::Never);
        steady.lanes[0].has_unknown_margin = true;
        assert_eq!(loss(&steady), When::Unknown(Why::NoLimits));
    }
}
