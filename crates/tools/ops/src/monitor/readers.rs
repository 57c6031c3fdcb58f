//! The status of a reader with an address, as a function of its last polls.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_kafka_admin::watch;
use milepost_positions::{
    self as model, Activity, Holes, Known, Loss, Margin, Place, Position, PositionStatus, Quality, Reader,
    Unit, keeper,
};

use super::{name_of, sums};
use crate::addresses::is_kafka;
use crate::monitor::status::{Bound, CatchUp, Lag, Lane, Measured, Member, Point, ReaderStatus, When, Why};
use crate::pipeline::Poll;

/// Rates compare the present with a poll that is one to two times this old, as those of `group watch` do.
const PART_MS: i64 = 15_000;
/// While most of a limit is left, a trend reaches at most this many times as far ahead as the time that it was measured over.
const SPANS_AHEAD_MAX: u64 = 20;
/// The most ranges that the note of a lane names.
const RANGES_MAX: usize = 5;

#[derive(Default)]
pub(super) struct EarlierPolls {
    /// At most two, the older first.
    polls: Vec<Arc<Poll>>,
}

impl EarlierPolls {
    pub(super) fn statuses(&mut self, poll: &Arc<Poll>) -> Vec<ReaderStatus> {
        let now_ms = poll.time.0;
        self.polls.retain(|earlier| earlier.time.0 < now_ms);
        let then = self.polls.first();
        let before: BTreeMap<_, _> =
            then.iter().flat_map(|then| then.readers()).map(|(_, one)| (&one.address, one)).collect();
        let earlier = |reader: &Reader| {
            Some(Earlier { reader: before.get(&reader.address)?, ms: now_ms - then?.time.0 })
        };
        let statuses = poll.readers().map(|(_, reader)| status(reader, earlier(reader), now_ms)).collect();
        if self.polls.last().is_none_or(|last| now_ms - last.time.0 >= PART_MS) {
            self.polls.drain(..self.polls.len().saturating_sub(1));
            self.polls.push(Arc::clone(poll));
        }
        statuses
    }
}

/// A reader some milliseconds ago.
#[derive(Clone, Copy)]
struct Earlier<'a> {
    reader: &'a Reader,
    ms: i64,
}

fn status(reader: &Reader, earlier: Option<Earlier<'_>>, now_ms: i64) -> ReaderStatus {
    let lanes: Vec<Lane> = reader.lanes.iter().map(|one| lane(reader, one, earlier, now_ms)).collect();
    let (lags, has_never) =
        (reader.lag(), !lanes.is_empty() && lanes.iter().all(|lane| lane.lag == Lag::NeverCommitted));
    let unknown =
        |one: &model::Lane| if let Position::Unknown(why) = &one.position { Some(why.clone()) } else { None };
    let expiries = reader.lanes.iter().map(|one| reaches(reader, one, Loss::Position, earlier, now_ms));
    let mut status = ReaderStatus {
        unknown: reader.lanes.iter().find_map(unknown),
        state: Some(
            if keeper::made(&reader.address).is_some() { "keeper" } else { reader.activity.name() }
                .to_owned(),
        ),
        lag: if has_never {
            Lag::NeverCommitted
        } else {
            lags.first().map_or(
                Lag::Unknown(lanes.iter().find_map(|lane| lane.lag.why()).unwrap_or(Why::NoPosition)),
                behind,
            )
        },
        time_lag_ms: Measured::or(
            lags.iter()
                .find(|lag| lag.unit == Unit::Milliseconds || lag.amount == 0)
                .and_then(|lag| lag.amount.try_into().ok()),
            Why::NotTold,
        ),
        loss: lanes.iter().map(|lane| lane.loss).min().unwrap_or(When::Never),
        has_lost: lanes.iter().any(|lane| lane.has_lost),
        expiry: expiries.min().unwrap_or(When::Never),
        members: match &reader.activity {
            Activity::Active(words) => {
                Some(vec![Member { client: words.clone(), host: None, lanes: Vec::new() }])
            }
            Activity::Idle | Activity::Absent => Some(Vec::new()),
            Activity::SeemsIdle | Activity::Unknown(_) => None,
        },
        lanes,
        ..ReaderStatus::unread(name_of(&reader.address), now_ms)
    };
    add_rates(&mut status, earlier);
    status
}

/// Rates need places that are numbers. Without them, the trend of the lag still tells when it will be 0.
fn add_rates(status: &mut ReaderStatus, earlier: Option<Earlier<'_>>) {
    let (mut rates, mut trend) = ((None, None), (None, None));
    if let Some(Earlier { reader, ms, .. }) = earlier {
        let rate =
            |then: Option<u64>, now: Option<u64>| Some(now?.checked_sub(then?)? as f64 * 1000.0 / ms as f64);
        let then: Vec<Lane> = reader.lanes.iter().map(|one| lane(reader, one, None, 0)).collect();
        if then.len() == status.lanes.len() {
            let (then, now) = (sums(&then), sums(&status.lanes));
            rates = (rate(then.0, now.0), rate(then.1, now.1));
        }
        if let (Some(then), Some(now)) = (reader.lag().first().map(|lag| lag.amount), status.lag.amount()) {
            trend = (rate(Some(now.min(then)), Some(then)), Some(0.0));
        }
    }
    let why = if status.lag.amount().is_some() && sums(&status.lanes).1.is_none() {
        Why::NotTold
    } else {
        status.lag.why_no_rate()
    };
    (status.consumed_per_second, status.produced_per_second) =
        (Measured::or(rates.0, why), Measured::or(rates.1, why));
    let (consumed, produced) = if let (Some(_), Some(_)) = rates { rates } else { trend };
    let lag = status
        .lag
        .amount()
        .filter(|_| !matches!(status.lag, Lag::Behind { amount: 0, bound: Bound::AtLeast, .. }));
    status.catch_up = CatchUp::or(
        lag.and_then(|lag| watch::CatchUp::estimate(lag.try_into().ok()?, consumed, produced)),
        status.lag.why_no_rate(),
    );
}

fn lane(reader: &Reader, one: &model::Lane, earlier: Option<Earlier<'_>>, now_ms: i64) -> Lane {
    let point = |place: &Place| Point { text: Some(place.to_string()), number: place.number() };
    let holes = match &one.holes {
        Holes::Open(count @ 1..) => Some(format!("{count} delivered, but not acknowledged")),
        Holes::Done(ranges) if !ranges.is_empty() => {
            let more = if ranges.len() > RANGES_MAX { " …" } else { "" };
            Some(format!("done: {}{more}", ranges[..ranges.len().min(RANGES_MAX)].join(" ")))
        }
        Holes::Impossible | Holes::Open(_) | Holes::Done(_) => None,
    };
    let has_lost = matches!(one.standing, PositionStatus::BelowStart(_) | PositionStatus::Invalid(_));
    Lane {
        name: one.name.clone(),
        start: one.start.get().map(point),
        position: match &one.position {
            Position::At(place) => Some(point(place)),
            Position::Policy(..) | Position::Finished => {
                Some(Point { text: Some(one.position.to_string()), number: None })
            }
            Position::Never | Position::Unknown(_) => None,
        },
        end: one.end.get().map(point),
        lag: match (&one.position, &one.standing) {
            (Position::Never, _) => Lag::NeverCommitted,
            (_, PositionStatus::BeyondEnd) => Lag::BeyondEnd,
            _ => one.lag.first().map_or(Lag::Unknown(why_no_lag(one)), behind),
        },
        loss: if has_lost { When::At(now_ms) } else { reaches(reader, one, Loss::Records, earlier, now_ms) },
        unknown_limit: one.has_unknown_margin.then_some(Why::NoLimits),
        has_lost,
        has_retention: one.margins.iter().any(|margin| margin.loses == Loss::Records),
        done: Vec::new(),
        note: match (&one.position, &one.standing, &one.end) {
            (Position::Unknown(why), ..)
            | (_, PositionStatus::Invalid(why), _)
            | (.., Known::Unknown(why)) => Some(why.clone()),
            _ => holes,
        },
    }
}

/// When a lane reaches the first limit that costs this: by the clock if nothing reads, and otherwise by the trend of what is left.
fn reaches(
    reader: &Reader,
    lane: &model::Lane,
    loss: Loss,
    earlier: Option<Earlier<'_>>,
    now_ms: i64,
) -> When {
    let after = |ms: f64| When::At(now_ms.saturating_add(ms as i64));
    let before = earlier.and_then(|earlier| Some((earlier.reader.lane(&lane.name)?, earlier.ms)));
    // A program that reads nothing still keeps its position alive, but not the records.
    let has_stalled = loss == Loss::Records && before.is_some_and(|(then, _)| then.position == lane.position);
    let stands = has_stalled || matches!(reader.activity, Activity::Idle | Activity::SeemsIdle);
    let of_margin = |margin: &Margin| {
        let left = margin.left.amount;
        if left == 0 || (margin.left.unit == Unit::Milliseconds && stands) {
            return after(left as f64);
        }
        let is_same = |other: &&Margin| (other.loses, other.setting) == (loss, margin.setting);
        let left_then = |then: &model::Lane| match then.margins.iter().find(is_same) {
            Some(margin) => Some(margin.left.amount),
            None => (loss == Loss::Records && is_caught_up(then)).then_some(margin.limit),
        };
        match before.and_then(|(then, ms)| Some((left_then(then)?.saturating_sub(left), ms))) {
            None => When::Unknown(Why::NoRates),
            Some((0, _)) => When::Never,
            Some((used, _)) if left > margin.limit / 2 && left / used > SPANS_AHEAD_MAX => {
                When::Unknown(Why::FarAhead)
            }
            Some((used, ms)) => after(left as f64 / used as f64 * ms as f64),
        }
    };
    let otherwise = match loss {
        // This model has nothing about the retention of Kafka's topics, nor about the expiry of offsets.
        _ if is_kafka(&reader.address) => When::Unknown(Why::NoLimits),
        Loss::Records if lane.has_unknown_margin => When::Unknown(Why::NoLimits),
        Loss::Records if lane.lag.is_empty() && lane.position != Position::Finished => {
            When::Unknown(why_no_lag(lane))
        }
        _ => When::Never,
    };
    lane.margins.iter().filter(|margin| margin.loses == loss).map(of_margin).fold(otherwise, When::min)
}

/// Such a lane has no margins for records: all of each limit is left.
fn is_caught_up(lane: &model::Lane) -> bool {
    lane.lag.first().is_some_and(|lag| lag.amount == 0)
}

fn why_no_lag(lane: &model::Lane) -> Why {
    match (&lane.position, &lane.end) {
        (Position::Unknown(_), _) | (_, Known::Unknown(_)) => Why::NotRead,
        (Position::Never, _) => Why::NoPosition,
        _ => Why::NotTold,
    }
}

fn behind(measure: &model::Measure) -> Lag {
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
        let falling = status(&now, Some(Earlier { reader: &then, ms: 10_000 }), 0);
        assert_eq!((falling.loss, falling.catch_up), (When::At(40_000), CatchUp::Never));
        assert_eq!(
            (falling.consumed_per_second, falling.produced_per_second),
            (Measured::Is(10.0), Measured::Is(20.0))
        );
        let gaining = status(&at((400, 0), 800), Some(Earlier { reader: &then, ms: 10_000 }), 0);
        assert_eq!((gaining.loss, gaining.catch_up), (When::Never, CatchUp::After(20_000)));
    }

    #[test]
    fn a_short_trend_is_not_projected_over_most_of_a_limit() {
        let at = |left| reader(Activity::SeemsIdle, (100, 0), Measure::exact(left, Unit::Messages));
        let earlier = Earlier { reader: &at(1_000_100), ms: 16_000 };
        assert_eq!(status(&at(1_000_000), Some(earlier), 0).loss, When::Unknown(Why::FarAhead));
    }

    #[test]
    fn a_burst_has_a_forecast_at_once_although_a_reader_without_lag_has_no_margin() {
        let at =
            |grown| reader(Activity::Idle, (1000, grown), Measure::exact((1 << 20) - grown, Unit::Messages));
        let mut then = at(0);
        then.lanes[0].margins.clear();
        let earlier = Earlier { reader: &then, ms: 2000 };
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
        assert_eq!(status(&stalled, Some(Earlier { reader: &stalled, ms: 2000 }), 1000).loss, When::At(6000));
    }

    #[test]
    fn a_limit_that_was_not_measured_leaves_the_loss_unknown() {
        let mut steady = reader(Activity::Idle, (100, 0), Measure::exact(500, Unit::Messages));
        let loss = |one: &Reader| status(one, Some(Earlier { reader: one, ms: 2000 }), 0).loss;
        assert_eq!(loss(&steady), When::Never);
        steady.lanes[0].has_unknown_margin = true;
        assert_eq!(loss(&steady), When::Unknown(Why::NoLimits));
    }
}
