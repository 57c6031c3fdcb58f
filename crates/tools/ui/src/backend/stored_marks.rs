//! The files of acknowledgements and silences, one for each. The acknowledged skips of Kafka's groups are not here: the history has
//! them, for the command line too.

use std::sync::{Arc, Mutex};

use milepost_ops::state::{Files, Unread};
use milepost_ops::{Error, Session};
use serde::de::DeserializeOwned;

use crate::marks::{Acknowledgement, Marks, Silence};
use crate::model::{Acknowledged, Finding, Place};
use crate::{Problem, lock, now_ms, stable_hash};

/// Nothing may have looked whether a finding ended and returned meanwhile, so an acknowledgement does not last longer.
const LIFETIME_MS: i64 = 7 * 86_400_000;
/// Each finding is compared with each silence.
const SILENCES_MAX: usize = 1_000;

pub(super) struct StoredMarks {
    /// The error is that of a page without a folder, which has no marks.
    acknowledgements: Result<Files, Error>,
    silences: Result<Files, Error>,
    loaded: Mutex<Arc<Marks>>,
}

fn file_name(place: &Place, reader: Option<&str>, rule: &str) -> String {
    format!("{:016x}", stable_hash([&*place.address, rule].into_iter().chain(reader)))
}

impl StoredMarks {
    pub(super) fn of(session: &Session) -> Self {
        let stored = Self {
            acknowledgements: Files::of(session, "acknowledged"),
            silences: Files::of(session, "silence"),
            loaded: Mutex::default(),
        };
        stored.reload(|_| false);
        stored
    }

    pub(super) fn get(&self) -> Arc<Marks> {
        Arc::clone(&lock(&self.loaded))
    }

    pub(super) fn acknowledge(
        &self,
        place: &Place,
        reader: Option<&str>,
        findings: &[&Finding],
        acknowledged: Acknowledged,
    ) -> Result<(), Problem> {
        let Some(rule) = findings.first().map(|finding| finding.rule) else { return Ok(()) };
        let acknowledgement = Acknowledgement {
            address: place.address.clone(),
            reader: reader.map(str::to_owned),
            rule: rule.to_owned(),
            findings: findings.iter().map(|finding| finding.identity).collect(),
            acknowledged,
        };
        self.after_change(
            self.acknowledgements.clone()?.write(&file_name(place, reader, rule), &acknowledgement),
        )
    }

    pub(super) fn withdraw(&self, place: &Place, reader: Option<&str>, rule: &str) -> Result<(), Problem> {
        self.after_change(self.acknowledgements.clone()?.remove(&file_name(place, reader, rule)))
    }

    pub(super) fn add_silence(&self, silence: &Silence) -> Result<(), Problem> {
        if self.get().silences.len() >= SILENCES_MAX {
            return Err(Problem::new(format!(
                "there are {SILENCES_MAX} silences already; end some, or cover several readers with a pattern"
            )));
        }
        self.after_change(self.silences.clone()?.write(&silence.id(), silence))
    }

    pub(super) fn end_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.after_change(self.silences.clone()?.remove(&silence.id()))
    }

    fn after_change(&self, result: Result<(), String>) -> Result<(), Problem> {
        self.reload(|_| false);
        result.map_err(Problem::new)
    }

    /// Reads the files again, and removes the marks that have ended. A file that cannot be read hides no finding.
    pub(super) fn reload(&self, has_lost_its_findings: impl Fn(&Acknowledgement) -> bool) {
        let mut loaded = lock(&self.loaded);
        let now_ms = now_ms();
        let mut errors = Vec::new();

        let has_ended = |acknowledgement: &Acknowledgement| {
            now_ms.saturating_sub(acknowledgement.acknowledged.time_ms) >= LIFETIME_MS
                || has_lost_its_findings(acknowledgement)
        };
        let acknowledgements = read_current(&self.acknowledgements, has_ended, &mut errors);
        let silences =
            read_current(&self.silences, |silence: &Silence| !silence.is_active(now_ms), &mut errors);
        let problem = errors.first().map(|why| format!("some acknowledgements or silences: {why}"));
        *loaded = Arc::new(Marks { acknowledgements, silences, problem });
    }
}

fn read_current<T: DeserializeOwned>(
    files: &Result<Files, Error>,
    has_ended: impl Fn(&T) -> bool,
    errors: &mut Vec<String>,
) -> Vec<T> {
    let Ok(files) = files else { return Vec::new() };
    let mut current = Vec::new();
    for name in files.names().map_err(|why| errors.push(why)).unwrap_or_default() {
        match files.read(&name) {
            Ok(Some(mark)) if has_ended(&mark) => errors.extend(files.remove(&name).err()),
            Ok(mark) => current.extend(mark),
            Err(Unread::Damaged(why) | Unread::Refused(why)) => errors.push(why),
        }
    }
    current
}
