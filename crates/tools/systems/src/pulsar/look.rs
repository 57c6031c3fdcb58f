//! One look at the subscriptions below an address: which requests it makes, and what it reports when some of
//! them fail.
//!
//! Each time milepost reads the positions, it sends two admin requests per partition, which make the brokers
//! load the topics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_positions::{Cause, Effort, Listing, Native, Problem};

use super::admin::{Admin, PARTITIONS_MAX, TopicNames, none_if_not_found};
use super::answers::{Policies, non_negative};
use super::readers::{self, ListingFacts, Topic};
use super::topic_name::TopicName;
use super::{Pulsar, SYSTEM};

/// After this many requests without an answer, a round of requests makes no more, because each can take the
/// whole timeout.
const UNANSWERED_MAX: usize = 8;
/// How long routine looks use the same policies.
const POLICIES_AGE_MAX: Duration = Duration::from_secs(60);
/// The largest backlog whose messages the broker is asked to count, over all partitions.
const COUNTED_ENTRIES_MAX: u64 = 10_000;
const COUNTED_BYTES_MAX: u64 = 32 << 20;

/// The answers about settings, which change rarely. Failures are kept too, so that a missing right is not
/// tried at each look.
pub(super) struct SettingsCache {
    created: Instant,
    policies: BTreeMap<TopicName, Result<Policies, Problem>>,
    ranges_max: Option<Result<u64, Problem>>,
}

impl Default for SettingsCache {
    fn default() -> Self {
        Self { created: Instant::now(), policies: BTreeMap::new(), ranges_max: None }
    }
}

impl SettingsCache {
    /// Whether the broker has answered the request for a topic's policies, even with a refusal.
    fn has_answer_for(&self, topic: &TopicName) -> bool {
        match self.policies.get(topic) {
            Some(Ok(_)) => true,
            Some(Err(problem)) => problem.cause != Cause::Unreachable,
            None => false,
        }
    }
}

impl Pulsar {
    /// Reads the subscriptions at or below the address.
    pub(super) fn look(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let mut listing = Listing::new(SYSTEM.name, &self.address, Vec::new());
        let names = self.list_topics(&mut listing.missing)?;
        let mut topics = self.read_topics(names, effort)?;
        let named_subscription = self.address.part(3).map(str::to_owned);

        if effort == Effort::Thorough
            && let Some(name) = &named_subscription
            && let [topic] = &mut topics[..]
        {
            count_messages(&self.admin, topic, name);
        }
        let ranges_max = self.ranges_max_if_needed(&topics, &mut listing.unseen);
        report_problems(&topics, &mut listing);

        let now = self.context.now();
        for topic in &topics {
            for name in topic.subscriptions() {
                if named_subscription.as_deref().is_none_or(|named| named == name) {
                    listing.readers.push(readers::build_reader(&self.address, topic, name, ranges_max, now));
                }
            }
        }

        let Some(name) = named_subscription else {
            listing.native = Native::from_facts(&ListingFacts::from_topics(&topics));
            return Ok(listing);
        };
        if listing.readers.is_empty()
            && let [topic] = &topics[..]
        {
            // The subscription may be in a partition that could not be read, and is then not known to be
            // absent.
            let absent = || Problem::not_found(format!("{} has no subscription {name:?}", topic.name));
            return Err(listing.missing.pop().unwrap_or_else(absent));
        }
        Ok(listing)
    }

    /// Returns how many acknowledged ranges after its position the broker stores for a cursor. The rule
    /// `too-many-holes` needs that limit.
    ///
    /// Only a superuser may read the limit, so it is asked for only if a cursor has such ranges. A failure
    /// goes to `unseen`.
    fn ranges_max_if_needed(&mut self, topics: &[Topic], unseen: &mut Vec<Problem>) -> Option<u64> {
        let has_holes =
            topics.iter().flat_map(Topic::readable_partitions).any(|(_, partition)| partition.has_holes());
        if !has_holes {
            return None;
        }

        match self.cache.ranges_max.get_or_insert_with(|| self.admin.ranges_max()) {
            Ok(limit) => Some(*limit),
            Err(problem) => {
                unseen.push(problem.clone().about("the broker's limit for holes"));
                None
            }
        }
    }

    /// Lists the topics at or below the address. If only some tenants or namespaces cannot be listed, the
    /// problem goes to `missing`.
    fn list_topics(&self, missing: &mut Vec<Problem>) -> Result<TopicNames, Problem> {
        if let Some(topic) = TopicName::from_address(&self.address) {
            let partitions = self.admin.partitions(&topic)?;
            return Ok(vec![(topic, partitions)]);
        }

        let list_namespaces = |tenant: &String| -> Result<Vec<(String, String)>, Problem> {
            Ok(self.admin.namespaces(tenant)?.into_iter().map(|name| (tenant.clone(), name)).collect())
        };
        let list_topics = |(tenant, namespace): &(String, String)| self.admin.topics(tenant, namespace);
        let mut topics = match &self.address.path[..] {
            [tenant, namespace] => self.admin.topics(tenant, namespace)?,
            [tenant] => list_all(&self.admin, &list_namespaces(tenant)?, list_topics, missing),
            _ => {
                let namespaces = list_all(&self.admin, &self.admin.tenants()?, list_namespaces, missing);
                list_all(&self.admin, &namespaces, list_topics, missing)
            }
        };

        let partition_count: usize = topics.iter().map(|(_, partitions)| partitions.len()).sum();
        if partition_count > PARTITIONS_MAX {
            return Err(Problem::other(format!(
                "the address names more than {PARTITIONS_MAX} partitions; name a namespace or a topic"
            )));
        }
        topics.sort();
        Ok(topics)
    }

    /// Reads the policies and the partitions of these topics. It fails only if no partition could be read.
    pub(super) fn read_topics(&mut self, names: TopicNames, effort: Effort) -> Result<Vec<Topic>, Problem> {
        self.refresh_policies(&names, effort);
        let policies = &self.cache.policies;

        let requests: Vec<(&TopicName, &String)> =
            names.iter().flat_map(|(topic, lanes)| lanes.iter().map(move |lane| (topic, lane))).collect();
        let results = self.admin.workers.ask_each(requests, UNANSWERED_MAX, |(topic, lane)| {
            // The age of a backlog costs the broker a read. Repeated looks need it only for the margin to a
            // limit of time.
            let has_time_limit = policies[topic].as_ref().is_ok_and(|policies| {
                policies.message_ttl_seconds.is_some() || policies.quota_seconds.is_some()
            });
            let with_ages = effort == Effort::Thorough || has_time_limit;
            self.admin.partition(&topic.sibling(lane), with_ages)
        });
        if results.iter().all(Result::is_err)
            && let Some(Err(problem)) = results.first()
        {
            return Err(problem.clone());
        }

        // The results are in the order of the requests, so each topic takes as many results as it has
        // partitions.
        let mut results = results.into_iter();
        let mut topics = Vec::new();
        for (name, lanes) in names {
            let mut partitions = Vec::new();
            for (lane, result) in lanes.into_iter().zip(results.by_ref()) {
                match result {
                    Ok(Some(partition)) => partitions.push((lane, Ok(partition))),
                    // The partition does not exist, so it is no lane.
                    Ok(None) => {}
                    Err(problem) => partitions.push((lane, Err(problem))),
                }
            }
            topics.push(Topic { policies: policies[&name].clone(), name, partitions });
        }
        Ok(topics)
    }

    /// Makes sure that the cache has a result for the policies of each topic. Only a routine look reuses
    /// earlier answers.
    fn refresh_policies(&mut self, names: &TopicNames, effort: Effort) {
        if effort > Effort::Routine || self.cache.created.elapsed() > POLICIES_AGE_MAX {
            self.cache = SettingsCache::default();
        }

        let unknown: Vec<&TopicName> =
            names.iter().map(|(name, _)| name).filter(|name| !self.cache.has_answer_for(name)).collect();
        let results = self.admin.workers.ask_each(&unknown, UNANSWERED_MAX, |name| self.admin.policies(name));
        self.cache.policies.extend(unknown.into_iter().cloned().zip(results));
    }
}

/// Adds to a listing what could not be read about its topics, with one problem for each kind of fact.
fn report_problems(topics: &[Topic], listing: &mut Listing) {
    let policy_problems = topics.iter().filter_map(|topic| topic.policies.as_ref().err());
    if let Some(problem) = summarize(policy_problems) {
        listing.unseen.push(problem.about("retention, TTL and quotas"));
    }

    let backlog_problems = topics
        .iter()
        .flat_map(Topic::readable_partitions)
        .filter_map(|(_, partition)| partition.unseen.as_ref());
    if let Some(problem) = summarize(backlog_problems) {
        listing.unseen.push(problem.about("the age or the messages of a backlog"));
    }

    if let Some(problem) = summarize(topics.iter().flat_map(Topic::partition_problems)) {
        listing.missing.push(problem);
    }
}

/// Lists the children of each parent, such as the topics of each namespace, and joins the lists.
/// A parent that was deleted meanwhile has no children. Other failures go to `missing`.
fn list_all<Parent: Sync, Child: Send>(
    admin: &Admin,
    parents: &[Parent],
    list_children: impl Fn(&Parent) -> Result<Vec<Child>, Problem> + Sync,
    missing: &mut Vec<Problem>,
) -> Vec<Child> {
    let mut children = Vec::new();
    let mut problems = Vec::new();
    for result in
        admin.workers.ask_each(parents, UNANSWERED_MAX, |parent| none_if_not_found(list_children(parent)))
    {
        match result {
            Ok(list) => children.extend(list.unwrap_or_default()),
            Err(problem) => problems.push(problem),
        }
    }
    missing.extend(summarize(problems.iter()));
    children
}

/// Has the broker count the messages of a subscription's backlog in each partition, unless the backlog is
/// large. An entry can be a batch, so the broker must read the whole backlog for that.
fn count_messages(admin: &Admin, topic: &mut Topic, subscription: &str) {
    let mut total_entries: u64 = 0;
    let mut total_bytes: u64 = 0;
    for stats in topic.subscription_stats(subscription) {
        total_entries = total_entries.saturating_add(non_negative(stats.msg_backlog));
        total_bytes = total_bytes.saturating_add(non_negative(stats.backlog_size));
    }
    if total_entries > COUNTED_ENTRIES_MAX || total_bytes > COUNTED_BYTES_MAX {
        return;
    }

    let mut with_backlog = Vec::new();
    for (lane, partition) in &mut topic.partitions {
        let Ok(partition) = partition else { continue };
        let Some(stats) = partition.subscriptions.get(subscription) else { continue };
        if stats.msg_backlog <= 0 {
            partition.messages = Some(0);
        } else {
            with_backlog.push((topic.name.sibling(lane), partition));
        }
    }

    let count = |(name, _): &(TopicName, _)| admin.count_messages(name, subscription);
    let counts = admin.workers.map_until(&with_backlog, count, Result::is_err);
    for ((_, partition), count) in with_backlog.into_iter().zip(counts) {
        match count {
            Ok(messages) => partition.messages = messages,
            Err(problem) => {
                partition.unseen = Some(problem);
                return;
            }
        }
    }
}

/// Returns the first problem, with the number of further problems. A missing right would otherwise be
/// reported for each topic.
fn summarize<'a>(mut problems: impl Iterator<Item = &'a Problem>) -> Option<Problem> {
    let first = problems.next()?;
    let more = problems.count();
    if more == 0 {
        return Some(first.clone());
    }
    Some(Problem { cause: first.cause, message: format!("{first} (and {more} more)") })
}
