//! AlterReplicaLogDirs (34), versions 1–2. The broker has one folder, so a log can only stay there.

use std::collections::BTreeMap;

use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::{Context, Handled};
use crate::node::Node;

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &AlterReplicaLogDirsRequest<'_>,
) -> Handled {
    let own = node.access(context.key).cluster().map(|permit| node.partitions().device(&permit).path);
    // A partition that is named twice gets one result, about the last folder.
    let mut results: BTreeMap<&str, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let topic_results = results.entry(topic.name).or_default();
            for index in &topic.partitions {
                let moved = match &own {
                    Err(denied) => Err(*denied),
                    Ok(own) if dir.path == own => stay(node, context, topic.name, *index),
                    Ok(_) => Err(ErrorCode::LogDirNotFound),
                };
                topic_results.insert(*index, moved.err().unwrap_or(ErrorCode::None));
            }
        }
    }
    let partition =
        |(partition_index, error_code)| AlterReplicaLogDirPartitionResult { partition_index, error_code };
    let results = results.into_iter().map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name,
        partitions: partitions.into_iter().map(partition).collect(),
    });
    let response =
        AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() };
    node.respond(context.key, &response);
    Ok(())
}

/// Whether the folder has the log, so that it can stay.
fn stay(node: &Node, context: Context<'_>, name: &str, index: i32) -> Result<(), ErrorCode> {
    let topic = node.metadata().topic(node.access(context.key).topic(name)?)?;
    node.partitions().log(&topic.partition(index)?).map(drop)
}
