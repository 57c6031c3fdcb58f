//! `milepost cluster`: the servers that share a store.

use clap::{Args, Subcommand};
use milepost_client::tasks::{self, Background, Wanted};
use milepost_client::{ClientError, Cluster, servers};
use milepost_doctor::size;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;

use super::abort_hanging::{self, AbortHanging};
use super::accept_loss::{self, AcceptLoss};
use super::brokers;
use crate::cluster_flags::{ClusterFlags, Format};
use crate::documents::VERSION;
use crate::documents::cluster::{
    ClusterForget, ClusterHandOver, ClusterStatus, ClusterUpgrade, Server, Takeover,
};
use crate::failure::Failure;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column, Surface};
use crate::visible::visible;
use crate::{confirm, output, table};

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the brokers of any Kafka cluster
    Brokers(brokers::Brokers),
    /// Abort transactions that hang, in any Kafka cluster
    ///
    /// A transaction hangs if it is open in a partition, but the transaction coordinator no longer tracks it
    /// there. Kafka never ends such a transaction by itself, and consumers with
    /// isolation.level=read_committed cannot read past it. An abort cannot be undone.
    AbortHanging(AbortHanging),
    /// Show the servers, the owner of the journal and the last failovers
    ///
    /// In a milepost cluster, one server, the owner, writes the data and serves clients. The others are
    /// standbys. A `warm` standby can take over at once, while a `cold` one must first load data from the
    /// shared storage. An `absent` server is not connected to the owner.
    Status(Status),
    /// Move the journal to another server
    ///
    /// A hand-over is a planned failover: a standby becomes the cluster's owner. Clients keep their
    /// connections, and their requests are briefly delayed. The owner also hands over automatically when it
    /// gets SIGTERM.
    HandOver(HandOver),
    /// Raise the format level after all servers have been updated
    ///
    /// The format level is the version of the storage formats that a milepost cluster writes. After you
    /// update the servers, you can still downgrade them as long as you have not raised the level. Raising the
    /// level cannot be undone.
    Upgrade(Upgrade),
    /// Remove a server that is gone for good
    ///
    /// `cluster forget` removes a server that `cluster status` shows as absent. The cluster stops advertising
    /// that server to clients, and `cluster upgrade` no longer waits for it. If the server starts again, it
    /// rejoins the cluster.
    Forget(Forget),
    /// Make a store that has lost objects usable again
    ///
    /// If an object is missing from a cluster's store (its bucket or database), the servers refuse to start.
    /// `cluster accept-loss` keeps every record batch that is still intact, reports what is lost, and lets
    /// the servers start again.
    ///
    /// Stop all servers before you run `cluster accept-loss`. The command copies all data to a temporary
    /// folder (TMPDIR), and checks it for damage. If nothing is missing or damaged, it changes nothing.
    AcceptLoss(AcceptLoss),
}

/// The flags of `cluster status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `cluster hand-over`.
#[derive(Debug, Args)]
pub(crate) struct HandOver {
    /// Name of the next owner [default: the first in line]
    #[arg(long, value_name = "SERVER")]
    to: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `cluster upgrade`.
#[derive(Debug, Args)]
pub(crate) struct Upgrade {
    /// New format level [default: that of the newest server]
    #[arg(long, value_name = "LEVEL")]
    level: Option<i16>,
    /// Raise the level although servers are absent
    ///
    /// If a server is down during the upgrade, and its version does not support the new format level, it will
    /// refuse to start.
    #[arg(long)]
    ignore_absent: bool,
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// Check whether the level can be raised, but change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `cluster forget`.
#[derive(Debug, Args)]
pub(crate) struct Forget {
    /// Name of the server
    #[arg(value_name = "SERVER")]
    server: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

struct ServerRow<'a>(&'a Server);

impl<'a> ServerRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("SERVER", |row| row.0.name.as_str().into()),
        Column::new("ID", |row| row.0.id.to_string().into()),
        Column::new("STATE", |row| row.0.state.as_str().into()),
        Column::new("ADDRESS", |row| Cell::or_dash(row.0.address.as_ref())),
        Column::new("VERSION", |row| Cell::or_dash(row.0.program_version.as_ref())),
        Column::new("MAX-LEVEL", |row| Cell::or_dash(row.0.max_format_level)),
        Column::wide("RACK", |row| Cell::or_dash(row.0.rack.as_ref())),
    ];
}

const TAKEOVER_COLUMNS: &[Column<Takeover>] = &[
    Column::new("TAKEOVER", |row| write_time(Timestamp(row.timestamp)).into()),
    Column::new("EPOCH", |row| row.epoch.to_string().into()),
    Column::new("SERVER", |row| row.server.as_str().into()),
    Column::new("CAUSE", |row| row.cause.as_str().into()),
];

const NO_STANDBY: &str = "warning: the database has no synchronous standby, so a failover or the loss of its disk loses acknowledged data\n";

/// Runs the command.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Brokers(flags) => brokers::run(flags),
        Command::AbortHanging(flags) => abort_hanging::run(flags),
        Command::Status(flags) => status(flags),
        Command::HandOver(flags) => hand_over(flags),
        Command::Upgrade(flags) => upgrade(flags),
        Command::Forget(flags) => forget(flags),
        Command::AcceptLoss(flags) => accept_loss::run(flags),
    }
}

fn connect(flags: &ClusterFlags) -> Result<(Cluster, servers::Status), Failure> {
    let mut cluster = flags.connect()?;
    match servers::status(&mut cluster) {
        Err(ClientError::NoVersion { address, .. }) => Err(Failure::Failed(format!(
            "{address} is not a server of a milepost cluster; those run with `milepost serve --store`"
        ))),
        status => Ok((cluster, status?)),
    }
}

fn status(flags: &Status) -> Result<(), Failure> {
    flags.report.check_columns(ServerRow::COLUMNS)?;
    let (mut cluster, status) = connect(&flags.cluster)?;
    let background = tasks::background(&mut cluster, Wanted::All)?;
    let has_words = flags.report.is_default_table();
    if has_words {
        let store = status.store_failure().unwrap_or_else(|| "the store answers".to_owned());
        let store = visible(&store);
        let id = visible(&status.cluster_id);
        let level = status.format_level;
        let warning = if status.store_has_standby == Some(false) { NO_STANDBY } else { "" };
        let usage = background.as_ref().and_then(store_usage).unwrap_or_default();
        let behind = background.as_ref().map(background_warnings).unwrap_or_default();
        output::print(&format!("cluster {id}, format level {level}; {store}\n{usage}{warning}{behind}\n"))?;
    }
    let document = ClusterStatus::new(status, background);
    flags.report.show(
        &document,
        ServerRow::COLUMNS,
        document.servers.iter().map(ServerRow),
        IfEmpty::Reported,
    )?;
    if has_words && !document.takeovers.is_empty() {
        let columns: Vec<_> = TAKEOVER_COLUMNS.iter().collect();
        let headings = flags.report.headings();
        let takeovers = table::render_rows(0, &columns, headings, &document.takeovers, Surface::for_stdout());
        output::print(&format!("\n{takeovers}"))?;
    }
    Ok(())
}

/// A line about the space in the store, if the owner tells it.
fn store_usage(background: &Background) -> Option<String> {
    let live = size(background.live_bytes?);
    let stored = size(background.stored_bytes?);
    Some(format!("{live} of live data take {stored} in the store\n"))
}

/// A line for each problem of the background work.
fn background_warnings(background: &Background) -> String {
    let mut warnings = Vec::new();
    for task in background.tasks.iter().filter(|task| task.is_stalled) {
        let cause = task.present_error().unwrap_or("it reports no error");
        let seconds = task.waiting_ms / 1_000;
        warnings.push(format!("the task {} has made no progress for {seconds}s: {cause}", task.name));
    }
    if background.refuses_producers {
        warnings.push(format!(
            "the journal has {} bytes since the last checkpoint, so the cluster refuses records until the next one",
            background.journal_bytes
        ));
    }
    warnings.iter().map(|warning| format!("warning: {}\n", visible(warning))).collect()
}

fn hand_over(flags: &HandOver) -> Result<(), Failure> {
    let (mut cluster, before) = connect(&flags.cluster)?;
    let first_in_line = before.first_in_line().map(|server| &server.name);
    let Some(successor) = flags.to.as_ref().or(first_in_line) else {
        return Err(Failure::Failed(format!(
            "{} is the only running server; start another one first",
            before.owner
        )));
    };
    let after = servers::hand_over(&mut cluster, successor)?;

    let done = ClusterHandOver {
        version: VERSION,
        old_owner: before.owner,
        new_owner: after.owner,
        epoch: after.epoch,
    };
    let old = visible(&done.old_owner);
    let new = visible(&done.new_owner);
    match flags.format {
        Format::Json => output::print_json(&done),
        Format::Text if old == new => output::print(&format!("{new} owns the journal already\n")),
        Format::Text => output::print(&format!("handed the journal over from {old} to {new}\n")),
    }
}

fn upgrade(flags: &Upgrade) -> Result<(), Failure> {
    let (mut cluster, status) = connect(&flags.cluster)?;
    let old = status.format_level;
    let new = flags.level.unwrap_or(status.newest_level());

    // The cluster validates the upgrade first, so that the user is not asked about one that would be refused.
    let check =
        servers::Upgrade { format_level: new, ignore_absent: flags.ignore_absent, validate_only: true };
    servers::upgrade(&mut cluster, check)?;
    if old != new && !flags.dry_run {
        if !flags.yes {
            let question = format!(
                "Raise the format level from {old} to {new}, so that older versions can never join again?"
            );
            confirm::ask(&question, "nothing was changed", &cluster.options().stop.clone())?;
        }
        servers::upgrade(&mut cluster, servers::Upgrade { validate_only: false, ..check })?;
    }

    let verb = if flags.dry_run { "would raise" } else { "raised" };
    match flags.format {
        Format::Json => output::print_json(&ClusterUpgrade {
            version: VERSION,
            old_format_level: old,
            new_format_level: new,
            dry_run: flags.dry_run,
        }),
        Format::Text if old == new => output::print(&format!("the cluster has format level {old} already\n")),
        Format::Text => output::print(&format!("{verb} the format level from {old} to {new}\n")),
    }
}

fn forget(flags: &Forget) -> Result<(), Failure> {
    let (mut cluster, _) = connect(&flags.cluster)?;
    servers::forget(&mut cluster, &flags.server)?;
    match flags.format {
        Format::Json => output::print_json(&ClusterForget { version: VERSION, server: flags.server.clone() }),
        Format::Text => output::print(&format!("forgot the server {}\n", visible(&flags.server))),
    }
}
