//! Asks the cluster about the things around a Kafka group: its past, quotas, ACLs, retention, brokers and the
//! other groups. [`milepost_assess`] turns the answers into facts and causes.
//!
//! A look never fails, except after a stop. What the cluster refuses or does not answer soon becomes the
//! reason why it could not be checked.
//!
//! A look has two steps. The first asks for what is cheap, such as settings and ACLs. The second reads logs,
//! and gets the time that is left. A broker answers the requests of a socket in order, so all groups finish
//! the first step before any begins the second.

mod departures;
mod others;
mod past;
mod quotas;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use milepost_client::acls::{self, Acl, ResourceType};
use milepost_client::groups::GroupDescription;
use milepost_client::topics::{self, Settings};
use milepost_client::{Branch, ClientError, Cluster, Metadata, TopicPartition};
use milepost_doctor::ReplicaBrokers;
use milepost_kafka_admin::forecast::Deletion;
use milepost_kafka_admin::log_reader::{LedgerRead, Turn};
use milepost_kafka_admin::offsets_topic::{OffsetsTopic, TOPIC as OFFSETS_TOPIC};
use milepost_kafka_admin::trace::Trace;
use milepost_kafka_admin::{GroupFacts, Position, Reason, deleted_topics};
use milepost_model::Timestamp;

use crate::{Session, ledger};
use milepost_assess::{Answer, Blocked, Outage, Past, Surroundings, TopicRetention};
use others::OtherOffsets;
pub use past::lacks_logs;
pub(crate) use past::{healthy_groups, note_sample};

/// The most groups that a person can ask about at once.
pub(crate) const ASKED_MAX: usize = 5;
/// The most topics of one group that are looked at. Those with lag come first.
const TOPICS_MAX: usize = 50;
/// A look is only an extra, so it does not wait long for a broker that is down.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for all requests of a look together.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a look reads `__consumer_offsets`. The next one goes on from there.
const COMMITS_TIMEOUT: Duration = Duration::from_secs(2);

/// Looks around some groups at one time, and asks only once for what concerns them all.
pub struct Lookout<'a> {
    session: &'a Session,
    /// What the caller has read of `__consumer_offsets`. Without that, each look reads its group's part.
    commits: Option<&'a LedgerRead>,
    pub(crate) shared: SharedAnswers,
}

/// The answers that concern all groups.
#[derive(Default)]
pub(crate) struct SharedAnswers {
    quotas: Option<Answer<quotas::ClusterQuotas>>,
    others: Option<Answer<OtherOffsets>>,
}

/// Turns an error into the reason why something is unknown. Only a stop stays an error.
fn answer<T>(result: Result<T, ClientError>) -> Result<Answer<T>, ClientError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(ClientError::Stopped) => Err(ClientError::Stopped),
        Err(error) => Ok(Err(why(&error.into()))),
    }
}

fn why(reason: &Reason) -> String {
    match reason.code() {
        Some(code) if code.ends_with("_AUTHORIZATION_FAILED") => format!("no permission [{code}]"),
        _ => reason.message.clone(),
    }
}

impl<'a> Lookout<'a> {
    /// Makes a lookout that has asked nothing yet.
    pub const fn new(session: &'a Session) -> Self {
        Self { session, commits: None, shared: SharedAnswers { quotas: None, others: None } }
    }

    pub(crate) fn with_commits(self, commits: &'a LedgerRead) -> Self {
        Self { commits: Some(commits), ..self }
    }

    /// Looks around one group. `seen` has what the caller has seen of the group itself.
    ///
    /// # Errors
    /// Only after a stop.
    pub fn look(
        &mut self,
        cluster: &mut Cluster,
        group: &GroupFacts,
        seen: &Past,
    ) -> Result<Surroundings, ClientError> {
        let mut looks = self.look_at_each(cluster, &[(group, seen)])?;
        Ok(looks.pop().expect("each group gets a look"))
    }

    /// Looks around a few groups together, and returns the results in the same order. It fails only after a
    /// stop.
    pub(crate) fn look_at_each(
        &mut self,
        cluster: &mut Cluster,
        groups: &[(&GroupFacts, &Past)],
    ) -> Result<Vec<Surroundings>, ClientError> {
        let count = u32::try_from(groups.len()).expect("there are few");
        let mut shared = std::mem::take(&mut self.shared);
        let lookout = &*self;

        let looks = in_time(cluster, count, |cluster| {
            thread::scope(|scope| {
                let quotas = shared.quotas.is_none().then(|| cluster.spawn(scope, quotas::read));
                let begun =
                    each(cluster, groups, |cluster, (group, _)| lookout.look_at_settings(cluster, group))?;
                if let Some(quotas) = quotas {
                    shared.quotas = Some(quotas.join()?);
                }

                let others = shared.others.is_none().then(|| cluster.spawn(scope, others::read));
                let quotas = shared.quotas.as_ref().expect("this look or an earlier one has read them");
                let looks = each(
                    cluster,
                    groups.iter().zip(begun),
                    |cluster, ((group, seen), (mut around, trace))| {
                        quotas::add_to(&mut around, cluster, group, quotas)?;
                        lookout.add_logs(&mut around, cluster, group, (trace.as_ref(), seen), count)?;
                        Ok(around)
                    },
                )?;
                if let Some(others) = others {
                    shared.others = Some(others.join()?);
                }
                Ok::<_, ClientError>(looks)
            })
        });

        self.shared = shared;
        let mut looks = looks?;
        let others = self.shared.others.as_ref().expect("this look or an earlier one has read them");
        for (around, (group, _)) in looks.iter_mut().zip(groups) {
            around.others =
                others.as_ref().map(|others| others::compare(others, group)).map_err(String::clone);
        }
        Ok(looks)
    }

    /// The first step of a look. It also returns the group's commits and members in `__consumer_offsets`.
    fn look_at_settings(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
    ) -> Result<(Surroundings, Option<Trace>), ClientError> {
        let mut around = Surroundings::empty(self.session.clock.now().0);
        around.hides_users = self.session.hides_users;
        let topics = chosen_topics(group);

        thread::scope(|scope| {
            let acls = cluster.spawn(scope, |cluster| look_at_acls(cluster, &group.group, &topics));
            let trace = self.add_commits(cluster, group, &mut around)?;
            look_at_topics(cluster, group, &topics, &mut around)?;
            around.internal_topics = internal_topics(cluster, group)?;
            around.acls = acls.join()?;
            Ok((around, trace))
        })
    }

    /// The second step of a look, which adds the past, the next records and the departures. `looks` is the
    /// number of looks that share the sockets.
    fn add_logs(
        &self,
        around: &mut Surroundings,
        cluster: &mut Cluster,
        group: &GroupFacts,
        (trace, seen): (Option<&Trace>, &Past),
        looks: u32,
    ) -> Result<(), ClientError> {
        let now = Timestamp(around.time_ms);
        let memberships = around.past.memberships.clone();
        let timeout =
            cluster.deadline().left(cluster.clock()).unwrap_or_default().min(COMMITS_TIMEOUT * looks);

        thread::scope(|scope| {
            let departures = cluster.spawn(scope, |cluster| {
                departures::read(self.session, cluster, &group.group, &memberships, now, timeout)
            });
            // The records come last, so that a broker that holds them back delays no lookup.
            past::add_to(around, cluster, group, trace, seen)?;
            records::add_to(around, self.session, cluster, group, looks)?;
            match departures.join()? {
                Ok(departures) => around.departures = departures,
                Err(why) => around.unanswered.push(("who has left", why)),
            }
            Ok(())
        })
    }

    /// Looks only at the past of a group, which is all that the charts of a healthy group need.
    ///
    /// # Errors
    /// Only after a stop.
    pub fn look_at_past(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
    ) -> Result<Surroundings, ClientError> {
        in_time(cluster, 1, |cluster| {
            let mut around = Surroundings::empty(self.session.clock.now().0);
            around.is_only_past = true;
            let trace = self.add_commits(cluster, group, &mut around)?;
            past::add_to(&mut around, cluster, group, trace.as_ref(), &Past::default())?;
            Ok(around)
        })
    }

    /// Adds what `__consumer_offsets` says about the group, and returns its commits and members there.
    fn add_commits(
        &self,
        cluster: &mut Cluster,
        group: &GroupFacts,
        around: &mut Surroundings,
    ) -> Result<Option<Trace>, ClientError> {
        around.is_streams = group.is_streams();
        let home = answer(OffsetsTopic::find(cluster))?.map(|topic| topic.partition_of(&group.group));
        let own_reading;
        let commits = match (home, self.commits) {
            (Err(why), _) => Err(why),
            (Ok(home), Some(commits)) => whole(commits, home),
            (Ok(home), None) => {
                let log = ledger::shared(self.session, cluster).reader;
                let timeout =
                    cluster.deadline().left(cluster.clock()).unwrap_or_default().min(COMMITS_TIMEOUT);
                own_reading = answer(log.read(cluster, &[home].into(), Some(timeout), Turn::Now, &|_| {}))?;
                own_reading.as_ref().map_err(String::clone).and_then(|commits| whole(commits, home))
            }
        };

        let mut trace = None;
        match commits {
            Ok(commits) => {
                trace = Some(commits.ledger.trace(&group.group).unwrap_or_default());
                let subscribed = group.known().and_then(GroupDescription::subscribed);
                let removed = commits.ledger.topics_removed_in_use(&group.group, subscribed.as_ref());
                // The look at the brokers asks the same question, and reports its failure.
                around.deleted_topics =
                    answer(deleted_topics::confirm(cluster, removed))?.unwrap_or_default();
            }
            Err(why) => around.why_no_commits = Some(format!("{OFFSETS_TOPIC}: {why}")),
        }
        around.past.memberships = trace.as_ref().map(past::memberships).unwrap_or_default();
        around.timeouts = trace.as_ref().map(|trace| trace.timeouts).unwrap_or_default();
        Ok(trace)
    }
}

/// Does the work of some looks. Their requests wait for each other, so their times add up.
fn in_time<T>(cluster: &mut Cluster, looks: u32, work: impl FnOnce(&mut Cluster) -> T) -> T {
    cluster.within_total(LOOK_TIMEOUT * looks, |cluster| cluster.within(REQUEST_TIMEOUT * looks, work))
}

/// Does the same work for a few items at one time, and returns the results in their order.
fn each<Item: Send, T: Send>(
    cluster: &Cluster,
    items: impl IntoIterator<Item = Item>,
    work: impl Fn(&mut Cluster, Item) -> Result<T, ClientError> + Sync,
) -> Result<Vec<T>, ClientError> {
    let work = &work;
    thread::scope(|scope| {
        let branches: Vec<_> =
            items.into_iter().map(|item| cluster.spawn(scope, move |cluster| work(cluster, item))).collect();
        branches.into_iter().map(Branch::join).collect()
    })
}

/// Returns a reading if it has all of one partition, or else why not.
fn whole(commits: &LedgerRead, home: milepost_model::PartitionIndex) -> Answer<&LedgerRead> {
    if commits.whole.contains(&home) {
        return Ok(commits);
    }
    Err(commits.unseen.first().map_or_else(|| "not read to its end".to_owned(), |(_, reason)| why(reason)))
}

fn chosen_topics(group: &GroupFacts) -> Vec<&str> {
    let lagging = group.partitions.iter().filter(|facts| facts.waiting() != Some(0));
    let lagging: BTreeSet<&str> = lagging.map(|facts| &*facts.partition.topic).collect();
    let mut topics = Vec::from_iter(group.topics());
    topics.sort_by_key(|topic| !lagging.contains(topic));
    topics.truncate(TOPICS_MAX);
    topics
}

/// Returns the partition counts of a Kafka Streams application's own topics, if an input may have grown.
fn internal_topics(
    cluster: &mut Cluster,
    group: &GroupFacts,
) -> Result<BTreeMap<String, usize>, ClientError> {
    if !group.is_streams() || !group.partitions.iter().any(|facts| facts.position == Position::Never) {
        return Ok(BTreeMap::new());
    }
    // The look at the brokers reports a failure of this request.
    let Ok(metadata) = answer(cluster.metadata(None))? else { return Ok(BTreeMap::new()) };

    // The group has no offsets in its changelogs, so only their names lead to them.
    let prefix = format!("{}-", group.group);
    let is_internal = |name: &str| {
        name.starts_with(&prefix) && (name.ends_with("-repartition") || name.ends_with("-changelog"))
    };
    let internal = metadata.topics.iter().filter(|topic| is_internal(&topic.name));
    Ok(internal.take(TOPICS_MAX).map(|topic| (topic.name.clone(), topic.partitions.len())).collect())
}

fn look_at_acls(
    cluster: &mut Cluster,
    group: &str,
    topics: &[&str],
) -> Result<Answer<Option<Vec<Acl>>>, ClientError> {
    // Brokers log each denial, so one request tests the permission for all.
    let mut rules = match acls::matching(cluster, &[(ResourceType::Group, group)]) {
        Ok(listed) => listed.rules,
        Err(error) if Reason::from(&error).code() == Some("SECURITY_DISABLED") => return Ok(Ok(None)),
        Err(error) => return answer(Err(error)),
    };

    let resources: Vec<_> = topics.iter().map(|topic| (ResourceType::Topic, *topic)).collect();
    match acls::matching(cluster, &resources) {
        Ok(listed) => rules.extend(listed.rules),
        Err(error) => return answer(Err(error)),
    }
    rules.sort();
    rules.dedup();
    Ok(Ok(Some(rules)))
}

/// Adds the retention, the brokers and the absence of topics.
fn look_at_topics(
    cluster: &mut Cluster,
    group: &GroupFacts,
    topics: &[&str],
    around: &mut Surroundings,
) -> Result<(), ClientError> {
    let mut asked = topics.to_vec();
    if around.why_no_commits.is_none() {
        asked.push(OFFSETS_TOPIC);
    }
    let settings = answer(topics::settings_of_topics(cluster, &asked))?;
    let settings_of = |topic: &str| -> Answer<&Settings> {
        let answered = settings.as_ref()?.get(topic).ok_or("the cluster did not answer")?;
        answered.as_ref().map_err(|error| why(&error.into()))
    };
    for topic in topics {
        let limits = settings_of(topic).and_then(|settings| {
            Deletion::from_settings(settings).ok_or_else(|| "the cluster hides them".to_owned())
        });
        around
            .retentions
            .insert((*topic).to_owned(), limits.map(|limits| TopicRetention { limits, lowered: None }));
    }

    let metadata = match answer(cluster.metadata(Some(&asked)))? {
        Ok(metadata) => metadata,
        Err(why) => {
            around.outages = Err(why);
            return Ok(());
        }
    };
    for name in topics {
        for partition in metadata.topic(name).into_iter().flat_map(|topic| &topic.partitions) {
            if let Some(leader) = partition.leader {
                around.leaders.insert(TopicPartition::new(*name, partition.index), leader);
            }
        }
    }

    let is_missing =
        |topic: &str| metadata.existing_topic(topic).is_err_and(|error| Reason::from(error).is_gone());
    let members = group.known().into_iter().flat_map(|description| &description.members);
    let subscribed: BTreeSet<&String> =
        members.filter_map(|member| member.subscribed.as_ref()).flatten().collect();
    around.missing_topics = subscribed
        .into_iter()
        .filter(|topic| topics.contains(&topic.as_str()) && is_missing(topic))
        .cloned()
        .collect();

    let mut partitions: Vec<TopicPartition> =
        group.partitions.iter().map(|facts| facts.partition.clone()).collect();
    if let Ok(offsets_topic) = OffsetsTopic::in_metadata(cluster, &metadata) {
        partitions.push(TopicPartition::new(OFFSETS_TOPIC, offsets_topic.partition_of(&group.group)));
    }
    let min_in_sync = |topic: &str| settings_of(topic).ok()?.get("min.insync.replicas")?.parse().ok();
    around.outages = Ok(partitions
        .iter()
        .filter_map(|partition| outage(&metadata, partition, min_in_sync(&partition.topic)))
        .collect());
    Ok(())
}

/// Says how a partition lacks a broker, if it does.
fn outage(metadata: &Metadata, partition: &TopicPartition, min_in_sync: Option<usize>) -> Option<Outage> {
    let replicas = metadata
        .topic(&partition.topic)?
        .partitions
        .iter()
        .find(|found| found.index == partition.partition)?;
    let (up, down) = replicas.replicas.iter().partition(|id| metadata.broker(**id).is_some());
    let brokers = ReplicaBrokers { up, down };
    let takes_commits = &*partition.topic == OFFSETS_TOPIC;
    let name = if takes_commits {
        format!("{partition}, which takes the group's commits,")
    } else {
        partition.to_string()
    };
    if replicas.leader.is_none() {
        return Some(Outage {
            fact: format!("{name} is offline: {}", brokers.why_offline()),
            blocked: Some(if takes_commits { Blocked::Commits } else { Blocked::Reads(partition.clone()) }),
        });
    }

    let lacking: Vec<String> =
        replicas.replicas.iter().filter(|id| !replicas.in_sync.contains(id)).map(i32::to_string).collect();
    if lacking.is_empty() {
        return None;
    }
    let mut fact = format!("{name} lacks its replica on broker {}", lacking.join(", "));
    let refuses_writes = min_in_sync.is_some_and(|needed| replicas.in_sync.len() < needed);
    if refuses_writes {
        fact += ", so fewer are in sync than min.insync.replicas requires";
    }
    // Consumers can still read a partition that refuses writes.
    Some(Outage { fact, blocked: (refuses_writes && takes_commits).then_some(Blocked::Commits) })
}
