//! A program that uses the public API of the crate `milepost`. A change that it does not survive
//! needs a step in the changelog.
#![allow(clippy::all, clippy::pedantic, reason = "the program spells out types and complete matches")]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use milepost::{
    AcquireError, Commit, CommitFuture, CommittedOffset, CommittedPartition, Compaction, DEFAULT_TIMEOUT_MS,
    Durability, Error, Generation, GroupError, LeaderEpoch, NextOffset, Offset, OffsetStore, OpenError,
    Options, Partition, PartitionIndex, PartitionStatus, Place, Position, RecoveryReport, Refused,
    StoreFuture, Surroundings, Token, TornTail, Tracker, Unfinished,
};
use milepost_engine::{MemoryDisk, MemoryEngine};

fn is_shared<T: Send + Sync + Unpin + 'static>() {}
fn is_value<T: Clone + Debug + PartialEq + Send + Sync>() {}
fn is_exact<T: Clone + Debug + Eq + Send + Sync>() {}
fn is_number<T: Copy + Debug + Default + Ord + Hash + Send + Sync>() {}
fn is_copy<T: Copy>() {}
fn is_default<T: Clone + Debug + Default + Send + Sync>() {}
fn is_shown<T: Display>() {}
fn is_error<T: std::error::Error + Send + Sync + 'static>() {}
fn is_sent<T: Send>() {}

#[test]
fn types_have_their_traits() {
    is_shared::<OffsetStore>();
    is_sent::<(CommitFuture, Surroundings)>();
    is_value::<(CommittedOffset, CommittedPartition)>();
    is_exact::<(Compaction, Durability, Error, GroupError, NextOffset, Place, RecoveryReport, TornTail)>();
    is_number::<(Generation, LeaderEpoch, Offset, PartitionIndex)>();
    is_copy::<(Compaction, Durability, GroupError)>();
    is_default::<(Durability, Options, RecoveryReport)>();
    is_shown::<Offset>();
    is_shown::<PartitionIndex>();
    is_shown::<Place>();
    is_error::<AcquireError>();
    is_error::<Error>();
    is_error::<GroupError>();
    is_error::<OpenError>();
}

fn of_error(error: Error) -> String {
    match error {
        Error::StaleGeneration { current: Generation(current) } => format!("stale, {current}"),
        Error::UnknownGeneration { current } => format!("unknown, {:?}", current.map(Generation::next)),
        Error::Offset { index, reason } => format!("{}, {}", index.saturating_add(0usize), of_group(reason)),
        Error::Negative { index } => format!("negative, {}", index.saturating_add(0usize)),
        Error::Damaged(why) | Error::Poisoned(why) => why,
        Error::InvalidGroup
        | Error::HasMembers
        | Error::TooLarge
        | Error::NoSpace
        | Error::Busy
        | Error::TimedOut
        | Error::Undecided => "other".to_owned(),
        Error::Closed => "closed".to_owned(),
    }
}

fn of_group(error: GroupError) -> &'static str {
    match error {
        GroupError::OffsetMetadataTooLarge => "metadata",
        GroupError::InvalidGroupId
        | GroupError::InvalidSessionTimeout
        | GroupError::InvalidRequest
        | GroupError::UnknownMemberId
        | GroupError::FencedInstanceId
        | GroupError::IllegalGeneration
        | GroupError::RebalanceInProgress
        | GroupError::InconsistentGroupProtocol
        | GroupError::MemberIdRequired
        | GroupError::GroupMaxSizeReached
        | GroupError::GroupIdNotFound
        | GroupError::NonEmptyGroup
        | GroupError::GroupSubscribedToTopic
        | GroupError::FencedMemberEpoch
        | GroupError::StaleMemberEpoch
        | GroupError::UnreleasedInstanceId
        | GroupError::UnsupportedAssignor
        | GroupError::InvalidRegularExpression
        | GroupError::UnsupportedVersion
        | GroupError::UnstableOffsetCommit
        | GroupError::NoMemoryForMember
        | GroupError::NoMemoryForGrowth
        | GroupError::NoMemoryForOffset => "other",
    }
}

fn of_opening(error: OpenError) -> String {
    match error {
        OpenError::Acquire(error) => match error {
            AcquireError::InUse { path } => "in use: ".to_owned() + path.as_str(),
            AcquireError::Owned { owner: text } | AcquireError::NotDataFolder { why: text } => text,
            AcquireError::Version { found, expected } => found + expected.as_str(),
            AcquireError::Corrupt { place: Place { path, position: _ }, reason } => path + reason.as_str(),
            AcquireError::Io { action, source } => format!("{} {}", action.as_str(), source.kind()),
        },
        OpenError::Logs(error) => error.to_string(),
        OpenError::Metadata(error) => error.to_string(),
        OpenError::Write(error) => error.to_string(),
        OpenError::NotDurable(error) => of_error(error),
    }
}

fn wait<T>(future: impl Future<Output = Result<T, Error>>) -> T {
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => return result.unwrap(),
            Poll::Pending => std::thread::sleep(std::time::Duration::from_millis(1)),
        }
    }
}

#[test]
fn a_store_commits_reads_and_fences() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let store: OffsetStore = OffsetStore::open(folder.path())?.clone();
    assert!(of_opening(OffsetStore::open(folder.path()).err().unwrap()).starts_with("in use"));
    let generation: Generation = store.rebalance("billing")?;
    assert_eq!(store.generation("billing")?, Some(Generation(1)));
    let next = NextOffset::new("orders", PartitionIndex(0), Offset::ZERO.plus(42));
    let full = next.clone().with_leader_epoch(LeaderEpoch(3)).with_metadata("m");
    store.commit("billing", generation, [next.clone()])?;
    wait(store.commit_async("billing", generation, vec![full]));

    let committed: CommittedOffset = store.committed("billing", "orders", PartitionIndex(0))?.unwrap();
    assert_eq!(committed.offset(), Offset(42i64));
    assert_eq!((committed.leader_epoch(), committed.metadata()), (Some(LeaderEpoch(3i32)), "m"));
    assert!(committed.commit_timestamp().0 > 0i64);
    assert!(committed.expire_timestamp().is_none() && committed.topic_id().is_none());
    let committed = CommittedOffset::new(Offset(42), committed.commit_timestamp())
        .with_leader_epoch(Some(LeaderEpoch(3)))
        .with_topic_id(None)
        .with_metadata("m")
        .with_expire_timestamp(None);
    let all: Vec<CommittedPartition> = store.committed_all("billing")?;
    assert_eq!(
        all,
        [CommittedPartition { topic: Arc::from("orders"), partition: PartitionIndex(0i32), committed }]
    );

    let refused = |generation, next| of_error(store.commit("billing", generation, [next]).unwrap_err());
    assert_eq!(refused(generation, next.clone().with_metadata("m".repeat(5000))), "0, metadata");
    assert_eq!(store.rebalance("billing")?, generation.next());
    assert_eq!(refused(generation, next.clone()), "stale, 2");
    let Compaction { bytes_before, bytes_after } = store.compact()?;
    assert!(bytes_after < bytes_before && bytes_after > 0u64);
    store.delete("billing")?;
    store.forget_group("billing")?;
    assert_eq!(refused(Generation(2i32), next.clone()), "unknown, None");
    store.close()?;
    assert_eq!(refused(generation, next), "closed");
    assert_eq!(of_opening(OpenError::from(Error::Closed)), "closed");
    assert_eq!(of_opening(AcquireError::Owned { owner: "a".to_owned() }.into()), "a");
    Ok(())
}

#[test]
fn a_store_opens_with_options_and_reports_its_recovery() -> Result<(), OpenError> {
    let durability = match Durability::default() {
        Durability::Sync => Durability::Os,
        Durability::Os => panic!("the default survives a loss of power"),
    };
    let timeout_ms: u64 = DEFAULT_TIMEOUT_MS;
    let options =
        Options { durability, accept_loss: false, timeout_ms, checkpoint_journal_bytes: 1u64 << 20 };
    let folder = tempfile::tempdir().unwrap();
    OffsetStore::open_with(folder.path(), &options)?.close()?;

    let Surroundings { now, mut random } = Surroundings::system();
    let surroundings =
        Surroundings { now: Box::new(now), random: Box::new(move || -> [u8; 16] { random() }) };
    let store = OffsetStore::open_engine(MemoryEngine::open(&MemoryDisk::new())?, &options, surroundings)?;
    let report: RecoveryReport = store.recovery().clone();
    assert!(report.offline.iter().all(|(id, why)| id.partition == PartitionIndex(0) && why.as_str() == "?"));
    let torn = TornTail { place: Place { path: String::new(), position: Some(0u64) }, bytes: 0u64 };
    let expected = RecoveryReport {
        partitions: 0usize,
        rounds_replayed: 0u64,
        batches_restored: 0u64,
        bytes_restored: 0u64,
        torn_tail: Some(torn),
        offline: Vec::new(),
        files_removed: 0u64,
    };
    assert_eq!(report, RecoveryReport { torn_tail: None, ..expected });
    Ok(())
}

#[test]
fn every_call_has_a_future() {
    is_sent::<StoreFuture<()>>();
    is_sent::<(Commit, Partition, PartitionStatus, Position, Refused, Token, Tracker, Unfinished)>();
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    let (first, second) = (PartitionIndex(0), PartitionIndex(1));
    let generation: Generation = wait(store.rebalance_async("g"));
    assert_eq!(wait(store.generation_async("g")), Some(generation));
    wait(store.commit_async("g", generation, [first, second].map(|at| NextOffset::new("t", at, Offset(5)))));
    let committed: Option<CommittedOffset> = wait(store.committed_async("g", "t", first));
    assert_eq!(committed.unwrap().offset(), Offset(5));
    assert_eq!(wait(store.groups_async()), store.groups().unwrap());
    store.delete_offset("g", generation, "t", first).unwrap();
    wait(store.delete_offset_async("g", generation, "t", second));
    let all: Vec<CommittedPartition> = wait(store.committed_all_async("g"));
    assert_eq!(all, []);
    let _: fn(&OffsetStore, &str) -> StoreFuture<()> = OffsetStore::delete_async;
    let _: fn(&OffsetStore, &str) -> StoreFuture<()> = OffsetStore::forget_group_async;
    let _: fn(&OffsetStore) -> StoreFuture<Compaction> = OffsetStore::compact_async;
    wait(store.close_async());
}
