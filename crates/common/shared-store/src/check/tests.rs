//! The check accepts every store that keeps the contract, however unreliable, and refuses those that do not.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::*;
use crate::{RequestId, SimulatedStore, StoreFaults, Waker};

#[test]
fn a_store_that_keeps_the_contract_passes_and_is_left_empty() {
    let store = SimulatedStore::new(1, StoreFaults::default());
    assert_eq!(check(&mut || store.connect(), 7), Ok(()));
    assert!(store.objects().is_empty());
}

#[test]
fn an_unreliable_store_is_never_accused_of_breaking_the_contract() {
    let results = (0..300).map(|seed| {
        let store = SimulatedStore::new(seed, StoreFaults::many());
        check(&mut || store.connect(), seed)
    });
    let (passed, failed): (Vec<_>, Vec<_>) = results.partition(Result::is_ok);
    let is_failure = |result: &Result<(), Unfit>| match result {
        Err(Unfit::Keeps { reason }) => reason == "the store refuses requests",
        other => matches!(other, Err(Unfit::Fails { .. })),
    };
    assert!(failed.iter().all(is_failure), "{failed:?}");
    assert!(passed.len() > 290, "only {} of 300 starts succeeded", passed.len());
}

#[test]
fn a_store_that_is_down_is_named_as_such() {
    let store = SimulatedStore::new(1, StoreFaults { refused_percent: 100, ..StoreFaults::default() });
    let unfit = check(&mut || store.connect(), 7).unwrap_err();
    assert!(unfit.to_string().starts_with("the store fails: the store refuses requests. Check"), "{unfit}");
}

fn check_with(flaw: Flaw) -> Result<(), Unfit> {
    let objects = Arc::default();
    let mut user = 0;
    let mut connect = || {
        user += 1;
        let objects = Arc::clone(&objects);
        Box::new(Flawed { objects, flaw, user, requests: 0, ended: Vec::new() }) as Box<dyn Store>
    };
    check(&mut connect, 7)
}

#[test]
fn stores_that_list_read_or_delete_wrongly_are_refused() {
    let refused = |flaw| check_with(flaw).unwrap_err();
    for flaw in [Flaw::NeedsAnExistingStart, Flaw::IgnoresTheStart, Flaw::ListsBackwards] {
        assert!(matches!(refused(flaw), Unfit::ListsWrongly { .. }));
    }
    assert_eq!(refused(Flaw::IgnoresRanges), Unfit::WrongPart);
    assert_eq!(refused(Flaw::RefusesDeletions), Unfit::Keeps { reason: "AccessDenied".to_owned() });
    assert!(matches!(refused(Flaw::IgnoresDeletions), Unfit::Keeps { .. }));
}

#[test]
fn a_store_may_need_a_slash_after_the_folder_where_a_list_begins() {
    assert_eq!(check_with(Flaw::ListsNothingAfterAFolderWithoutSlash), Ok(()));
}

#[test]
fn stores_that_break_the_contract_are_refused() {
    let refused = |flaw| check_with(flaw).unwrap_err();
    assert_eq!(refused(Flaw::IgnoresTheCondition), Unfit::SeveralWinners { winners: CONTENDERS });
    assert_eq!(refused(Flaw::LetsTwoWin), Unfit::SeveralWinners { winners: 2 });
    assert_eq!(refused(Flaw::ReplacesLater), Unfit::Replaces);
    assert_eq!(refused(Flaw::KeepsTheLastContent), Unfit::Replaces);
    assert_eq!(refused(Flaw::ReadsFromACache), Unfit::ReadsLag);
    assert_eq!(refused(Flaw::ListsLate), Unfit::ListsLag);
    assert_eq!(refused(Flaw::FindsEverything), Unfit::Invents);
}

/// What a real store has been seen to do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    IgnoresTheCondition,
    LetsTwoWin,
    ReplacesLater,
    KeepsTheLastContent,
    ReadsFromACache,
    ListsLate,
    FindsEverything,
    NeedsAnExistingStart,
    IgnoresTheStart,
    ListsBackwards,
    ListsNothingAfterAFolderWithoutSlash,
    IgnoresRanges,
    RefusesDeletions,
    IgnoresDeletions,
}

/// Answers at once.
struct Flawed {
    objects: Arc<Mutex<BTreeMap<Key, Bytes>>>,
    flaw: Flaw,
    user: usize,
    requests: u64,
    ended: Vec<Ended>,
}

impl Flawed {
    fn create(&self, key: Key, bytes: Bytes) -> Reply {
        let mut objects = self.objects.lock().unwrap();
        let is_free = !objects.contains_key(&key);
        let wins = match self.flaw {
            Flaw::IgnoresTheCondition => true,
            Flaw::LetsTwoWin => is_free || self.user == 5,
            Flaw::ReplacesLater => is_free || bytes == "late",
            _ => is_free,
        };
        if wins || self.flaw == Flaw::KeepsTheLastContent {
            objects.insert(key, bytes);
        }
        if wins { Reply::Created } else { Reply::NotCreated }
    }

    fn list(&self, prefix: &Key, after: Option<&Key>) -> Vec<Key> {
        let objects = self.objects.lock().unwrap();
        let is_folder = |name: &Key| objects.keys().any(|key| key.as_str().starts_with(&format!("{name}/")));
        let after = match (self.flaw, after) {
            (Flaw::NeedsAnExistingStart, Some(after)) if !objects.contains_key(after) => return Vec::new(),
            (Flaw::ListsNothingAfterAFolderWithoutSlash, Some(after)) if is_folder(after) => {
                return Vec::new();
            }
            (Flaw::IgnoresTheStart, _) => None,
            _ => after,
        };
        let keys =
            objects.keys().filter(|key| key.as_str().starts_with(prefix.as_str()) && Some(*key) > after);
        if self.flaw == Flaw::ListsBackwards {
            keys.rev().cloned().collect()
        } else {
            keys.cloned().collect()
        }
    }
}

impl Store for Flawed {
    fn begin(&mut self, request: Request) -> RequestId {
        self.requests += 1;
        let reply = match request {
            Request::Create { key, bytes } => self.create(key, bytes),
            Request::Get { .. } if self.flaw == Flaw::FindsEverything => Reply::Found(Bytes::new()),
            Request::Get { .. } if self.flaw == Flaw::ReadsFromACache => Reply::Missing,
            Request::Get { key, part } => match (self.objects.lock().unwrap().get(&key), part) {
                (Some(bytes), Some(part)) if self.flaw != Flaw::IgnoresRanges => {
                    Reply::Found(bytes.slice(part.start as usize..bytes.len().min(part.end as usize)))
                }
                (found, _) => found.cloned().map_or(Reply::Missing, Reply::Found),
            },
            Request::List { .. } if self.flaw == Flaw::ListsLate => Reply::Listed(Vec::new()),
            Request::ListSizes { .. } => unreachable!("the check needs no sizes"),
            Request::List { prefix, after } => Reply::Listed(self.list(&prefix, after.as_ref())),
            Request::Delete { .. } if self.flaw == Flaw::IgnoresDeletions => Reply::Deleted,
            Request::Delete { key } => {
                self.objects.lock().unwrap().remove(&key);
                Reply::Deleted
            }
        };
        let id = RequestId(self.requests);
        let is_refused = self.flaw == Flaw::RefusesDeletions && reply == Reply::Deleted;
        let result = if is_refused { Err(Failure { reason: "AccessDenied".to_owned() }) } else { Ok(reply) };
        self.ended.push(Ended { id, result });
        id
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        std::mem::take(&mut self.ended)
    }

    fn wait(&mut self, _: Duration) {}

    fn set_waker(&mut self, _: Waker) {}

    fn place(&self) -> String {
        "flawed store".to_owned()
    }

    fn connections_opened(&self) -> u64 {
        0
    }
}
