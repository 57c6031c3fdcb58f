//! The memory that committed offsets need.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_measure::{Metric, Sample};

use crate::commits::Shape;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::commits::commit;
use crate::compare::workloads::{Measure, Rounds, Workload};
use crate::error::BenchError;

const GROUPS: u32 = 20_000;
const PARTITIONS: u32 = 50;
const CONNECTIONS: u32 = 64;

pub(super) const WORKLOAD: Workload = Workload {
    name: "memory",
    description: "20,000 groups commit 50 partitions each: a million offsets. The memory per offset is what the server uses more than \
                  before, once it is idle.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Once,
    settings: &[],
    prepare: |_, scale| Ok(Box::new(Filling { groups: scale.apply(GROUPS).max(CONNECTIONS) })),
};

struct Filling {
    groups: u32,
}

impl Measure for Filling {
    fn measure(&mut self, server: &mut Server, _: Duration) -> Result<Sample, BenchError> {
        // The topic and the internal topics are not part of the comparison.
        commit(server, Shape { group_prefix: "first".to_owned(), ..Shape::new(1, 1, PARTITIONS) }, 1)?;
        let before = server.memory_bytes()?;
        commit(server, Shape::new(CONNECTIONS, self.groups, PARTITIONS), u64::from(self.groups))?;
        server.wait_until_idle()?;
        let after = server.memory_bytes()?;
        let offsets = f64::from(self.groups) * f64::from(PARTITIONS);
        let figures = BTreeMap::from([
            (Metric::BytesPerOffset, after.saturating_sub(before) as f64 / offsets),
            (Metric::MemoryMb, after as f64 / 1e6),
        ]);
        Ok(Sample { figures, generator_was_limit: false })
    }
}
