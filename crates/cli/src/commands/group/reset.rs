//! `milepost group reset`, and `milepost group create`, which does the same for a new group.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use milepost_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_admin::plan::reset::{Destination, Facts, Metadata};
use milepost_admin::plan::{OffsetPlan, Presence, Unchanged, create, reset};
use milepost_admin::{
    Cause, GroupFacts, PartitionFacts, Position, Reason, Target, TargetError, TopicFilter, few, gather,
    shown_name,
};
use milepost_client::{Cluster, TopicPartition};

use super::change::{Change, ChangeFlags, check_new_name};
use super::readers::{self, MoveFlags};
use super::select::Chosen;
use super::target_offsets::Source;
use super::{flink_copy, plan_view, similar};
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say, say_few};
use crate::pipeline::{Pipeline, is_address, is_kafka};
use crate::report::ReportFlags;
use crate::{clock, quote};

/// The name of the operands of `group reset`, in the help and for completion.
pub(in crate::commands) const GROUPS_AND_TARGET: &str = "GROUP|TARGET";

const SHORT_TARGETS: &str = "\
Targets: earliest, latest, N, +N, -N, @TIME, position@TIME, group:G, file:F, …";

const RESET_EXAMPLE: &str = "Example: milepost group reset billing @-1h --topic orders --dry-run";
const CREATE_EXAMPLE: &str = "Example: milepost group create billing earliest --topic orders";

const TARGETS: &str = "\
Targets:
  earliest, latest    the start or the end of the log
  N, +N, -N           offset N; N records forward; N records back
  @TIME               the first record at this time or later, such as @2026-01-31T12:00Z or @-1h30m
  position@TIME       the last known position of the group up to this time, from its history
  position:NAME@TIME  where another group was at this time
  group:NAME          the committed offsets of another group
  file:PATH           the offsets in a file, such as one of `milepost group export`
  snapshot:NAME       the offsets in a snapshot";

const DETAILS: &str = "\
TIME is a date and time with a time zone (Z or +01:00), a time before now (-1h30m), now, or milliseconds since 1970.

If an offset is outside the log, the command uses the start or the end of the log instead, and reports it.";

fn short_help(example: &str) -> String {
    format!("{SHORT_TARGETS}\n\n{example}")
}

fn help(example: &str, of_plan: &str) -> String {
    format!("{example}\n\n{TARGETS}\n\n{DETAILS}\n\n{of_plan}")
}

/// The flags of `group reset`.
#[derive(Debug, Args)]
#[command(
    after_help = short_help(RESET_EXAMPLE),
    after_long_help = format!("{}\n\n{}", help(RESET_EXAMPLE, plan_view::LONG_HELP), readers::HELP),
    override_usage = "milepost group reset [OPTIONS] [GROUP]... <TARGET>"
)]
pub(crate) struct Reset {
    /// Groups or addresses, then the target (see below)
    ///
    /// Instead of naming groups, you can select them with --match, --state, --type, --idle, --unused-for or --all-groups.
    #[arg(value_name = GROUPS_AND_TARGET, required = true, allow_negative_numbers = true)]
    words: Vec<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    /// Move all topics with committed offsets
    ///
    /// The command moves only partitions with a committed offset. If the target is a position, a group, a file or a snapshot, it moves
    /// all partitions that have an offset there. `--all` is an older name of this flag.
    #[arg(long, alias = "all", conflicts_with = "topics")]
    all_topics: bool,
    #[command(flatten)]
    chosen: Chosen,
    /// Keep the metadata of the committed offsets
    ///
    /// The command clears the metadata by default: the state that Kafka Streams or a parallel consumer stores there belongs to
    /// the old offset.
    #[arg(long, hide_short_help = true)]
    keep_metadata: bool,
    /// Also commit offsets that do not change
    ///
    /// This renews the time of the commit. Without members, Kafka deletes offsets offsets.retention.minutes after that time.
    #[arg(long, hide_short_help = true)]
    renew: bool,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `group create`.
#[derive(Debug, Args)]
#[command(after_help = short_help(CREATE_EXAMPLE), after_long_help = help(CREATE_EXAMPLE, plan_view::HELP))]
pub(crate) struct Create {
    /// Group to create; it must not exist
    group: String,
    /// Where the group starts (see below)
    #[arg(allow_negative_numbers = true)]
    target: String,
    /// Topic of the group, or partitions of it: orders:0,1
    ///
    /// Can be given several times. Optional for the targets position, group:, file: and snapshot:, which name topics themselves.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(reset: &mut Reset) -> Result<(), Failure> {
    let groups = reset.words.len().saturating_sub(1);
    if let Some(pipeline) = reset.pipeline()? {
        return reset.move_readers(&pipeline);
    }
    reset.moves.check_for_groups()?;
    reset.cluster.localise(&mut reset.words[..groups])?;
    move_groups(reset)
}

fn move_groups(reset: &Reset) -> Result<(), Failure> {
    let (target, names) = reset.words.split_last().ok_or_else(|| Failure::Usage("no target".to_owned()))?;
    let target = match Target::parse(target, clock::now()) {
        // A single word is probably the group.
        Err(TargetError::Unreadable(group)) if names.is_empty() && !reset.chosen.is_given() => {
            return Err(reset.lacks_target(&group));
        }
        parsed => parsed.map_err(|error| invalid(&error))?,
    };
    let selection = reset.chosen.or_names(names)?;
    // A file names every partition itself.
    if reset.topics.is_empty() && !reset.all_topics && !matches!(target, Target::File(_)) {
        return Err(Failure::Usage(
            "this would move every partition of the group; specify topics with --topic, or use --all-topics"
                .to_owned(),
        ));
    }
    let mut cluster = reset.cluster.connect()?;
    let (names, refused) = selection.names(&mut cluster)?;
    let history = (&reset.change.recorded, &reset.cluster);
    let source = Source::of(&mut cluster, &target, &names, reset.change.store(), history)?;
    if let (Some(source), false) = (&source, selection.is_one_name()) {
        source.check_for_many()?;
    }
    let wanted = Wanted { target: &target, source: source.as_ref(), topics: &reset.topics };
    let metadata = if reset.keep_metadata { Metadata::Kept } else { Metadata::Cleared };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut planned = Planned::default();
    for part in names.chunks(GROUPS_AT_ONCE) {
        for group in collect::groups(&mut cluster, part, Detail::Members)? {
            let scope = if selection.is_by_name() { wanted.named() } else { wanted.known_to(&group) };
            planned.used.extend(scope.topics.iter().map(|filter| filter.topic.clone()));
            match scope.plan(&mut cluster, &group, metadata)? {
                Ok((mut plan, late)) => {
                    if reset.renew {
                        plan.unchanged = Unchanged::Renewed;
                    }
                    planned.late.extend(late);
                    planned.uncommitted.extend(scope.uncommitted(&group));
                    if !plan.is_void() && flink_copy::is_possible(&group) {
                        planned.like_flinks.push(group.group.clone());
                    }
                    planned.plans.push(plan);
                }
                // An error for a named group ends the command. Groups that filters select may be unsuitable, and are
                // skipped.
                Err(why) if selection.is_by_name() || why.cause != Cause::Other => return Err(why.into()),
                Err(why) => {
                    planned.left_alone.entry(scope.left_alone(&group, why)).or_default().push(group.group);
                }
            }
        }
    }
    if !names.is_empty() {
        planned.check_used(&reset.topics)?;
    }
    planned.say();
    flink_copy::warn(&mut cluster, &planned.like_flinks)?;
    if planned.plans.is_empty() {
        Failure::of_some(refused)?;
        return Err(Failure::Failed("no group to move".to_owned()));
    }
    let change =
        Change { verb: "reset", flags: &reset.change, report: &reset.report, cluster: &reset.cluster };
    change.carry_out(&mut cluster, planned.plans)?;
    Failure::of_some(refused)
}

impl Reset {
    /// The addresses to move. The targets that only Kafka has turn a `kafka://` address into a group.
    fn pipeline(&self) -> Result<Option<Pipeline>, Failure> {
        let Some((target, names)) = self.words.split_last() else { return Ok(None) };
        if is_address(target) && Pipeline::of(&self.cluster, &self.words)?.is_some() {
            return Err(Failure::Usage(
                "no target after the address: add where the reader continues, such as earliest".to_owned(),
            ));
        }
        let pipeline = if names.is_empty() { None } else { Pipeline::of(&self.cluster, names)? };
        let is_kafkas = matches!(
            Target::parse(target, clock::now()),
            Ok(Target::Position(_) | Target::Group(_) | Target::File(_))
        );
        Ok(pipeline.filter(|pipeline| !is_kafkas || !pipeline.addresses.iter().all(is_kafka)))
    }

    fn move_readers(&self, pipeline: &Pipeline) -> Result<(), Failure> {
        readers::refuse(&[
            ("a filter", self.chosen.is_given()),
            ("--keep-metadata", self.keep_metadata),
            ("--renew", self.renew),
        ])?;
        let text = self.words.last().map_or("", String::as_str);
        let mut wanted = Vec::new();
        for address in &pipeline.addresses {
            wanted.push((address.clone(), readers::targets::of(text, address, &self.change, &self.cluster)?));
        }
        flink_copy::warn_about_addresses(pipeline)?;
        let (flags, moves, topics, report) = (&self.change, &self.moves, &self.topics[..], &self.report);
        readers::change::Change { verb: "reset", pipeline, flags, moves, topics, report }.carry_out(wanted)
    }

    /// The error for a group without a target, with the command that has one.
    fn lacks_target(&self, group: &str) -> Failure {
        let scope = if self.topics.is_empty() && !self.all_topics { " --all-topics" } else { "" };
        let message =
            format!("no target for the group {}: add where it continues, for example", shown_name(group));
        Failure::Usage(match quote::typed_with(group, &[group, "earliest"]) {
            Some(command) => format!("{message}\n  {command}{scope}"),
            None => format!("{message} earliest"),
        })
    }
}

/// The plans of all groups, and messages about them.
#[derive(Default)]
struct Planned {
    plans: Vec<OffsetPlan>,
    /// The topics of `--topic` that some group uses.
    used: BTreeSet<String>,
    /// Skipped groups, by reason.
    left_alone: BTreeMap<String, Vec<String>>,
    /// Messages about times after the last record.
    late: Vec<String>,
    /// Messages about partitions that `--all-topics` does not move.
    uncommitted: Vec<String>,
    /// Groups that may be copies of the positions of Flink jobs.
    like_flinks: Vec<String>,
}

impl Planned {
    /// Refuses a topic that no group uses, because it is probably mistyped.
    fn check_used(&self, topics: &[TopicFilter]) -> Result<(), Failure> {
        match topics.iter().find(|filter| !self.used.contains(&filter.topic)) {
            Some(filter) => Err(Failure::Usage(format!(
                "--topic {}: none of these groups has committed offsets for it or subscribes to it",
                filter.topic
            ))),
            None => Ok(()),
        }
    }

    fn say(&self) {
        for (why, groups) in &self.left_alone {
            say(&format!("skipped ({why}): {}", few(groups.iter().map(String::as_str))));
        }
        say_few(&self.late);
        say_few(&self.uncommitted);
    }
}

pub(super) fn run_create(create: &mut Create) -> Result<(), Failure> {
    create.cluster.localise(std::slice::from_mut(&mut create.group))?;
    check_new_name(&create.group)?;
    let target = Target::parse(&create.target, clock::now()).map_err(|error| invalid(&error))?;
    let is_said =
        matches!(target, Target::Position(_) | Target::Group(_) | Target::File(_) | Target::Snapshot(_));
    if create.topics.is_empty() && !is_said {
        return Err(Failure::Usage("specify the topics with --topic".to_owned()));
    }
    let mut cluster = create.cluster.connect()?;
    let group = gather::group(&mut cluster, &create.group)?;
    let (names, history) = (std::slice::from_ref(&create.group), (&create.change.recorded, &create.cluster));
    let source = Source::of(&mut cluster, &target, names, create.change.store(), history)?;
    let wanted = Wanted { target: &target, source: source.as_ref(), topics: &create.topics };
    let (facts, destination) = wanted.named().facts(&mut cluster, &group)?.map_err(Failure::from)?;
    if let Some(late) = too_late(&group.group, &destination) {
        say(&late);
    }
    let plan = create::plan(&facts, &destination).map_err(Failure::from)?;
    if plan.meant().is_empty() && matches!(target, Target::Position(_)) {
        return Err(had_no_offsets(&group.group).into());
    }
    let change =
        Change { verb: "create", flags: &create.change, report: &create.report, cluster: &create.cluster };
    change.carry_out(&mut cluster, vec![plan])
}

/// The error for a time at which there was nothing to go back to.
fn had_no_offsets(group: &str) -> Reason {
    Reason::other(format!(
        "{}: there were no committed offsets at that time; use a later one",
        shown_name(group)
    ))
}

/// The error for an invalid target, with the corrected command if it is known.
pub(super) fn invalid(error: &TargetError) -> Failure {
    Failure::Usage(match error {
        TargetError::Time(time) => quote::correction(time),
        TargetError::Unmarked(time) => match quote::typed_with(time, &[&format!("@{time}")]) {
            Some(command) => format!("{error}\n  {command}"),
            None => error.to_string(),
        },
        TargetError::Unreadable(_) => error.to_string(),
    })
}

/// The plan that moves these topics of a group to a target; without topics, all that have committed offsets.
pub(super) fn plan_of(
    cluster: &mut Cluster,
    group: &GroupFacts,
    target: &Target,
    source: Option<&Source>,
    topics: &[TopicFilter],
) -> Result<OffsetPlan, Failure> {
    let (facts, destination) =
        Wanted { target, source, topics }.named().facts(cluster, group)?.map_err(Failure::from)?;
    Ok(reset::plan(&facts, &destination, Metadata::Cleared))
}

/// What to do with every group.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    target: &'a Target,
    source: Option<&'a Source>,
    topics: &'a [TopicFilter],
}

/// What to do with one group.
struct Scope<'a> {
    wanted: Wanted<'a>,
    topics: Vec<TopicFilter>,
}

impl<'a> Wanted<'a> {
    /// All topics of `--topic`, for a group that was named.
    fn named(self) -> Scope<'a> {
        Scope { wanted: self, topics: self.topics.to_vec() }
    }

    /// The topics of `--topic` that the group uses, for a group that a filter selected.
    fn known_to(self, group: &GroupFacts) -> Scope<'a> {
        let is_known =
            |filter: &&TopicFilter| group.partitions.iter().any(|one| *one.partition.topic == *filter.topic);
        Scope { wanted: self, topics: self.topics.iter().filter(is_known).cloned().collect() }
    }
}

impl Scope<'_> {
    /// The plan for a group, with a message about its time; or the reason why there is nothing to move.
    fn plan(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
        metadata: Metadata,
    ) -> Result<Result<(OffsetPlan, Option<String>), Reason>, Failure> {
        let nothing = || {
            let group = shown_name(&group.group);
            Reason::other(format!("{group}: the group has no committed offsets; specify topics with --topic"))
        };
        if self.topics.is_empty() && !self.wanted.topics.is_empty() {
            return Ok(Err(nothing()));
        }
        let (facts, destination) = match self.facts(cluster, group)? {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        let plan = reset::plan(&facts, &destination, metadata);
        // The history knows the group, so its name is not mistyped.
        if matches!(self.wanted.target, Target::Position(past) if past.group.is_none()) {
            return Ok(if plan.meant().is_empty() {
                Err(had_no_offsets(&group.group))
            } else {
                Ok((plan, None))
            });
        }
        let is_absent = facts.presence == Presence::Absent && facts.committed.is_empty();
        // If there is nothing to write, the reasons in the plan say more.
        if is_absent && (plan.left_out.is_empty() || !plan.moves.is_empty()) {
            return Ok(Err(similar::no_group(cluster, &group.group)?));
        }
        let is_void = plan.meant().is_empty();
        Ok(if is_void { Err(nothing()) } else { Ok((plan, too_late(&group.group, &destination))) })
    }

    /// Why a selected group is skipped, in the same words for all such groups.
    fn left_alone(&self, group: &GroupFacts, why: Reason) -> String {
        let lacking = self.wanted.source.and_then(|source| source.lacking(&group.group));
        if group.keeps_no_offsets().is_some() {
            "share groups and the groups of Kafka Connect workers commit no offsets".to_owned()
        } else if group.unknown.is_some() {
            why.words
        } else if self.topics.is_empty() && !self.wanted.topics.is_empty() {
            "they do not use these topics".to_owned()
        } else if let Some(name) = lacking {
            format!("no offsets in {name}")
        } else {
            "no committed offsets".to_owned()
        }
    }

    /// The partitions that `--all-topics` does not move, and the flags that move them.
    fn uncommitted(&self, group: &GroupFacts) -> Option<String> {
        let is_all = self.topics.is_empty() && self.wanted.source.is_none();
        let others = if is_all { uncommitted_topics(group) } else { String::new() };
        (!others.is_empty()).then(|| {
            format!(
                "{}: --all-topics moves only partitions with a committed offset. To move the others:{others}",
                shown_name(&group.group)
            )
        })
    }

    /// The destination for a group and the facts about its partitions, or the reason why they are not known.
    fn facts(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
    ) -> Result<Result<(Facts, Destination), Reason>, Failure> {
        if let Some(why) = group.keeps_no_offsets().or_else(|| group.unknown.clone()) {
            return Ok(Err(why));
        }
        let offsets = match self
            .wanted
            .source
            .map(|source| source.offsets(cluster, &group.group, &self.topics))
            .transpose()?
        {
            Some(Err(why)) => return Ok(Err(why)),
            Some(Ok(offsets)) => Some(offsets),
            None => None,
        };
        let of_source: Vec<TopicPartition> =
            offsets.iter().flat_map(|offsets| &offsets.partitions).cloned().collect();
        let scope: BTreeSet<TopicPartition> = match (&offsets, self.topics.as_slice()) {
            (None, []) => committed_scope(group),
            (Some(_), []) => of_source.into_iter().collect(),
            // This includes partitions that the source lacks. The plan reports them.
            (_, topics) => {
                let named = match gather::scope(cluster, topics)? {
                    Ok(named) => named,
                    Err(why) => return Ok(Err(why)),
                };
                let meant = of_source.into_iter().filter(|one| topics.iter().any(|topic| topic.takes(one)));
                named.into_iter().chain(meant).collect()
            }
        };
        let mut left_out = BTreeMap::new();
        let destination = match (offsets, self.wanted.target) {
            (Some(offsets), _) => {
                left_out = offsets.left_out;
                offsets.destination
            }
            (None, Target::Earliest) => Destination::Start,
            (None, Target::Latest) => Destination::End,
            (None, Target::At(offset)) => Destination::At(*offset),
            (None, Target::Shift(count)) => Destination::Shift(*count),
            (None, Target::Since(time)) => gather::since(cluster, &scope, *time)?,
            (None, Target::Position(_) | Target::Group(_) | Target::File(_) | Target::Snapshot(_)) => {
                return Ok(Err(Reason::other("the target was not read")));
            }
        };
        let mut facts = gather::reset(cluster, group, scope)?;
        facts.left_out.extend(left_out);
        Ok(Ok((facts, destination)))
    }
}

/// The partitions with a committed offset, and those that members read.
fn committed_scope(group: &GroupFacts) -> BTreeSet<TopicPartition> {
    let meant = group.partitions.iter().filter(|one| !is_uncommitted(one));
    meant.map(|one| one.partition.clone()).collect()
}

fn is_uncommitted(one: &PartitionFacts) -> bool {
    one.position == Position::Never && one.member.is_none()
}

/// The flags that select all other partitions: ` --topic orders:1,3 --topic mail`. They name a topic without any
/// committed offset as a whole.
fn uncommitted_topics(group: &GroupFacts) -> String {
    let mut topics: BTreeMap<&str, (bool, Vec<String>)> = BTreeMap::new();
    for one in &group.partitions {
        let (is_whole, others) = topics.entry(&one.partition.topic).or_insert((true, Vec::new()));
        if is_uncommitted(one) {
            others.push(one.partition.partition.to_string());
        } else {
            *is_whole = false;
        }
    }
    let flags = topics.into_iter().filter(|(_, (_, others))| !others.is_empty()).map(|(topic, others)| {
        let (is_whole, others) = others;
        let value = if is_whole { topic.to_owned() } else { format!("{topic}:{}", others.join(",")) };
        quote::flag("--topic", &value)
    });
    flags.collect()
}

/// Warns about a time after the last record, which means the end of the log.
fn too_late(group: &str, destination: &Destination) -> Option<String> {
    let Destination::Found(found) = destination else { return None };
    let mut late =
        found.iter().filter(|(_, found)| matches!(found, Ok(None))).map(|(partition, _)| partition);
    let first = late.next()?;
    let others = match late.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!("{} {first}{others}: no record at this time or later; using the end", shown_name(group)))
}

#[cfg(test)]
mod tests {
    use milepost_client::groups::Committed;
    use milepost_model::{Offset, PartitionIndex};

    use super::*;

    /// A group without members, with what it has committed for each partition of one topic.
    fn group(committed: &[Option<i64>]) -> GroupFacts {
        let position = |offset: Option<i64>| match offset {
            Some(offset) => Position::Committed(Committed {
                offset: Offset(offset),
                leader_epoch: None,
                metadata: String::new(),
            }),
            None => Position::Never,
        };
        let partitions = (0..).zip(committed).map(|(index, offset)| PartitionFacts {
            partition: TopicPartition::new("orders", PartitionIndex(index)),
            position: position(*offset),
            log: Err(Reason::other("not asked")),
            member: None,
            next_record: None,
        });
        let partitions = partitions.collect();
        GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions }
    }

    #[test]
    fn partitions_without_a_commit_are_named_with_their_numbers() {
        let some = group(&[Some(1), None, Some(3), None]);
        assert_eq!(uncommitted_topics(&some), " --topic orders:1,3");
        assert_eq!(committed_scope(&some).len(), 2);
        assert_eq!(uncommitted_topics(&group(&[None, None])), " --topic orders");
        assert_eq!(uncommitted_topics(&group(&[Some(5)])), "");
    }
}
