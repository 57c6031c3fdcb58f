//! The objects, the requests in flight, and what happens to them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::StoreFaults;
use crate::{
    Ended, Failure, KEYS_PER_LIST_MAX, Key, Lane, OBJECT_BYTES_MAX, Reply, Request, RequestId, Scheduled,
    Scheduler, Slot, Slots, Waker,
};

pub(super) struct State {
    pub(super) faults: StoreFaults,
    pub(super) now: Duration,
    pub(super) objects: BTreeMap<Key, Bytes>,
    pub(super) object_bytes_max: usize,
    pub(super) oversized_objects: u64,
    pub(super) requests: u64,
    pub(super) reconnections: u64,
    dice: u64,
    /// By time, and those of the same time in the order in which they were planned.
    events: BTreeMap<(Duration, u64), Event>,
    planned: u64,
    users: BTreeMap<u64, User>,
    last_user: u64,
    /// A request is known by its user and its id.
    scheduler: Scheduler<(u64, RequestId)>,
    in_flight: BTreeMap<(u64, RequestId), Slot>,
}

#[derive(Default)]
struct User {
    object_bytes_max: usize,
    last_request: u64,
    ended: Vec<Ended>,
    waker: Option<Waker>,
}

enum Event {
    /// The request takes effect, and its answer, if it gets one, is on its way until this time.
    Arrives {
        request: Request,
        answer: Option<(u64, RequestId, Duration)>,
    },
    Answers {
        user: u64,
        ended: Ended,
    },
}

impl State {
    pub(super) fn new(seed: u64, faults: StoreFaults, slots: Slots) -> Self {
        Self {
            faults,
            now: Duration::ZERO,
            objects: BTreeMap::new(),
            object_bytes_max: OBJECT_BYTES_MAX,
            oversized_objects: 0,
            requests: 0,
            reconnections: 0,
            dice: seed,
            events: BTreeMap::new(),
            planned: 0,
            users: BTreeMap::new(),
            last_user: 0,
            scheduler: Scheduler::new(slots),
            in_flight: BTreeMap::new(),
        }
    }

    pub(super) fn add_user(&mut self, object_bytes_max: usize) -> u64 {
        self.last_user += 1;
        self.users.insert(self.last_user, User { object_bytes_max, ..User::default() });
        self.last_user
    }

    pub(super) fn remove_user(&mut self, user: u64) {
        self.users.remove(&user);
        self.scheduler.cancel(|(sender, _)| *sender == user);
    }

    pub(super) fn set_waker(&mut self, user: u64, waker: Waker) {
        self.user(user).waker = Some(waker);
    }

    pub(super) fn take_ended(&mut self, user: u64) -> Vec<Ended> {
        std::mem::take(&mut self.user(user).ended)
    }

    pub(super) fn has_ended(&mut self, user: u64) -> bool {
        !self.user(user).ended.is_empty()
    }

    fn user(&mut self, user: u64) -> &mut User {
        self.users.get_mut(&user).expect("a connection is removed when it is dropped")
    }

    pub(super) fn begin(&mut self, user: u64, lane: Lane, request: Request) -> RequestId {
        self.requests += 1;
        let user_state = self.user(user);
        user_state.last_request += 1;
        let id = RequestId(user_state.last_request);
        self.scheduler.add(lane, request, (user, id));
        self.send_scheduled();
        id
    }

    fn send_scheduled(&mut self) {
        while let Some(Scheduled { request, sender: (user, id), slot }) = self.scheduler.take_next() {
            self.in_flight.insert((user, id), slot);
            self.send(user, id, request);
        }
    }

    fn send(&mut self, user: u64, id: RequestId, request: Request) {
        let duration = self.duration();
        let ends_at = self.now + duration;
        let failed = |reason: &str| Err(Failure { reason: reason.to_owned() });
        if self.chance(self.faults.refused_percent) {
            let ended = Ended { id, result: failed("the store refuses requests") };
            self.plan(ends_at, Event::Answers { user, ended });
            return;
        }
        let bytes_max = self.object_bytes_max.min(self.user(user).object_bytes_max);
        if let Request::Create { key, bytes } = &request
            && bytes.len() > bytes_max
        {
            self.oversized_objects += 1;
            let result = failed(&format!("{key} has more than {bytes_max} bytes"));
            self.plan(ends_at, Event::Answers { user, ended: Ended { id, result } });
            return;
        }
        let is_create = matches!(request, Request::Create { .. });
        if is_create && self.chance(self.faults.repeated_percent) {
            let later = ends_at + duration * self.below(10);
            self.plan(later, Event::Arrives { request: request.clone(), answer: None });
        }
        if is_create && self.chance(self.faults.unanswered_percent) {
            let ended = Ended { id, result: failed("the store does not answer") };
            self.plan(ends_at, Event::Answers { user, ended });
            let arrives_at = self.now + duration * self.below(10);
            self.plan(arrives_at, Event::Arrives { request, answer: None });
            return;
        }
        let answer = Some((user, id, ends_at));
        self.plan(self.now + duration / 2, Event::Arrives { request, answer });
    }

    pub(super) fn break_connections(&mut self) {
        self.reconnections += 1;
        for ((at, _), event) in std::mem::take(&mut self.events) {
            let (Event::Arrives { answer: Some((user, id, _)), .. }
            | Event::Answers { user, ended: Ended { id, .. } }) = event
            else {
                continue;
            };
            let ended = Ended { id, result: Err(Failure { reason: "the connection broke".to_owned() }) };
            self.plan(at, Event::Answers { user, ended });
        }
    }

    fn duration(&mut self) -> Duration {
        let times = if self.chance(self.faults.slow_percent) { 2 + self.below(9) } else { 1 };
        self.faults.request_time * times
    }

    fn plan(&mut self, at: Duration, event: Event) {
        self.planned += 1;
        self.events.insert((at, self.planned), event);
    }

    pub(super) fn next_event_at(&self) -> Option<Duration> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// Lets the next event up to `now` happen, and returns the waker that it calls for; `None` if there is no
    /// event.
    pub(super) fn next_event(&mut self, now: Duration) -> Option<Option<Waker>> {
        if self.next_event_at().is_none_or(|at| at > now) {
            self.now = self.now.max(now);
            return None;
        }
        let ((at, _), event) = self.events.pop_first()?;
        self.now = self.now.max(at);
        match event {
            Event::Answers { user, ended } => {
                let slot = self.in_flight.remove(&(user, ended.id)).expect("each request has one answer");
                self.scheduler.release(&slot);
                self.send_scheduled();
                let Some(user) = self.users.get_mut(&user) else { return Some(None) };
                user.ended.push(ended);
                Some(user.waker.clone())
            }
            Event::Arrives { request, answer } => {
                let reply = self.answer(request);
                if let Some((user, id, ends_at)) = answer {
                    let ended = Ended { id, result: Ok(reply) };
                    self.plan(ends_at, Event::Answers { user, ended });
                }
                Some(None)
            }
        }
    }

    fn answer(&mut self, request: Request) -> Reply {
        match request {
            Request::Create { key, bytes } => self.create(key, bytes),
            Request::Get { key, part } => match self.objects.get(&key) {
                Some(bytes) => Reply::Found(part.map_or_else(|| bytes.clone(), |part| slice(bytes, &part))),
                None => Reply::Missing,
            },
            Request::List { prefix, after } => {
                Reply::Listed(self.list(&prefix, after.as_ref()).map(|(key, _)| key).collect())
            }
            Request::ListSizes { prefix, after } => {
                Reply::Sizes(self.list(&prefix, after.as_ref()).collect())
            }
            Request::Delete { key } => {
                self.objects.remove(&key);
                Reply::Deleted
            }
        }
    }

    fn list(&self, prefix: &Key, after: Option<&Key>) -> impl Iterator<Item = (Key, u64)> {
        let from = after.map_or(prefix, |after| after.max(prefix));
        self.objects
            .range(from.clone()..)
            .take_while(|(key, _)| key.as_str().starts_with(prefix.as_str()))
            .filter(move |(key, _)| Some(*key) != after)
            .take(KEYS_PER_LIST_MAX)
            .map(|(key, bytes)| (key.clone(), bytes.len() as u64))
    }

    fn create(&mut self, key: Key, bytes: Bytes) -> Reply {
        if self.objects.contains_key(&key) {
            return Reply::NotCreated;
        }
        let is_misleading = self.chance(self.faults.misleading_percent);
        if !is_misleading || self.chance(50) {
            self.objects.insert(key, bytes);
        }
        if is_misleading { Reply::NotCreated } else { Reply::Created }
    }

    /// SplitMix64: the same numbers from the same seed on every machine.
    fn below(&mut self, limit: u32) -> u32 {
        self.dice = self.dice.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.dice;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^= mixed >> 31;
        u32::try_from(mixed % u64::from(limit)).expect("below a u32")
    }

    fn chance(&mut self, percent: usize) -> bool {
        (self.below(100) as usize) < percent
    }
}

fn slice(bytes: &Bytes, part: &std::ops::Range<u64>) -> Bytes {
    let at = |position: u64| usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
    bytes.slice(at(part.start)..at(part.end).max(at(part.start)))
}
