//! The behaviours of all readers of one place, and the file that keeps them across a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_doctor::{Finding, Severity};
use milepost_kafka_admin::counted;
use milepost_kafka_admin::watch::Coverage;

use crate::Session;
use crate::assess::{Assessment, Behaviour, LagLimits, Observation, Past, assess};
use crate::state::{Files, Unread, stable_hash};

const EXTENSION: &str = "behaviour";
/// The most lanes that it remembers, about 150 MB. Further readers are judged by each look alone.
const LANES_MAX: usize = 500_000;
/// A broker that takes over a group lists it a moment later. A reader that is absent for this long is forgotten.
const ABSENT_MAX_MS: i64 = 3_600_000;
/// The pauses between two writes double within this range.
const SAVE_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// A large file is written less often: after so much time for each lane, or a tenth of it if the findings have changed.
const SAVE_PAUSE_PER_LANE: Duration = Duration::from_millis(5);

/// Which readers a file is for.
#[derive(Clone, Copy, Debug)]
pub enum Owner<'a> {
    /// The groups of the Kafka cluster with these brokers.
    Cluster(&'a str),
    /// The readers below these addresses.
    Addresses(&'a str),
    /// The readers below any addresses, for a check that only reads.
    AllAddresses,
}

impl Owner<'_> {
    const ADDRESSES_PREFIX: &'static str = "readers-";

    fn file_name(self) -> String {
        match self {
            Self::Cluster(brokers) => format!("groups-{:016x}", stable_hash([brokers])),
            Self::AllAddresses => Self::ADDRESSES_PREFIX.to_owned(),
            Self::Addresses(addresses) => {
                format!("{}{:016x}", Self::ADDRESSES_PREFIX, stable_hash([addresses]))
            }
        }
    }
}

/// What is known about the readers of one place.
#[derive(Default)]
pub struct Memory {
    limits: LagLimits,
    readers: BTreeMap<String, Remembered>,
    lanes: usize,
    /// The readers of this poll for which it has no room.
    unremembered: usize,
    saving: Option<Saving>,
}

#[derive(Default)]
struct Remembered {
    behaviour: Behaviour,
    last: Assessment,
    is_in_this_poll: bool,
    is_from_file: bool,
}

struct Saving {
    session: Session,
    files: Files,
    name: String,
    saved: Instant,
    pause: Duration,
    /// Stands for the findings at that time.
    findings_hash: u64,
    has_failed: bool,
}

impl Memory {
    /// It knows nothing, and saves nothing.
    pub fn new(limits: LagLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// It begins with what a process on this machine has saved for these readers.
    pub fn load(session: &Session, owner: Owner<'_>, limits: LagLimits) -> Self {
        let mut memory = Self::new(limits);
        // Without a home folder, nobody has saved anything.
        let Ok(files) = Files::of(session, EXTENSION) else { return memory };
        let names = match owner {
            Owner::Cluster(_) | Owner::Addresses(_) => vec![owner.file_name()],
            // The name of such a reader is its whole address, so any of these files may have it.
            Owner::AllAddresses => {
                let mut names = files.names().unwrap_or_default();
                names.retain(|name| name.starts_with(Owner::ADDRESSES_PREFIX));
                names
            }
        };

        for name in names {
            match files.read(&name) {
                Ok(saved) => memory.add_saved(saved.unwrap_or_default()),
                Err(Unread::Damaged(why) | Unread::Refused(why)) => {
                    session.note(&format!("{why}; the rhythms of the readers are learned again"));
                }
            }
        }
        memory
    }

    /// The same, and it saves what it learns.
    pub fn keep(session: &Session, owner: Owner<'_>, limits: LagLimits) -> Self {
        let mut memory = Self::load(session, owner, limits);
        let name = owner.file_name();
        let files = match Files::of(session, EXTENSION) {
            Ok(files) => files,
            Err(error) => {
                session.note(&format!("a restart loses the rhythms of the readers: {error}"));
                return memory;
            }
        };
        // The file of a later release must stay as it is.
        if !files.is_of_other_release(&name) {
            let session = session.clone();
            let pause = SAVE_PAUSES[0];
            memory.saving = Some(Saving {
                session,
                files,
                name,
                saved: Instant::now(),
                pause,
                findings_hash: 0,
                has_failed: false,
            });
        }
        memory
    }

    /// Takes behaviours that [`Memory::behaviours`] has given, unless it has newer ones.
    pub fn add_saved(&mut self, saved: BTreeMap<String, Behaviour>) {
        for (name, behaviour) in saved {
            let known = self.readers.entry(name).or_default();
            if behaviour.observed_ms() > known.behaviour.observed_ms() {
                *known = Remembered { behaviour, is_from_file: true, ..Remembered::default() };
            }
        }
        self.count_lanes();
    }

    /// What a restart needs.
    pub fn behaviours(&self) -> BTreeMap<&str, &Behaviour> {
        self.readers.iter().map(|(name, known)| (name.as_str(), &known.behaviour)).collect()
    }

    /// A memory with the same limits and folder for other readers.
    pub(super) fn sibling(&self, owner: Owner<'_>) -> Self {
        match &self.saving {
            Some(saving) => Self::keep(&saving.session, owner, self.limits.clone()),
            None => Self::new(self.limits.clone()),
        }
    }

    /// Adds a look at a reader. Patterns know it by `short_name`.
    pub fn assess(&mut self, short_name: &str, observation: &Observation<'_>) -> &Assessment {
        if !self.readers.contains_key(observation.reader) {
            self.readers.insert(observation.reader.to_owned(), Remembered::default());
        }
        let known = self.readers.get_mut(observation.reader).expect("it is there or was put there");
        let lanes_before = known.behaviour.lane_count();

        known.last = assess(observation, &mut known.behaviour, self.limits.of(short_name));
        known.is_in_this_poll = true;

        let has_room = self.lanes + known.behaviour.lane_count() <= LANES_MAX;
        if lanes_before == 0 && !has_room && !known.last.needs_second_look && known.last.findings.is_empty() {
            known.behaviour = Behaviour::default();
            self.unremembered += 1;
        }
        self.lanes = self.lanes.saturating_sub(lanes_before) + known.behaviour.lane_count();
        &known.last
    }

    /// Ends a poll. After a partial one, the readers that it lacks keep their findings. Returns the number of those.
    pub fn end_poll(&mut self, coverage: Coverage, now_ms: i64) -> usize {
        let mut hidden = 0;
        self.readers.retain(|_, known| {
            if std::mem::take(&mut known.is_in_this_poll) {
                return true;
            }
            if coverage == Coverage::Partial {
                known.behaviour.note_blind(now_ms);
                hidden += 1;
                return true;
            }
            known.last = Assessment::default();
            known.behaviour.observed_ms().is_some_and(|observed_ms| now_ms - observed_ms < ABSENT_MAX_MS)
        });
        self.count_lanes();
        self.save_if_due();
        hidden
    }

    /// Says how many readers since the last call were judged by one look alone.
    pub(super) fn take_lack_of_room(&mut self) -> Option<String> {
        let count = std::mem::take(&mut self.unremembered);
        if count == 0 {
            return None;
        }
        Some(format!(
            "cannot tell whether {} are stuck or stopped, because one process remembers at most {LANES_MAX} positions; divide the groups among exporters with --match",
            counted(count, "reader")
        ))
    }

    /// The findings of all readers, by reader.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.readers.values().flat_map(|known| &known.last.findings)
    }

    /// What the last look at a reader has shown.
    pub fn last(&self, reader: &str) -> Option<&Assessment> {
        self.readers.get(reader).map(|known| &known.last)
    }

    /// The readers with a finding that waits for a second look.
    pub fn unconfirmed(&self) -> impl Iterator<Item = &str> {
        self.readers.iter().filter(|(_, known)| known.last.needs_second_look).map(|(name, _)| name.as_str())
    }

    /// The groups about which their recorded commits would tell nothing new.
    pub fn well_known(&self, now_ms: i64) -> BTreeSet<String> {
        let known = self.readers.iter().filter(|(_, known)| !known.behaviour.wants_past(now_ms));
        known.map(|(name, _)| name.clone()).collect()
    }

    /// Adds the recorded commits of a group, unless it knows enough.
    pub fn add_past(&mut self, group: &str, past: &Past, now_ms: i64) {
        let known = self.readers.entry(group.to_owned()).or_default();
        if known.behaviour.wants_past(now_ms) {
            known.behaviour.add_past(past);
        }
    }

    /// For a single check of very many groups: keeps only the findings of a group that one look has settled.
    pub fn forget_behaviour(&mut self, group: &str) {
        let Some(known) = self.readers.get_mut(group) else { return };
        if !known.is_from_file && !known.last.needs_second_look && known.last.findings.is_empty() {
            self.lanes = self.lanes.saturating_sub(known.behaviour.lane_count());
            self.readers.remove(group);
        }
    }

    fn count_lanes(&mut self) {
        self.lanes = self.readers.values().map(|known| known.behaviour.lane_count()).sum();
    }

    fn save_if_due(&mut self) {
        let Some(mut saving) = self.saving.take() else { return };
        let serious = self.findings().filter(|finding| finding.severity > Severity::Notice);
        let findings_hash = stable_hash(
            serious.flat_map(|finding| [finding.rule, finding.subject.group.as_deref().unwrap_or_default()]),
        );

        let by_size = SAVE_PAUSE_PER_LANE * u32::try_from(self.lanes).unwrap_or(u32::MAX);
        let pause =
            if findings_hash == saving.findings_hash { saving.pause.max(by_size) } else { by_size / 10 };
        if saving.saved.elapsed() >= pause {
            let result = saving.files.write(&saving.name, &self.behaviours());
            if let (Err(why), false) = (&result, saving.has_failed) {
                saving.session.note(&format!("a restart loses the rhythms of the readers: {why}"));
            }
            saving.has_failed = result.is_err();
            saving.saved = Instant::now();
            saving.pause = (saving.pause * 2).min(SAVE_PAUSES[1]);
            saving.findings_hash = findings_hash;
        }
        self.saving = Some(saving);
    }
}
