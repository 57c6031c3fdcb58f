//! No Kafka broker lists the groups of an offline partition of `__consumer_offsets`, and none gives an error.

use std::net::TcpStream;

use crate::played::{broker, read_frame};
use crate::producing::{answer, metadata};
use milepost_client::groups::{self, ListFilter};
use milepost_client::{ClientError, Cluster, Options};
use milepost_wire::messages::find_coordinator::FindCoordinatorResponse;
use milepost_wire::messages::list_groups::{ListGroupsResponse, ListedGroup};
use milepost_wire::{ApiKey, ErrorCode, RequestBody, decode_request};

/// The state of the group `billing` during one list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Billing {
    Listed,
    Offline,
    /// The broker refuses the whole list.
    Refused,
    Deleted,
}

/// Plays one list for each state. `topic_error` is the error for `__consumer_offsets` in the metadata.
fn play(stream: &mut TcpStream, topic_error: ErrorCode, states: &[Billing]) {
    let port = i32::from(stream.local_addr().unwrap().port());
    let mut lists = 0;
    while let Some(frame) = read_frame(stream) {
        let (header, body) = decode_request(&frame).unwrap();
        let to = (header.api_version, header.correlation_id);
        match body {
            RequestBody::Metadata(request) => {
                let mut response = metadata(port);
                response.topics[0].name = Some("__consumer_offsets");
                response.topics[0].error_code = topic_error;
                if states[lists] == Billing::Offline {
                    response.topics[0].partitions[1].leader_id = -1;
                }
                if request.topics.unwrap().is_empty() {
                    response.topics.clear();
                } else {
                    assert!(lists == 0 || topic_error == ErrorCode::None, "a second denied request");
                }
                answer(stream, &response, to);
            }
            RequestBody::ListGroups(_) => {
                let mut response = ListGroupsResponse::default();
                response.groups.push(ListedGroup { group_id: "audit", ..Default::default() });
                match states[lists] {
                    Billing::Listed => {
                        response.groups.push(ListedGroup { group_id: "billing", ..Default::default() });
                    }
                    Billing::Refused => response.error_code = ErrorCode::UnknownServerError,
                    Billing::Offline | Billing::Deleted => {}
                }
                lists += 1;
                answer(stream, &response, to);
            }
            RequestBody::FindCoordinator(request) => {
                assert_eq!(request.key, "billing");
                let mut response = FindCoordinatorResponse { host: "127.0.0.1", port, ..Default::default() };
                match states[lists - 1] {
                    Billing::Offline => response.error_code = ErrorCode::CoordinatorNotAvailable,
                    Billing::Deleted => {
                        assert!(states[lists - 2] != Billing::Deleted, "it is known to be gone");
                    }
                    Billing::Listed | Billing::Refused => panic!("a needless request"),
                }
                answer(stream, &response, to);
            }
            other => panic!("{other:?} is an unexpected request"),
        }
    }
}

/// Returns the code of each list's error.
fn errors_of_lists(topic_error: ErrorCode, states: &'static [Billing]) -> Vec<Option<ErrorCode>> {
    let versions =
        vec![(ApiKey::Metadata, 0, 9), (ApiKey::ListGroups, 4, 4), (ApiKey::FindCoordinator, 3, 3)];
    let (address, thread) = broker(versions, move |stream| play(stream, topic_error, states));
    let mut cluster = Cluster::connect(vec![address], Options::default()).unwrap();
    let mut errors = Vec::new();
    for _ in states {
        let listed = groups::list(&mut cluster, &ListFilter::default()).unwrap();
        errors.push(listed.refused.first().and_then(ClientError::code));
    }
    drop(cluster);
    thread.join().unwrap();
    errors
}

const NO_COORDINATOR: Option<ErrorCode> = Some(ErrorCode::CoordinatorNotAvailable);

#[test]
fn a_partition_without_a_leader_makes_even_the_first_list_incomplete() {
    let errors = errors_of_lists(ErrorCode::None, &[Billing::Offline, Billing::Listed, Billing::Deleted]);
    assert_eq!(errors, [NO_COORDINATOR, None, None]);
}

#[test]
fn with_a_hidden_topic_a_vanished_group_is_missed_until_it_has_a_coordinator() {
    use Billing::{Deleted, Listed, Offline, Refused};
    let states = &[Listed, Refused, Offline, Offline, Listed, Deleted, Deleted];
    let errors = errors_of_lists(ErrorCode::TopicAuthorizationFailed, states);
    let refusal = Some(ErrorCode::UnknownServerError);
    assert_eq!(errors, [None, refusal, NO_COORDINATOR, NO_COORDINATOR, None, None, None]);
}
