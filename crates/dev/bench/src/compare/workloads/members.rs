//! 10,000 members that do what consumers do between rebalances.

use std::rc::Rc;
use std::time::{Duration, Instant};

use milepost_measure::{Metric, Sample};

use crate::client::Client;
use crate::cluster;
use crate::compare::members::classic::Classic;
use crate::compare::members::{Members, Phase};
use crate::compare::sample::{measure_load, refuse_errors};
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Measure, Prepared, Rounds, Scale, Workload};
use crate::error::BenchError;
use crate::load::Load;

const MEMBERS: u32 = 10_000;
const CONNECTIONS: usize = 200;
/// Requests in flight on each connection: all of its members may have one.
const IN_FLIGHT: usize = 100;
const TOPIC: &str = "bench-members";
/// How long the members may take to join.
const JOINING_LIMIT: Duration = Duration::from_secs(300);

pub(super) const WORKLOAD: Workload = Workload {
    name: "members",
    description: "10,000 members of as many groups commit every 5 s and send a heartbeat every 3 s, over 200 connections. \
                  Latencies are those of commits, counted from when each was sent, or from 1 ms after it was due.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare,
};

fn prepare(server: &Server, scale: Scale) -> Prepared {
    let mut client = Client::connect(server.address())?;
    cluster::create_topic(&mut client, TOPIC, 1)?;
    let groups: Vec<String> =
        (0..scale.apply(MEMBERS)).map(|index| format!("bench-member-{index}")).collect();
    cluster::coordinators(&mut client, &groups)?;
    let topic: Rc<str> = TOPIC.into();
    let members = groups.iter().map(|group| Classic::new(group.as_str().into(), Rc::clone(&topic))).collect();
    let addresses = vec![server.address().to_owned(); CONNECTIONS];
    let mut load = Load::open(&addresses, IN_FLIGHT, Members::new(members, CONNECTIONS))?;
    refuse_errors(&load.finish(JOINING_LIMIT)?.tally)?;
    load.traffic().enter(Phase::Working);
    Ok(Box::new(Working(load)))
}

struct Working(Load<Members<Classic>>);

impl Measure for Working {
    fn measure(&mut self, server: &mut Server, time: Duration) -> Result<Sample, BenchError> {
        let (begin, before) = (Instant::now(), server.cpu_time()?);
        let mut sample = measure_load(server, &mut self.0, time, Metric::RequestsPerSecond)?;
        let cpu = server.cpu_time()?.saturating_sub(before);
        // Heartbeats are not counted, so there is no processor time per request.
        sample.figures.remove(&Metric::ServerCpuUsPerRequest);
        let percent = cpu.as_secs_f64() / begin.elapsed().as_secs_f64() * 100.0;
        sample.figures.insert(Metric::ServerCpuPercent, percent);
        Ok(sample)
    }
}
