//! 1,000 members join a new group at the same time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milepost_measure::{Metric, Sample};

use crate::client::Client;
use crate::cluster;
use crate::compare::members::classic::Classic;
use crate::compare::members::consumer::Consumer;
use crate::compare::members::{Member, Members, Phase, REBALANCING_GROUP};
use crate::compare::sample::refuse_errors;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Measure, Prepared, Rounds, Scale, Workload};
use crate::error::BenchError;
use crate::load::Load;

const MEMBERS: u32 = 1000;
/// How long a rebalance may take.
const LIMIT: Duration = Duration::from_secs(300);

pub(super) const CLASSIC: Workload = Workload {
    name: "rebalance-classic",
    description: "1,000 members join a new group in the classic protocol, each over a connection of its own, and answer at once. \
                  The time ends when all of them have their assignment in one generation.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, scale| {
        prepare(server, scale, |group, topic, _| Classic::new(Arc::clone(group), Arc::clone(topic)))
    },
};

pub(super) const CONSUMER: Workload = Workload {
    name: "rebalance-consumer",
    description: "The same in the consumer protocol (KIP-848).",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, scale| {
        prepare(server, scale, |group, topic, index| {
            Consumer::new(Arc::clone(group), Arc::clone(topic), format!("{group}-{index}"))
        })
    },
};

/// Creates the member with this number.
type NewMember<M> = fn(&Arc<str>, &Arc<str>, u32) -> M;

struct Rebalancing<M> {
    members: u32,
    topic: Arc<str>,
    new_member: NewMember<M>,
    /// The number of groups so far.
    groups: u32,
}

fn prepare<M: Member + 'static>(server: &Server, scale: Scale, new_member: NewMember<M>) -> Prepared {
    let members = scale.apply(MEMBERS);
    let topic: Arc<str> = format!("bench-{members}").into();
    cluster::create_topic(&mut Client::connect(server.address())?, &topic, members)?;
    Ok(Box::new(Rebalancing { members, topic, new_member, groups: 0 }))
}

impl<M: Member> Measure for Rebalancing<M> {
    fn measure(&mut self, server: &mut Server, _: Duration) -> Result<Sample, BenchError> {
        self.groups += 1;
        let group: Arc<str> = format!("{REBALANCING_GROUP}-{}", self.groups).into();
        cluster::coordinators(&mut Client::connect(server.address())?, &[group.to_string()])?;
        let members = (0..self.members).map(|index| (self.new_member)(&group, &self.topic, index)).collect();
        let count = self.members as usize;
        let addresses = vec![server.address().to_owned(); count];
        let mut load = Load::open(&addresses, 1, Members::new(members, count))?;
        let before = server.cpu_time()?;
        let measured = load.finish(LIMIT)?;
        let cpu = server.cpu_time()?.saturating_sub(before);
        refuse_errors(&measured.tally)?;
        let figures = BTreeMap::from([
            (Metric::TimeMs, measured.time.as_secs_f64() * 1000.0),
            (Metric::ServerCpuMs, cpu.as_secs_f64() * 1000.0),
            (Metric::GeneratorCpuMs, measured.shares.busy * measured.time.as_secs_f64() * 1000.0),
            (Metric::MemoryMb, server.memory_bytes()? as f64 / 1e6),
        ]);
        // Members that stay would expire while something else is measured.
        load.traffic().enter(Phase::Leaving);
        refuse_errors(&load.finish(LIMIT)?.tally)?;
        Ok(Sample { figures, generator_was_limit: measured.shares.is_limit() })
    }
}
