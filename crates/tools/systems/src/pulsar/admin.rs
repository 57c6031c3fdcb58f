//! The requests to Pulsar's admin interface.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::Timestamp;
use milepost_positions::{Address, Cause, Problem};
use serde_json::json;

use super::answers::{
    Analysis, BacklogQuota, Configuration, MessageId, Partitions, Policies, Quota, non_negative, positive,
};
use super::entry::Entry;
use super::ledgers::Boundary;
use super::readers::{Partition, ReaderFacts};
use super::topic_name::{TopicName, split_partition};
use crate::Workers;
use crate::rest::Rest;

/// The admin interface has a request for each partition. A broker accepts 1,024 at once by default, so this
/// leaves most of that to others.
pub(super) const REQUESTS_AT_ONCE: usize = 32;
/// The most partitions in one look.
pub(super) const PARTITIONS_MAX: usize = 100_000;

/// Topics with the names of their partitions. A topic that is not partitioned counts as its own only
/// partition.
pub(super) type TopicNames = Vec<(TopicName, Vec<String>)>;

pub(super) struct Admin {
    pub(super) rest: Rest,
    /// The bound for the requests in flight.
    pub(super) workers: Arc<Workers>,
}

impl Admin {
    pub(super) fn tenants(&self) -> Result<Vec<String>, Problem> {
        self.rest
            .get("/admin/v2/tenants")
            .map_err(|problem| suggest_longer_address(problem, "/TENANT/NAMESPACE"))
    }

    /// Lists the namespaces of a tenant, without the prefix `TENANT/` that Pulsar gives them.
    pub(super) fn namespaces(&self, tenant: &str) -> Result<Vec<String>, Problem> {
        let path = format!("/admin/v2/namespaces/{}", Address::encoded(tenant));
        let names: Vec<String> =
            self.rest.get(&path).map_err(|problem| suggest_longer_address(problem, "/NAMESPACE"))?;
        Ok(names.iter().filter_map(|name| name.split_once('/')).map(|(_, name)| name.to_owned()).collect())
    }

    /// Lists the persistent topics of a namespace, each with its partitions in the order of their indexes.
    pub(super) fn topics(&self, tenant: &str, namespace: &str) -> Result<TopicNames, Problem> {
        let path =
            format!("/admin/v2/persistent/{}/{}", Address::encoded(tenant), Address::encoded(namespace));
        let prefix = format!("persistent://{tenant}/{namespace}/");
        let list_names = |path: &str| -> Result<Vec<String>, Problem> {
            let names: Vec<String> =
                self.rest.get(path).map_err(|problem| suggest_longer_address(problem, "/TOPIC"))?;
            Ok(names.iter().filter_map(|name| name.strip_prefix(&prefix)).map(str::to_owned).collect())
        };

        let mut partitions_by_topic: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in list_names(&format!("{path}/partitioned"))? {
            partitions_by_topic.insert(name, Vec::new());
        }

        // The plain list has partitions and other topics alike. A name that only looks like a partition is a
        // topic of its own.
        for name in list_names(&path)? {
            let topic = match split_partition(&name) {
                Some((topic, _)) if partitions_by_topic.contains_key(topic) => topic,
                _ => &name,
            };
            partitions_by_topic.entry(topic.to_owned()).or_default().push(name);
        }

        let mut topics = Vec::new();
        for (name, mut partitions) in partitions_by_topic {
            partitions.sort_by_key(|name| split_partition(name).map(|(_, index)| index));
            let topic = TopicName { tenant: tenant.to_owned(), namespace: namespace.to_owned(), name };
            topics.push((topic, partitions));
        }
        Ok(topics)
    }

    /// Returns the names of a topic's partitions, or the topic's own name if it is not partitioned.
    pub(super) fn partitions(&self, topic: &TopicName) -> Result<Vec<String>, Problem> {
        let Partitions { partitions: count } = self.rest.get(&format!("{}/partitions", topic.path()))?;
        if count == 0 {
            return Ok(vec![topic.name.clone()]);
        }
        if count > PARTITIONS_MAX {
            return Err(Problem::other(format!("{topic} has more than {PARTITIONS_MAX} partitions")));
        }
        Ok((0..count).map(|index| format!("{}-partition-{index}", topic.name)).collect())
    }

    /// Reads a partition, or returns `None` if it does not exist.
    /// `with_ages` also asks for the age of each backlog, for which the broker must read the backlog's oldest
    /// entry.
    pub(super) fn partition(&self, topic: &TopicName, with_ages: bool) -> Result<Option<Partition>, Problem> {
        let path = topic.path();
        let query = format!(
            "getPreciseBacklog=true&subscriptionBacklogSize=true&getEarliestTimeInBacklog={with_ages}"
        );
        let stats = match none_if_not_found(self.rest.get(&format!("{path}/stats?{query}"))) {
            Ok(Some(stats)) => stats,
            Ok(None) => return Ok(None),
            // The request fails if the broker cannot read an oldest entry. The positions matter even more
            // then, so ask without the ages.
            Err(problem) if with_ages && problem.cause == Cause::Other => {
                let partition = self.partition(topic, false)?;
                return Ok(partition.map(|partition| Partition { unseen: Some(problem), ..partition }));
            }
            Err(problem) => return Err(problem),
        };

        let Some(internal) = none_if_not_found(self.rest.get(&format!("{path}/internalStats")))? else {
            return Ok(None);
        };
        Partition::new(stats, internal, with_ages).map(Some)
    }

    /// Reads the policies that apply to a topic. That needs the rights of a tenant's administrator.
    pub(super) fn policies(&self, topic: &TopicName) -> Result<Policies, Problem> {
        // A partition has the policies of its topic. With `applied=true`, Pulsar also tells a policy that the
        // topic only inherits.
        let topic = topic.without_partition();
        let applied = |policy: &str| format!("{}/{policy}?applied=true", topic.path());

        let retention = self.rest.get(&applied("retention"))?;
        let ttl: Option<i64> = self.rest.get(&applied("messageTTL"))?;
        let expiration: Option<i64> = match self.rest.get(&applied("subscriptionExpirationTime")) {
            // Older versions of Pulsar have this policy only for a namespace, and answer the request for a
            // topic with an error. A denied or unanswered request says nothing about the version.
            Err(problem) if matches!(problem.cause, Cause::NotFound | Cause::Other) => {
                self.rest.get(&format!("{}/subscriptionExpirationTime", topic.namespace_path()))?
            }
            minutes => minutes?,
        };
        let quotas: BTreeMap<String, BacklogQuota> = self.rest.get(&applied("backlogQuotaMap"))?;

        // Pulsar writes 0 or -1 for a limit that is not set, which `positive` turns into `None`.
        let with_limit = |quota: &BacklogQuota, limit: i64| {
            Some(Quota { limit: positive(limit)?, policy: quota.policy.clone() })
        };
        Ok(Policies {
            retention,
            message_ttl_seconds: ttl.and_then(positive),
            subscription_expiration_minutes: expiration.and_then(positive),
            quota_bytes: quotas
                .get("destination_storage")
                .and_then(|quota| with_limit(quota, quota.limit_size)),
            quota_seconds: quotas.get("message_age").and_then(|quota| with_limit(quota, quota.limit_time)),
        })
    }

    /// Reads `maxSubscriptionsPerTopic` of the topic, or else of its namespace. The broker's default is not
    /// among the policies.
    pub(super) fn subscriptions_max(&self, topic: &TopicName) -> Result<Option<u64>, Problem> {
        for owner in [topic.without_partition().path(), topic.namespace_path()] {
            match self.rest.get::<Option<i64>>(&format!("{owner}/maxSubscriptionsPerTopic")) {
                Ok(Some(limit)) => return Ok(positive(limit)),
                Err(problem) if problem.cause == Cause::Unreachable => return Err(problem),
                // It is safe to miss a limit: at the limit, Pulsar refuses the keeper, and nothing moves.
                Ok(None) | Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Reads how many acknowledged ranges the broker stores for a cursor. That needs a superuser.
    pub(super) fn ranges_max(&self) -> Result<u64, Problem> {
        let Configuration { ranges_max } = self.rest.get("/admin/v2/brokers/configuration/runtime")?;
        let number = ranges_max.parse().map_err(|_| Problem::other("it is not a number"))?;
        Ok(non_negative(number))
    }

    /// Has the broker read a backlog to count its messages. Returns `None` if the broker gave up.
    pub(super) fn count_messages(
        &self,
        topic: &TopicName,
        subscription: &str,
    ) -> Result<Option<u64>, Problem> {
        let path = format!("{}/analyzeBacklog", topic.subscription_path(subscription));
        let Analysis { messages, aborted } = self.rest.ask("POST", &path)?;
        Ok(if aborted { None } else { Some(messages) })
    }

    /// Returns the boundary before the first entry of this time or later.
    pub(super) fn first_entry_since(&self, topic: &TopicName, time: Timestamp) -> Result<Boundary, Problem> {
        let id: MessageId = self.rest.get(&format!("{}/messageid/{}", topic.path(), time.0.max(0)))?;
        Ok(Boundary { ledger: id.ledger_id, next: non_negative(id.entry_id) })
    }

    /// Reads the entry after a boundary.
    pub(super) fn entry(&self, topic: &TopicName, at: Boundary) -> Result<Entry, Problem> {
        self.rest.get_raw(&format!("{}/ledger/{}/entry/{}", topic.path(), at.ledger, at.next)).map(Entry)
    }

    /// Acknowledges the first open entry, whichever entry that is when the request arrives.
    pub(super) fn skip_one(&self, topic: &TopicName, subscription: &str) -> Result<(), Problem> {
        self.rest.change("POST", &format!("{}/skip/1", topic.subscription_path(subscription)), None)
    }

    /// Moves a cursor to a boundary.
    pub(super) fn reset(&self, topic: &TopicName, subscription: &str, to: Boundary) -> Result<(), Problem> {
        let path = format!("{}/resetcursor", topic.subscription_path(subscription));
        self.rest.change("POST", &path, Some(&json!({ "ledgerId": to.ledger, "entryId": to.next })))
    }

    /// Creates a subscription at a boundary, with the replication and the properties in `facts`.
    pub(super) fn create(
        &self,
        topic: &TopicName,
        subscription: &str,
        at: Boundary,
        facts: &ReaderFacts,
    ) -> Result<(), Problem> {
        let path = format!("{}?replicated={}", topic.subscription_path(subscription), facts.is_replicated);
        let mut body = json!({ "ledgerId": at.ledger, "entryId": at.next });
        if let Some(properties) = &facts.properties
            && !properties.is_empty()
        {
            body["properties"] = json!(properties);
        }
        self.rest.change("PUT", &path, Some(&body))
    }

    /// Deletes a subscription, and returns whether it existed. Pulsar refuses while the subscription has
    /// consumers.
    pub(super) fn delete(&self, topic: &TopicName, subscription: &str) -> Result<bool, Problem> {
        let result = self.rest.change("DELETE", &topic.subscription_path(subscription), None);
        Ok(none_if_not_found(result)?.is_some())
    }
}

/// Turns the problem that something does not exist into `None`.
pub(super) fn none_if_not_found<T>(result: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match result {
        Err(problem) if problem.cause == Cause::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Adds to a refusal the advice to extend the address by `path`, because a longer address needs fewer rights.
fn suggest_longer_address(problem: Problem, path: &str) -> Problem {
    match problem.cause {
        Cause::Denied => Problem::denied(format!("{problem}, or add {path} to the address")),
        _ => problem,
    }
}
