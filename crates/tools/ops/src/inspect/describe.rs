//! The committed offsets and the lag of Kafka's groups.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::groups::{Hold, holds};
use milepost_client::history::is_milepost;
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE, Part};
use milepost_kafka_admin::history::kept::DEFAULT_TOPIC;
use milepost_kafka_admin::{
    GroupFacts, PartitionFacts, Reason, RecordTimes, TopicFilter, Totals, is_selected,
};

use super::commit_times::CommitTimes;
use super::warnings::{Warned, groups_with_skips};
use crate::cluster_folder::ClusterFolder;
use crate::documents::Optional;
use crate::documents::group_describe::{Group, Member, Partition, Topic};
use crate::documents::group_protect::Protection;
use crate::monitor::{Memory, Monitor};
use crate::recorded::past;
use crate::recorded::polls::Polling;
use crate::select::Selection;
use crate::silent::SilentBrokers;
use crate::{Error, Session};

/// The note for people if the lag in time was not looked up for all partitions.
pub const TIME_LAG_IS_CUT: &str =
    "too many partitions have lag to look up the time lag of all; use --time-lag to wait for that";

/// What to describe.
#[derive(Default)]
pub struct Query {
    /// The groups.
    pub selection: Selection,
    /// If this is not empty, only these topics or partitions are shown.
    pub topics: Vec<TopicFilter>,
    /// Whether to show only the partitions that have lag, or whose lag is not known.
    pub only_with_lag: bool,
    /// Whether to look up the lag in time for any number of partitions.
    pub time_lag: bool,
    /// Whether to read when offsets were committed.
    pub commit_times: bool,
    /// In how much detail each group is shown.
    pub by: By,
    /// Whether notes explain what a table cannot show.
    pub is_for_people: bool,
}

/// The smallest part that a description shows.
#[derive(Clone, Copy, Debug, Default)]
pub enum By {
    /// Each partition.
    #[default]
    Partition,
    /// The sums of each topic.
    Topic,
    /// The sums of each member.
    Member,
    /// Only the sums of the group.
    Group,
}

/// What remains to be said after all groups are described.
pub struct Described {
    /// What is wrong, or not known.
    pub errors: Vec<Reason>,
    /// The explanation to show if no partition was described. It is `None` if errors or notes explain that
    /// already.
    pub why_empty: Option<&'static str>,
    /// A sentence that names the open warnings, and the command that explains them.
    pub warnings: Option<String>,
}

/// Describes the selected groups, and passes them to `on_group` one by one, so that ten thousand are never in
/// memory together.
pub fn describe<E: From<Error>>(
    session: &Session,
    query: &Query,
    mut on_group: impl FnMut(Group) -> Result<(), E>,
) -> Result<Described, E> {
    let selection = &query.selection;
    let mut cluster = session.connect()?;
    let holds = thread::scope(|scope| {
        let holds = cluster.spawn(scope, holds);
        query.locate(session, &mut cluster)?;
        Ok::<_, Error>(holds.join())
    })?;

    let mut early = None;
    let (names, listing_errors) = selection.names_with(session, &mut cluster, |cluster, names| {
        // Only the first names are used. The times of commits must be read before the offsets.
        if early.is_none() && names.len() <= GROUPS_AT_ONCE && !query.commit_times {
            early = Some(Early::collect(session, cluster, query, names)?);
        }
        Ok(())
    })?;
    let mut describer = Describer::new(session, &mut cluster, query, &names, &listing_errors, holds)?;

    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    match early {
        Some(early) if early.has_exactly(&names) => {
            describer.record_times = early.record_times;
            describer.remarks.add(early.remarks);
            describer.show(&early.groups, &mut on_group)?;
        }
        _ => describer.collect_and_show(&mut cluster, &names, &mut on_group)?,
    }
    Ok(describer.finish(&mut cluster, &names)?)
}

/// The groups of a first list, which are collected while the client checks that the list is complete. They
/// are shown in order, so any other final list makes them useless.
struct Early {
    groups: Vec<GroupFacts>,
    remarks: Remarks,
    record_times: RecordTimes,
}

impl Early {
    fn collect(
        session: &Session,
        cluster: &mut Cluster,
        query: &Query,
        names: &[&str],
    ) -> Result<Self, Error> {
        let mut groups = collect::groups(cluster, names, Detail::Members)?;
        let remarks = query.check_and_filter(&mut groups);
        let mut record_times = RecordTimes::new(query.time_lag);
        record_times.add_to(cluster, &mut groups, session.clock.now())?;
        Ok(Self { groups, remarks, record_times })
    }

    fn has_exactly(&self, names: &[&str]) -> bool {
        self.groups.iter().map(|group| group.group.as_str()).eq(names.iter().copied())
    }
}

/// What the end of a description must know about its groups.
#[derive(Default)]
struct Remarks {
    errors: Vec<Reason>,
    absent_groups: BTreeSet<String>,
    /// The topics of the query that a group reads.
    used_topics: BTreeSet<String>,
}

impl Remarks {
    fn add(&mut self, later: Self) {
        self.errors.extend(later.errors);
        self.absent_groups.extend(later.absent_groups);
        self.used_topics.extend(later.used_topics);
    }
}

/// A description in progress.
struct Describer<'a> {
    session: &'a Session,
    query: &'a Query,
    commit_times: CommitTimes,
    holds: BTreeMap<String, Hold>,
    record_times: RecordTimes,
    monitor: Monitor,
    warned: Warned,
    remarks: Remarks,
    has_explaining_note: bool,
}

impl<'a> Describer<'a> {
    fn new(
        session: &'a Session,
        cluster: &mut Cluster,
        query: &'a Query,
        names: &[String],
        listing_errors: &[ClientError],
        holds: Result<BTreeMap<String, Hold>, ClientError>,
    ) -> Result<Self, Error> {
        let mut errors: Vec<Reason> = listing_errors.iter().map(Reason::from).collect();
        let mut commit_times = CommitTimes::default();
        if query.commit_times {
            let (times, unseen) = CommitTimes::read(session, cluster, names)?;
            commit_times = times;
            errors.extend(unseen);
        }
        errors.extend(holds.as_ref().err().map(Reason::from));

        let memory = if query.shows_status() {
            Memory::load_for_cluster(session, cluster)?
        } else {
            Memory::default()
        };
        Ok(Self {
            session,
            query,
            commit_times,
            holds: holds.unwrap_or_default(),
            record_times: RecordTimes::new(query.time_lag),
            monitor: Monitor::new(&session.clock).assessing(memory.with_saved_limits()),
            warned: Warned::default(),
            remarks: Remarks { errors, ..Remarks::default() },
            has_explaining_note: false,
        })
    }

    fn collect_and_show<E: From<Error>>(
        &mut self,
        cluster: &mut Cluster,
        names: &[&str],
        on_group: &mut impl FnMut(Group) -> Result<(), E>,
    ) -> Result<(), E> {
        let Self { session, query, .. } = *self;
        let convert_error = |error: ClientError| E::from(error.into());
        let progress = session.reporter.progress("groups", names.len());
        let mut polling = Polling::default();
        let mut groups_left = names.len();

        thread::scope(|scope| {
            let mut skips = None;
            collect::in_parts(cluster, names, convert_error, |cluster, Part { mut groups, collected }| {
                if query.selection.is_by_name() {
                    polling.add_at(cluster, &groups, collected).map_err(convert_error)?;
                }
                self.remarks.add(query.check_and_filter(&mut groups));

                groups_left -= groups.len();
                if groups_left == 0 {
                    // The history includes the polls, so it can be read only now, beside the last records.
                    std::mem::take(&mut polling).keep(session, cluster).map_err(convert_error)?;
                    if query.looks_for_skips() && self.remarks.errors.is_empty() {
                        skips =
                            Some(cluster.spawn(scope, |cluster| groups_with_skips(session, cluster, names)));
                    }
                }

                self.record_times.add_to(cluster, &mut groups, session.clock.now()).map_err(convert_error)?;
                self.show(&groups, on_group)?;
                progress(groups.len());
                Ok(())
            })?;
            drop(progress);

            if let Some(skips) = skips {
                self.warned.add_skips(session, skips.join())?;
            }
            Ok(())
        })
    }

    /// Passes the documents of these groups on, each after its notes.
    fn show<E>(
        &mut self,
        groups: &[GroupFacts],
        on_group: &mut impl FnMut(Group) -> Result<(), E>,
    ) -> Result<(), E> {
        let Self { session, query, .. } = *self;
        // A warning about a group rests on all its partitions.
        let is_whole = query.topics.is_empty() && !query.only_with_lag;
        for group in groups {
            let mut document = query.document(group, &self.commit_times);
            if query.shows_status() {
                self.monitor.assess_without_status(group);
                add_headlines(&mut document, group, self.monitor.memory());
                if is_whole && let Some(last) = self.monitor.memory().last(&group.group) {
                    self.warned.add_findings(&group.group, &last.findings);
                }
                self.monitor.memory_mut().forget_if_healthy(&group.group);
            }
            let name = &document.identity.group;
            document.protection = Optional(self.holds.get(name).map(|hold| Protection::new(name, hold)));
            if query.is_for_people {
                if let Some(protection) = &document.protection.0 {
                    session.note(&protection.sentence());
                }
                if let Some(note) = &document.note.0 {
                    session.note(note);
                    self.has_explaining_note = true;
                }
            }
            on_group(document)?;
        }
        Ok(())
    }

    fn finish(self, cluster: &mut Cluster, names: &[&str]) -> Result<Described, Error> {
        let Self { session, query, mut has_explaining_note, .. } = self;
        let Remarks { mut errors, absent_groups, used_topics } = self.remarks;
        if self.record_times.is_cut() && query.is_for_people {
            session.note(TIME_LAG_IS_CUT);
        }
        past::explain_absence(session, cluster, &absent_groups, query.is_for_people)?;

        let unused = query.topics.iter().filter(|filter| !used_topics.contains(&filter.topic));
        for TopicFilter { topic, .. } in unused {
            errors.extend(report_unused_topic(session, &query.selection, topic));
            has_explaining_note = true;
        }

        let why_empty = (!has_explaining_note && errors.is_empty()).then(|| why_empty(query, names));
        Ok(Described { errors, why_empty, warnings: self.warned.sentence(session) })
    }
}

/// For named groups, an empty table would look like "no lag", so this returns an error. For all groups, it is
/// a valid answer, and gets a note.
fn report_unused_topic(session: &Session, selection: &Selection, topic: &str) -> Option<Reason> {
    let message = format!("{topic}: no group listed here has committed offsets for it or subscribes to it");
    if selection.is_by_name() {
        return Some(Reason::other(message));
    }
    session.note(&message);
    None
}

fn why_empty(query: &Query, names: &[&str]) -> &'static str {
    if names.is_empty() {
        query.selection.why_empty()
    } else if query.only_with_lag {
        "no partition has lag"
    } else {
        "no committed offsets, and no members that subscribe to a topic"
    }
}

/// Adds the assessment of a group, by what a watcher on this machine has saved, to its partitions.
fn add_headlines(document: &mut Group, group: &GroupFacts, memory: &Memory) {
    for (partition, facts) in document.partitions.0.iter_mut().flatten().zip(&group.partitions) {
        partition.headline = memory.headline(&group.group, Some(&facts.partition));
    }
}

impl Query {
    fn shows_status(&self) -> bool {
        self.is_for_people && matches!(self.by, By::Partition)
    }

    fn looks_for_skips(&self) -> bool {
        self.shows_status() && self.selection.is_by_name()
    }

    /// Finds the coordinators, and the topics that tell where the memory and the history of the cluster are.
    fn locate(&self, session: &Session, cluster: &mut Cluster) -> Result<(), Error> {
        let mut topics = Vec::new();
        // A person who has logged in to the web UI has no memory for polls.
        let keeps_polls = self.selection.is_by_name() && session.identity.login.is_none();
        if self.shows_status() || keeps_polls {
            topics.extend(ClusterFolder::identifying_topics(session, cluster));
        }
        if self.looks_for_skips() && matches!(session.named_history(), Ok(None)) && !is_milepost(cluster)? {
            topics.push(DEFAULT_TOPIC);
        }
        Ok(self.selection.locate(cluster, &topics)?)
    }

    /// Returns the remarks about whole groups, and then removes the partitions that are not shown.
    fn check_and_filter(&self, groups: &mut [GroupFacts]) -> Remarks {
        let mut remarks = Remarks::default();
        for group in groups {
            remarks.errors.extend(problems(group, &self.selection));
            for filter in &self.topics {
                if group.partitions.iter().any(|facts| filter.takes(&facts.partition)) {
                    remarks.used_topics.insert(filter.topic.clone());
                }
            }
            if self.selection.is_by_name() && group.absence().is_some() {
                remarks.absent_groups.insert(group.group.clone());
            }
            group.partitions.retain(|facts| self.takes(facts));
        }
        remarks
    }

    /// Whether a partition passes the filters by topic and by lag.
    fn takes(&self, facts: &PartitionFacts) -> bool {
        let is_in_topics = is_selected(&self.topics, &facts.partition);
        is_in_topics && (!self.only_with_lag || Totals::from_partitions([facts]).is_behind())
    }

    /// Returns the document of a group, in as much detail as the query asks for.
    fn document(&self, group: &GroupFacts, times: &CommitTimes) -> Group {
        let mut document = Group::new(group);
        match self.by {
            By::Partition => {
                let partition = |facts: &PartitionFacts| {
                    Partition::new(group, facts, times.get(&group.group, &facts.partition))
                };
                document.partitions = Optional(Some(group.partitions.iter().map(partition).collect()));
            }
            By::Topic => document.topics = Optional(Some(Topic::all_in_group(group))),
            By::Member => document.by_member = Optional(Some(Member::all_in_group(group))),
            By::Group => {}
        }
        document
    }
}

/// Returns what is wrong with a group, or not known of it.
fn problems(group: &GroupFacts, selection: &Selection) -> Vec<Reason> {
    let about_group = |reason: &Reason| reason.clone().with_subject(&group.group);
    let mut problems: Vec<Reason> = group.unknown.iter().map(about_group).collect();

    if let Some(Err(reason)) = &group.description {
        // One coordinator answers the requests for the offsets and for the description, so both may fail with
        // the same error.
        let problem = about_group(reason);
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    } else if selection.is_by_name() {
        problems.extend(group.absence());
    }

    let mut silent_brokers = SilentBrokers::default();
    silent_brokers.note(group);
    problems.extend(silent_brokers.reasons());
    problems
}
