//! The columns of one group's partitions.

use std::cmp::Ordering;

use milepost_client::TopicPartition;
use milepost_kafka_admin::watch::{WatchedMember, WatchedPartition};
use milepost_kafka_admin::{Lag, PositionStatus};

use super::column::{Column, Key, Order, Side, Spec};
use super::figures;
use crate::commands::group::words;
use crate::documents::lag_number;
use crate::palette::Tone;
use crate::table::Cell;

/// A column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionColumn {
    Partition,
    Committed,
    End,
    Lag,
    TimeLag,
    Status,
    Consumed,
    Produced,
    CatchUp,
    Client,
    Host,
    Member,
}

/// A partition, with the member that it is assigned to.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionRow<'a> {
    pub(super) partition: &'a TopicPartition,
    pub(super) watched: &'a WatchedPartition,
    pub(super) member: Option<&'a WatchedMember>,
}

impl Column for PartitionColumn {
    type Row<'a> = PartitionRow<'a>;
    const ALL: &'static [Self] = &[
        Self::Partition,
        Self::Committed,
        Self::End,
        Self::Lag,
        Self::TimeLag,
        Self::Status,
        Self::Consumed,
        Self::Produced,
        Self::CatchUp,
        Self::Client,
        Self::Host,
        Self::Member,
    ];
    const SORTED: &'static [Self] = Self::ALL;

    fn spec(self) -> Spec {
        let (heading, side, least, most, rank) = match self {
            Self::Partition => ("PARTITION", Side::Left, 15, 100, 0),
            Self::Lag => ("LAG", Side::Right, 8, 20, 1),
            Self::CatchUp => ("CATCH-UP", Side::Left, 9, 18, 2),
            Self::Consumed => ("CONSUMED/S", Side::Right, 10, 14, 3),
            Self::Status => ("STATUS", Side::Left, 13, 40, 4),
            Self::Host => ("HOST", Side::Left, 12, 30, 5),
            Self::Produced => ("PRODUCED/S", Side::Right, 10, 14, 6),
            Self::Committed => ("COMMITTED", Side::Right, 9, 20, 7),
            Self::End => ("LOG-END", Side::Right, 9, 20, 8),
            Self::Client => ("CLIENT-ID", Side::Left, 9, 30, 9),
            Self::Member => ("MEMBER", Side::Left, 12, 60, 10),
            Self::TimeLag => ("TIME-LAG", Side::Right, 8, 12, 11),
        };
        Spec { heading, side, least, most, rank }
    }

    fn cell(self, row: PartitionRow<'_>) -> Cell {
        let watched = row.watched;
        match self {
            Self::Partition => row.partition.to_string().into(),
            Self::Committed => Cell::or_dash(watched.committed),
            Self::End => Cell::or_dash(watched.end),
            Self::Lag => words::lag(lag_number(&watched.lag)),
            Self::TimeLag => words::time_lag(watched.time_lag_ms),
            Self::Status if watched.standing == PositionStatus::Inside => {
                words::progress(watched.headline.as_deref(), watched.lag.behind(), watched.time_lag_ms)
            }
            Self::Status => {
                let reason =
                    if let Lag::Unknown(reason) = &watched.lag { Some(&*reason.message) } else { None };
                let cell = words::standing(watched.standing.into(), reason);
                let status = match watched.waiting {
                    Some(count) if watched.is_unbegun => {
                        Cell::toned(format!("{}, {count} waiting", cell.text), Tone::Warning)
                    }
                    _ => cell,
                };
                words::with_finding(status, watched.headline.as_deref())
            }
            Self::Consumed => figures::rate(watched.consumption()),
            Self::Produced => figures::rate(watched.production()),
            Self::CatchUp => figures::catch_up(watched.catch_up()),
            Self::Client => Cell::or_dash(row.member.map(|member| &member.client_id)),
            Self::Host => Cell::or_dash(row.member.map(|member| &member.host)),
            Self::Member => Cell::or_dash(row.member.map(|member| &member.member_id)),
        }
    }

    fn compare(self, left: Self::Row<'_>, right: Self::Row<'_>, order: Order) -> Ordering {
        self.key(left).compare(&self.key(right), order)
    }

    fn first_order(self) -> Order {
        match self {
            Self::Partition | Self::Client | Self::Host | Self::Member => Order::Ascending,
            _ => Order::Descending,
        }
    }
}

impl PartitionColumn {
    fn key<'a>(self, row: PartitionRow<'a>) -> Key<'a> {
        let watched = row.watched;
        let text = |text: Option<&'a String>| text.map_or(Key::Unknown, |text| Key::Text(text));
        match self {
            Self::Partition => Key::Partition(row.partition),
            Self::Committed => Key::number(watched.committed.map(|offset| offset.0 as f64)),
            Self::End => Key::number(watched.end.map(|offset| offset.0 as f64)),
            Self::Lag => match watched.lag {
                Lag::Behind(count) => Key::Number(count as f64),
                Lag::BeyondEnd(count) => Key::Number(-(count as f64)),
                Lag::Never | Lag::Unknown(_) => Key::Unknown,
            },
            Self::TimeLag => Key::number(watched.time_lag_ms.map(|ms| ms as f64)),
            Self::Status => Key::Number(severity(watched.standing)),
            Self::Consumed => Key::number(watched.consumption()),
            Self::Produced => Key::number(watched.production()),
            Self::CatchUp => Key::number(figures::catch_up_seconds(watched.catch_up())),
            Self::Client => text(row.member.map(|member| &member.client_id)),
            Self::Host => text(row.member.map(|member| &member.host)),
            Self::Member => text(row.member.map(|member| &member.member_id)),
        }
    }
}

fn severity(standing: PositionStatus) -> f64 {
    match standing {
        PositionStatus::Inside => 0.0,
        PositionStatus::NeverCommitted | PositionStatus::Negative | PositionStatus::NotBegun => 1.0,
        PositionStatus::Unknown => 2.0,
        PositionStatus::Gone => 3.0,
        PositionStatus::BelowStart => 4.0,
        PositionStatus::BeyondEnd => 5.0,
    }
}
