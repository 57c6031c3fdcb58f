//! Kafka leaves groups out of its list without an error: while a broker starts, while a partition of
//! `__consumer_offsets` changes its leader, and while one is offline.

use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use crate::played::{broker, read_frame};
use crate::producing::{answer, metadata};
use milepost_client::groups::{self, ListFilter};
use milepost_client::{Clock, Cluster, Options};
use milepost_model::{Timestamp, partition_for};
use milepost_wire::messages::find_coordinator::FindCoordinatorResponse;
use milepost_wire::messages::list_groups::{ListGroupsResponse, ListedGroup};
use milepost_wire::messages::offset_fetch::OffsetFetchResponse;
use milepost_wire::{ApiKey, ErrorCode, RequestBody, decode_request};

/// The group of each of the two partitions.
const GROUPS: [&str; 2] = ["shop-1", "shop-2"];
const VISIBLE: ErrorCode = ErrorCode::None;
const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;
const UNKNOWN: ErrorCode = ErrorCode::UnknownTopicOrPartition;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Partition {
    Ready,
    /// The leader refuses this many requests for offsets, and is then ready.
    Moving(usize),
    Offline,
    /// The broker refuses the whole list.
    Broken,
    /// The partition is ready, and its group is deleted.
    Empty,
}
use Partition::{Broken, Empty, Moving, Offline, Ready};

type Acl = fn(&str) -> bool;
const ALL_GROUPS: Acl = |_| true;
const PREFIXED: Acl = |group| group.starts_with("shop-");
const LITERAL: Acl = |group| GROUPS.contains(&group);

struct Kafka {
    /// The error for `__consumer_offsets` in the metadata.
    topic_error: ErrorCode,
    may_describe: Acl,
    partitions: [Partition; 2],
    denials: usize,
    requests_about_groups: usize,
}

impl Kafka {
    fn partition_of(&mut self, group: &str) -> &mut Partition {
        &mut self.partitions[usize::try_from(partition_for(group, 2).0).unwrap()]
    }

    fn reply(&mut self, stream: &mut TcpStream, frame: &[u8]) {
        let port = i32::from(stream.local_addr().unwrap().port());
        let (header, body) = decode_request(frame).unwrap();
        let to = (header.api_version, header.correlation_id);
        match body {
            RequestBody::Metadata(request) => {
                let mut response = metadata(port);
                response.topics[0].name = Some("__consumer_offsets");
                response.topics[0].error_code = self.topic_error;
                if self.partitions[1] == Offline {
                    response.topics[0].partitions[1].leader_id = -1;
                }
                if request.topics.unwrap().is_empty() {
                    response.topics.clear();
                } else if self.topic_error == DENIED {
                    self.denials += 1;
                }
                answer(stream, &response, to);
            }
            RequestBody::ListGroups(_) => {
                let mut response = ListGroupsResponse::default();
                for group_id in GROUPS {
                    match self.partition_of(group_id) {
                        Ready => response.groups.push(ListedGroup { group_id, ..Default::default() }),
                        Broken => response.error_code = ErrorCode::UnknownServerError,
                        Moving(_) | Offline | Empty => {}
                    }
                }
                answer(stream, &response, to);
            }
            RequestBody::FindCoordinator(request) => {
                self.requests_about_groups += 1;
                let mut response = FindCoordinatorResponse { host: "127.0.0.1", port, ..Default::default() };
                if !(self.may_describe)(request.key) {
                    self.denials += 1;
                    response.error_code = ErrorCode::GroupAuthorizationFailed;
                } else if *self.partition_of(request.key) == Offline {
                    response.error_code = ErrorCode::CoordinatorNotAvailable;
                }
                answer(stream, &response, to);
            }
            RequestBody::OffsetFetch(request) => {
                self.requests_about_groups += 1;
                let mut response = OffsetFetchResponse::default();
                let partition = self.partition_of(request.group_id);
                if let Moving(refusals) = *partition {
                    response.error_code = ErrorCode::NotCoordinator;
                    *partition = if refusals > 1 { Moving(refusals - 1) } else { Ready };
                }
                answer(stream, &response, to);
            }
            other => panic!("{other:?} is an unexpected request"),
        }
    }
}

struct Client {
    kafka: Arc<Mutex<Kafka>>,
    cluster: Cluster,
}

impl Client {
    fn connect(topic_error: ErrorCode, may_describe: Acl) -> Self {
        let versions = vec![
            (ApiKey::Metadata, 0, 9),
            (ApiKey::ListGroups, 4, 4),
            (ApiKey::FindCoordinator, 3, 3),
            (ApiKey::OffsetFetch, 7, 7),
        ];
        let kafka =
            Kafka { topic_error, may_describe, partitions: [Ready; 2], denials: 0, requests_about_groups: 0 };
        let kafka = Arc::new(Mutex::new(kafka));
        let played = Arc::clone(&kafka);
        let (address, _) = broker(versions, move |stream| {
            while let Some(frame) = read_frame(stream) {
                played.lock().unwrap().reply(stream, &frame);
            }
        });
        let options = Options { clock: Clock::advanced_by_pauses(Timestamp(0)), ..Options::default() };
        Self { kafka, cluster: Cluster::connect(vec![address], options).unwrap() }
    }

    /// Lists the groups, and returns their number, or the reason why some may be missing.
    fn count(&mut self, partitions: [Partition; 2]) -> Result<usize, ErrorCode> {
        self.kafka.lock().unwrap().partitions = partitions;
        let listed = groups::list(&mut self.cluster, &ListFilter::default()).unwrap();
        match listed.refused.first() {
            Some(error) => Err(error.code().unwrap()),
            None => Ok(listed.groups.len()),
        }
    }

    fn requests_about_groups(&self) -> usize {
        self.kafka.lock().unwrap().requests_about_groups
    }
}

#[test]
fn a_first_list_waits_for_a_partition_that_changes_its_leader() {
    for topic_error in [VISIBLE, DENIED, UNKNOWN] {
        for acl in [ALL_GROUPS, PREFIXED] {
            assert_eq!(Client::connect(topic_error, acl).count([Ready, Moving(2)]), Ok(2));
        }
    }
}

#[test]
fn a_first_list_waits_for_a_starting_broker() {
    for topic_error in [VISIBLE, DENIED] {
        assert_eq!(Client::connect(topic_error, ALL_GROUPS).count([Moving(1), Moving(3)]), Ok(2));
    }
}

#[test]
fn a_later_list_waits_for_vanished_groups_with_any_permissions() {
    for topic_error in [VISIBLE, DENIED, UNKNOWN] {
        let mut client = Client::connect(topic_error, LITERAL);
        assert_eq!(client.count([Ready, Ready]), Ok(2));
        assert_eq!(client.count([Ready, Moving(2)]), Ok(2));
        assert_eq!(client.count([Moving(1), Moving(3)]), Ok(2));
    }
}

#[test]
fn a_coordinator_that_never_gets_ready_is_an_error() {
    for first in [Ready, Moving(usize::MAX)] {
        let mut client = Client::connect(DENIED, ALL_GROUPS);
        assert_eq!(client.count([first, Moving(usize::MAX)]), Err(ErrorCode::NotCoordinator));
    }
}

#[test]
fn a_cluster_without_the_offsets_topic_is_not_asked_about_a_group() {
    let mut client = Client::connect(UNKNOWN, ALL_GROUPS);
    assert_eq!(client.count([Empty, Empty]), Ok(0));
    assert_eq!(client.requests_about_groups(), 0);
}

#[test]
fn an_offline_partition_makes_even_the_first_list_incomplete() {
    for (topic_error, acl) in [(VISIBLE, LITERAL), (DENIED, PREFIXED)] {
        let mut client = Client::connect(topic_error, acl);
        assert_eq!(client.count([Ready, Offline]), Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(client.count([Empty, Offline]), Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(client.count([Ready, Ready]), Ok(2));
    }
}

#[test]
fn a_vanished_group_is_missed_until_it_has_a_coordinator() {
    let mut client = Client::connect(DENIED, LITERAL);
    assert_eq!(client.count([Ready, Ready]), Ok(2));
    assert_eq!(client.count([Ready, Broken]), Err(ErrorCode::UnknownServerError));
    assert_eq!(client.count([Ready, Offline]), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(client.count([Ready, Offline]), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(client.count([Ready, Empty]), Ok(1));
    assert_eq!(client.kafka.lock().unwrap().denials, 2, "one for the topic, and one for a probe");
}

#[test]
fn an_unchanged_list_needs_no_request_about_a_group() {
    let mut client = Client::connect(DENIED, ALL_GROUPS);
    for partitions in [[Ready, Ready], [Ready, Empty]] {
        let count = client.count(partitions);
        let requests = client.requests_about_groups();
        assert_eq!(client.count(partitions), count);
        assert_eq!(client.requests_about_groups(), requests);
    }
}

#[test]
fn a_list_says_if_its_probes_were_denied() {
    for (acl, is_unconfirmed) in [(ALL_GROUPS, false), (PREFIXED, false), (LITERAL, true)] {
        let listed = groups::list(&mut Client::connect(DENIED, acl).cluster, &ListFilter::default()).unwrap();
        assert_eq!(listed.is_unconfirmed, is_unconfirmed);
    }
}

#[test]
fn each_empty_list_waits_for_the_coordinators() {
    let mut client = Client::connect(DENIED, ALL_GROUPS);
    assert_eq!(client.count([Empty, Empty]), Ok(0));
    assert_eq!(client.count([Empty, Moving(2)]), Ok(1));
}
