//! `milepost cluster brokers`.

use clap::Args;

use crate::cluster_flags::ClusterFlags;
use crate::documents::VERSION;
use crate::documents::administration::{Broker, BrokerList};
use crate::failure::Failure;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// The flags of `cluster brokers`.
#[derive(Debug, Args)]
pub(crate) struct Brokers {
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

const COLUMNS: &[Column<Broker>] = &[
    Column::new("BROKER", |row| row.id.to_string().into()),
    Column::new("ADDRESS", |row| row.address.as_str().into()),
    Column::new("RACK", |row| Cell::or_dash(row.rack.as_ref())),
];

pub(super) fn run(command: &Brokers) -> Result<(), Failure> {
    command.report.check_columns(COLUMNS)?;
    let metadata = command.cluster.connect()?.metadata(Some(&[]))?;
    let brokers = metadata.brokers.into_iter();
    let brokers = brokers.map(|broker| Broker {
        id: broker.id,
        address: broker.address.to_string(),
        rack: broker.rack,
    });
    let document =
        BrokerList { version: VERSION, cluster_id: metadata.cluster_id, brokers: brokers.collect() };
    command.report.show(&document, COLUMNS, &document.brokers, IfEmpty::Say("the cluster names no brokers"))
}
