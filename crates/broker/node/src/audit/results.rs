//! What a response says about each part of its request.

use std::collections::BTreeMap;

use milepost_wire::messages::alter_client_quotas::AlterClientQuotasResponse;
use milepost_wire::messages::alter_cluster::AlterClusterResponse;
use milepost_wire::messages::alter_configs::AlterConfigsResponse;
use milepost_wire::messages::alter_user_scram_credentials::AlterUserScramCredentialsResponse;
use milepost_wire::messages::create_acls::CreateAclsResponse;
use milepost_wire::messages::create_partitions::CreatePartitionsResponse;
use milepost_wire::messages::create_topics::CreateTopicsResponse;
use milepost_wire::messages::delete_groups::DeleteGroupsResponse;
use milepost_wire::messages::delete_records::DeleteRecordsResponse;
use milepost_wire::messages::delete_topics::DeleteTopicsResponse;
use milepost_wire::messages::end_txn::EndTxnResponse;
use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsResponse;
use milepost_wire::messages::leave_group::LeaveGroupResponse;
use milepost_wire::messages::offset_commit::OffsetCommitResponse;
use milepost_wire::messages::offset_delete::OffsetDeleteResponse;
use milepost_wire::messages::txn_offset_commit::TxnOffsetCommitResponse;
use milepost_wire::messages::write_txn_markers::WriteTxnMarkersResponse;
use milepost_wire::{ApiKey, ErrorCode, Response, decode_response};

use super::drafts::configs;
use crate::audit::Resource;
use crate::request::RequestKey;

/// The results of a request.
pub(super) enum Results {
    /// In the order of the drafts.
    InOrder(Vec<ErrorCode>),
    /// By what they are about.
    Of(BTreeMap<Resource, ErrorCode>),
    /// One for all.
    Same(ErrorCode),
}

impl Results {
    /// Reads the frame of a response, without its length.
    pub(super) fn read(frame: &[u8], key: &RequestKey) -> Self {
        // Only a response that could not be written cannot be read.
        in_order(frame, key)
            .or_else(|| by_resource(frame, key))
            .unwrap_or(Self::Same(ErrorCode::UnknownServerError))
    }

    /// The result of a draft.
    pub(super) fn error_code_for(&self, index: usize, resource: &Resource) -> ErrorCode {
        let found = match self {
            Self::InOrder(codes) => codes.get(index).copied(),
            Self::Of(codes) => codes.get(resource).copied(),
            Self::Same(code) => Some(*code),
        };
        found.unwrap_or(ErrorCode::UnknownServerError)
    }
}

fn decode<'a, R: Response<'a>>(frame: &'a [u8], key: &RequestKey) -> Option<R> {
    decode_response(frame, key.version).ok().map(|(_, response)| response)
}

/// Responses that have one result for each part of the request, in its order.
fn in_order(frame: &[u8], key: &RequestKey) -> Option<Results> {
    let codes = match key.api {
        ApiKey::OffsetCommit => {
            let response: OffsetCommitResponse<'_> = decode(frame, key)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).collect()
        }
        ApiKey::TxnOffsetCommit => {
            let response: TxnOffsetCommitResponse<'_> = decode(frame, key)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).collect()
        }
        ApiKey::EndTxn => return Some(Results::Same(decode::<EndTxnResponse>(frame, key)?.error_code)),
        ApiKey::OffsetDelete => {
            let response: OffsetDeleteResponse<'_> = decode(frame, key)?;
            if response.error_code.is_error() {
                return Some(Results::Same(response.error_code));
            }
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).collect()
        }
        ApiKey::LeaveGroup => {
            let response: LeaveGroupResponse<'_> = decode(frame, key)?;
            // Old versions have no list.
            if response.error_code.is_error() || response.members.is_empty() {
                return Some(Results::Same(response.error_code));
            }
            response.members.iter().map(|member| member.error_code).collect()
        }
        ApiKey::DeleteTopics => {
            let response: DeleteTopicsResponse<'_> = decode(frame, key)?;
            response.responses.iter().map(|topic| topic.error_code).collect()
        }
        ApiKey::DeleteRecords => {
            let response: DeleteRecordsResponse<'_> = decode(frame, key)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).collect()
        }
        ApiKey::AlterCluster => vec![decode::<AlterClusterResponse<'_>>(frame, key)?.error_code],
        ApiKey::CreateAcls => {
            let response: CreateAclsResponse<'_> = decode(frame, key)?;
            response.results.iter().map(|result| result.error_code).collect()
        }
        ApiKey::AlterClientQuotas => {
            let response: AlterClientQuotasResponse<'_> = decode(frame, key)?;
            response.entries.iter().map(|entry| entry.error_code).collect()
        }
        ApiKey::WriteTxnMarkers => {
            let response: WriteTxnMarkersResponse<'_> = decode(frame, key)?;
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            topics.flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        _ => return None,
    };
    Some(Results::InOrder(codes))
}

/// Responses that name what each result is about. Their order may differ from that of the request.
fn by_resource(frame: &[u8], key: &RequestKey) -> Option<Results> {
    let codes = match key.api {
        ApiKey::DeleteGroups => {
            let response: DeleteGroupsResponse<'_> = decode(frame, key)?;
            let results = response.results.iter();
            results.map(|result| (Resource::group(result.group_id), result.error_code)).collect()
        }
        ApiKey::CreateTopics => {
            let response: CreateTopicsResponse<'_> = decode(frame, key)?;
            response.topics.iter().map(|topic| (Resource::topic(topic.name), topic.error_code)).collect()
        }
        ApiKey::CreatePartitions => {
            let response: CreatePartitionsResponse<'_> = decode(frame, key)?;
            response.results.iter().map(|topic| (Resource::topic(topic.name), topic.error_code)).collect()
        }
        ApiKey::AlterConfigs => {
            let response: AlterConfigsResponse<'_> = decode(frame, key)?;
            let results = response.responses.iter();
            results
                .map(|result| {
                    (configs::resource(result.resource_type, result.resource_name), result.error_code)
                })
                .collect()
        }
        ApiKey::IncrementalAlterConfigs => {
            let response: IncrementalAlterConfigsResponse<'_> = decode(frame, key)?;
            let results = response.responses.iter();
            results
                .map(|result| {
                    (configs::resource(result.resource_type, result.resource_name), result.error_code)
                })
                .collect()
        }
        ApiKey::AlterUserScramCredentials => {
            let response: AlterUserScramCredentialsResponse<'_> = decode(frame, key)?;
            response.results.iter().map(|result| (Resource::user(result.user), result.error_code)).collect()
        }
        _ => return None,
    };
    Some(Results::Of(codes))
}
