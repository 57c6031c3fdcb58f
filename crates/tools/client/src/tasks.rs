//! The background work of a milepost server.

use milepost_wire::ApiKey;
use milepost_wire::messages::describe_tasks::{DescribeTasksRequest, DescribeTasksResponse, DescribedTask};

use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::sentinel::non_negative;

/// The background work of the server that owns the journal. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Background {
    /// The tasks that were asked for.
    pub tasks: Vec<Task>,
    /// The journal that no checkpoint covers.
    pub journal_bytes: i64,
    /// Above this size of the journal, producers slow down.
    pub journal_max_bytes: i64,
    /// Whether the server refuses records because its checkpoints are behind.
    pub refuses_producers: bool,
    /// The size of the last checkpoint.
    pub checkpoint_bytes: i64,
    /// Whether the server refuses new groups, offsets, topics and producers.
    pub is_memory_full: bool,
    /// The memory of what clients have stored.
    pub state_bytes: i64,
    /// Its limit, if the server has a memory ceiling.
    pub state_max_bytes: Option<i64>,
    /// The segment files in the store of a cluster, if the server tells their size.
    pub live_bytes: Option<i64>,
    /// The objects that hold these files.
    pub stored_bytes: Option<i64>,
}

/// A background task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// Its name.
    pub name: String,
    /// How much work waits, in the unit of the task.
    pub backlog: i64,
    /// How long that work has waited without progress.
    pub waiting_ms: i64,
    /// Whether the server judges that too long.
    pub is_stalled: bool,
    /// The time since its last progress, if it has made any.
    pub success_age_ms: Option<i64>,
    /// The reason of its last failure.
    pub last_error: Option<String>,
    /// The time since that failure.
    pub error_age_ms: Option<i64>,
}

/// Which tasks to ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// Every task.
    All,
    /// The stalled tasks.
    Stalled,
}

impl Background {
    fn new(answer: &DescribeTasksResponse<'_>) -> Self {
        Self {
            tasks: answer.tasks.iter().map(Task::new).collect(),
            journal_bytes: answer.journal_bytes,
            journal_max_bytes: answer.journal_max_bytes,
            refuses_producers: answer.refuses_producers,
            checkpoint_bytes: answer.checkpoint_bytes,
            is_memory_full: answer.is_memory_full,
            state_bytes: answer.state_bytes,
            state_max_bytes: non_negative(answer.state_max_bytes),
            live_bytes: non_negative(answer.live_bytes),
            stored_bytes: non_negative(answer.stored_bytes),
        }
    }
}

impl Task {
    /// The last error, unless it is older than the work that waits.
    #[must_use]
    pub fn present_error(&self) -> Option<&str> {
        if self.error_age_ms? > self.waiting_ms {
            return None;
        }
        self.last_error.as_deref()
    }

    fn new(task: &DescribedTask<'_>) -> Self {
        Self {
            name: task.name.to_owned(),
            backlog: task.backlog,
            waiting_ms: task.waiting_ms,
            is_stalled: task.is_stalled,
            success_age_ms: non_negative(task.success_age_ms),
            last_error: task.last_error.map(str::to_owned),
            error_age_ms: non_negative(task.error_age_ms),
        }
    }
}

/// Asks for the background work. `None` if the brokers are not milepost's, or are too old to tell.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn background(cluster: &mut Cluster, wanted: Wanted) -> Result<Option<Background>, ClientError> {
    let deadline = cluster.deadline();
    let request = DescribeTasksRequest { only_stalled: wanted == Wanted::Stalled };
    cluster.with(Target::Any, deadline, |connection| {
        if !connection.has(ApiKey::DescribeTasks) {
            return Ok(None);
        }
        let version = connection.version(ApiKey::DescribeTasks)?;
        let answer: DescribeTasksResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        ClientError::check_code("cannot describe the background tasks", answer.error_code, None)?;
        Ok(Some(Background::new(&answer)))
    })
}
