//! The durable subscriptions of Apache Pulsar, through its admin interface. Each partition is a lane.

mod admin;
mod answers;
mod entry;
mod keepers;
mod ledgers;
mod limits;
mod look;
mod peek;
mod plan;
mod readers;
mod rules;
mod skip;
#[cfg(test)]
mod tests;
mod topic_name;

use std::collections::BTreeMap;

use milepost_model::Timestamp;
use milepost_positions::{
    Adapter, Address, Effort, Excerpt, Lane, LastCopy, Listing, Measure, Plan, Position, Problem, Reader,
    Step, Target, Unit, Window, keeper,
};
use serde::Deserialize as _;

use self::admin::{Admin, REQUESTS_AT_ONCE, none_if_not_found};
use self::ledgers::Boundary;
use self::limits::Limit;
use self::look::SettingsCache;
use self::readers::{ReaderFacts, Topic};
use self::topic_name::TopicName;
use crate::rest::{self, Rest};
use crate::{Context, Moves, Opened, System};

/// The last two schemes belong to the binary protocol. They are listed so that their error can say what to
/// use instead.
pub(crate) const SYSTEM: System = System {
    name: "pulsar",
    schemes: &["pulsar+http", "pulsar+https", "pulsar", "pulsar+ssl"],
    path: &["TENANT", "NAMESPACE", "TOPIC", "SUBSCRIPTION"],
    has_user: false,
    options: &rest::OPTIONS,
    settings: rest::SETTINGS,
    rules: rules::RULES,
    trouble: |_| None,
    moves: Moves::Reset(
        "`earliest`, `latest`, `-100`, `LEDGER:ENTRY`, `@-1h` for the messages of an hour ago, or `position@-1h` for where it was then",
    ),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    let is_encrypted = matches!(address.scheme.as_str(), "pulsar+https" | "pulsar+ssl");
    let (scheme, port) = if is_encrypted { ("pulsar+https", 8443) } else { ("pulsar+http", 8080) };
    if address.scheme != scheme {
        return Err(Problem::invalid(format!(
            "{}:// is Pulsar's binary protocol, which does not show cursors; use the admin port, usually {port}: {scheme}://HOST:{port}/{}",
            address.scheme,
            SYSTEM.path.join("/")
        )));
    }
    Ok(Box::new(Pulsar {
        admin: Admin {
            rest: Rest::new(address, context, port, "PULSAR")?,
            workers: context.workers(address, REQUESTS_AT_ONCE),
        },
        address: address.clone(),
        context: context.clone(),
        cache: SettingsCache::default(),
    }))
}

struct Pulsar {
    admin: Admin,
    address: Address,
    context: Context,
    cache: SettingsCache,
}

/// Returns the topic of the subscription that an address names.
fn subscribed_topic(address: &Address) -> Result<TopicName, Problem> {
    if SYSTEM.names_one_reader(address)
        && let Some(topic) = TopicName::from_address(address)
    {
        return Ok(topic);
    }
    Err(Problem::invalid(format!("name a subscription: {}", SYSTEM.address_form(&address.scheme))))
}

impl Pulsar {
    /// Reads the present state of the subscription's topic.
    fn read_topic(&mut self) -> Result<Topic, Problem> {
        let name = subscribed_topic(&self.address)?;
        let partitions = self.admin.partitions(&name)?;
        let mut topics = self.read_topics(vec![(name, partitions)], Effort::Routine)?;
        Ok(topics.remove(0))
    }

    /// Returns the first entry of this time or later in each of the chosen lanes that has entries.
    fn first_entries_since(
        &self,
        topic: &Topic,
        time: Timestamp,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, Boundary>, Problem> {
        // Pulsar cannot search a partition without entries.
        let searchable = topic
            .readable_partitions()
            .filter(|(lane, partition)| partition.ledgers.entry_count() > 0 && is_chosen(lane));
        let firsts = self.admin.workers.try_map(searchable, |(lane, _)| {
            let first = self.admin.first_entry_since(&topic.name.sibling(lane), time);
            first.map(|first| (lane.to_owned(), first))
        })?;
        Ok(firsts.into_iter().collect())
    }

    /// Checks the entries that a plan brings back against the topic's TTL and quotas, if those are known.
    fn check_limits(&self, plan: &mut Plan, target: &Target, topic: &Topic) -> Result<(), Problem> {
        let Ok(policies) = &topic.policies else { return Ok(()) };
        for limit in Limit::for_age(policies) {
            let age_ms = i64::try_from(limit.value.saturating_mul(1000)).unwrap_or(i64::MAX);
            let goes_back =
                |lane: &str| plan.changes().any(|step| step.lane == lane && plan::brings_entries_back(step));
            let first_younger =
                self.first_entries_since(topic, self.context.now().plus_ms(-age_ms), goes_back)?;
            limits::check_age(plan, target, topic, &limit, &first_younger)?;
        }
        match &policies.quota_bytes {
            Some(quota) => limits::check_size(plan, target, topic, quota),
            None => Ok(()),
        }
    }

    /// Refuses a step that ends within a chunked message. A consumer drops the chunks of an incomplete one.
    fn check_chunks(&self, step: &Step, topic: &Topic) -> Result<(), Problem> {
        let Some(to) = Boundary::from_position(&step.to) else { return Ok(()) };
        let ledgers = topic.ledgers(&step.lane)?;
        if !skip::is_entry(ledgers, to) {
            return Ok(());
        }
        let entry = none_if_not_found(self.admin.entry(&topic.name.sibling(&step.lane), to))?;
        let Some(before @ 1..) = entry.and_then(|entry| entry.chunk_index()) else { return Ok(()) };
        let advice = if before > ledgers.index(to) {
            "its first chunk is deleted, so name a LEDGER:ENTRY past its last".to_owned()
        } else {
            let distance = Measure::exact(before, Unit::Entries);
            format!("go to its first chunk, at least {distance} earlier, or past its last")
        };
        Err(Problem::other(format!(
            "the entry {to} of {} is within a chunked message, which the consumer would not get; {advice}",
            step.lane
        )))
    }

    /// Checks whether the topic's limit of subscriptions leaves room for the keeper of a plan, and adjusts
    /// the plan.
    fn apply_subscription_limit(&self, mut plan: Plan, topic: &Topic) -> Result<Plan, Problem> {
        if plan.keeper.is_some()
            && let Some(limit) = self.admin.subscriptions_max(&topic.name)?
        {
            keepers::apply_subscription_limit(&mut plan, topic, limit);
        }
        Ok(plan)
    }

    /// Fails if the user has interrupted the command. `next_lane` is the lane that would be written next.
    fn check_not_interrupted(&self, next_lane: &str) -> Result<(), Problem> {
        if self.context.stop.is_set() {
            return Err(Problem::other(format!("interrupted before {next_lane}")));
        }
        Ok(())
    }

    /// Creates a keeper at the position of one lane, if the lane has one.
    fn create_keeper(&self, topic: &TopicName, lane: &Lane, name: &str) -> Result<(), Problem> {
        let Some(at) = Boundary::from_position(&lane.position) else { return Ok(()) };
        self.check_not_interrupted(&lane.name)?;
        self.admin.create(&topic.sibling(&lane.name), name, at, &ReaderFacts::default())
    }

    /// Deletes a subscription in these partitions, and returns whether any partition had it.
    fn delete_subscription<'a>(
        &self,
        topic: &TopicName,
        lanes: impl Iterator<Item = &'a String>,
        name: &str,
    ) -> Result<bool, Problem> {
        let existed =
            self.admin.workers.change_each(lanes, |lane| self.admin.delete(&topic.sibling(lane), name))?;
        Ok(existed.contains(&true))
    }
}

impl Adapter for Pulsar {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        self.look(effort)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let topic = self.read_topic()?;

        let first_since = match target {
            Target::Since(time) => {
                self.first_entries_since(&topic, *time, |lane| reader.lane(lane).is_some())?
            }
            _ => BTreeMap::new(),
        };

        let mut plan = plan::plan(reader, target, &topic, &first_since, self.context.now())?;
        self.check_limits(&mut plan, target, &topic)?;
        self.admin.workers.try_map(plan.changes(), |step| self.check_chunks(step, &topic))?;
        self.apply_subscription_limit(plan, &topic)
    }

    fn peek(&mut self, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
        let topic = self.read_topic()?;
        peek::peek(&self.admin, reader, &topic, window, self.context.now())
    }

    fn plan_skip(&mut self, reader: &Reader, offset: Option<&str>) -> Result<Plan, Problem> {
        let topic = self.read_topic()?;
        skip::plan(&self.admin, reader, &topic, offset, self.context.now())
    }

    fn has_record(&mut self, lane: &str, offset: &str) -> Result<bool, Problem> {
        skip::has_entry(self.read_topic()?.ledgers(lane)?, offset)
    }

    fn keep(&mut self, reader: &Reader, _: &Plan, name: &str) -> Result<(), Problem> {
        let topic = subscribed_topic(&reader.address)?;
        let created =
            self.admin.workers.change_each(&reader.lanes, |lane| self.create_keeper(&topic, lane, name));
        let Err(mut problem) = created else { return Ok(()) };

        // A keeper in only some partitions would just hold storage, so it is deleted again. That includes the
        // partitions that failed, because a request without an answer may have worked.
        let lanes = reader.lanes.iter().map(|lane| &lane.name);
        if let Err(failure) = self.delete_subscription(&topic, lanes, name) {
            problem.message += &format!("; the keeper {name} may exist in some partitions: {failure}");
        }
        Err(problem)
    }

    fn apply(&mut self, reader: &Reader, target: &Target, plan: &Plan) -> Result<(), Problem> {
        let topic = subscribed_topic(&reader.address)?;
        let name = reader.address.name();

        if plan.skip.is_some() {
            // The request for a skip names no entry, so nothing may have moved while the entry was saved.
            let listing = self.look(Effort::Routine)?;
            skip::check_unchanged(plan, listing.reader(&reader.address))?;
            for step in plan.changes() {
                self.admin.skip_one(&topic.sibling(&step.lane), name)?;
            }
            return Ok(());
        }

        // A new cursor gets the properties and the replication of the subscription. For a deleted
        // subscription, the snapshot has them.
        let saved_facts = match target {
            Target::Saved(saved) => ReaderFacts::deserialize(&saved.native).ok(),
            _ => None,
        };
        let facts: ReaderFacts = reader.native.get().or(saved_facts).unwrap_or_default();

        let write = |step: &Step| {
            self.check_not_interrupted(&step.lane)?;
            let to = Boundary::from_position(&step.to)
                .ok_or_else(|| Problem::other(format!("the plan has no place for {}", step.lane)))?;
            let partition = topic.sibling(&step.lane);
            if step.from == Position::Never {
                self.admin.create(&partition, name, to, &facts)
            } else {
                self.admin.reset(&partition, name, to)
            }
        };
        self.admin.workers.change_each(plan.changes(), write).map(drop)
    }

    fn can_write_beside_others(&self, _: &Plan) -> bool {
        true
    }

    fn last_copy(&mut self) -> Result<Option<LastCopy>, Problem> {
        let topic = self.read_topic()?;
        keepers::last_copy(&topic, self.address.name())
    }

    fn release(&mut self) -> Result<(), Problem> {
        let topic = subscribed_topic(&self.address)?;
        let name = self.address.name();
        if keeper::creation_time(&self.address).is_none() {
            return Err(Problem::invalid(format!(
                "{name:?} is not a keeper, and milepost deletes no other subscription"
            )));
        }

        let partitions = self.admin.partitions(&topic)?;
        let existed = self.delete_subscription(&topic, partitions.iter(), name)?;
        if !existed {
            return Err(Problem::not_found(format!("{topic} has no subscription {name:?}")));
        }
        Ok(())
    }
}
