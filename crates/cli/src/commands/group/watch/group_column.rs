//! The columns of the overview.

use std::cmp::Ordering;

use milepost_kafka_admin::watch::WatchedGroup;
use milepost_kafka_admin::{PositionStatus, shown_name};

use super::column::{Column, Key, Order, Side, Spec};
use super::figures;
use super::sparkline::sparkline;
use crate::commands::group::words;
use crate::documents::lag_number;
use crate::palette::Tone;
use crate::table::Cell;

/// The number of refreshes whose lag a row shows.
const TREND_REFRESHES: usize = 20;

/// A column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupColumn {
    Group,
    State,
    Members,
    Lag,
    TimeLag,
    Status,
    Consumed,
    Produced,
    CatchUp,
    Trend,
    Worst,
}

impl Column for GroupColumn {
    type Row<'a> = (&'a str, &'a WatchedGroup);
    const ALL: &'static [Self] = &[
        Self::Group,
        Self::State,
        Self::Members,
        Self::Lag,
        Self::TimeLag,
        Self::Status,
        Self::Consumed,
        Self::Produced,
        Self::CatchUp,
        Self::Trend,
        Self::Worst,
    ];
    const SORTED: &'static [Self] = &[
        Self::Group,
        Self::State,
        Self::Members,
        Self::Lag,
        Self::Status,
        Self::Consumed,
        Self::Produced,
        Self::CatchUp,
        Self::TimeLag,
    ];

    fn spec(self) -> Spec {
        let (heading, side, least, most, rank) = match self {
            Self::Group => ("GROUP", Side::Left, 15, 100, 0),
            Self::Lag => ("LAG", Side::Right, 8, 20, 1),
            Self::CatchUp => ("CATCH-UP", Side::Left, 9, 18, 3),
            Self::Consumed => ("CONSUMED/S", Side::Right, 10, 14, 5),
            Self::Produced => ("PRODUCED/S", Side::Right, 10, 14, 6),
            Self::State => ("STATE", Side::Left, 6, 19, 6),
            Self::Status => ("STATUS", Side::Left, 16, 40, 2),
            Self::Trend => ("LAG OVER TIME", Side::Right, TREND_REFRESHES, TREND_REFRESHES, 8),
            Self::Members => ("MEMBERS", Side::Right, 7, 7, 4),
            Self::Worst => ("WORST PARTITION", Side::Left, 15, 40, 10),
            Self::TimeLag => ("TIME-LAG", Side::Right, 8, 12, 7),
        };
        Spec { heading, side, least, most, rank }
    }

    fn cell(self, (name, group): (&str, &WatchedGroup)) -> Cell {
        let figures = &group.figures;
        match self {
            Self::Group => shown_name(name).into_owned().into(),
            Self::State => words::state(group.state.as_deref()),
            Self::Members => Cell::or_dash(group.members.as_ref().map(Vec::len)),
            Self::Lag => figures::group_lag(figures.lag, &figures.totals),
            Self::TimeLag => words::total_time_lag(&(&figures.totals).into()),
            Self::Status => figures::group_status(group),
            Self::Consumed => figures::rate(figures.consumption),
            Self::Produced => figures::rate(figures.production),
            Self::CatchUp => figures::catch_up(figures.catch_up),
            Self::Trend => sparkline(group.lags.iter().copied(), TREND_REFRESHES).into(),
            Self::Worst => worst(group),
        }
    }

    fn compare(self, left: Self::Row<'_>, right: Self::Row<'_>, order: Order) -> Ordering {
        let by_column = self.key(left).compare(&self.key(right), order);
        if !matches!(self, Self::Lag | Self::TimeLag | Self::Status | Self::CatchUp) {
            return by_column;
        }

        // In an order by trouble, the leftovers of tools come last.
        let is_leftover = |(name, _): Self::Row<'_>| milepost_model::is_name_for_one_run(name);
        is_leftover(left).cmp(&is_leftover(right)).then(by_column)
    }

    fn first_order(self) -> Order {
        match self {
            Self::Group | Self::State => Order::Ascending,
            _ => Order::Descending,
        }
    }
}

impl GroupColumn {
    fn key<'a>(self, (name, group): (&'a str, &'a WatchedGroup)) -> Key<'a> {
        let figures = &group.figures;
        let count = |count: usize| Some(count as f64);
        match self {
            Self::Group => Key::Text(name),
            Self::State => group.state.as_deref().map_or(Key::Unknown, Key::Text),
            Self::Members => Key::number(group.members.as_ref().and_then(|members| count(members.len()))),
            Self::Lag => Key::number(figures.lag.map(|lag| lag as f64)),
            Self::TimeLag => Key::number(figures.totals.longest_wait_ms.map(|ms| ms as f64)),
            Self::Status if group.headline.as_ref().is_some_and(|headline| headline.rule.is_some()) => {
                Key::Number(f64::INFINITY)
            }
            Self::Status => {
                let totals = &figures.totals;
                Key::number(count(totals.beyond_end + totals.below_start + totals.unknown + totals.never))
            }
            Self::Consumed => Key::number(figures.consumption),
            Self::Produced => Key::number(figures.production),
            Self::CatchUp => Key::number(figures::catch_up_seconds(figures.catch_up)),
            Self::Trend | Self::Worst => Key::Unknown,
        }
    }
}

fn worst(group: &WatchedGroup) -> Cell {
    let Some(partition) = &group.figures.worst else { return "-".into() };
    let Some(watched) = group.partitions.get(partition) else { return "-".into() };
    match watched.standing {
        PositionStatus::BeyondEnd => {
            Cell::toned(format!("{partition} {}", watched.standing.words()), Tone::Bad)
        }
        _ => format!("{partition} {}", words::lag(lag_number(&watched.lag)).text).into(),
    }
}
