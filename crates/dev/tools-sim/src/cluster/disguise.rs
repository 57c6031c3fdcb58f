//! Rewrites the frames between the tools and the node, so that the node looks like another kind of cluster.

use milepost_node::OFFSETS_TOPIC;
use milepost_wire::messages::api_versions::ApiVersionsResponse;
use milepost_wire::messages::describe_configs::{DescribeConfigsResponse, DescribeConfigsResult};
use milepost_wire::messages::metadata::MetadataResponse;
use milepost_wire::{
    ApiKey, ErrorCode, RequestBody, Response, decode_request, decode_response, encode_request,
    encode_response,
};

use super::LENGTH_BYTES;
use crate::setup::ClusterKind;

/// Resource types of DescribeConfigs.
const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Makes a Fetch return at once. The tools measure that wait in real time, in which nothing happens here.
pub(super) fn without_wait(frame: &[u8]) -> Vec<u8> {
    let Ok((header, RequestBody::Fetch(mut fetch))) = decode_request(frame) else {
        panic!("the tools have sent an invalid Fetch");
    };
    fetch.max_wait_ms = 0;
    let mut changed = Vec::new();
    encode_request(&mut changed, &fetch, header.api_version, header.correlation_id, header.client_id)
        .expect("the request is valid");
    changed.split_off(LENGTH_BYTES)
}

/// Returns the response that this kind of cluster gives in place of the node's, with its length.
pub(super) fn response(cluster: ClusterKind, api: ApiKey, version: i16, frame: &[u8]) -> Vec<u8> {
    let is_kafka = cluster != ClusterKind::Milepost;
    match api {
        ApiKey::ApiVersions if is_kafka => {
            rewrite(frame, version, |response: &mut ApiVersionsResponse<'_>| {
                response.api_keys.retain(|api| !ApiKey::from_code(api.api_key).is_some_and(ApiKey::is_own));
            })
        }
        ApiKey::DescribeConfigs if is_kafka => {
            rewrite(frame, version, |response: &mut DescribeConfigsResponse<'_>| {
                for result in &mut response.results {
                    hide_settings(cluster, result);
                }
            })
        }
        ApiKey::Metadata if cluster == ClusterKind::Hosted => {
            rewrite(frame, version, |response: &mut MetadataResponse<'_>| {
                // An ACL keeps the tools from this topic, but a hosted cluster denies that it exists.
                for topic in response.topics.iter_mut().filter(|topic| topic.name == Some(OFFSETS_TOPIC)) {
                    topic.error_code = ErrorCode::UnknownTopicOrPartition;
                }
            })
        }
        _ => [&(frame.len() as u32).to_be_bytes(), frame].concat(),
    }
}

fn hide_settings(cluster: ClusterKind, result: &mut DescribeConfigsResult<'_>) {
    result.configs.retain(|setting| !setting.name.starts_with("milepost."));
    if result.resource_type == GROUP {
        result.configs.retain(|setting| setting.name.starts_with("consumer."));
    }
    if cluster != ClusterKind::Hosted {
        return;
    }

    if result.resource_type == BROKER {
        result.configs.clear();
    }
    if result.resource_name == OFFSETS_TOPIC {
        result.error_code = ErrorCode::UnknownTopicOrPartition;
        result.error_message = None;
    }
}

fn rewrite<'a, R: Response<'a>>(frame: &'a [u8], version: i16, change: impl FnOnce(&mut R)) -> Vec<u8> {
    let (correlation_id, mut response) = decode_response(frame, version).expect("the node's answer is valid");
    change(&mut response);
    let mut changed = Vec::new();
    encode_response(&mut changed, &response, version, correlation_id).expect("the response is valid");
    changed
}
