//! The table of leases in DynamoDB.
//!
//! If a worker starts and takes a lease during a move, milepost does not overwrite that lease. In each lease
//! that it does write, it clears the owner and the pending checkpoint.

use milepost_positions::{Cause, Position, Problem};
use serde_json::{Value, json};

use super::api::{Call, Service, ask};
use super::checkpoint;
use super::stream::{HashKeys, Shard};

/// The most pages of one answer. A page has 100 names, or a megabyte of rows.
const PAGES_MAX: usize = 100;

/// The row of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) key: String,
    pub(super) position: Position,
    pub(super) counter: i64,
    pub(super) owner: Option<String>,
    /// A checkpoint that the application has prepared, but not made.
    pub(super) pending: Option<String>,
    /// The keys of the shard. Old versions of KCL do not store them.
    pub(super) hash_keys: Option<HashKeys>,
}

impl Lease {
    /// Parses a row. Returns `None` for the rows in which KCL keeps other things, such as its leader and the
    /// metrics of workers.
    fn from_row(row: &Value) -> Option<Self> {
        let text = |field: &str| row[field]["S"].as_str();
        let number = |field: &str| row[field]["N"].as_str()?.parse::<i64>().ok();
        if text("entityType").is_some_and(|kind| kind != "LEASE") {
            return None;
        }
        Some(Self {
            key: text("leaseKey")?.to_owned(),
            counter: number("leaseCounter")?,
            position: checkpoint::to_position(
                text("checkpoint").unwrap_or_default(),
                number("checkpointSubSequenceNumber").unwrap_or(0),
            ),
            owner: text("leaseOwner").map(str::to_owned),
            pending: text("pendingCheckpoint").map(str::to_owned),
            hash_keys: text("startingHashKey")
                .zip(text("endingHashKey"))
                .map(|(first, last)| HashKeys { first: first.to_owned(), last: last.to_owned() }),
        })
    }
}

/// The fields with which DynamoDB continues a long answer: the value of the answer's field goes into the next
/// request's field.
#[derive(Clone, Copy)]
struct Paging {
    answer_field: &'static str,
    request_field: &'static str,
}

/// Repeats a request until the last page, and hands each page to `visit`.
fn for_each_page(
    service: &dyn Service,
    action: &str,
    mut request: Value,
    paging: Paging,
    mut visit: impl FnMut(&Value) -> Result<(), Problem>,
) -> Result<(), Problem> {
    for _ in 0..PAGES_MAX {
        let page: Value = ask(service, Call::DynamoDb(action), &request)?;
        visit(&page)?;

        let continuation = &page[paging.answer_field];
        if continuation.is_null() {
            return Ok(());
        }
        request[paging.request_field] = continuation.clone();
    }
    Err(Problem::cut_short(format!("the answer to {action} has more than {PAGES_MAX} pages")))
}

fn array_field<'a>(page: &'a Value, field: &str) -> Result<&'a Vec<Value>, Problem> {
    page[field]
        .as_array()
        .ok_or_else(|| Problem::other(format!("the answer has no {field}; check the endpoint")))
}

/// Returns the names of all tables in the region.
pub(super) fn list_names(service: &dyn Service) -> Result<Vec<String>, Problem> {
    let mut names = Vec::new();
    let paging = Paging { answer_field: "LastEvaluatedTableName", request_field: "ExclusiveStartTableName" };
    for_each_page(service, "ListTables", json!({}), paging, |page| {
        names.extend(array_field(page, "TableNames")?.iter().filter_map(Value::as_str).map(str::to_owned));
        Ok(())
    })?;
    Ok(names)
}

fn describe(service: &dyn Service, action: &str, table: &str) -> Result<Value, Problem> {
    Ok(ask(service, Call::DynamoDb(action), &json!({"TableName": table}))?)
}

/// Whether a table has the key that KCL gives its tables of leases.
pub(super) fn has_leases(service: &dyn Service, table: &str) -> Result<bool, Problem> {
    let lease_schema = json!([{"AttributeName": "leaseKey", "KeyType": "HASH"}]);
    let description = describe(service, "DescribeTable", table)?;
    Ok(description["Table"]["KeySchema"] == lease_schema)
}

/// Whether the table cannot be deleted, or can be recovered.
pub(super) fn is_protected(service: &dyn Service, table: &str) -> Result<bool, Problem> {
    let description = describe(service, "DescribeTable", table)?;
    if description["Table"]["DeletionProtectionEnabled"] == true {
        return Ok(true);
    }

    let backups = describe(service, "DescribeContinuousBackups", table)?;
    let recovery = &backups["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
    Ok(recovery["PointInTimeRecoveryStatus"] == "ENABLED")
}

/// Scans a table for its leases.
pub(super) fn read_leases(service: &dyn Service, table: &str) -> Result<Vec<Lease>, Problem> {
    let mut leases = Vec::new();
    let request = json!({"TableName": table, "ConsistentRead": true});
    let paging = Paging { answer_field: "LastEvaluatedKey", request_field: "ExclusiveStartKey" };
    let scanned = for_each_page(service, "Scan", request, paging, |page| {
        let rows = array_field(page, "Items")?;
        if rows.iter().any(|row| row["leaseKey"].is_null()) {
            return Err(Problem::invalid(format!(
                "the rows of {table} have no leaseKey; name the table of a KCL application, which usually has its name"
            )));
        }
        leases.extend(rows.iter().filter_map(Lease::from_row));
        Ok(())
    });

    match scanned {
        Ok(()) => Ok(leases),
        Err(problem) if problem.cause == Cause::NotFound => {
            Err(Problem::not_found(format!("there is no table {table}; check its name and the region")))
        }
        Err(problem) => Err(problem),
    }
}

/// Sets the checkpoint of a lease, unless the lease has changed since it was read.
///
/// The write also removes the owner. A running worker would take the higher counter alone for its own retry,
/// and read on. A worker that is no longer the owner gives the lease up.
pub(super) fn write_checkpoint(
    service: &dyn Service,
    table: &str,
    lease: &Lease,
    to: &Position,
) -> Result<(), Problem> {
    let (checkpoint, sub_sequence) = checkpoint_fields(to)?;
    let request = json!({
        "TableName": table,
        "Key": {"leaseKey": {"S": lease.key}},
        "ConditionExpression": "leaseCounter = :counter",
        "UpdateExpression": "SET #checkpoint = :checkpoint, checkpointSubSequenceNumber = :sub, leaseCounter = :next, \
            ownerSwitchesSinceCheckpoint = :zero REMOVE leaseOwner, checkpointOwner, pendingCheckpoint, \
            pendingCheckpointSubSequenceNumber, pendingCheckpointState",
        "ExpressionAttributeNames": {"#checkpoint": "checkpoint"},
        "ExpressionAttributeValues": {
            ":checkpoint": {"S": checkpoint},
            ":sub": {"N": sub_sequence.to_string()},
            ":counter": {"N": lease.counter.to_string()},
            ":next": {"N": lease.counter.saturating_add(1).to_string()},
            ":zero": {"N": "0"},
        },
    });
    let written = Lease {
        key: lease.key.clone(),
        position: checkpoint::to_position(&checkpoint, sub_sequence),
        counter: lease.counter.saturating_add(1),
        owner: None,
        pending: None,
        hash_keys: lease.hash_keys.clone(),
    };
    update(service, table, &request, &written)
}

/// Creates the lease of a shard as KCL would, unless a worker has done so meanwhile. In an application with
/// several streams, the key has the stream before the id of the shard.
pub(super) fn create_lease(
    service: &dyn Service,
    table: &str,
    key: &str,
    shard: &Shard,
    to: &Position,
) -> Result<(), Problem> {
    let (checkpoint, sub_sequence) = checkpoint_fields(to)?;
    let mut fields = vec![
        ("checkpoint", json!({"S": checkpoint})),
        ("checkpointSubSequenceNumber", json!({"N": sub_sequence.to_string()})),
        ("leaseCounter", json!({"N": "0"})),
        ("ownerSwitchesSinceCheckpoint", json!({"N": "0"})),
    ];
    if !shard.parents.is_empty() {
        fields.push(("parentShardId", json!({"SS": shard.parents})));
    }
    if let Some(keys) = &shard.hash_keys {
        fields.push(("startingHashKey", json!({"S": keys.first})));
        fields.push(("endingHashKey", json!({"S": keys.last})));
    }
    if let Some((stream, shard_id)) = key.rsplit_once(':') {
        fields.push(("streamName", json!({"S": stream})));
        fields.push(("shardId", json!({"S": shard_id})));
    }

    // An update creates a missing row, and needs no other permission than a move does.
    let assignments: Vec<String> = fields.iter().map(|(name, _)| format!("#{name} = :{name}")).collect();
    let mut request = json!({
        "TableName": table,
        "Key": {"leaseKey": {"S": key}},
        "ConditionExpression": "attribute_not_exists(leaseKey)",
        "UpdateExpression": format!("SET {}", assignments.join(", ")),
    });
    for (name, value) in fields {
        request["ExpressionAttributeNames"][format!("#{name}")] = json!(name);
        request["ExpressionAttributeValues"][format!(":{name}")] = value;
    }

    let position = checkpoint::to_position(&checkpoint, sub_sequence);
    update(
        service,
        table,
        &request,
        &Lease {
            key: key.to_owned(),
            position,
            counter: 0,
            owner: None,
            pending: None,
            hash_keys: shard.hash_keys.clone(),
        },
    )
}

fn checkpoint_fields(position: &Position) -> Result<(String, i64), Problem> {
    checkpoint::to_fields(position)
        .ok_or_else(|| Problem::invalid(format!("{position} is not a checkpoint of KCL")))
}

/// Sends an update with a condition, which leaves the lease as `written`.
fn update(service: &dyn Service, table: &str, request: &Value, written: &Lease) -> Result<(), Problem> {
    let Err(failure) = service.send(Call::DynamoDb("UpdateItem"), request) else { return Ok(()) };
    if failure.kind != "ConditionalCheckFailedException" {
        return Err(failure.problem);
    }

    // The lease has changed. That may be the work of an earlier attempt of this request, whose answer was
    // lost.
    if read_leases(service, table)?.contains(written) {
        return Ok(());
    }
    Err(Problem::other("its lease has changed since it was read; stop the application, and try again"))
}
