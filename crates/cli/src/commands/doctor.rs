//! `milepost doctor`: finds problems with groups and their offsets.

use std::time::{Duration, Instant};

use clap::Args;
use milepost_admin::checkup::{self, Checkup};
use milepost_admin::recorded::skips;
use milepost_admin::recorded::witness::Witness;
use milepost_admin::{Cause, Reason, counted};
use milepost_client::Cluster;
use milepost_doctor::{Finding, Fix, Severity, examine};

use super::group::{Filter, StoreFlags, Unused, say_departures, why_empty};
use super::offsets::ledger::{self, History};
use crate::clock;
use crate::cluster_flags::{ClusterFlags, parse_seconds, parse_seconds_or_none};
use crate::documents::doctor as documents;
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::quote::{self, quoted};
use crate::recorded::{self, Found, OffsetsLog, RecordedFlags, Wanted};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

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
#[command(after_long_help = HELP)]
pub(crate) struct Doctor {
    /// Groups to check [default: all]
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

pub(crate) fn run(doctor: &Doctor) -> Result<(), Failure> {
    doctor.report.check_columns(COLUMNS)?;
    let mut cluster = doctor.cluster.connect()?;
    let (names, refused) = if doctor.groups.is_empty() {
        let listed = doctor.filter.list(&mut cluster)?;
        (listed.groups.into_keys().collect(), listed.refused)
    } else {
        (doctor.groups.clone(), Vec::new())
    };
    let begun = Instant::now();
    let mut checkup = checkup::gather(&mut cluster, &names)?;
    let (history, recorded) = read_logs(doctor, &mut cluster, &checkup)?;
    if let Some(between) = doctor.between {
        let left = between.saturating_sub(begun.elapsed());
        say(&format!("first check done; checking again in {} s", left.as_secs_f32().ceil()));
        cluster.pause(left)?;
        let ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
        let before = std::mem::replace(&mut checkup, checkup::gather(&mut cluster, &names)?);
        checkup.note_earlier(before, ms);
    }
    checkup.facts.now = Some(clock::now());
    checkup.note(&history.ledger, &history.whole);
    note_history(doctor, &mut cluster, &recorded, &mut checkup)?;
    for error in refused {
        checkup.miss("some groups", error.into());
    }
    for (what, reason) in history.unseen {
        checkup.miss(&what, reason);
    }
    let unseen = checkup.unseen();
    let missed = doctor.groups.iter().find(|name| checkup.absent.contains(*name));
    let missed = missed.map(|name| Reason::no_such_group(name));
    for reason in unseen.iter().filter(|reason| Some(*reason) != missed.as_ref()) {
        say(&format!("not checked: {reason}"));
    }
    let found = examine(&checkup.facts);
    let address = &checkup.facts.cluster.address;
    let described = |found: &Finding| {
        let read = found.read.clone().map(|read| fix(doctor, address, &read.into()));
        documents::Finding::new(found, fix(doctor, address, &found.fix), read)
    };
    let worst = found.iter().map(|finding| finding.severity).max();
    let document =
        documents::Doctor::new(worst.map(Into::into), found.iter().map(described).collect(), &unseen);
    doctor.report.show(&document, COLUMNS, shown(doctor, &found).iter().map(described), IfEmpty::Reported)?;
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
                say(&match checkup.facts.groups.len() {
                    0 => why_empty(&doctor.filter, &Unused::default()).to_owned(),
                    count => format!("no findings in {}", counted(count, "group")),
                });
            }
            Ok(())
        }
        Some(worst) => Err(Failure::Found(worst)),
    }
}

/// Reads the history, and `__consumer_offsets`. Without a kept history, one pass over that topic serves both.
fn read_logs(doctor: &Doctor, cluster: &mut Cluster, checkup: &Checkup) -> Result<(History, Found), Failure> {
    let wanted = Wanted {
        groups: (!doctor.groups.is_empty()).then(|| doctor.groups.iter().cloned().collect()),
        offsets_log: if doctor.history.is_zero() {
            OffsetsLog::Never
        } else {
            OffsetsLog::AfterKept(doctor.history)
        },
        ..Wanted::default()
    };
    let mut found = doctor.recorded.load(cluster, &doctor.cluster, &wanted)?;
    if doctor.history.is_zero() {
        return Ok((History::default(), found));
    }
    let retention_ms = checkup.facts.cluster.offsets_retention_ms;
    let mut witness =
        found.sources.is_empty().then(|| Witness::new(retention_ms, clock::now(), recorded::seed()));
    let read = ledger::read_with(cluster, &checkup.homes(), Some(doctor.history), witness.as_mut())?;
    if let Some(witness) = witness {
        found.history = witness.finish(&read.whole);
    }
    Ok((read, found))
}

/// Adds the skips to the facts. Says what the history lacks, and what became of named groups that do not exist.
fn note_history(
    doctor: &Doctor,
    cluster: &mut Cluster,
    found: &Found,
    checkup: &mut Checkup,
) -> Result<(), Failure> {
    found.notes.iter().for_each(|note| say(note));
    if !found.sources.is_empty() && !found.is_current {
        checkup.miss("the history", Reason::other("the history may lack the newest skips and undos"));
    }
    if found.sources.is_empty() && !checkup.facts.groups.is_empty() && doctor.report.is_for_people() {
        say(
            "found no recorded history, so skipped records show only until compaction; `milepost record` keeps one",
        );
    }
    if !doctor.groups.is_empty() {
        say_departures(&found.history, &checkup.absent, &doctor.cluster, &doctor.recorded);
    }
    let (now, cluster_id) = (clock::now(), cluster.metadata(Some(&[]))?.cluster_id);
    // Without a home folder, no command has saved a snapshot.
    let store = doctor.store.store().ok();
    let skips = match skips::unconfirmed(&found.history, now, store.as_ref(), cluster_id.as_deref()) {
        Ok(skips) => skips,
        Err(error) => {
            checkup.miss("snapshots", Reason::other(format!("which resets were confirmed: {error}")));
            found.history.skips(now)
        }
    };
    checkup.note_skips(&skips);
    Ok(())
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
fn fix(doctor: &Doctor, address: &str, fix: &Fix) -> String {
    let typed = |words: &[String]| words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
    let words: Vec<&String> = match fix {
        Fix::Milepost(command) => command
            .operands
            .iter()
            .chain(command.flags.iter().filter_map(|(_, value)| value.as_ref()))
            .collect(),
        Fix::Kafka(words) => words.iter().collect(),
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
            flags += &doctor.cluster.words();
            quote::command(command.name, command.operands.iter().map(String::as_str), &flags)
        }
        Fix::Kafka(words) => format!("{} --bootstrap-server {}", typed(words), quoted(address)),
        Fix::ByHand(words) => words.clone(),
    }
}
