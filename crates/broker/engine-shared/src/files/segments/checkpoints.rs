//! Drives the checkpoints of an owner.

use std::collections::{BTreeSet, VecDeque};

use milepost_engine::{CheckpointState, FileName, Space, StoreError};

use super::{State, StoreSegments};
use crate::files::upload::{Changed, Means, Next, STEP_BYTES, Upload, work_bytes};
use crate::keys::ObjectRef;
use crate::locked;

/// Half of the size of the journal at which producers usually slow down.
const URGENT_JOURNAL_BYTES: u64 = 128 << 20;

/// How far a step has come.
enum Stepped {
    /// Another step has something to do at once.
    Paused,
    Waiting,
    /// The journal must name this manifest.
    Stored(ObjectRef),
}

fn extension(file: &FileName) -> &str {
    file.name.rsplit('.').next().unwrap_or_default()
}

impl StoreSegments {
    pub(super) fn begin_upload(&mut self, names: BTreeSet<FileName>, document: Vec<u8>) {
        assert!(self.upload.is_none(), "one checkpoint runs at a time");
        let state = self.state.get_mut();
        let mut changed = VecDeque::new();
        for name in names {
            let Some(file) = state.files.get_mut(&name) else { continue };
            // If a file was removed and created again, the manifest still describes the removed file.
            let stored =
                if self.removed.files.contains(&name) { None } else { state.manifest.files().get(&name) };
            // A new file is part of the checkpoint even if it is empty.
            if file.is_stored() && stored.is_some_and(|stored| stored.length() == file.length) {
                continue;
            }
            let kept_bytes = file.begin_upload(stored, self.settings.merged_bytes_max);
            let generation = file.generation;
            let stored_bytes = file.stored_bytes;
            let length = file.length;
            changed.push_back(Changed { name, generation, stored_bytes, kept_bytes, length });
        }
        // Readers want the indexes of many partitions first, and then their records. As neighbours, they
        // share requests.
        changed.make_contiguous().sort_by(|left, right| extension(&left.name).cmp(extension(&right.name)));
        let new_bytes = changed.iter().map(|file| file.length.saturating_sub(file.kept_bytes)).sum();
        if state.is_checkpoint_urgent() {
            state.garbage.skip_checkpoint();
        } else {
            state.garbage.join_checkpoint(new_bytes);
        }
        self.upload = Some(Upload::new(changed, std::mem::take(&mut self.removed), document, self.settings));
        // The first step comes with the next poll.
        self.wake();
    }

    pub(super) fn continue_upload(&mut self) -> CheckpointState {
        self.answer();
        let Some(upload) = &mut self.upload else { return CheckpointState::Idle };
        let state = self.state.get_mut();
        match state.step(upload) {
            Ok(Stepped::Paused) => self.wake(),
            Ok(Stepped::Waiting) => {}
            Ok(Stepped::Stored(manifest)) => {
                let mut core = locked(&state.core);
                core.publish(manifest);
                if core.has_published(manifest) {
                    drop(core);
                    self.finish_upload();
                    return CheckpointState::Done;
                }
            }
            Err(error) => state.creations.fail(error.to_string()),
        }
        self.end_if_failed()
    }

    /// The journal names the manifest. What only earlier ones need is deleted.
    fn finish_upload(&mut self) {
        let Some((root, draft)) = self.upload.take().map(Upload::finish) else { return };
        let state = self.state.get_mut();
        state.creations.keep();
        let unused = state.manifest.publish(&root, draft);
        state.delete(unused);
        state.leftovers.search_once(&mut *state.store, state.last_object.volume);
        state.evict(self.settings.cache_bytes_max);
    }

    fn end_if_failed(&mut self) -> CheckpointState {
        let state = self.state.get_mut();
        let Some((reason, unused)) = state.creations.take_failure() else { return CheckpointState::Running };
        self.upload = None;
        state.delete(unused);
        for file in state.files.values_mut() {
            file.cancel_upload();
        }
        #[cfg(test)]
        if self.settings.has_bug(crate::Bug::ChangesForgottenAfterFailure) {
            state.manifest.forget_changes();
        }
        CheckpointState::Failed(reason)
    }

    /// Takes the answers of the store.
    pub(super) fn answer(&mut self) {
        let state = self.state.get_mut();
        state.receive();
        for ended in std::mem::take(&mut state.upload_replies) {
            if let Some(upload) = &mut self.upload {
                upload.answered(ended, &mut state.means());
            }
        }
    }

    pub(super) fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker();
        }
    }
}

impl State {
    /// Whether producers wait for the next checkpoint, or soon will.
    fn is_checkpoint_urgent(&self) -> bool {
        let core = locked(&self.core);
        core.space == Space::Full || core.untrimmed_bytes() > URGENT_JOURNAL_BYTES
    }

    fn means(&mut self) -> Means<'_> {
        Means {
            store: &mut *self.store,
            manifest: &mut self.manifest,
            creations: &mut self.creations,
            erasure_record: &mut self.erasure_record,
            garbage: &mut self.garbage,
            last_object: &mut self.last_object,
            manifest_bytes: &mut self.manifest_bytes,
        }
    }

    /// Continues the checkpoint for a few milliseconds.
    fn step(&mut self, upload: &mut Upload) -> Result<Stepped, StoreError> {
        let mut done_bytes = 0;
        while done_bytes < STEP_BYTES {
            done_bytes += match upload.next(&mut self.means()) {
                Next::Read { file, at, length } => {
                    let bytes = self.read_cached(&file, at, length)?;
                    upload.add(&mut self.means(), bytes.as_deref());
                    length
                }
                Next::Recorded(Changed { name, generation, .. }) => {
                    if let Some(file) = self.files.get_mut(&name).filter(|file| file.generation == generation)
                    {
                        file.finish_upload();
                    }
                    work_bytes(1)
                }
                Next::Worked(bytes) => bytes,
                Next::Wait => return Ok(Stepped::Waiting),
                Next::Publish(manifest) => return Ok(Stepped::Stored(manifest)),
            };
        }
        Ok(Stepped::Paused)
    }

    /// Reads new bytes of a file for a checkpoint; `None` if the file was removed. Only the cache has these
    /// bytes, so a checkpoint without them would lose them.
    fn read_cached(
        &self,
        Changed { name, generation, .. }: &Changed,
        at: u64,
        length: u64,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        if self.files.get(name).is_none_or(|file| file.generation != *generation) {
            return Ok(None);
        }
        if let Some(bytes) = self.in_tail(name, at, length as usize) {
            return Ok(Some(bytes.to_vec()));
        }
        self.read_whole(name, at..at + length).map(Some)
    }
}
