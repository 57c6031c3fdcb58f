//! Random histories of files, with tiny pieces and slices, failing checkpoints and takeovers. A successor has
//! exactly the files of the checkpoint that it finds, and in the end the store has no byte of a removed
//! folder.

use std::collections::{BTreeMap, BTreeSet};

use milepost_engine::conformance::name;
use milepost_engine::{FileId, FileName, RoundNumber, StoreError};

use super::refusing::{Refusals, creates_in};
use super::*;

const ACTS: usize = 250;
/// The bytes in a folder are its number times this, plus a smaller random number. So each byte tells its
/// folder.
const VALUES_PER_FOLDER: u8 = 4;
const FOLDERS_MAX: u8 = 60;
const TURNS_MAX: usize = 20_000;
const ERASURES_MAX: usize = 10;

type Files = BTreeMap<FileName, Vec<u8>>;

struct History {
    storage: Clocked,
    refusals: Refusals,
    dice: u64,
    owner: Engine,
    /// Its copies may be of any age.
    standby: Standby,
    files: Files,
    open: BTreeMap<FileName, FileId>,
    folders: BTreeSet<u8>,
    next_folder: u8,
    next_file: u32,
    /// The files at the beginning of each checkpoint. Its document is its index.
    begun: Vec<Files>,
    /// The last checkpoint that has ended well.
    done: Option<usize>,
    is_running: bool,
    /// The last round before the newest checkpoint.
    covered: RoundNumber,
    /// The removed files and folders, each with the number of checkpoints before. The log records a removal
    /// first, so it lasts.
    removed_files: BTreeMap<FileName, usize>,
    removed_folders: BTreeMap<u8, usize>,
}

fn new_standby(settings: VolumeSettings) -> Standby {
    Standby::new(MemoryEngine::open(&MemoryDisk::new()).unwrap().segments, settings)
}

fn folder_name(number: u8) -> String {
    format!("t-{number}")
}

fn folder_of(name: &FileName) -> u8 {
    name.directory[2..].parse().unwrap()
}

impl History {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let settings = VolumeSettings {
            part_bytes: [60, 300][seed as usize % 2],
            slice_bytes: [1, 1, 600][seed as usize % 3],
            merged_bytes_max: 20,
            cache_bytes_max: 500,
            bug,
            spare_garbage_bytes: [0, 0, 0, 1 << 20][seed as usize % 4],
            garbage_ms: 60_000,
            ..VolumeSettings::default()
        };
        let store = SimulatedStore::new(seed, StoreFaults::default());
        let mut storage = Clocked { store, ..Clocked::new(StoreFaults::default(), settings) };
        let mut history = Self {
            owner: storage.open().unwrap(),
            storage,
            refusals: Refusals::new(|_| false),
            dice: seed,
            standby: new_standby(settings),
            files: Files::new(),
            open: BTreeMap::new(),
            folders: BTreeSet::new(),
            next_folder: 0,
            next_file: 0,
            begun: Vec::new(),
            done: None,
            is_running: false,
            covered: RoundNumber(0),
            removed_files: BTreeMap::new(),
            removed_folders: BTreeMap::new(),
        };
        history.take_over().unwrap();
        history.storage.store.configure(StoreFaults::many());
        history
    }

    fn below(&mut self, limit: usize) -> usize {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.dice >> 33) as usize % limit
    }

    fn any_file(&mut self) -> Option<FileName> {
        let index = self.below(self.files.len().max(1));
        self.files.keys().nth(index).cloned()
    }

    fn act(&mut self) -> Result<(), String> {
        match (self.below(40), self.any_file()) {
            (0..=4, _) | (_, None) => self.create(),
            (5..=16, Some(name)) => self.append(&name),
            (17, Some(name)) if !self.is_running => self.cut(&name),
            (18, Some(name)) => self.remove(&name),
            (19, Some(name)) if self.below(2) == 0 => self.remove_folder(folder_of(&name)),
            (20, _) => self.take_over()?,
            // A failure only leaves the copies incomplete.
            (21..=23, _) => drop(self.standby.follow(&mut *self.storage.store.connect())),
            (24..=26, _) => {
                self.begin_checkpoint();
                for _ in 0..self.below(30) {
                    self.turn();
                }
            }
            (27, _) => self.refused_checkpoint()?,
            _ => self.checkpoint()?,
        }
        Ok(())
    }

    fn create(&mut self) {
        if self.folders.is_empty() || (self.next_folder < FOLDERS_MAX && self.below(3) == 0) {
            self.folders.insert(self.next_folder);
            self.next_folder += 1;
        }
        let index = self.below(self.folders.len());
        let folder = *self.folders.iter().nth(index).unwrap();
        self.next_file += 1;
        let name = name(&folder_name(folder), &format!("{}.log", self.next_file));
        self.open.insert(name.clone(), self.owner.segments.create(&name).unwrap());
        self.files.insert(name.clone(), Vec::new());
        if self.below(5) > 0 {
            self.append(&name);
        }
    }

    fn append(&mut self, name: &FileName) {
        let first_value = folder_of(name) * VALUES_PER_FOLDER;
        let bytes: Vec<_> =
            (0..=self.below(40)).map(|_| first_value + self.below(VALUES_PER_FOLDER.into()) as u8).collect();
        let content = self.files.get_mut(name).unwrap();
        self.owner.segments.write(self.open[name], content.len() as u64, &bytes).unwrap();
        content.extend(bytes);
    }

    fn cut(&mut self, name: &FileName) {
        let length = self.below(self.files[name].len() + 1);
        self.owner.segments.close(self.open[name]);
        self.open.insert(name.clone(), self.owner.segments.open(name, length as u64).unwrap());
        self.files.get_mut(name).unwrap().truncate(length);
    }

    fn remove(&mut self, name: &FileName) {
        self.files.remove(name);
        self.owner.segments.close(self.open.remove(name).unwrap());
        self.owner.segments.remove(name).unwrap();
        self.removed_files.insert(name.clone(), self.begun.len());
    }

    fn remove_folder(&mut self, folder: u8) {
        let names: Vec<_> = self.files.keys().filter(|name| folder_of(name) == folder).cloned().collect();
        for name in &names {
            self.remove(name);
        }
        self.owner.segments.remove_directory(&folder_name(folder)).unwrap();
        self.folders.remove(&folder);
        self.removed_folders.insert(folder, self.begun.len());
    }

    fn begin_checkpoint(&mut self) {
        if !std::mem::replace(&mut self.is_running, true) {
            let files: Vec<_> = self.open.values().copied().collect();
            self.owner.segments.begin_checkpoint(&files, self.begun.len().to_be_bytes().repeat(10));
            self.covered = self.owner.journal.poll().durable().unwrap();
            self.begun.push(self.files.clone());
        }
    }

    fn turn(&mut self) {
        self.storage.pass_time();
        self.owner.journal.poll();
        self.owner.segments.note_time(self.storage.now.as_millis() as i64);
        self.owner.segments.take_downloaded();
        match self.owner.segments.poll_checkpoint() {
            CheckpointState::Running => return,
            CheckpointState::Done => {
                self.done = Some(self.begun.len() - 1);
                self.owner.journal.trim(self.covered.next());
            }
            CheckpointState::Failed(_) | CheckpointState::Idle => {}
        }
        self.is_running = false;
    }

    fn checkpoint(&mut self) -> Result<(), String> {
        self.begin_checkpoint();
        for _ in 0..TURNS_MAX {
            self.turn();
            if !self.is_running {
                return Ok(());
            }
        }
        Err("a checkpoint does not end".to_owned())
    }

    fn refused_checkpoint(&mut self) -> Result<(), String> {
        match self.below(3) {
            0 => self.refusals.set(|request| creates_in("segment/", request)),
            1 => self.refusals.set(|request| creates_in("piece/", request)),
            _ => self.refusals.set(|request| creates_in("checkpoint/", request)),
        }
        self.checkpoint()?;
        self.refusals.set(|_| false);
        Ok(())
    }

    fn take_over(&mut self) -> Result<(), String> {
        let mut standby = new_standby(self.storage.settings);
        if self.below(2) == 0 {
            std::mem::swap(&mut standby, &mut self.standby);
        }
        self.owner = loop {
            self.storage.attempts += 1;
            let contender =
                Contender { node: "next".to_owned(), about: Bytes::new(), attempt: self.storage.attempts };
            let connect = || self.refusals.connect(&self.storage.store);
            match standby
                .find_owner(&mut *connect())
                .and_then(|_| standby.take_over(&connect, &contender, None))
            {
                Ok((engine, _)) => break engine,
                Err(AcquireError::Owned { .. } | AcquireError::Io { .. }) => {}
                Err(error) => return Err(error.to_string()),
            }
        };
        self.storage.now = self.storage.store.now();
        self.is_running = false;

        let index = |document: &Vec<u8>| usize::from_be_bytes(document[..8].try_into().unwrap());
        let found = self.owner.checkpoint.as_ref().map(index);
        if found < self.done {
            return Err(format!("the successor has checkpoint {found:?} after {:?}", self.done));
        }
        self.done = found;
        self.repeat_removals(found.map_or(0, |index| index + 1));
        self.files = found.map_or_else(Files::new, |index| self.begun[index].clone());
        self.files.retain(|name, _| !self.removed_files.contains_key(name));
        self.check_files()
    }

    /// Removes again what was removed after this many checkpoints had begun.
    fn repeat_removals(&mut self, checkpoints: usize) {
        for (name, begun) in self.removed_files.iter_mut().filter(|(_, begun)| **begun >= checkpoints) {
            self.owner.segments.remove(name).unwrap();
            *begun = self.begun.len();
        }
        for (folder, begun) in self.removed_folders.iter_mut().filter(|(_, begun)| **begun >= checkpoints) {
            self.owner.segments.remove_directory(&folder_name(*folder)).unwrap();
            *begun = self.begun.len();
        }
    }

    /// Opens all files, and compares them with what was written.
    fn check_files(&mut self) -> Result<(), String> {
        let listed = self.owner.segments.list().unwrap();
        if !listed.iter().eq(self.files.keys()) {
            return Err(format!("the successor has {listed:?} instead of {:?}", self.files.keys()));
        }
        self.open.clear();
        for (name, content) in self.files.clone() {
            if self.owner.segments.open(&name, content.len() as u64 + 1).is_ok() {
                return Err(format!("{name} is too long"));
            }
            let file =
                self.owner.segments.open(&name, content.len() as u64).map_err(|error| error.to_string())?;
            if self.read(file, content.len()) != Some(content) {
                return Err(format!("{name} has other bytes"));
            }
            self.open.insert(name, file);
        }
        Ok(())
    }

    fn read(&mut self, file: FileId, length: usize) -> Option<Vec<u8>> {
        let mut found = vec![0; length];
        for _ in 0..TURNS_MAX {
            match self.owner.segments.read(file, 0, &mut found) {
                Err(StoreError::NotLocal(_)) => self.turn(),
                read => return read.ok().map(|_| found),
            }
        }
        None
    }

    /// Lets a last owner clean up in a calm store. Returns the number of manifests that its checkpoint needs.
    fn finish(&mut self) -> Result<usize, String> {
        self.storage.store.configure(StoreFaults::default());
        for _ in 0..2 {
            while let Some(at) = self.storage.store.next_event_at() {
                self.storage.store.advance_to(at);
            }
            self.take_over()?;
            self.checkpoint()?;
            for _ in 0..ERASURES_MAX {
                if self.owner.segments.wants_checkpoint() {
                    self.checkpoint()?;
                }
            }
            for _ in 0..300 {
                self.turn();
            }
        }
        let objects = self.storage.store.objects();
        let is_removed = |byte: &u8| self.removed_folders.contains_key(&(byte / VALUES_PER_FOLDER));
        for (key, bytes) in objects.iter().filter(|(key, _)| key.as_str().starts_with("segment/")) {
            if bytes.iter().any(is_removed) {
                return Err(format!("{key} has bytes of a removed folder"));
            }
        }
        self.standby = new_standby(self.storage.settings);
        self.take_over()?;
        Ok(objects.keys().filter(|key| key.as_str().starts_with("checkpoint/")).count())
    }
}

/// Returns the length of the last chain.
fn play(seed: u64, bug: Option<Bug>) -> Result<usize, String> {
    let mut history = History::new(seed, bug);
    for _ in 0..ACTS {
        history.act()?;
    }
    history.finish()
}

#[test]
fn a_successor_has_the_files_of_its_checkpoint_in_any_history() {
    let seeds = std::env::var("VOLUME_SEEDS").map_or(40, |seeds| seeds.parse().unwrap());
    let chains =
        (0..seeds).map(|seed| play(seed, None).unwrap_or_else(|fault| panic!("seed {seed}: {fault}")));
    let long_chains = chains.filter(|manifests| *manifests > 3).count() as u64;
    assert!(long_chains > seeds / 3, "only {long_chains} histories end with a long chain");
}

#[test]
fn every_planted_bug_is_found() {
    for bug in [
        Bug::RootBeforePieces,
        Bug::ChainCutEarly,
        Bug::ChainRemovedAsLeftovers,
        Bug::MovedExtentLeftOut,
        Bug::ChangesForgottenAfterFailure,
    ] {
        assert!((0..40).any(|seed| play(seed, Some(bug)).is_err()), "{bug:?} was not found");
    }
}
