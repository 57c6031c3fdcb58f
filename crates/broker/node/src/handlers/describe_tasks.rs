//! DescribeTasks (32006), version 0: the background work of the server, for `milepost cluster status` and
//! `milepost doctor`.

use milepost_model::Room;
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_tasks::{DescribeTasksRequest, DescribeTasksResponse, DescribedTask};

use super::{Context, Handled};
use crate::node::Node;
use crate::owner::tasks::{Background, TaskStatus};

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DescribeTasksRequest) -> Handled {
    let permit = node.access(context.key).cluster();
    match permit.and_then(|permit| node.background(&permit).ok_or(ErrorCode::NotController)) {
        Ok(background) => node.respond(context.key, &describe(node, &background, request)),
        Err(error_code) => {
            node.respond(context.key, &DescribeTasksResponse { error_code, ..Default::default() });
        }
    }
    Ok(())
}

fn describe<'a>(
    node: &Node,
    background: &'a Background,
    request: &DescribeTasksRequest,
) -> DescribeTasksResponse<'a> {
    let memory = node.memory();
    let wanted = background.tasks.iter().filter(|task| task.is_stalled || !request.only_stalled);
    DescribeTasksResponse {
        tasks: wanted.map(describe_task).collect(),
        journal_bytes: on_wire(background.journal_bytes),
        journal_max_bytes: on_wire(background.journal_bytes_max),
        refuses_producers: background.refuses_producers,
        checkpoint_bytes: on_wire(background.checkpoint_bytes),
        reserved: -1,
        is_memory_full: memory.room() != Room::Plenty,
        state_bytes: on_wire(memory.stored().total_bytes()),
        state_max_bytes: node.settings().memory.state_bytes.map_or(-1, on_wire),
        live_bytes: background.store_usage.map_or(-1, |usage| on_wire(usage.live_bytes)),
        stored_bytes: background.store_usage.map_or(-1, |usage| on_wire(usage.stored_bytes)),
        ..DescribeTasksResponse::default()
    }
}

fn describe_task(task: &TaskStatus) -> DescribedTask<'_> {
    DescribedTask {
        name: task.name,
        backlog: on_wire(task.backlog),
        waiting_ms: on_wire(task.waiting_ms),
        is_stalled: task.is_stalled,
        success_age_ms: task.success_age_ms.map_or(-1, on_wire),
        error_age_ms: task.last_error.as_ref().map_or(-1, |(_, age_ms)| on_wire(*age_ms)),
        last_error: task.last_error.as_ref().map(|(reason, _)| &**reason),
    }
}

fn on_wire(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
