//! The ACLs of a cluster: list, create and delete.

pub use milepost_access::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, Operation, PatternFilter, PatternType, Permission,
    ResourceType, WILDCARD,
};
use milepost_wire::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use milepost_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse};
use milepost_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::{Cluster, Target};
use crate::error::ClientError;

/// The number in a filter that matches every value.
const ANY: i8 = 1;
/// The pattern type in a filter that finds all rules which apply to a name.
const MATCH: i8 = 2;
/// The most rules in one request. Kafka's controller refuses more than 10,000.
const RULES_PER_REQUEST: usize = 1000;

/// The rules of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The rules, sorted.
    pub rules: Vec<Acl>,
    /// The number of further rules, whose resource type or operation this client does not know.
    pub unknown: usize,
}

/// Lists all rules.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn list(cluster: &mut Cluster) -> Result<Listed, ClientError> {
    describe(cluster, &[None])
}

/// Lists the rules that apply to each of these resources: by its name, by a prefix, or by the wildcard.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn matching(cluster: &mut Cluster, resources: &[(ResourceType, &str)]) -> Result<Listed, ClientError> {
    describe(cluster, &Vec::from_iter(resources.iter().copied().map(Some)))
}

/// Asks about each resource in one round trip. `None` stands for all.
fn describe(
    cluster: &mut Cluster,
    resources: &[Option<(ResourceType, &str)>],
) -> Result<Listed, ClientError> {
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::DescribeAcls)?;
        let requests = resources.iter().map(|resource| DescribeAclsRequest {
            resource_type_filter: resource.map_or(ANY, |(resource_type, _)| resource_type as i8),
            resource_name_filter: resource.map(|(_, name)| name),
            pattern_type_filter: if resource.is_some() { MATCH } else { ANY },
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        });

        let mut listed = Listed::default();
        // A refusal must not end the pipeline, which would close the socket for all who share it.
        let mut outcome = Ok(());
        connection.pipeline(requests, version, deadline, |answer| {
            let answer: DescribeAclsResponse<'_> = answer.decode()?;
            if outcome.is_ok() {
                outcome =
                    ClientError::check_code("cannot list the ACLs", answer.error_code, answer.error_message);
            }
            for resource in &answer.resources {
                for entry in &resource.acls {
                    match rule(resource, entry) {
                        Some(rule) => listed.rules.push(rule),
                        None => listed.unknown += 1,
                    }
                }
            }
            Ok(())
        })?;
        outcome?;
        listed.rules.sort();
        Ok(listed)
    })
}

fn rule(resource: &DescribeAclsResource<'_>, entry: &AclDescription<'_>) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_code(resource.resource_type)?,
        name: resource.resource_name.to_owned(),
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        principal: entry.principal.to_owned(),
        host: entry.host.to_owned(),
        operation: AclOperation::from_code(entry.operation)?,
        permission: Permission::from_code(entry.permission_type)?,
    })
}

/// Creates rules. One that exists is no error.
///
/// # Errors
/// If the cluster refuses a rule or does not answer.
pub fn create(cluster: &mut Cluster, rules: &[Acl]) -> Result<(), ClientError> {
    for part in rules.chunks(RULES_PER_REQUEST) {
        let creations = part.iter().map(|rule| AclCreation {
            resource_type: rule.resource_type as i8,
            resource_name: &rule.name,
            resource_pattern_type: rule.pattern_type as i8,
            principal: &rule.principal,
            host: &rule.host,
            operation: rule.operation.code(),
            permission_type: rule.permission as i8,
        });
        let request = CreateAclsRequest { creations: creations.collect() };
        let deadline = cluster.deadline();
        cluster.with(Target::Any, deadline, |connection| {
            let version = connection.version(ApiKey::CreateAcls)?;
            let answer: CreateAclsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
            check(
                "create",
                rules.len(),
                answer.results.iter().map(|result| (result.error_code, result.error_message)),
            )
        })?;
    }
    Ok(())
}

/// Deletes exactly these rules. One that does not exist is no error.
///
/// # Errors
/// If the cluster refuses a rule or does not answer.
pub fn delete(cluster: &mut Cluster, rules: &[Acl]) -> Result<(), ClientError> {
    for part in rules.chunks(RULES_PER_REQUEST) {
        let filters = part.iter().map(|rule| DeleteAclsFilter {
            resource_type_filter: rule.resource_type as i8,
            resource_name_filter: Some(&rule.name),
            pattern_type_filter: rule.pattern_type as i8,
            principal_filter: Some(&rule.principal),
            host_filter: Some(&rule.host),
            operation: rule.operation.code(),
            permission_type: rule.permission as i8,
        });
        let request = DeleteAclsRequest { filters: filters.collect() };
        let deadline = cluster.deadline();
        cluster.with(Target::Any, deadline, |connection| {
            let version = connection.version(ApiKey::DeleteAcls)?;
            let answer: DeleteAclsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
            let results = answer.filter_results.iter().flat_map(|filter| {
                let rule_results = filter.matching_acls.iter().map(|acl| (acl.error_code, acl.error_message));
                rule_results.chain([(filter.error_code, filter.error_message)])
            });
            check("delete", rules.len(), results)
        })?;
    }
    Ok(())
}

/// Returns the first error among the results. Kafka decides each rule by itself, so the message says how many
/// failed.
fn check<'a>(
    verb: &str,
    total: usize,
    results: impl Iterator<Item = (ErrorCode, Option<&'a str>)>,
) -> Result<(), ClientError> {
    let refused: Vec<_> = results.filter(|(code, _)| *code != ErrorCode::None).collect();
    let Some((code, message)) = refused.first() else { return Ok(()) };
    Err(ClientError::refused(format!("cannot {verb} {} of {total} ACLs", refused.len()), *code, *message))
}
