//! The steps of every change to users, ACLs and settings: show the plan, ask, write, read back, and print the
//! way back.

use clap::Args;
use milepost_client::{ClientError, Cluster, read_back};
use serde::Serialize;

use crate::cluster_flags::ClusterFlags;
use crate::documents::VERSION;
use crate::documents::administration::Altered;
use crate::failure::{Failure, say, say_above};
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Column, Surface};
use crate::visible::visible;
use crate::{confirm, output};

/// The flags of such a change.
#[derive(Debug, Args)]
pub(crate) struct AlterationFlags {
    /// Do not ask; required without a terminal
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Show the plan, but change nothing
    #[arg(long, conflicts_with = "yes")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) report: ReportFlags,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}

/// A planned change.
pub(crate) struct Alteration<'a, Row> {
    pub(crate) columns: &'a [Column<Row>],
    pub(crate) rows: Vec<Row>,
    /// Why there is nothing to do, if there are no rows.
    pub(crate) if_empty: &'a str,
    pub(crate) question: String,
    /// The sentence that reports the change after it is written.
    pub(crate) done: String,
    pub(crate) undo: Option<String>,
}

impl AlterationFlags {
    /// Shows the plan, asks for confirmation, calls `write`, waits until `is_visible` sees the change, and
    /// prints the result.
    pub(crate) fn apply<Row: Serialize>(
        &self,
        cluster: &mut Cluster,
        alteration: Alteration<'_, Row>,
        write: impl FnOnce(&mut Cluster) -> Result<(), ClientError>,
        is_visible: impl FnMut(&mut Cluster) -> Result<bool, ClientError>,
    ) -> Result<(), Failure> {
        let Alteration { columns, rows, if_empty, question, done, undo } = alteration;
        let mut document = Altered { version: VERSION, changes: rows, written: false, undo: None };
        let show = |document: &Altered<Row>| {
            self.report.show(document, columns, &document.changes, IfEmpty::Say(if_empty))
        };
        if document.changes.is_empty() || self.dry_run {
            show(&document)?;
            if !document.changes.is_empty() {
                say("dry run: nothing was changed");
            }
            return Ok(());
        }

        if self.report.is_for_people() {
            show(&document)?;
        } else if !self.yes {
            say_above(
                "the plan:",
                report::table(columns, &document.changes, Surface::for_stderr()).trim_end(),
            );
        }
        if !self.yes {
            confirm::ask(&question, "nothing was changed", &cluster.options().stop.clone())?;
        }

        if let Err(error) = write(cluster) {
            // Without an answer, the request may have reached the cluster all the same.
            if error.is_connection() || matches!(error, ClientError::Stopped) {
                say("the cluster may have made the change; --dry-run shows what is left to do");
            }
            return Err(error.into());
        }
        let verified = read_back(cluster, is_visible);

        // The change is written, so the user gets the result and the undo even if it cannot be read back.
        document.written = true;
        document.undo = undo;
        if self.report.is_for_people() {
            let undo = document.undo.as_ref().map(|undo| format!("undo: {undo}\n")).unwrap_or_default();
            output::print(&format!("{}\n{undo}", visible(&done)))?;
        } else {
            show(&document)?;
        }
        if verified.is_err() {
            say("the cluster accepted the change, but milepost cannot read it back");
        }
        Ok(verified?)
    }
}
