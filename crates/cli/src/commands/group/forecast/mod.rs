//! `milepost group forecast`, and the forecast in each plan.

mod of_plans;
mod sentences;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use milepost_admin::forecast::gather::{self as facts, Depth};
use milepost_admin::forecast::{self, Forecast};
use milepost_admin::plan::OffsetPlan;
use milepost_admin::{GroupFacts, Reason, Target, TopicFilter, collect, gather, shown_name};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{History, Tier};

use super::change::StoreFlags;
use super::target_offsets::Source;
use super::{reset, similar, words};
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_forecast::{GroupForecast as Document, Partition, When};
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::recorded::{OffsetsLog, RecordedFlags, Wanted};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::{clock, output};
pub(super) use of_plans::of_plans;

/// How long the command reads `__consumer_offsets` if no history is current.
const OFFSETS_LOG_TIMEOUT: Duration = Duration::from_secs(10);

const EXAMPLE: &str = "Example: milepost group forecast billing @-2d";

const HELP: &str = "\
The forecast assumes that the group starts now at its recorded pace, and that the logs grow as in the last hour. It changes nothing.

FROM says where START comes from:
  committed  the committed offset
  target     TARGET
  history    the offset has expired or was deleted; this was the last one
  earliest   there is no offset, so the forecast starts with the log

DELETED counts unread records that retention has already deleted. LOSS-IF-STOPPED and LOSS-AT-PACE say when it may delete the next one. \
Partitions that lose records first come first. `-` means unknown.";

/// The flags of `group forecast`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{HELP}\n\n{EXAMPLE}"))]
pub(crate) struct GroupForecast {
    /// Group; it may have expired, or not exist yet
    group: String,
    /// Start at this target of `milepost group reset`
    #[arg(allow_negative_numbers = true)]
    target: Option<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times. Required for a group that has not started.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
}

pub(super) fn run(command: &mut GroupForecast) -> Result<(), Failure> {
    command.cluster.localise(std::slice::from_mut(&mut command.group))?;
    command.report.check_columns(COLUMNS)?;
    let target = command.target.as_deref().map(|text| Target::parse(text, clock::now()));
    let target = target.transpose().map_err(|error| reset::invalid(&error))?;
    let mut cluster = command.cluster.connect()?;
    let group = gather::group_to_write(&mut cluster, &command.group)?.map_err(Failure::from)?;
    if let Some(reason) = group.unknown.clone() {
        return Err(reason.into());
    }
    let mut wanted = wanted([&group], Tier::Coarse.default_retention_ms());
    wanted.topics.extend(command.topics.iter().map(|filter| filter.topic.clone()));
    wanted.offsets_log = OffsetsLog::IfNeeded(Some(OFFSETS_LOG_TIMEOUT));
    let found = command.recorded.load(&mut cluster, &command.cluster, &wanted)?;
    found.notes.iter().for_each(|note| say(note));

    let topics = command.topics(&group, &found.history);
    let plan = target.map(|target| command.plan(&mut cluster, &group, &target, &topics)).transpose()?;
    let scope = match topics.as_slice() {
        [] => all_partitions(&group, plan.as_ref()),
        topics => gather::scope(&mut cluster, topics)?.map_err(Failure::from)?,
    };
    if scope.is_empty() {
        say(&format!(
            "{}: for a group that has not started, specify its topics with --topic",
            shown_name(&group.group)
        ));
        return Err(match group.absence() {
            Some(_) => similar::no_group(&mut cluster, &group.group)?.into(),
            None => Failure::Failed("the group has no committed offsets".to_owned()),
        });
    }
    let forecast = make(&mut cluster, &group, plan.as_ref(), scope, &found.history, Depth::Losses)?;
    let left_out = plan.iter().flat_map(|plan| &plan.left_out).map(|one| one.why.clone());
    let unknown = forecast.partitions.iter().filter_map(|one| one.start.log.clone().err());
    let errors: Vec<Reason> = left_out.chain(unknown).collect();
    let document = Document::new(&group.group, &forecast, &errors);
    command.report.show(&document, COLUMNS, &document.partitions, IfEmpty::Reported)?;
    if command.report.is_for_any_words() {
        let flags = command.recorded.words() + &command.cluster.words();
        output::print(&sentences::summary(&group.group, &forecast, &flags))?;
    }
    Failure::of_reasons(errors)
}

impl GroupForecast {
    /// The topics of `--topic`, or those that a group without offsets had last. Empty means those of the group.
    fn topics(&self, group: &GroupFacts, history: &History) -> Vec<TopicFilter> {
        if !self.topics.is_empty() || !group.partitions.is_empty() {
            return self.topics.clone();
        }
        forecast::recorded_topics(&group.group, history)
            .iter()
            .filter_map(|topic| topic.parse().ok())
            .collect()
    }

    fn plan(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
        target: &Target,
        topics: &[TopicFilter],
    ) -> Result<OffsetPlan, Failure> {
        let (names, history) = (std::slice::from_ref(&self.group), (&self.recorded, &self.cluster));
        let source = Source::of(cluster, target, names, &self.store, history)?;
        reset::plan_of(cluster, group, target, source.as_ref(), topics)
    }
}

/// The part of the history that shows the pace of these groups within this time.
fn wanted<'a>(groups: impl IntoIterator<Item = &'a GroupFacts>, ms: i64) -> Wanted {
    let (now, mut names, mut topics) = (clock::now(), BTreeSet::new(), BTreeSet::new());
    for group in groups {
        names.insert(group.group.clone());
        topics.extend(group.topics().into_iter().map(str::to_owned));
    }
    let fine = now.plus_ms(-Tier::Fine.default_retention_ms())..now;
    Wanted {
        groups: Some(names),
        topics,
        coarse: Some(now.plus_ms(-ms)..now),
        fine: Some(fine),
        offsets_log: OffsetsLog::Never,
    }
}

/// The partitions that a group reads after a plan. It does not read a topic that is gone, or whose offsets the plan deletes.
fn all_partitions(group: &GroupFacts, plan: Option<&OffsetPlan>) -> BTreeSet<TopicPartition> {
    let existing = group.partitions.iter().filter(|one| !one.log.as_ref().is_err_and(Reason::is_gone));
    let mut scope: BTreeSet<TopicPartition> = existing.map(|one| one.partition.clone()).collect();
    if let Some(plan) = plan {
        let mut kept = gather::committed(group);
        plan.forgets.iter().for_each(|(one, _)| drop(kept.remove(one)));
        let moved = || plan.moves.iter().map(|one| &one.partition);
        let topics: BTreeSet<&str> = kept.keys().chain(moved()).map(|one| &*one.topic).collect();
        scope.retain(|one| topics.contains(&*one.topic));
        scope.extend(moved().cloned());
    }
    scope
}

fn make(
    cluster: &mut Cluster,
    group: &GroupFacts,
    plan: Option<&OffsetPlan>,
    scope: BTreeSet<TopicPartition>,
    history: &History,
    depth: Depth,
) -> Result<Forecast, ClientError> {
    let (starts, now) =
        (forecast::starts(group, plan, collect::logs(cluster, scope)?, history), clock::now());
    Ok(forecast::forecast(&group.group, &facts::facts(cluster, starts, depth, now)?, history, now))
}

const COLUMNS: &[Column<Partition>] = &[
    Column::new("TOPIC", |row| row.topic.as_str().into()),
    Column::new("PARTITION", |row| row.partition.to_string().into()),
    Column::new("START", |row| Cell::or_dash(row.offset)),
    Column::new("FROM", |row| row.origin.into()),
    Column::new("RECORDS", |row| Cell::or_dash(row.records)),
    Column::new("BYTES", |row| Cell::or_dash(row.bytes)),
    Column::if_any("DELETED", |row| row.deleted > Some(0), |row| Cell::or_dash(row.deleted)),
    Column::new("LOSS-IF-STOPPED", |row| loss(row.loss_if_stopped, Tone::Plain)),
    Column::new("LOSS-AT-PACE", |row| loss(row.loss_at_pace, Tone::Bad)),
    Column::wide("PRODUCED/S", |row| Cell::or_dash(row.produced_per_second.map(|rate| format!("{rate:.1}")))),
];

fn loss(when: Option<When>, tone: Tone) -> Cell {
    match when.map(|when| when.after_ms) {
        None => "-".into(),
        Some(None) => "never".into(),
        Some(Some(0)) => Cell::toned("any time now", Tone::Bad),
        Some(Some(ms)) => Cell::toned(format!("in {}", words::duration(ms)), tone),
    }
}
