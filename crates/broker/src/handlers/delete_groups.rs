//! DeleteGroups (42), versions 0–3. A coordinator deletes as many groups as one step may take, and is asked again for the others. A
//! very large group takes several steps.

use std::collections::{BTreeMap, BTreeSet};

use milepost_groups::{DeleteGroups, Reply, Request};
use milepost_model::{Now, PartitionIndex};
use milepost_wire::ErrorCode;
use milepost_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use super::{Context, Handled};
use crate::access::{GroupPermit, permit_each};
use crate::errors;
use crate::node::{GroupResults, Node, RequestKey};

/// What the response repeats.
#[derive(Debug, Default)]
struct Asked {
    /// The groups of each shard, in the order in which the shards are asked.
    shards: Vec<Vec<String>>,
    /// The results so far.
    results: Vec<(String, ErrorCode)>,
}

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DeleteGroupsRequest<'_>) -> Handled {
    let mut seen = BTreeSet::new();
    let names = request.groups_names.iter().copied().filter(|group_id| seen.insert(*group_id));
    ask(node, context.now, context.key, Asked::default(), names);
    Ok(())
}

/// Asks the coordinators of these groups to delete them.
fn ask<'k>(
    node: &mut Node,
    now: Now,
    key: &'k RequestKey,
    mut asked: Asked,
    names: impl Iterator<Item = &'k str>,
) {
    let access = node.access(key);
    let (groups, denied) = permit_each(names, |group| access.group(group));
    asked.results.extend(denied);
    let mut shards: BTreeMap<PartitionIndex, Vec<GroupPermit<'_>>> = BTreeMap::new();
    for group in groups {
        shards.entry(node.shard_of(group.id())).or_default().push(group);
    }
    let owned = |groups: &Vec<GroupPermit<'_>>| groups.iter().map(|group| group.id().to_owned()).collect();
    asked.shards = shards.values().map(owned).collect();
    let delete = |group_ids| Request::DeleteGroups(DeleteGroups { group_ids });
    let parts = shards.into_values().map(|groups| GroupPermit::ask_together(groups, delete)).collect();
    node.ask_all(now, key, parts, move |node, now, key, results| finish(node, now, key, asked, results));
}

fn finish(node: &mut Node, now: Now, key: &RequestKey, mut asked: Asked, answers: GroupResults) {
    let mut left = Vec::new();
    for (mut groups, answered) in std::mem::take(&mut asked.shards).into_iter().zip(answers) {
        let codes: Vec<ErrorCode> = match answered {
            Ok(Reply::DeleteGroups(results)) => results
                .into_iter()
                .map(|result| result.err().map_or(ErrorCode::None, errors::of_group))
                .collect(),
            Ok(other) => panic!("a coordinator answered DeleteGroups with {other:?}"),
            Err(refusal) => vec![errors::of_runtime(refusal); groups.len()],
        };
        left.extend(groups.split_off(codes.len()));
        asked.results.extend(groups.into_iter().zip(codes));
    }
    if !left.is_empty() {
        return ask(node, now, key, asked, left.iter().map(String::as_str));
    }
    let results = asked.results.iter().map(|(group_id, error_code)| DeletableGroupResult {
        group_id,
        error_code: *error_code,
        error_message: None,
    });
    let response = DeleteGroupsResponse { results: results.collect(), ..DeleteGroupsResponse::default() };
    node.respond(key, &response);
}
