//! Where the readable records of a log end.

use std::collections::BTreeMap;

use milepost_client::offsets::Bounds;
use milepost_client::{Cluster, Isolation, TopicPartition, start};
use milepost_kafka_admin::few;
use milepost_model::Offset;

use crate::failure::Failure;

/// The offsets at which a command stops reading.
pub(super) struct Ends {
    pub(super) offsets: BTreeMap<TopicPartition, Offset>,
    /// Says where an open transaction hides records that the command would otherwise read.
    pub(super) cut_short: Option<String>,
}

/// Finds the present ends of the partitions, or their offsets in `until` if those come first.
pub(super) fn find(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    until: &BTreeMap<TopicPartition, Offset>,
    isolation: Isolation,
) -> Result<Ends, Failure> {
    let logs = start::bounds(cluster, &Vec::from_iter(partitions))?;
    Ok(in_logs(&logs, until, isolation))
}

/// Like [`find`], in logs with known bounds.
pub(super) fn in_logs(
    logs: &BTreeMap<TopicPartition, Bounds>,
    until: &BTreeMap<TopicPartition, Offset>,
    isolation: Isolation,
) -> Ends {
    let mut offsets = BTreeMap::new();
    let mut open = Vec::new();
    for (partition, bounds) in logs {
        let mut end = until.get(partition).map_or(bounds.end.offset, |until| bounds.end.offset.min(*until));
        if isolation == Isolation::ReadCommitted
            && let Some(stable_end) = bounds.stable_end
            && stable_end < end
        {
            open.push(format!("{partition} at offset {stable_end}"));
            end = stable_end;
        }
        offsets.insert(partition.clone(), end);
    }

    let mut cut_short = None;
    if !open.is_empty() {
        cut_short = Some(format!(
            "an open transaction ends the output in {}; run the command again when it has ended, \
             or add --isolation read-uncommitted",
            few(open.iter().map(String::as_str))
        ));
    }
    Ends { offsets, cut_short }
}
