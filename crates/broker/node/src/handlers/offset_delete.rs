//! OffsetDelete (47), version 0: deletes the committed offsets of partitions.

use std::rc::Rc;

use milepost_groups::{GroupError, OffsetDelete, PartitionToDelete, Reply, Request};
use milepost_model::PartitionIndex;
use milepost_wire::ErrorCode;
use milepost_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use super::{Context, Handled};
use crate::errors;
use crate::node::Node;
use crate::request::RequestKey;
use crate::schedule::coordinators::GroupResult;

/// What the response repeats: topics and partitions, each with its code if it was refused here.
#[derive(Debug)]
struct Asked(Rc<Vec<AskedTopic>>);

#[derive(Debug)]
struct AskedTopic {
    name: String,
    partitions: Vec<(i32, Option<ErrorCode>)>,
}

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &OffsetDeleteRequest<'_>) -> Handled {
    let access = node.access(context.key);
    let group = match access.group(request.group_id) {
        Ok(group) => group,
        Err(code) => {
            refuse(node, context.key, code);
            return Ok(());
        }
    };
    let topics: Vec<AskedTopic> = request
        .topics
        .iter()
        .map(|topic| {
            let found = access.topic(topic.name).and_then(|permit| node.metadata().topic(permit));
            let refused =
                |index| found.as_ref().map_err(|code| *code).and_then(|found| found.partition(index)).err();
            let partitions =
                topic.partitions.iter().map(|p| (p.partition_index, refused(p.partition_index))).collect();
            AskedTopic { name: topic.name.to_owned(), partitions }
        })
        .collect();
    let topics = Rc::new(topics);
    let partitions: Vec<PartitionToDelete<'_>> = topics
        .iter()
        .flat_map(|topic| {
            let exist = topic.partitions.iter().filter(|(_, refused)| refused.is_none());
            exist
                .map(|(index, _)| PartitionToDelete { topic: &topic.name, partition: PartitionIndex(*index) })
        })
        .collect();
    if partitions.is_empty() {
        // As in Kafka, the coordinator is not asked about nothing.
        drop(partitions);
        respond(node, context.key, &Asked(topics), Vec::new());
        return Ok(());
    }
    let asked = Asked(Rc::clone(&topics));
    let delete = group.ask(|group_id| Request::OffsetDelete(OffsetDelete { group_id, partitions }));
    node.ask(context.now, context.key, delete, move |node, key, result| finish(node, key, &asked, result));
    Ok(())
}

fn finish(node: &mut Node, key: &RequestKey, asked: &Asked, result: GroupResult) {
    let results = match result {
        Ok(Reply::OffsetDelete(Ok(results))) => results,
        Ok(Reply::OffsetDelete(Err(error))) => return refuse(node, key, errors::group_error_code(error)),
        Ok(other) => panic!("a coordinator answered OffsetDelete with {other:?}"),
        Err(refusal) => return refuse(node, key, errors::runtime_error_code(refusal)),
    };
    respond(node, key, asked, results);
}

fn respond(node: &mut Node, key: &RequestKey, asked: &Asked, results: Vec<Result<(), GroupError>>) {
    let mut results = results.into_iter();
    let mut partition = |(partition_index, refused): &(i32, Option<ErrorCode>)| {
        let error_code = refused.unwrap_or_else(|| {
            let result = results.next().expect("one result for each partition asked");
            result.err().map_or(ErrorCode::None, errors::group_error_code)
        });
        OffsetDeleteResponsePartition { partition_index: *partition_index, error_code }
    };
    let topics = asked
        .0
        .iter()
        .map(|topic| OffsetDeleteResponseTopic {
            name: &topic.name,
            partitions: topic.partitions.iter().map(&mut partition).collect(),
        })
        .collect();
    node.respond(key, &OffsetDeleteResponse { topics, ..OffsetDeleteResponse::default() });
}

fn refuse(node: &mut Node, key: &RequestKey, error_code: ErrorCode) {
    node.respond(key, &OffsetDeleteResponse { error_code, ..OffsetDeleteResponse::default() });
}
