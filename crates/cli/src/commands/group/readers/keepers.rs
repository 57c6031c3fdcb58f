//! `group delete`, which releases keepers.

use milepost_admin::few;
use milepost_positions::{Address, Problem, keeper};

use super::change::check_one;
use crate::commands::group::change::ChangeFlags;
use crate::documents::VERSION;
use crate::documents::positions::changes::{Released, ReleasedKeeper};
use crate::failure::Failure;
use crate::pipeline::Pipeline;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::Column;
use crate::{confirm, quote};

const COLUMNS: &[Column<ReleasedKeeper>] = &[
    Column::new("KEEPER", |row| row.address.as_str().into()),
    Column::new("RESULT", |row| row.result.into()),
];

/// The command that releases a keeper.
pub(super) fn command(address: &Address, pipeline: &Pipeline) -> String {
    quote::command("group delete", [address.to_string().as_str()], &format!("{} --yes", pipeline.words()))
}

/// Deletes a keeper, and never another reader: the name may come from a file.
pub(super) fn release(pipeline: &Pipeline, address: &Address) -> Result<(), Problem> {
    check(address)?;
    pipeline.open(address)?.release()
}

fn check(address: &Address) -> Result<(), Problem> {
    keeper::made(address).map(drop).ok_or_else(|| {
        Problem::invalid(format!(
            "{address} is not a keeper, and by address milepost deletes only those; use the system's own tool"
        ))
    })
}

pub(in crate::commands::group) fn run(
    pipeline: &Pipeline,
    flags: &ChangeFlags,
    report: &ReportFlags,
) -> Result<(), Failure> {
    report.check_columns(COLUMNS)?;
    for address in &pipeline.addresses {
        check(address)?;
        check_one(address)?;
    }
    let planned = |address: &Address| ReleasedKeeper { address: address.to_string(), result: "planned" };
    let mut document =
        Released { version: VERSION, keepers: pipeline.addresses.iter().map(planned).collect() };
    let mut problems = Vec::new();
    if !flags.dry_run {
        if !flags.yes {
            let keepers = few(document.keepers.iter().map(|keeper| keeper.address.as_str()));
            confirm::ask(
                &format!(
                    "Release {keepers}? Its move can then no longer be undone, and the records that only it holds are deleted."
                ),
                "nothing was deleted",
                &pipeline.stop,
            )?;
        }
        for (address, shown) in pipeline.addresses.iter().zip(&mut document.keepers) {
            let outcome = release(pipeline, address);
            shown.result = if outcome.is_ok() { "released" } else { "failed" };
            problems.extend(outcome.err().map(|problem| problem.about(address)));
        }
    }
    report.show(&document, COLUMNS, &document.keepers, IfEmpty::Reported)?;
    Failure::of_problems(problems)
}
