//! A server that waits for the journal keeps copies of the objects that a takeover reads.
//!
//! Objects never change, so a copy is as good as a slow answer of the store. A standby that lags is a
//! contender that has slept, and the seal and the opening decide as always. It must never remember that an
//! object was missing.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use milepost_engine::{AcquireError, Engine, RoundNumber, SegmentStore};
use milepost_shared_store::Store;

use crate::files::{self, FileCopies, Manifest, Root};
use crate::inventory::Inventory;
use crate::journal::Progress;
use crate::keys::{self, ObjectRef};
use crate::object::Body;
use crate::requests::Requests;
use crate::takeover::{self, End, Head, JournalEnd, Owner, Sealed, Source, Taken};
use crate::{Contender, VolumeSettings, locked};

mod objects;

use objects::{Copying, ObjectCopies};

/// How many places a look reads at least when a takeover may follow. A further round trip would cost more
/// than the requests.
const URGENT_PLACES: u64 = 12;
/// How many places a look reads at most.
const PLACES_MAX: u64 = 256;
/// How many rounds a successor reads beside its seal. A warm one lacks fewer.
const READS_AHEAD_MAX: u64 = 32;
/// After this many looks that did not reach the end of the journal, listings are quicker.
const LOOKS_MAX: usize = 8;

/// The copies of a server that does not own the journal. One thread may [follow](Standby::follow) while
/// another one takes over: no lock is held during a request.
pub struct Standby {
    settings: VolumeSettings,
    position: Mutex<Position>,
    objects: Mutex<ObjectCopies>,
    /// `None` after the takeover.
    files: Mutex<Option<FileCopies>>,
    /// The files of the last checkpoint that it has followed; `None` during and after a takeover.
    manifest: Mutex<Option<Manifest>>,
    /// Set during and after a takeover. [`Standby::follow`] would read the same rounds, and halve its speed.
    is_taking_over: AtomicBool,
}

#[derive(Default)]
struct Position {
    head: Option<Head>,
    /// How many objects the last [`Standby::follow`] found.
    pace: u64,
    /// What the copies were last completed for; `None` if objects were skipped since.
    completed: Option<Needs>,
    /// The round behind the last one that this standby has seen.
    next_round: RoundNumber,
    /// A loss that [`Standby::verify`] has not reported yet.
    loss: Option<String>,
}

/// Decides which older objects a takeover reads.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Needs {
    volume: u64,
    checkpoint: Option<ObjectRef>,
    trimmed_below: RoundNumber,
}

/// The result of [`Standby::follow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Followed {
    /// There is more to copy.
    Behind,
    /// A takeover reads what is missing.
    Paused,
    /// The copies were complete a moment ago.
    Warm {
        /// How many objects the owner has written since the call before.
        new_objects: u64,
    },
}

impl Standby {
    /// A standby without copies. `cache` is an empty segment store on a local disk.
    #[must_use]
    pub fn new(cache: Box<dyn SegmentStore>, settings: VolumeSettings) -> Self {
        let files = Mutex::new(Some(FileCopies::new(cache, settings.cache_bytes_max)));
        let objects = Mutex::new(ObjectCopies::new(settings.copies_bytes_max));
        Self {
            settings,
            position: Mutex::default(),
            objects,
            files,
            manifest: Mutex::new(Some(Manifest::default())),
            is_taking_over: AtomicBool::new(false),
        }
    }

    /// Copies the new objects of the journal, and some of the segment files that are missing. Waits for the
    /// store, and changes nothing in it.
    ///
    /// # Errors
    /// The store or the cache failed, or the owner has deleted an object meanwhile. The next call continues.
    pub fn follow(&self, store: &mut dyn Store) -> Result<Followed, AcquireError> {
        let pace = locked(&self.position).pace;
        let Some((head, new_objects)) = self.catch_up(store, 1 + pace + pace.div_ceil(4))? else {
            return Ok(Followed::Warm { new_objects: 0 });
        };
        locked(&self.position).pace = new_objects;
        let completed = self.complete_objects(store, &head);
        if completed.is_err() && self.is_taking_over.load(Ordering::Relaxed) {
            return Ok(Followed::Paused);
        }
        completed?;
        locked(&self.files).as_mut().map_or(Ok(()), FileCopies::shrink).map_err(cache_failed)?;
        let wanted = locked(&self.files).as_ref().map(FileCopies::wanted).unwrap_or_default();
        if wanted.is_empty() {
            return Ok(Followed::Warm { new_objects });
        }
        let contents = files::download(store, &wanted)?;
        if let Some(files) = locked(&self.files).as_mut() {
            files.add(&wanted, &contents).map_err(cache_failed)?;
        }
        Ok(Followed::Behind)
    }

    /// Compares the store with what this standby has seen, usually with one request. Returns a message if the
    /// store has less.
    ///
    /// # Errors
    /// The store failed.
    pub fn verify(&self, store: &mut dyn Store) -> Result<Option<String>, AcquireError> {
        let (known, loss) = {
            let mut position = locked(&self.position);
            (position.head.clone(), position.loss.take())
        };
        if loss.is_some() {
            return Ok(loss);
        }
        let Some(known) = known else { return Ok(None) };

        let mut requests = Requests(store);
        let last = keys::object(known.volume, known.written().max(1) - 1);
        if requests.missing(&[last.clone()].into())?.is_empty() {
            return Ok(None);
        }
        // The owner may have deleted the object, or have gone on behind it.
        if let Some(head) = requests.find_head()?.filter(|head| head.place() > known.place()) {
            locked(&self.position).completed = None;
            self.advance_to(head);
            return Ok(None);
        }
        Ok(Some(format!("it has had {last}, and does not have it now")))
    }

    /// As [`crate::find_owner`], usually in one round trip.
    ///
    /// # Errors
    /// The errors of [`crate::find_owner`].
    pub fn find_owner(&self, store: &mut dyn Store) -> Result<Option<Owner>, AcquireError> {
        let places = locked(&self.position).pace.max(URGENT_PLACES);
        let Some((head, _)) = self.catch_up(store, places)? else { return Ok(None) };
        Requests(&mut Copying::new(store, &self.objects)).owner(head).map(Some)
    }

    /// As [`crate::take_over`]. It seals the journal at the end that its owner has `told`. Otherwise it does
    /// where this standby last saw the end, so call [`Standby::find_owner`] just before.
    ///
    /// # Errors
    /// The errors of [`crate::take_over`]. The standby keeps its copies then.
    ///
    /// # Panics
    /// If it has succeeded before.
    pub fn take_over(
        &self,
        connect: &dyn Fn() -> Box<dyn Store>,
        contender: &Contender,
        told: Option<JournalEnd>,
    ) -> Result<(Engine, Progress), AcquireError> {
        self.is_taking_over.store(true, Ordering::Relaxed);
        let mut store = connect();
        let mut manifest = locked(&self.manifest).take().unwrap_or_default();
        let (taken, document) = match self.open_volume(&mut *store, connect, contender, told, &mut manifest) {
            Ok(opened) => opened,
            Err(error) => {
                *locked(&self.manifest) = Some(manifest);
                self.is_taking_over.store(false, Ordering::Relaxed);
                return Err(error);
            }
        };
        let mut copies = locked(&self.files).take().expect("a standby takes over once");
        if locked(&self.position).completed.is_some() {
            // If this fails, readers download what they need, and report their own failures.
            let _copied = copy_newest(&mut *store, &mut copies, &manifest);
        }
        Ok(crate::engine(connect, contender, self.settings, taken, (manifest, document), copies))
    }

    /// Makes the contender the owner, and brings the manifest to the last checkpoint. Returns the document of
    /// that too.
    fn open_volume(
        &self,
        store: &mut dyn Store,
        connect: &dyn Fn() -> Box<dyn Store>,
        contender: &Contender,
        told: Option<JournalEnd>,
        manifest: &mut Manifest,
    ) -> Result<(Taken, Option<Vec<u8>>), AcquireError> {
        let copying = &mut Copying::new(store, &self.objects);
        let known = locked(&self.position).head.clone();
        let head = match told {
            Some(JournalEnd { volume, free }) => {
                // The last rounds arrive while the seal is on its way.
                let copied = known.filter(|head| head.volume == volume).map_or(0, |head| head.written());
                for number in copied.max(free.saturating_sub(READS_AHEAD_MAX))..free {
                    copying.read_ahead(keys::object(volume, number));
                }
                Some(Head { volume, end: End::Open { free } })
            }
            None if known.is_some() => known,
            None => Requests(copying).find_head()?,
        };
        let source = if told.is_some() { Source::Told } else { Source::Seen };
        let mut requests = Requests(copying);
        let (taken, document) = match head {
            Some(head) => {
                self.seal_and_load(&mut requests, connect, (head, source), contender, manifest).inspect_err(
                    |error| {
                        if matches!(error, AcquireError::Owned { owner } if owner == takeover::QUICKER) {
                            // The way from the known end to the real one may have a gap. Only listings get
                            // past that.
                            locked(&self.position).head = None;
                        }
                    },
                )?
            }
            None => (requests.begin_journal()?, files::catch_up(requests.0, None, manifest)?),
        };
        Ok((requests.open(contender, taken)?, document))
    }

    /// Everything of a takeover but the opening. It fails if the store lacks an object that the new owner
    /// needs.
    fn seal_and_load(
        &self,
        requests: &mut Requests<'_>,
        connect: &dyn Fn() -> Box<dyn Store>,
        (head, source): (Head, Source),
        contender: &Contender,
        manifest: &mut Manifest,
    ) -> Result<(Taken, Option<Vec<u8>>), AcquireError> {
        let head = requests.confirm_head(head)?;
        // The search for the known objects runs beside the seal.
        let mut beside = connect();
        let known = if source == Source::Seen { manifest.keys() } else { BTreeSet::new() };
        let inventory = Inventory::begin(&mut *beside, &known, BTreeSet::new());
        let sealed = requests.seal(&head, source, contender, &self.settings);
        let sealed = sealed.map_err(|error| requests.unless_late(head.volume, error))?;
        let load = || {
            let taken = requests.load(&sealed)?;
            let document = files::catch_up(requests.0, taken.checkpoint, manifest)?;
            if source == Source::Seen {
                let missing = Requests(&mut *beside).finish(inventory)?;
                manifest.note_missing(&missing);
                let mut doubtful = manifest.part_keys();
                doubtful.retain(|part| missing.contains(part) || !known.contains(part));
                requests.require(&doubtful)?;
            }
            Ok((taken, document))
        };
        load().map_err(|error| requests.unless_late(sealed.volume, error))
    }

    /// Reads the journal up to its end, first this many places at once. Returns the end, and the number of
    /// objects that were new.
    fn catch_up(&self, store: &mut dyn Store, mut places: u64) -> Result<Option<(Head, u64)>, AcquireError> {
        let mut copying = Copying::new(store, &self.objects);
        let mut requests = Requests(&mut copying);
        let known = locked(&self.position).head.clone();
        let mut new_objects = 0;
        if let Some(mut head) = known {
            for _ in 0..LOOKS_MAX {
                places = places.min(PLACES_MAX);
                let volume = head.volume;
                let found = look(&mut requests, &mut head, places)?;
                new_objects += found;
                if found == places {
                    places *= 4;
                } else if head.volume == volume {
                    return Ok(Some((self.advance_to(head), new_objects)));
                }
            }
        }
        let head = requests.find_head()?;
        locked(&self.position).completed = None;
        Ok(head.map(|head| (self.advance_to(head), new_objects)))
    }

    /// Returns the newest end that any thread has seen.
    fn advance_to(&self, head: Head) -> Head {
        let mut position = locked(&self.position);
        let newer = position.head.take().filter(|known| known.place() > head.place());
        position.head.insert(newer.unwrap_or(head)).clone()
    }

    /// After a checkpoint, reads everything that a takeover would read, and forgets all other objects.
    fn complete_objects(&self, store: &mut dyn Store, head: &Head) -> Result<(), AcquireError> {
        let (End::Open { free: objects } | End::Closed { objects, .. }) = head.end;
        // A volume without objects means that a server is taking over. Its opening will show what a takeover
        // needs.
        let Some(last) = objects.checked_sub(1) else { return Ok(()) };
        let volume = head.volume;
        let last_key = keys::object(head.volume, last);
        let mut copying = Copying::pausable(store, &self.objects, &self.is_taking_over);
        let last = Requests(&mut copying).get(&last_key)?;
        let needs = Needs { volume, checkpoint: last.checkpoint, trimmed_below: last.trimmed_below };
        let mut position = locked(&self.position);
        if position.completed == Some(needs) {
            position.next_round = last.next_round();
            return Ok(());
        }
        let is_next_volume = position.completed.is_some_and(|completed| completed.volume < volume);
        let seen = position.next_round;
        drop(position);
        let taken = Requests(&mut copying).load(&Sealed { volume, objects })?;
        // A takeover needs the document again, but of the chain only what it gives.
        let checkpoint =
            taken.checkpoint.map(|name| Requests(&mut copying).read_checkpoint(name)).transpose()?;
        let root = checkpoint.map(|(root, _)| root);
        copying.forget_unread_before(&last_key);
        if let Some(root) = root
            && !self.follow_chain(&mut Requests(store), &root)?
        {
            return Ok(());
        }
        let mut position = locked(&self.position);
        position.completed = Some(needs);
        position.next_round = taken.next_round;
        if is_next_volume
            && let Some(opened) = taken.closed.last()
            && opened.first_round < seen
        {
            let first = opened.first_round.0;
            let last = seen.0 - 1;
            position.loss = Some(format!(
                "it has had the rounds {first} to {last}, and a new owner went on without them"
            ));
        }
        Ok(())
    }

    /// Applies the manifests of this root's chain that the standby lacks. Returns `false` if a takeover has
    /// come in between.
    fn follow_chain(&self, requests: &mut Requests<'_>, root: &Root) -> Result<bool, AcquireError> {
        loop {
            let mut shared = locked(&self.manifest);
            let Some(manifest) = shared.as_mut() else { return Ok(false) };
            let known = manifest.newest();
            if known == Some(root.name) {
                manifest.complete_or_forget(root, requests)?;
                if let Some(files) = locked(&self.files).as_mut() {
                    files.adopt(manifest).map_err(cache_failed)?;
                }
                return Ok(true);
            }
            drop(shared);

            let links = requests.read_links_after(root, known)?;
            if let Some(manifest) = locked(&self.manifest).as_mut()
                && let Some(links) = links
            {
                manifest.apply_links(links);
            }
        }
    }

    /// The size of the objects in memory.
    #[cfg(test)]
    pub(crate) fn memory_bytes(&self) -> usize {
        locked(&self.objects).size_bytes()
    }
}

/// Reads the next places of the volume, and moves the end behind the objects there. Returns their number.
///
/// It also reads the first place of the next volume, which is never deleted. Nothing else tells deleted
/// rounds from unwritten ones.
fn look(requests: &mut Requests<'_>, head: &mut Head, places: u64) -> Result<u64, AcquireError> {
    let numbers = match head.end {
        End::Open { free } => free..free + places,
        End::Closed { .. } => 0..0,
    };
    let in_volume = numbers.clone().map(|number| keys::object(head.volume, number));
    let keys: Vec<_> = in_volume.chain([keys::object(head.volume + 1, 0)]).collect();
    let mut objects = requests.find_all(&keys)?;
    let next_volume = objects.pop().flatten();
    let behind = |number, body| match body {
        Body::Seal { node, about } => End::Closed { objects: number, node, about },
        Body::Opening { .. } | Body::Round(_) => End::Open { free: number + 1 },
    };
    let mut found = 0;
    let mut objects = numbers.zip(objects).filter_map(|(number, object)| Some((number, object?))).collect();
    let taken_below = takeover::taken_below(&objects);
    // Rounds behind a free place or a seal do not count, unless one of them proves that the place was that of
    // a round.
    while let End::Open { free } = head.end {
        let object = objects.remove(&free);
        if free < taken_below {
            head.end = End::Open { free: free + 1 };
        } else if let Some(object) = object {
            head.end = behind(free, object.body);
        } else {
            break;
        }
        found += 1;
    }
    if let Some(first) = next_volume {
        *head = Head { volume: head.volume + 1, end: behind(0, first.body) };
    }
    Ok(found)
}

/// Copies the new extents of a checkpoint that came just before the takeover. That is one round trip; shards
/// would need hundreds of requests.
fn copy_newest(
    store: &mut dyn Store,
    copies: &mut FileCopies,
    manifest: &Manifest,
) -> Result<(), AcquireError> {
    copies.adopt(manifest).map_err(cache_failed)?;
    let wanted = copies.wanted();
    copies.add(&wanted, &files::download(store, &wanted)?).map_err(cache_failed)
}

fn cache_failed(error: milepost_engine::StoreError) -> AcquireError {
    AcquireError::Io {
        action: "keep copies of segment files".to_owned(),
        source: std::io::Error::other(error),
    }
}
