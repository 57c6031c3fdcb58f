//! The common part of all commands that write offsets: they show the plan, ask for confirmation, save a snapshot,
//! write the offsets, read them back, and report each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use milepost_admin::execute::{self, Outcome};
use milepost_admin::plan::{Doubt, Move, OffsetPlan, Presence, restore};
use milepost_admin::snapshot::{self, Header, Scope, Store};
use milepost_admin::{Cause, Reason, counted, few, gather, shown_name};
use milepost_client::{ClientError, Cluster, Stop, TopicPartition};

use super::{forecast, outside, plan_view};
use crate::cluster_flags::{ClusterFlags, SNAPSHOTS_VARIABLE};
use crate::documents::offset_change::Stage;
use crate::failure::{Failure, say, say_above, say_few};
use crate::paths::folder;
use crate::quote;
use crate::recorded::RecordedFlags;
use crate::report::ReportFlags;
use crate::settings::home_folder;
use crate::{clock, confirm, embedded, output};

/// Above these flags in the help.
pub(super) const HEADING: &str = "Safety options";

/// Refuses an empty name for a new group, which is probably an unset variable of a shell.
pub(super) fn check_new_name(group: &str) -> Result<(), Failure> {
    if group.is_empty() {
        return Err(Failure::Usage(
            "the name of the new group is empty; if it comes from a shell variable, check that the variable is set"
                .to_owned(),
        ));
    }
    Ok(())
}

/// The folder of snapshots.
#[derive(Clone, Debug, Args)]
pub(in crate::commands) struct StoreFlags {
    /// Folder of snapshots [env: MILEPOST_SNAPSHOTS] [default: ~/.local/share/milepost/snapshots]
    ///
    /// If XDG_DATA_HOME is set, the default is $XDG_DATA_HOME/milepost/snapshots.
    #[arg(long, value_name = "DIR", value_parser = folder(), help_heading = HEADING, hide_short_help = true)]
    snapshots: Option<PathBuf>,
}

impl ChangeFlags {
    pub(super) fn store(&self) -> &StoreFlags {
        &self.store
    }
}

impl StoreFlags {
    pub(in crate::commands) fn store(&self) -> Result<Store, Failure> {
        let variable =
            || std::env::var_os(SNAPSHOTS_VARIABLE).filter(|value| !value.is_empty()).map(PathBuf::from);
        let default =
            || Some(home_folder("XDG_DATA_HOME", ".local/share")?.join("milepost").join("snapshots"));
        let folder = self.snapshots.clone().or_else(variable).or_else(default);
        let unsaid = || {
            Failure::Usage("cannot find the folder of snapshots: HOME is not set; use --snapshots".to_owned())
        };
        Ok(Store::at(folder.ok_or_else(unsaid)?))
    }

    /// These flags, for another command line.
    pub(super) fn words(&self) -> String {
        self.pair().map(|(flag, value)| quote::flag(flag, &value)).unwrap_or_default()
    }

    /// This flag and its value, if it is given.
    pub(in crate::commands) fn pair(&self) -> Option<(&'static str, String)> {
        Some(("--snapshots", self.snapshots.as_ref()?.to_string_lossy().into_owned()))
    }
}

/// How to carry out a change.
#[derive(Debug, Args)]
pub(super) struct ChangeFlags {
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short, help_heading = HEADING)]
    pub(super) yes: bool,
    /// Show the plan, but change nothing
    #[arg(long, conflicts_with = "yes", help_heading = HEADING)]
    pub(super) dry_run: bool,
    /// Do not save a snapshot first; the change cannot be undone then
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    pub(super) no_snapshot: bool,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    pub(super) recorded: RecordedFlags,
}

/// The result of a change.
#[derive(Debug, Default)]
pub(super) struct Results {
    /// The snapshot with the previous offsets.
    pub(super) snapshot: Option<String>,
    /// The command that restores them.
    pub(super) undo: Option<String>,
    /// The outcomes by group; empty if nothing was written.
    pub(super) outcomes: BTreeMap<String, Vec<Outcome>>,
}

/// A command that changes offsets.
pub(super) struct Change<'a> {
    /// Its name, which is also the first part of the name of its snapshot.
    pub(super) verb: &'static str,
    pub(super) flags: &'a ChangeFlags,
    pub(super) report: &'a ReportFlags,
    pub(super) cluster: &'a ClusterFlags,
}

impl Change<'_> {
    /// Carries out the plans, one for each group.
    pub(super) fn carry_out(&self, cluster: &mut Cluster, mut plans: Vec<OffsetPlan>) -> Result<(), Failure> {
        let stop = cluster.options().stop.clone();
        for plan in &mut plans {
            execute::complete(cluster, plan)?;
        }
        for warnings in [of_presence, of_copy, of_clamped, of_doubts, of_restored] {
            say_few(&plans.iter().flat_map(warnings).collect::<Vec<_>>());
        }
        let names: Vec<&str> = changed(&plans).map(|plan| plan.group.as_str()).collect();
        let committing = outside::warn(cluster, &names)?;
        for plan in &mut plans {
            plan.outside = committing.get(&plan.group).copied().unwrap_or_default();
        }
        let left_out: Vec<Reason> =
            plans.iter().flat_map(|plan| &plan.left_out).map(|one| one.why.clone()).collect();
        let is_void = plans.iter().all(OffsetPlan::is_void);
        if embedded::is_active() {
            self.show_in_page(cluster, &plans)?;
        }
        if self.flags.dry_run || is_void {
            plan_view::show(self.report, &plans, &Results::default(), Stage::Planned)?;
            if is_void && plans.iter().any(|plan| !plan.moves.is_empty()) {
                say("nothing to change: the committed offsets are already there");
            } else if self.report.is_for_people() && !is_void {
                output::print(&self.sums(cluster, &plans)?)?;
            }
            // A dry run has the same exit code as the change.
            let refused = if is_void { Vec::new() } else { self.refusals(&plans) };
            return Failure::of_reasons(refused.into_iter().chain(left_out).collect());
        }
        Failure::of_reasons(self.refusals(&plans))?;
        if !self.flags.yes {
            self.show_and_ask(cluster, &plans, &stop)?;
        } else if self.report.is_for_people() {
            output::print(&self.shown(cluster, &plans)?)?;
        }
        let mut results = Results::default();
        self.keep(cluster, &plans, &mut results)?;
        let stopped = self.write(cluster, &plans, &stop, &mut results);
        let failed: Vec<Reason> =
            results.outcomes.values().flatten().filter_map(|one| one.result.clone().err()).collect();
        let is_as_it_was = results.outcomes.values().flatten().all(|one| one.is_refused);
        if is_as_it_was {
            results.undo = None;
        }
        self.print_results(&plans, &results)?;
        match &results.undo {
            _ if failed.is_empty() => {}
            Some(undo) => say(&format!("the change is incomplete; to undo it: {undo}")),
            None if is_as_it_was => say("nothing was changed"),
            None => {}
        }
        if stop.is_set() && !failed.is_empty() {
            return Err(Failure::stopped_because(&failed));
        }
        stopped?;
        Failure::of_reasons(failed.into_iter().chain(left_out).collect())
    }

    fn shown(&self, cluster: &mut Cluster, plans: &[OffsetPlan]) -> Result<String, Failure> {
        Ok(plan_view::table(plans) + &self.sums(cluster, plans)?)
    }

    /// The lines below the table of a plan.
    fn sums(&self, cluster: &mut Cluster, plans: &[OffsetPlan]) -> Result<String, Failure> {
        let history = (&self.flags.recorded, self.cluster);
        Ok(plan_view::sums(plans)
            + &forecast::of_plans(cluster, history, &changed(plans).collect::<Vec<_>>())?)
    }

    fn show_in_page(&self, cluster: &mut Cluster, plans: &[OffsetPlan]) -> Result<(), Failure> {
        let history = (&self.flags.recorded, self.cluster);
        let forecast = forecast::of_plans(cluster, history, &changed(plans).collect::<Vec<_>>())?;
        let document = plan_view::document(plans, &Results::default(), Stage::Planned);
        embedded::show_plan(&document, forecast.trim_end().strip_prefix("forecast: "))
    }

    /// Asks, and then checks that the answer still applies.
    fn show_and_ask(&self, cluster: &mut Cluster, plans: &[OffsetPlan], stop: &Stop) -> Result<(), Failure> {
        if self.report.is_for_people() {
            output::print(&self.shown(cluster, plans)?)?;
        } else if !embedded::is_active() {
            // Standard output is for the document at the end.
            say_above("the plan:", &self.shown(cluster, plans)?);
        }
        let groups = few(changed(plans).map(|plan| plan.group.as_str()));
        confirm::ask(&format!("Change the committed offsets of {groups}?"), "nothing was changed", stop)?;
        changed(plans).try_for_each(|plan| refuse_outdated(cluster, plan))
    }

    /// The cluster refuses to change a group with members. Reports this before anything is written.
    fn refusals(&self, plans: &[OffsetPlan]) -> Vec<Reason> {
        let refusals = changed(plans).filter_map(|plan| {
            let Presence::Members { count, state } = &plan.presence else { return None };
            let words = format!(
                "{}: the group has {} and is {state}; stop all members first [NON_EMPTY_GROUP]",
                shown_name(&plan.group),
                counted(*count, "member")
            );
            Some(Reason { words, cause: Cause::Refused("NON_EMPTY_GROUP") })
        });
        refusals.collect()
    }

    /// Saves the current offsets as a snapshot, and prints the command that restores them.
    fn keep(
        &self,
        cluster: &mut Cluster,
        plans: &[OffsetPlan],
        results: &mut Results,
    ) -> Result<(), Failure> {
        let mut parts = Vec::new();
        for plan in changed(plans) {
            parts.push((plan.group.as_str(), Scope::Partitions(plan.touched())));
        }
        if let Some((name, undo)) = self.keep_groups(cluster, &parts)? {
            (results.snapshot, results.undo) = (Some(name), Some(undo));
        }
        Ok(())
    }

    /// Saves a snapshot of these groups, unless `--no-snapshot` is set, and prints the command that restores them.
    /// Returns both.
    pub(super) fn keep_groups(
        &self,
        cluster: &mut Cluster,
        groups: &[(&str, Scope)],
    ) -> Result<Option<(String, String)>, Failure> {
        if self.flags.no_snapshot || groups.is_empty() {
            return Ok(None);
        }
        let (name, undo) = self.snapshot(cluster, groups)?;
        if self.report.is_for_people() {
            output::print(&format!("undo: {undo}\n"))?;
        } else {
            say(&format!("undo: {undo}"));
        }
        Ok(Some((name, undo)))
    }

    /// Saves a snapshot of these groups. Returns its name and the command that restores it.
    fn snapshot(&self, cluster: &mut Cluster, groups: &[(&str, Scope)]) -> Result<(String, String), Failure> {
        let now = clock::now();
        let first = groups.first().map_or("", |(group, _)| group);
        let header = Header {
            name: snapshot::automatic_name(self.verb, first, now),
            created: now,
            ..Header::default()
        };
        let mut whole = snapshot::Snapshot { header, ..snapshot::Snapshot::default() };
        let mut notes = BTreeSet::new();
        for (group, scope) in groups {
            let part = snapshot::capture(cluster, whole.header.clone(), &[group], scope)?;
            notes.extend(part.notes.into_iter().map(|note| note.words));
            if let Some(Reason { words, cause }) = part.lacking.into_iter().next() {
                let group = shown_name(group);
                let words =
                    format!("cannot save the committed offsets of {group}, so nothing was changed: {words}");
                return Err(Reason { words, cause }.into());
            }
            whole.header.cluster_id = part.snapshot.header.cluster_id;
            whole.rows.extend(part.snapshot.rows);
        }
        notes.iter().for_each(|note| say(note));
        self.flags.store.store()?.save(&whole).map_err(|error| Failure::Failed(error.to_string()))?;
        let flags = format!("{}{} --yes", self.flags.store.words(), self.cluster.words());
        let undo = quote::command("group snapshot restore", [whole.header.name.as_str()], &flags);
        Ok((whole.header.name, undo))
    }

    /// Writes one group after the other. Ctrl-C stops before the next group.
    fn write(
        &self,
        cluster: &mut Cluster,
        plans: &[OffsetPlan],
        stop: &Stop,
        results: &mut Results,
    ) -> Result<(), Failure> {
        for plan in changed(plans) {
            if stop.is_set() {
                return Err(Failure::Stopped);
            }
            match execute::write(cluster, plan) {
                Ok(outcomes) => drop(results.outcomes.insert(plan.group.clone(), outcomes)),
                Err(ClientError::Stopped) => return Err(Failure::Stopped),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn print_results(&self, plans: &[OffsetPlan], results: &Results) -> Result<(), Failure> {
        if self.report.is_for_people() {
            return output::print(&plan_view::outcomes(plans, results));
        }
        plan_view::show(self.report, plans, results, Stage::Written)
    }
}

/// Refuses a plan if a committed offset is no longer the one that it shows.
fn refuse_outdated(cluster: &mut Cluster, plan: &OffsetPlan) -> Result<(), Failure> {
    let group = gather::group(cluster, &plan.group)?;
    if let Some(Reason { words, cause }) = group.unknown.clone() {
        return Err(Reason { words: format!("nothing was changed: {words}"), cause }.into());
    }
    let now = gather::committed(&group);
    let moves = plan.moves.iter().map(|one| (&one.partition, one.old.as_ref()));
    let mut shown = moves.chain(plan.forgets.iter().map(|(partition, old)| (partition, Some(old))));
    match shown.find(|(partition, old)| now.get(*partition) != *old) {
        Some((partition, _)) => Err(Failure::Failed(format!(
            "nothing was changed: {} {partition} has moved since the plan; run the command again",
            shown_name(&plan.group)
        ))),
        None => Ok(()),
    }
}

/// The plans that write something.
fn changed(plans: &[OffsetPlan]) -> impl Iterator<Item = &OffsetPlan> {
    plans.iter().filter(|plan| !plan.is_void())
}

/// Warns if a group does not exist, or may have members.
fn of_presence(plan: &OffsetPlan) -> Vec<String> {
    let group = shown_name(&plan.group);
    match &plan.presence {
        Presence::Absent if !plan.moves.is_empty() => {
            vec![format!("{group}: the group does not exist, and will be created")]
        }
        Presence::Unknown(reason) => {
            vec![format!(
                "{group}: cannot check whether the group has members ({reason}); if it does, the cluster refuses the change"
            )]
        }
        Presence::Absent | Presence::Empty | Presence::Members { .. } => Vec::new(),
    }
}

/// Warns if the consumers do not start from the committed offsets.
fn of_copy(plan: &OffsetPlan) -> Vec<String> {
    let group = shown_name(&plan.group);
    let warning = plan.elsewhere().map(|elsewhere| {
        format!("{group}: {}. This change does not reach it; {}", elsewhere.says(), elsewhere.how_to_move())
    });
    Vec::from_iter(warning)
}

/// Warns about offsets outside the log.
fn of_clamped(plan: &OffsetPlan) -> Vec<String> {
    let group = shown_name(&plan.group);
    let warning = |one: &Move| {
        let (asked, new) = (one.clamped?.asked, one.new.offset);
        Some(format!("{group} {}: offset {asked} is outside the log; using {new}", one.partition))
    };
    plan.moves.iter().filter_map(warning).collect()
}

/// Warns where a copy may skip records.
fn of_doubts(plan: &OffsetPlan) -> Vec<String> {
    let group = shown_name(&plan.group);
    let warning = |(partition, doubt): (&TopicPartition, &Doubt)| match doubt {
        Doubt::OtherRecord => format!(
            "{group} {partition}: the search did not end at the timestamp of the position; if this topic has lost that record and its timestamps are out of order, the group may skip records; to be safe, move it further back with group reset"
        ),
        Doubt::OtherLog => format!(
            "{group} {partition}: the offset is from another topic or cluster; if the records have other offsets here, the group may skip some; group import and group copy translate offsets with --by-time"
        ),
        Doubt::NotCopied => format!(
            "{group} {partition}: no offset is copied for this partition, so the group keeps its own; set it with group reset if that is wrong"
        ),
    };
    plan.doubts.iter().map(warning).collect()
}

/// Warns about restored offsets that the log no longer has.
fn of_restored(plan: &OffsetPlan) -> Vec<String> {
    restore::warnings(plan).iter().map(ToString::to_string).collect()
}
