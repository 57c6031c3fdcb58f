//! Polls the readers at an address in any system but Kafka.

use std::collections::BTreeMap;

use milepost_kafka_admin::watch::CatchUp;
use milepost_positions::{
    self as model, Activity, Address, Effort, Holes, Known, Loss, Margin, Place, Position, PositionStatus,
    Quality, Reader, Unit, keeper,
};
use milepost_systems::{Moves, System};

use super::groups::catch_up;
use super::{GAP_MS, READERS_MAX, name_of, sums};
use crate::Error;
use crate::monitor::status::{Bound, Lag, Lane, Member, Point, ReaderStatus, Statuses, When};
use crate::pipeline::{Poll, Poller};

/// Rates compare the present with a poll that is one to two times this old, as those of `group watch` do.
const PART_MS: i64 = 15_000;
/// The most ranges that the note of a lane names.
const RANGES_MAX: usize = 5;

/// Keeps its connection and its rates between polls.
#[derive(Default)]
pub struct ReaderPoller {
    poller: Option<Poller>,
    /// At most two, the older first.
    earlier: Vec<Poll>,
}

impl ReaderPoller {
    /// Reads all readers at the address.
    pub fn poll(
        &mut self,
        address: &Address,
        open: impl FnOnce() -> Result<Poller, Error>,
    ) -> Result<Statuses, Error> {
        let mut poller = self.poller.take().map_or_else(open, Ok)?;
        // For offsets that another system keeps, only a thorough poll asks Kafka how near retention is. Such readers are few.
        let has_offsets = System::of(address).is_ok_and(|system| system.moves == Moves::Copy);
        let mut poll = poller.poll(if has_offsets { Effort::Thorough } else { Effort::Routine })?;
        if let Some((_, why)) = poll.failed.pop() {
            return Err(why.into());
        }
        self.poller = Some(poller);
        let now_ms = poll.time.0;
        self.earlier.retain(|earlier| (1..GAP_MS).contains(&(now_ms - earlier.time.0)));
        let then = self.earlier.first();
        let before: BTreeMap<_, _> =
            then.iter().flat_map(|then| then.readers()).map(|(_, one)| (&one.address, one)).collect();
        let earlier = |reader: &Reader| {
            Some(Earlier { reader: before.get(&reader.address)?, ms: now_ms - then?.time.0 })
        };
        let rows = poll
            .readers()
            .take(READERS_MAX)
            .map(|(_, reader)| row(reader, earlier(reader), now_ms))
            .collect();
        let problems = poll.errors().into_iter().map(|problem| problem.message).collect();
        if self.earlier.last().is_none_or(|last| now_ms - last.time.0 >= PART_MS) {
            self.earlier.drain(..self.earlier.len().saturating_sub(1));
            self.earlier.push(poll);
        }
        Ok(Statuses { rows, problems })
    }
}

/// A reader some milliseconds ago.
#[derive(Clone, Copy)]
struct Earlier<'a> {
    reader: &'a Reader,
    ms: i64,
}

fn row(reader: &Reader, earlier: Option<Earlier<'_>>, now_ms: i64) -> ReaderStatus {
    let lanes: Vec<Lane> = reader.lanes.iter().map(|one| lane(reader, one, earlier, now_ms)).collect();
    let (lags, has_never) =
        (reader.lag(), !lanes.is_empty() && lanes.iter().all(|lane| lane.lag == Lag::NeverCommitted));
    let unknown =
        |one: &model::Lane| if let Position::Unknown(why) = &one.position { Some(why.clone()) } else { None };
    let expiries = reader.lanes.iter().map(|one| reaches(reader, one, Loss::Position, earlier, now_ms));
    let mut row = ReaderStatus {
        name: name_of(&reader.address),
        read_ms: now_ms,
        unknown: reader.lanes.iter().find_map(unknown),
        state: Some(
            if keeper::made(&reader.address).is_some() { "keeper" } else { reader.activity.name() }
                .to_owned(),
        ),
        lag: if has_never { Lag::NeverCommitted } else { lags.first().map_or(Lag::Unknown, behind) },
        time_lag_ms: lags
            .iter()
            .find(|lag| lag.unit == Unit::Milliseconds || lag.amount == 0)
            .and_then(|lag| lag.amount.try_into().ok()),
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
        ..ReaderStatus::default()
    };
    add_rates(&mut row, earlier);
    row
}

/// Rates need places that are numbers. Without them, the trend of the lag still tells when it will be 0.
fn add_rates(row: &mut ReaderStatus, earlier: Option<Earlier<'_>>) {
    let mut trend = (None, None);
    if let Some(Earlier { reader, ms }) = earlier {
        let rate =
            |then: Option<u64>, now: Option<u64>| Some(now?.checked_sub(then?)? as f64 * 1000.0 / ms as f64);
        let then: Vec<Lane> = reader.lanes.iter().map(|one| lane(reader, one, None, 0)).collect();
        if then.len() == row.lanes.len() {
            let (then, now) = (sums(&then), sums(&row.lanes));
            (row.consumed_per_second, row.produced_per_second) = (rate(then.0, now.0), rate(then.1, now.1));
        }
        if let (Some(then), Some(now)) = (reader.lag().first().map(|lag| lag.amount), row.lag.amount()) {
            trend = (rate(Some(now.min(then)), Some(then)), Some(0.0));
        }
    }
    let (consumed, produced) = row
        .consumed_per_second
        .zip(row.produced_per_second)
        .map_or(trend, |rates| (Some(rates.0), Some(rates.1)));
    let lag =
        row.lag.amount().filter(|_| !matches!(row.lag, Lag::Behind { amount: 0, bound: Bound::AtLeast, .. }));
    row.catch_up = catch_up(lag.and_then(|lag| CatchUp::estimate(lag.try_into().ok()?, consumed, produced)));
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
            _ => one.lag.first().map_or(Lag::Unknown, behind),
        },
        loss: reaches(reader, one, Loss::Records, earlier, now_ms),
        has_lost: matches!(one.standing, PositionStatus::BelowStart(_) | PositionStatus::Invalid(_)),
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
        let then = before.and_then(|(then, ms)| Some((then.margins.iter().find(is_same)?, ms)));
        match then.map(|(then, ms)| (then.left.amount.saturating_sub(left), ms)) {
            None => When::Unknown,
            Some((0, _)) => When::Never,
            Some((used, ms)) => after(left as f64 / used as f64 * ms as f64),
        }
    };
    let is_blind = lane.has_unknown_margin || (lane.lag.is_empty() && lane.position != Position::Finished);
    let otherwise = if loss == Loss::Records && is_blind { When::Unknown } else { When::Never };
    lane.margins.iter().filter(|margin| margin.loses == loss).map(of_margin).fold(otherwise, When::min)
}

fn behind(measure: &model::Measure) -> Lag {
    let bound = match measure.quality {
        Quality::Exact => Bound::Exact,
        Quality::AtMost => Bound::AtMost,
        Quality::AtLeast => Bound::AtLeast,
    };
    Lag::Behind { amount: measure.amount, unit: measure.unit.name(), bound }
}

#[cfg(test)]
mod tests {
    use crate::monitor::status::CatchUp;
    use milepost_positions::{Measure, Side};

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
        assert_eq!(row(&now, None, 0).loss, When::Unknown);
        let falling = row(&now, Some(Earlier { reader: &then, ms: 10_000 }), 0);
        assert_eq!((falling.loss, falling.catch_up), (When::At(40_000), CatchUp::Never));
        assert_eq!((falling.consumed_per_second, falling.produced_per_second), (Some(10.0), Some(20.0)));
        let gaining = row(&at((400, 0), 800), Some(Earlier { reader: &then, ms: 10_000 }), 0);
        assert_eq!((gaining.loss, gaining.catch_up), (When::Never, CatchUp::After(20_000)));
    }

    #[test]
    fn time_runs_out_for_an_idle_reader_at_the_first_look() {
        for activity in [Activity::Idle, Activity::SeemsIdle] {
            let idle = reader(activity, (100, 0), Measure::exact(5000, Unit::Milliseconds));
            assert_eq!(row(&idle, None, 1000).loss, When::At(6000));
        }
    }

    #[test]
    fn time_runs_out_for_a_stalled_reader_also_if_its_system_repeats_an_answer() {
        let stalled =
            reader(Activity::Active(String::new()), (100, 0), Measure::exact(5000, Unit::Milliseconds));
        assert_eq!(row(&stalled, Some(Earlier { reader: &stalled, ms: 2000 }), 1000).loss, When::At(6000));
    }

    #[test]
    fn a_limit_that_was_not_measured_leaves_the_loss_unknown() {
        let mut steady = reader(Activity::Idle, (100, 0), Measure::exact(500, Unit::Messages));
        let loss = |one: &Reader| row(one, Some(Earlier { reader: one, ms: 2000 }), 0).loss;
        assert_eq!(loss(&steady), When::Never);
        steady.lanes[0].has_unknown_margin = true;
        assert_eq!(loss(&steady), When::Unknown);
    }
}
