//! The offsets of Kafka Connect's source connectors. A connector is a reader, and each of its source partitions is a lane.
//!
//! Only a connector knows what its offsets mean, so they are opaque JSON; `debezium` and `slots` know those of Debezium.

mod connectors;
mod debezium;
mod plan;
pub(crate) mod related;
mod requests;
mod rules;
pub(crate) mod slots;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::BTreeSet;

use milepost_positions::{Adapter, Address, Cause, Effort, Listing, Native, Plan, Problem, Reader, Target};

use connectors::{ClusterFacts, Connector, Facts, Offsets};
use requests::Worker;
use topic::Topic;

use crate::{Context, Moves, Opened, System, rest};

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
    debezium::database(address)?;
    let (worker, topic) = (Worker::new(address, context)?, Topic::new(address, context));
    Ok(Box::new(Connect { address: address.clone(), context: context.clone(), worker, topic }))
}

struct Connect {
    address: Address,
    context: Context,
    worker: Worker,
    topic: Topic,
}

impl Connect {
    fn reader(&self, name: &str, connector: &Connector) -> Result<Reader, Problem> {
        Ok(connectors::reader(&self.address, name, connector, &self.worker.offsets(name)?))
    }

    /// Refuses a plan for Debezium that its slot cannot serve.
    fn limit_to_slot(&self, plan: &mut Plan, facts: &Facts, is_saved: bool) -> Result<(), Problem> {
        let Some(source) = facts.slot() else { return Ok(()) };
        if plan.is_noop() {
            return Ok(());
        }
        match debezium::look_at_slot(&self.address, &self.context, source)? {
            Some(slot) => debezium::limit(plan, Some(&slot), is_saved),
            None => related::limit(plan, &self.context, &self.address, source, is_saved),
        }
    }

    fn read_one(&mut self, name: &str) -> Result<Listing, Problem> {
        let reader = match self.worker.connector(name)? {
            Some(connector) if connector.is_sink() => {
                return Err(Problem::other(format!(
                    "{name} is a sink connector; its offsets are those of a Kafka group, by default connect-{name}"
                )));
            }
            Some(connector) => self.reader(name, &connector)?,
            None => {
                let absent = format!("there is no connector {name}");
                let was_read = self.topic.was_read();
                let stored = self.topic.read(&self.worker).map_err(|problem| Problem {
                    // An orphan of an earlier look has not gone.
                    cause: if was_read { problem.cause } else { Cause::NotFound },
                    message: format!("{absent}, and it is unknown whether it left offsets: {problem}"),
                })?;
                let offsets = stored.get(name).ok_or_else(|| Problem::not_found(absent))?;
                connectors::orphan(&self.address, name, offsets)
            }
        };
        Ok(Listing::new(SYSTEM.name, &self.address, vec![reader]))
    }

    fn read_all(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let connectors = self.worker.connectors()?;
        let mut listing = Listing::new(SYSTEM.name, &self.address, Vec::new());
        for (name, connector) in connectors.iter().filter(|(_, connector)| !connector.is_sink()) {
            match self.reader(name, connector) {
                Ok(reader) => listing.readers.push(reader),
                // It was deleted since the list.
                Err(problem) if problem.cause == Cause::NotFound => {}
                // Each further one would take as long.
                Err(problem) if problem.cause == Cause::Unreachable => {
                    listing.missing.push(problem.about(format!("{name} and the connectors after it")));
                    return Ok(listing);
                }
                Err(problem) => listing.missing.push(problem.about(name)),
            }
        }
        let was_read = self.topic.was_read();
        match self.add_orphans(&mut listing, &connectors.keys().map(String::as_str).collect(), effort) {
            Ok(()) => {}
            // Earlier looks may have had orphans, and these have not gone.
            Err(problem) if was_read => listing.missing.push(problem),
            Err(problem) => listing.unseen.push(problem.about("offsets of deleted connectors are unknown")),
        }
        let sinks = connectors.into_iter().filter(|(_, connector)| connector.is_sink());
        let failures_of_sinks = sinks.map(|(name, sink)| (name, sink.failures())).collect();
        listing.native = Native::from_facts(&ClusterFacts { topic: listing.native.get(), failures_of_sinks });
        Ok(listing)
    }

    fn add_orphans(
        &mut self,
        listing: &mut Listing,
        names: &BTreeSet<&str>,
        effort: Effort,
    ) -> Result<(), Problem> {
        if !self.topic.is_wanted()? {
            return Ok(());
        }
        let stored = self.topic.read(&self.worker)?;
        let with_offsets: Vec<&Reader> =
            listing.readers.iter().filter(|reader| !reader.lanes.is_empty()).collect();
        let is_foreign = !with_offsets.is_empty()
            && !with_offsets.iter().any(|one| stored.contains_key(one.address.name()));
        if is_foreign && self.address.option("topic").is_none() {
            return Err(Problem::other(format!(
                "the topic {} has the offsets of none of these connectors; name the workers' offset.storage.topic with ?topic=",
                topic::DEFAULT_NAME
            )));
        }
        let orphans = stored.iter().filter(|(name, _)| !names.contains(name.as_str()));
        listing
            .readers
            .extend(orphans.map(|(name, offsets)| connectors::orphan(&self.address, name, offsets)));
        if effort > Effort::Routine {
            let (facts, refused) = self.topic.facts();
            listing.native = Native::from_facts(&facts);
            listing.unseen.extend(refused);
        }
        Ok(())
    }
}

impl Adapter for Connect {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        match self.address.part(0).map(str::to_owned) {
            Some(name) => self.read_one(&name),
            None => self.read_all(effort),
        }
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let facts = match plan::movable(reader) {
            Ok(facts) => facts,
            Err(problem) => return plan::already_restored(reader, target)?.ok_or(problem),
        };
        // The reader has only the chosen lanes.
        let stored: Offsets = self.worker.offsets(reader.address.name())?;
        let mut plan = plan::plan(reader, &facts, &stored, target)?;
        self.limit_to_slot(&mut plan, &facts, matches!(target, Target::Saved(_)))?;
        Ok(plan)
    }

    fn plan_deletion(&mut self, reader: &Reader) -> Result<Plan, Problem> {
        let facts = plan::movable(reader)?;
        let mut plan = plan::deletion(reader, &facts);
        // Deleting the offset is the remedy for a lost slot, so it must not need one.
        if facts.slot().is_some() {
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
