//! Producers that write as fast as the server accepts it, with and without compression.

use milepost_batch::Codec;
use milepost_measure::Metric;

use crate::client::Client;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Prepared, Rounds, Running, Workload};
use crate::produce::{Producing, batch};

const IN_FLIGHT: usize = 5;

pub(super) const WORKLOAD: Workload = Workload {
    name: "produce",
    description: "A producer writes batches of 16 records of 1,000 bytes to one partition, 5 batches in flight. A request is a batch.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 1, Codec::None),
};

pub(super) const LZ4: Workload = Workload {
    name: "produce-lz4",
    description: "16 producers write batches of 16 records of 1,000 bytes, compressed with lz4, each to a partition of its own, 5 batches in flight. A request is a batch; bytes are compressed.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 16, Codec::Lz4),
};

pub(super) const ZSTD: Workload = Workload {
    name: "produce-zstd",
    description: "The same, compressed with zstd.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 16, Codec::Zstd),
};

fn prepare(server: &Server, producers: u32, codec: Codec) -> Prepared {
    let mut client = Client::connect(server.address())?;
    let (traffic, leaders) =
        Producing::prepare(&mut client, "bench-produce".to_owned(), producers, batch(16, 1000, codec))?;
    Running::boxed(server, &leaders, IN_FLIGHT, traffic, Metric::MegabytesPerSecond)
}
