//! Commits over many connections, and of many partitions at a time.

use std::time::Duration;

use milepost_measure::Metric;

use crate::client::Client;
use crate::commits::{Committing, Shape};
use crate::compare::sample::refuse_errors;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Prepared, Rounds, Running, Workload};
use crate::error::BenchError;
use crate::limited::Limited;
use crate::load::Load;

pub(super) const ONE_CONNECTION: Workload = Workload {
    name: "commits-1",
    description: "One connection commits one partition at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 1, 1),
};

pub(super) const MANY_CONNECTIONS: Workload = Workload {
    name: "commits-64",
    description: "64 connections commit one partition at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 64, 1),
};

pub(super) const ENCRYPTED: Workload = Workload {
    name: "commits-64-tls",
    description: "64 connections with TLS commit one partition at a time.",
    protocol: Protocol::Tls,
    ..MANY_CONNECTIONS
};

pub(super) const MOST_CONNECTIONS: Workload = Workload {
    name: "commits-200",
    description: "200 connections commit one partition at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 200, 1),
};

pub(super) const MANY_PARTITIONS: Workload = Workload {
    name: "commits-50-partitions",
    description: "64 connections commit 50 partitions at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 64, 50),
};

pub(super) const MOST_PARTITIONS: Workload = Workload {
    name: "commits-1000-partitions",
    description: "64 connections commit 1,000 partitions at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 64, 1000),
};

fn prepare(server: &Server, connections: u32, partitions: u32) -> Prepared {
    let traffic = Committing::prepare(
        &mut Client::connect(server.address())?,
        Shape::new(connections, connections, partitions),
    )?;
    Running::boxed(server, &traffic.addresses(), 1, traffic, Metric::RequestsPerSecond)
}

/// How long commits may take that prepare another workload.
const PREPARATION_LIMIT: Duration = Duration::from_secs(900);

/// Sends this number of commits, the groups in turn.
pub(crate) fn commit(server: &Server, shape: Shape, commits: u64) -> Result<(), BenchError> {
    let traffic = Committing::prepare(&mut Client::connect(server.address())?, shape)?;
    let addresses = traffic.addresses();
    let mut load = Load::open(&addresses, 1, Limited::new(traffic, commits, addresses.len()))?;
    refuse_errors(&load.finish(PREPARATION_LIMIT)?.tally)
}
