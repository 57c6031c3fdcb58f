//! A Kafka broker that has just started lists no groups, and gives no error.

use std::net::TcpStream;

use crate::empty_fetch::virtual_clock;
use crate::played::{broker, read_frame};
use crate::producing::{answer, metadata};
use milepost_client::groups::{self, ListFilter, Listed};
use milepost_client::{Cluster, Options};
use milepost_wire::messages::find_coordinator::FindCoordinatorResponse;
use milepost_wire::messages::list_groups::{ListGroupsResponse, ListedGroup};
use milepost_wire::messages::offset_fetch::OffsetFetchResponse;
use milepost_wire::{ApiKey, ErrorCode, RequestBody, decode_request};

#[derive(Clone, Copy)]
struct Start {
    /// The error for `__consumer_offsets` in the metadata.
    topic_error: ErrorCode,
    /// Whether the user may describe only `billing`.
    has_one_permission: bool,
    /// The number of lists before the broker restarts.
    earlier_lists: usize,
    /// The number of requests for offsets that it refuses after that.
    refusals: usize,
}

const START: Start = Start {
    topic_error: ErrorCode::TopicAuthorizationFailed,
    has_one_permission: false,
    earlier_lists: 0,
    refusals: 2,
};

fn play(stream: &mut TcpStream, mut start: Start) {
    let port = i32::from(stream.local_addr().unwrap().port());
    while let Some(frame) = read_frame(stream) {
        let (header, body) = decode_request(&frame).unwrap();
        let to = (header.api_version, header.correlation_id);
        match body {
            RequestBody::Metadata(_) => {
                let mut response = metadata(port);
                response.topics[0].name = Some("__consumer_offsets");
                response.topics[0].error_code = start.topic_error;
                answer(stream, &response, to);
            }
            RequestBody::ListGroups(_) => {
                let mut response = ListGroupsResponse::default();
                if start.earlier_lists > 0 || start.refusals == 0 {
                    response.groups.push(ListedGroup { group_id: "billing", ..Default::default() });
                }
                start.earlier_lists = start.earlier_lists.saturating_sub(1);
                answer(stream, &response, to);
            }
            RequestBody::FindCoordinator(request) => {
                assert_ne!(start.topic_error, ErrorCode::UnknownTopicOrPartition, "this creates the topic");
                let mut response = FindCoordinatorResponse { host: "127.0.0.1", port, ..Default::default() };
                if start.has_one_permission && request.key != "billing" {
                    response.error_code = ErrorCode::GroupAuthorizationFailed;
                }
                answer(stream, &response, to);
            }
            RequestBody::OffsetFetch(_) => {
                let error_code = if start.refusals > 0 { ErrorCode::NotCoordinator } else { ErrorCode::None };
                start.refusals = start.refusals.saturating_sub(1);
                answer(stream, &OffsetFetchResponse { error_code, ..Default::default() }, to);
            }
            other => panic!("{other:?} is an unexpected request"),
        }
    }
}

fn list_after(start: Start) -> Listed {
    let versions = vec![
        (ApiKey::Metadata, 0, 9),
        (ApiKey::ListGroups, 4, 4),
        (ApiKey::FindCoordinator, 3, 3),
        (ApiKey::OffsetFetch, 7, 7),
    ];
    let (address, thread) = broker(versions, move |stream| play(stream, start));
    let options = Options { clock: virtual_clock(), ..Options::default() };
    let mut cluster = Cluster::connect(vec![address], options).unwrap();
    for _ in 0..start.earlier_lists {
        groups::list(&mut cluster, &ListFilter::default()).unwrap();
    }
    let listed = groups::list(&mut cluster, &ListFilter::default()).unwrap();
    drop(cluster);
    thread.join().unwrap();
    listed
}

#[test]
fn an_empty_list_waits_for_a_coordinator() {
    for start in [START, Start { has_one_permission: true, earlier_lists: 1, ..START }] {
        assert_eq!(Vec::from_iter(list_after(start).groups.into_keys()), ["billing"]);
    }
}

#[test]
fn a_coordinator_that_never_gets_ready_is_an_error() {
    let listed = list_after(Start { refusals: usize::MAX, ..START });
    assert_eq!(listed.refused[0].code(), Some(ErrorCode::NotCoordinator));
}

#[test]
fn a_cluster_without_the_offsets_topic_is_not_asked_about_a_group() {
    let listed = list_after(Start { topic_error: ErrorCode::UnknownTopicOrPartition, ..START });
    assert!(listed.groups.is_empty() && listed.refused.is_empty());
}
