//! What a caller must know before it removes anybody. None of these requests changes the group.

use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::classic::join_request;
use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::groups::remove_members;

/// The bit of Read among authorized operations. It is not set if a broker reports none.
const READ: i32 = 1 << 3;
/// Neither a member nor an assignor has this name.
const UNUSED_NAME: &str = "milepost-probe";

/// Checks that this client may remove the members of a group, and commit offsets of these topics.
///
/// # Errors
/// If it may not, or the cluster does not tell.
pub fn check_rights(cluster: &mut Cluster, group: &str, topics: &[&str]) -> Result<(), ClientError> {
    // Removing no members changes nothing, but needs the same right as a real removal.
    remove_members(cluster, group, &[])?;

    let topics = topics.iter().map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::Metadata)?;
        let answer: MetadataResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        for topic in &answer.topics {
            let name = topic.name.unwrap_or_default();
            ClientError::check_code(name, topic.error_code, None)?;
            if topic.topic_authorized_operations & READ == 0 {
                let what = format!("a commit needs Read on {name}");
                return Err(ClientError::refused(what, ErrorCode::TopicAuthorizationFailed, None));
            }
        }
        Ok(())
    })
}

/// The first of these assignors that all members of a classic group support.
///
/// A description has the assignor only between rebalances, and a group in a crash loop hardly ever gets
/// there. So this function tries to join with a member id that does not exist. A coordinator checks the
/// assignor of a join before the member id, so the error code of its refusal shows whether the group supports
/// the assignor.
///
/// # Errors
/// If the coordinator would not admit a guest for another reason, such as the size of the group.
pub fn common_assignor<'a>(
    cluster: &mut Cluster,
    group: &str,
    assignors: &[&'a str],
) -> Result<Option<&'a str>, ClientError> {
    let deadline = cluster.deadline();
    cluster.with(Target::Coordinator(group), deadline, |connection| {
        let version = connection.version(ApiKey::JoinGroup)?;
        let mut is_supported = |assignor| {
            let answer = connection.call(&join_request(group, UNUSED_NAME, assignor), version, deadline)?;
            match answer.decode::<JoinGroupResponse<'_>>()?.error_code {
                ErrorCode::UnknownMemberId => Ok(true),
                ErrorCode::InconsistentGroupProtocol => Ok(false),
                code => Err(ClientError::refused(format!("cannot join group {group}"), code, None)),
            }
        };
        for assignor in assignors {
            if is_supported(*assignor)? {
                // A coordinator that checks the member id first seems to support any name, so its answers
                // prove nothing.
                if is_supported(UNUSED_NAME)? {
                    return Ok(None);
                }
                return Ok(Some(*assignor));
            }
        }
        Ok(None)
    })
}
