//! `milepost cluster abort-hanging`: ends transactions that no coordinator will end.

use clap::Args;
use milepost_client::transactions::{self, OpenTransaction};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::counted;
use milepost_kafka_admin::time::{parse_span_ms, write_time};
use milepost_model::Timestamp;
use milepost_ops::clock;

use crate::alteration::{Alteration, AlterationFlags};
use crate::documents::administration::HangingTransaction;
use crate::failure::{Failure, say};
use crate::table::{Cell, Column};

/// The flags of `cluster abort-hanging`.
#[derive(Debug, Args)]
pub(crate) struct AbortHanging {
    /// Only in this topic; can be repeated [default: all]
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Only transactions without a new record for this long
    ///
    /// The command takes the age from the timestamp of the last record. The producer sets that, so a wrong clock there gives a
    /// wrong age.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = span)]
    idle_for: i64,
    #[command(flatten)]
    alteration: AlterationFlags,
}

const COLUMNS: &[Column<HangingTransaction>] = &[
    Column::new("TOPIC", |row| Cell::name(&row.topic)),
    Column::new("PARTITION", |row| row.partition.to_string().into()),
    Column::new("FIRST-OFFSET", |row| row.first_offset.to_string().into()),
    Column::new("PRODUCER", |row| row.producer_id.to_string().into()),
    Column::new("LAST-RECORD", |row| write_time(Timestamp(row.last_timestamp)).into()),
];

fn span(text: &str) -> Result<i64, String> {
    parse_span_ms(text).ok_or_else(|| "expected a duration such as 30s, 15m or 2h".to_owned())
}

pub(super) fn run(flags: &AbortHanging) -> Result<(), Failure> {
    flags.alteration.report.check_columns(COLUMNS)?;
    let mut cluster = flags.alteration.cluster.connect()?;
    let (open, until) = (open_in(&mut cluster, &flags.topic)?, clock::now().0.saturating_sub(flags.idle_for));
    let hanging = transactions::hanging(&mut cluster, open)?;
    let (idle, recent): (Vec<_>, Vec<_>) = hanging.into_iter().partition(|one| one.last_timestamp.0 <= until);
    if !recent.is_empty() {
        let count = counted(recent.len(), "transaction");
        say(&format!(
            "left out {count} without a coordinator but with a recent record; --idle-for sets the limit"
        ));
    }
    let count = counted(idle.len(), "hanging transaction");
    let alteration = Alteration {
        columns: COLUMNS,
        rows: idle.iter().map(HangingTransaction::from).collect(),
        if_empty: "found no hanging transaction to abort",
        question: format!("Abort {count}, and hide the records from read_committed consumers for good?"),
        done: format!("ended {count}"),
        undo: None,
    };
    // A producer may have begun another transaction during the question, which the marker would end too.
    let abort = |cluster: &mut Cluster| {
        transactions::hanging(cluster, idle.clone())?
            .iter()
            .try_for_each(|one| transactions::abort(cluster, one))
    };
    let have_ended = |cluster: &mut Cluster| {
        let key = |one: &OpenTransaction| (one.partition.clone(), one.first_offset);
        let open = transactions::open(cluster, idle.iter().map(|one| one.partition.clone()))?;
        Ok(open.iter().all(|one| idle.iter().all(|aborted| key(aborted) != key(one))))
    };
    flags.alteration.apply(&mut cluster, alteration, abort, have_ended)
}

/// The open transactions in these topics, or else in all.
fn open_in(cluster: &mut Cluster, topics: &[String]) -> Result<Vec<OpenTransaction>, ClientError> {
    let mut names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = cluster.metadata((!names.is_empty()).then_some(&names[..]))?;
    if names.is_empty() {
        names.extend(metadata.topics.iter().map(|topic| topic.name.as_str()));
    }
    let partitions: Result<Vec<_>, _> = names.iter().map(|name| metadata.partitions_of(name)).collect();
    transactions::open(cluster, partitions?.concat())
}
