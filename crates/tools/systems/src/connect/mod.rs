//! The offsets of Kafka Connect's source connectors. A connector is a reader, and each of its source
//! partitions is a lane.
//!
//! Only a connector knows what its offsets mean, so they are opaque JSON; `debezium` and `slots` know those
//! of Debezium.

mod connectors;
mod debezium;
mod offsets;
mod plan;
pub(crate) mod related;
mod requests;
mod rules;
mod servers;
pub(crate) mod slots;
mod tables;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::{BTreeMap, BTreeSet};

use milepost_positions::{Adapter, Address, Cause, Effort, Listing, Native, Plan, Problem, Reader, Target};
use serde::{Deserialize, Serialize};

use connectors::{Facts, Failure};
use offsets::Offsets;
use requests::Worker;
use topic::{Topic, TopicFacts};

use crate::{Context, Moves, Opened, System, rest};

/// For each request for offsets, a worker reads its offsets topic to the end, and may start a consumer.
const CONNECTORS_AT_ONCE: usize = 16;

pub(crate) const SYSTEM: System = System {
    name: "connect",
    schemes: &["connect+http", "connect+https"],
    path: &["CONNECTOR"],
    has_user: true,
    options: &{
        let [ca, cert, key, redirects] = rest::OPTIONS;
        [ca, cert, key, redirects, "bootstrap", "topic", debezium::DATABASE_OPTION]
    },
    settings: rest::SETTINGS,
    rules: rules::ALL,
    trouble: connectors::trouble,
    moves: Moves::Stored("`snapshot:NAME`, or `position@-1h` for where it was an hour ago"),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    // An invalid option for the database fails here, and not only in a plan.
    debezium::named_database(address)?;

    let worker = Worker::new(address, context)?;
    let topic = Topic::new(address, context);
    Ok(Box::new(Connect { address: address.clone(), context: context.clone(), worker, topic }))
}

/// The native fields of a listing.
#[derive(Debug, Serialize, Deserialize)]
struct ClusterFacts {
    #[serde(flatten)]
    topic: Option<TopicFacts>,
    /// The failures of sink connectors, by their names. Sinks are no readers, because Kafka's groups have
    /// their offsets.
    failures_of_sinks: BTreeMap<String, Vec<Failure>>,
}

struct Connect {
    address: Address,
    context: Context,
    worker: Worker,
    topic: Topic,
}

impl Connect {
    /// Refuses a plan for Debezium that its slot cannot serve.
    fn limit_to_slot(&self, plan: &mut Plan, facts: &Facts, is_saved: bool) -> Result<(), Problem> {
        let Some(source) = facts.postgres_source() else { return Ok(()) };
        if plan.is_noop() {
            return Ok(());
        }

        // The database in the address's own option comes first. Without it, another address of the command
        // may show the slot.
        match debezium::look_at_slot(&self.address, &self.context, source)? {
            Some(slot) => debezium::limit(plan, Some(&slot), is_saved),
            None => related::limit(plan, &self.context, &self.address, source, is_saved),
        }
    }

    /// Reads the connector of this name, or the offsets that it has left if it is deleted.
    fn read_connector(&mut self, name: &str) -> Result<Listing, Problem> {
        let reader = match self.worker.connector(name)? {
            Some(connector) if connector.is_sink() => {
                return Err(Problem::other(format!(
                    "{name} is a sink connector; its offsets are those of a Kafka group, by default connect-{name}"
                )));
            }
            Some(connector) => {
                connectors::reader(&self.address, name, &connector, &self.worker.offsets(name)?)
            }
            None => self.read_orphan(name)?,
        };
        Ok(Listing::new(SYSTEM.name, &self.address, vec![reader]))
    }

    /// Reads the offsets of a connector that does not exist from the offsets topic.
    fn read_orphan(&mut self, name: &str) -> Result<Reader, Problem> {
        let absent = format!("there is no connector {name}");
        let was_read = self.topic.was_read();
        let stored = self.topic.read(&self.worker).map_err(|problem| Problem {
            // If an earlier look could read the topic, it may have shown this orphan. `NotFound` would then
            // report that it is gone.
            cause: if was_read { problem.cause } else { Cause::NotFound },
            message: format!("{absent}, and it is unknown whether it left offsets: {problem}"),
        })?;

        let offsets = stored.get(name).ok_or_else(|| Problem::not_found(absent))?;
        Ok(connectors::orphan(&self.address, name, offsets))
    }

    /// Reads all source connectors, the offsets of deleted ones, and the failures of the sinks.
    fn read_cluster(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let connectors = self.worker.connectors()?;
        let mut listing = Listing::new(SYSTEM.name, &self.address, Vec::new());
        let sources: Vec<_> = connectors.iter().filter(|(_, connector)| !connector.is_sink()).collect();
        let workers = self.context.workers(&self.address, CONNECTORS_AT_ONCE);
        let all_offsets = workers.ask_each(&sources, 1, |(name, _)| self.worker.offsets(name));
        for ((name, connector), offsets) in sources.into_iter().zip(all_offsets) {
            match offsets {
                Ok(offsets) => {
                    listing.readers.push(connectors::reader(&self.address, name, connector, &offsets));
                }
                // The connector was deleted after it was listed.
                Err(problem) if problem.cause == Cause::NotFound => {}
                // The look ends here, because each further connector would cost a timeout too.
                Err(problem) if problem.cause == Cause::Unreachable => {
                    listing.missing.push(problem.about(format!("{name} and the connectors after it")));
                    return Ok(listing);
                }
                Err(problem) => listing.missing.push(problem.about(name)),
            }
        }

        let was_read = self.topic.was_read();
        let names = connectors.keys().map(String::as_str).collect();
        if let Err(problem) = self.add_orphans(&mut listing, &names, effort) {
            if was_read {
                // Earlier looks may have had orphans. A listing with something missing does not claim that
                // they are gone.
                listing.missing.push(problem);
            } else {
                listing.unseen.push(problem.about("offsets of deleted connectors are unknown"));
            }
        }

        let sinks = connectors.into_iter().filter(|(_, connector)| connector.is_sink());
        let failures_of_sinks = sinks.map(|(name, sink)| (name, sink.failures())).collect();
        // `add_orphans` may have put the facts of the topic there.
        let topic = listing.native.get();
        listing.native = Native::from_facts(&ClusterFacts { topic, failures_of_sinks });
        Ok(listing)
    }

    /// Adds a reader for each name in the offsets topic that is not among the `existing` connectors.
    /// A look that is more than routine also gets the facts of the topic.
    fn add_orphans(
        &mut self,
        listing: &mut Listing,
        existing: &BTreeSet<&str>,
        effort: Effort,
    ) -> Result<(), Problem> {
        if !self.topic.is_wanted()? {
            return Ok(());
        }
        let stored = self.topic.read(&self.worker)?;

        // The default name is a guess. A topic that knows none of the connectors with offsets belongs to
        // another Connect cluster.
        let with_offsets: Vec<&Reader> =
            listing.readers.iter().filter(|reader| !reader.lanes.is_empty()).collect();
        let knows_any = with_offsets.iter().any(|reader| stored.contains_key(reader.address.name()));
        if !with_offsets.is_empty() && !knows_any && self.address.option("topic").is_none() {
            return Err(Problem::other(format!(
                "the topic {} has the offsets of none of these connectors; name the workers' offset.storage.topic with ?topic=",
                topic::DEFAULT_NAME
            )));
        }

        for (name, offsets) in stored {
            if !existing.contains(name.as_str()) {
                listing.readers.push(connectors::orphan(&self.address, name, offsets));
            }
        }

        if effort > Effort::Routine {
            let (facts, refusal) = self.topic.facts();
            listing.native = Native::from_facts(&facts);
            listing.unseen.extend(refusal);
        }
        Ok(())
    }
}

impl Adapter for Connect {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        match self.address.part(0).map(str::to_owned) {
            Some(name) => self.read_connector(&name),
            None => self.read_cluster(effort),
        }
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let facts = match plan::movable(reader) {
            Ok(facts) => facts,
            // A snapshot may have an orphan. Its restore must not fail as long as the orphan's offsets are
            // unchanged.
            Err(problem) => return plan::already_restored(reader, target)?.ok_or(problem),
        };

        // The reader has only the lanes that the user chose, and the plan's checks need all.
        let stored: Offsets = self.worker.offsets(reader.address.name())?;
        let mut plan = plan::plan(reader, &facts, &stored, target)?;
        self.limit_to_slot(&mut plan, &facts, matches!(target, Target::Saved(_)))?;
        Ok(plan)
    }

    fn plan_deletion(&mut self, reader: &Reader) -> Result<Plan, Problem> {
        let facts = plan::movable(reader)?;
        let mut plan = plan::deletion(reader, &facts);
        // Deleting the offset is the remedy for a lost slot, so it must not need one.
        if facts.postgres_source().is_some() {
            debezium::limit(&mut plan, None, false)?;
        }
        Ok(plan)
    }

    fn plan_copy(&mut self, reader: &Reader, source: &Reader) -> Result<Plan, Problem> {
        let facts = plan::movable(reader)?;
        let mut plan = plan::copy(reader, &facts, source)?;
        self.limit_to_slot(&mut plan, &facts, false)?;
        Ok(plan)
    }

    fn apply(&mut self, reader: &Reader, _: &Target, plan: &Plan) -> Result<(), Problem> {
        self.worker.write(reader.address.name(), &plan::request(plan)?)
    }
}
