//! `milepost doctor`: finds problems with groups and their offsets.

mod kafka;
mod page;
mod pipeline;

use std::time::Duration;

use clap::Args;
use milepost_admin::{Cause, Reason, counted};
use milepost_doctor::{Finding, Fix, Severity};

use super::group::{ADDRESS_HELP, Filter, StoreFlags, Unused, why_empty};
use crate::cluster_flags::{ClusterFlags, parse_seconds, parse_seconds_or_none};
use crate::documents::doctor as documents;
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::quote;
use crate::recorded::RecordedFlags;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use kafka::{Scope, examine_cluster};
pub(super) use page::Checked;
use pipeline::examine_pipeline;

/// The number of similar findings from which a table shows one line for all.
const FOLDED_FROM: usize = 4;

const HELP: &str = "\
--format wide also shows why each finding matters.

Exit codes:
  0    no findings
  1    a group that you named does not exist
  4    no findings, but a broker did not answer
  10   the most severe finding is a notice
  11   the most severe finding is a warning
  12   the most severe finding is critical";

/// The flags of `doctor`.
#[derive(Debug, Args)]
#[command(after_long_help = format!("{HELP}\n\n{ADDRESS_HELP}"))]
pub(crate) struct Doctor {
    /// Groups or addresses to check [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    filter: Filter,
    /// Time to read __consumer_offsets; 0 skips it
    ///
    /// This log shows when and how often the groups commit. Doctor uses only the partitions of it that it can read to the end
    /// within this time.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_seconds_or_none)]
    history: Duration,
    /// Check again after this time, and report what is stuck
    #[arg(long = "for", value_name = "SECONDS", value_parser = parse_seconds)]
    between: Option<Duration>,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    store: StoreFlags,
}

/// What a check of a Kafka cluster, or of other systems, has found.
#[derive(Default)]
struct Examined {
    found: Vec<Finding>,
    /// The flags for the commands that solve them.
    flags: String,
    unseen: Vec<Reason>,
    /// Why a named group or reader is not there.
    missed: Option<Reason>,
    checked: usize,
    /// The readers that were checked in systems other than Kafka.
    readers: Vec<milepost_positions::Address>,
    facts: milepost_doctor::Facts,
}

pub(crate) fn run(doctor: &Doctor) -> Result<(), Failure> {
    doctor.report.check_columns(COLUMNS)?;
    let pipeline = doctor.filter.pipeline(&doctor.cluster, &doctor.groups)?;
    let parts = match &pipeline {
        Some(pipeline) => examine_pipeline(doctor, pipeline)?,
        None => vec![examine_cluster(&Scope { doctor, cluster: &doctor.cluster, groups: &doctor.groups })?],
    };
    let unseen: Vec<Reason> = parts.iter().flat_map(|part| part.unseen.clone()).collect();
    let missed = parts.iter().find_map(|part| part.missed.clone());
    for reason in unseen.iter().filter(|reason| Some(*reason) != missed.as_ref()) {
        say(&format!("not checked: {reason}"));
    }
    let described = |choose: &dyn Fn(&[Finding]) -> Vec<Finding>| {
        let mut all: Vec<_> = parts
            .iter()
            .flat_map(|part| choose(&part.found).into_iter().map(move |found| (part, found)))
            .collect();
        all.sort_by_key(|(_, found)| std::cmp::Reverse(found.severity));
        let described = all.into_iter().map(|(part, found)| {
            let read = found.read.clone().map(|read| fix(doctor, part, &read.into()));
            documents::Finding::new(&found, fix(doctor, part, &found.fix), read)
        });
        described.collect::<Vec<_>>()
    };
    let worst = parts.iter().flat_map(|part| &part.found).map(|finding| finding.severity).max();
    let document = documents::Doctor::new(worst.map(Into::into), described(&<[Finding]>::to_vec), &unseen);
    doctor.report.show(&document, COLUMNS, described(&|found| shown(doctor, found)), IfEmpty::Reported)?;
    // A listed group may have been deleted since. But for a named group that does not exist, no findings would be
    // misleading.
    if let Some(reason) = missed {
        return Err(Failure::Failed(reason.words));
    }
    match worst {
        None if unseen.iter().any(|reason| reason.cause == Cause::Unreachable) => {
            Err(Failure::Unreachable("no findings, but not everything could be checked".to_owned()))
        }
        None => {
            if doctor.report.is_for_people() {
                say(&match (parts.iter().map(|part| part.checked).sum::<usize>(), &pipeline) {
                    (0, None) if parts.iter().any(|part| !part.facts.groups.is_empty()) => {
                        "no group could be checked".to_owned()
                    }
                    (0, None) => why_empty(&doctor.filter, &Unused::default()).to_owned(),
                    (count, None) => format!("no findings in {}", counted(count, "group")),
                    (count, Some(_)) => format!("no findings in {}", counted(count, "reader")),
                });
            }
            Ok(())
        }
        Some(worst) => Err(Failure::Found(worst)),
    }
}

/// The findings in a table: many findings of a rule in one group are a single line.
fn shown(doctor: &Doctor, found: &[Finding]) -> Vec<Finding> {
    if !doctor.report.is_for_people() {
        return found.to_vec();
    }
    let alike = found.chunk_by(|one, next| one.rule == next.rule && one.subject.group == next.subject.group);
    let fold = |alike: &[Finding]| {
        let fixes: Vec<&Fix> = alike.iter().map(|finding| &finding.fix).collect();
        match (alike, Fix::merged(&fixes)) {
            ([first, others @ ..], Some(fix)) if alike.len() >= FOLDED_FROM => {
                let says = format!("{} (and {} more; --format csv shows all)", first.says, others.len());
                vec![Finding { says, fix, ..first.clone() }]
            }
            _ => alike.to_vec(),
        }
    };
    alike.flat_map(fold).collect()
}

const COLUMNS: &[Column<documents::Finding>] = &[
    Column::new("SEVERITY", |row| {
        let (word, tone) = match row.severity {
            documents::Severity::Notice => (Severity::Notice, Tone::Plain),
            documents::Severity::Warning => (Severity::Warning, Tone::Warning),
            documents::Severity::Critical => (Severity::Critical, Tone::Bad),
        };
        Cell::toned(word.word(), tone)
    }),
    Column::new("RULE", |row| row.rule.into()),
    Column::new("GROUP", |row| row.group.as_ref().map_or_else(|| "-".into(), |group| Cell::name(group))),
    Column::new("FOUND", |row| row.says.as_str().into()),
    Column::new("FIX", |row| row.fix.as_str().into()),
    Column::wide("WHY", |row| row.why.into()),
    Column::if_any("READ", |row| row.read.is_some(), |row| Cell::or_dash(row.read.as_ref())),
];

/// The fix as a command line, or in words.
fn fix(doctor: &Doctor, part: &Examined, fix: &Fix) -> String {
    let words: Vec<&String> = match fix {
        Fix::Milepost(command) => command
            .operands
            .iter()
            .chain(command.flags.iter().filter_map(|(_, value)| value.as_ref()))
            .collect(),
        Fix::ByHand(_) => Vec::new(),
    };
    if !words.into_iter().all(|word| quote::can_be_passed(word)) {
        return "no shell can pass a name with a NUL character; use a client library, or edit the file of group export and import it"
            .to_owned();
    }
    match fix {
        Fix::Milepost(command) => {
            let flag = |(name, value): &(&str, Option<String>)| match value {
                Some(value) => quote::flag(name, value),
                None => format!(" {name}"),
            };
            let mut flags: String = command.flags.iter().map(flag).collect();
            if command.name == "group undo" {
                flags += &doctor.recorded.words();
            }
            flags += &part.flags;
            quote::command(command.name, command.operands.iter().map(String::as_str), &flags)
        }
        Fix::ByHand(words) => words.clone(),
    }
}
