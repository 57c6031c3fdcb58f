//! Keeps each acknowledgement and each silence in a file of its own. No mark replaces another. What a final
//! acknowledgement accepts is not here: the history has it, so that the command line sees it too.
//!
//! Both kinds are called *marks*. An acknowledgement ends with its findings, and a silence at a set time.

use std::sync::{Arc, Mutex};

use milepost_client::Clock;
use milepost_ops::state::{Files, Unread, Versioned};
use milepost_ops::{Error, Session};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::marks::{Acknowledgement, Marks, Silence};
use crate::model::{Acknowledged, Finding, WatchedCluster};
use crate::patterns::Patterns;
use crate::{Problem, lock, stable_hash};

/// The longest life of an acknowledgement. While nothing watches, a finding can end and return unnoticed, and
/// would stay acknowledged.
const LIFETIME_MS: i64 = 7 * 86_400_000;
/// The most silences. Each finding is compared with each of them.
const SILENCES_MAX: usize = 1_000;
/// The most acknowledgements.
const ACKNOWLEDGEMENTS_MAX: usize = 10_000;
/// How long a final acknowledgement is kept for the webhooks, which see its findings end within minutes.
const FINAL_LIFETIME_MS: i64 = 3_600_000;
/// The version of the files of silences. In version 1, `readers` is a single pattern and no list.
const SILENCE_VERSION: u32 = 2;

/// A silence as its file has it.
#[derive(Serialize, Deserialize)]
struct StoredSilence {
    address: String,
    readers: String,
    rule: Option<String>,
    #[serde(flatten)]
    by: Acknowledged,
}

impl StoredSilence {
    fn into_silence(self, file_name: String, version: u32) -> Silence {
        let readers =
            if version == 1 { Patterns::single(&self.readers) } else { Patterns::parse(&self.readers) };
        Silence { id: file_name, address: self.address, readers, rule: self.rule, by: self.by }
    }
}

pub(super) struct StoredMarks {
    /// The two kinds of files. A page without a folder for its state has errors here: it shows no marks, and
    /// refuses to store any.
    acknowledgements: Result<Files, Error>,
    silences: Result<Files, Error>,
    /// What the files held when they were last read.
    loaded: Mutex<Arc<Marks>>,
    clock: Clock,
}

impl StoredMarks {
    pub(super) fn load(session: &Session) -> Self {
        let stored = Self {
            acknowledgements: Files::in_session(session, "acknowledged"),
            silences: Files::in_session(session, "silence").map(|files| files.with_version(SILENCE_VERSION)),
            loaded: Mutex::default(),
            clock: session.clock.clone(),
        };
        // Nothing has been polled yet, so no acknowledgement is known to have lost its findings.
        stored.reload(|_| false);
        stored
    }

    pub(super) fn get(&self) -> Arc<Marks> {
        Arc::clone(&lock(&self.loaded))
    }

    /// Stores an acknowledgement of these findings of one rule. Without findings, it is a final one.
    pub(super) fn acknowledge(
        &self,
        cluster: &WatchedCluster,
        reader: Option<&str>,
        rule: &str,
        findings: &[Finding],
        acknowledged: Acknowledged,
    ) -> Result<(), Problem> {
        if !findings.is_empty() && self.get().acknowledgements.len() >= ACKNOWLEDGEMENTS_MAX {
            return Err(Problem::new(format!(
                "there are {ACKNOWLEDGEMENTS_MAX} acknowledgements already; cover these readers with a silence"
            )));
        }

        let acknowledgement = Acknowledgement {
            address: cluster.address.clone(),
            reader: reader.map(str::to_owned),
            rule: rule.to_owned(),
            findings: findings
                .iter()
                .flat_map(|finding| finding.dropped_topic.into_iter().chain([finding.identity]))
                .collect(),
            acknowledged,
        };

        let files = self.acknowledgements.clone()?;
        let details =
            format!("{reader:?} {:?} {}", acknowledgement.findings, acknowledgement.acknowledged.time_ms);
        let name = format!("{:016x}", stable_hash([&*cluster.address, rule, &details]));
        let written = files.write(&name, &acknowledgement);
        self.reload_after(written)
    }

    /// Takes back the acknowledgements of a rule, for a reader or for the cluster itself.
    pub(super) fn withdraw(
        &self,
        cluster: &WatchedCluster,
        reader: Option<&str>,
        rule: &str,
    ) -> Result<(), Problem> {
        let is_withdrawn = |acknowledgement: &Acknowledgement| {
            acknowledgement.address == cluster.address
                && acknowledgement.reader.as_deref() == reader
                && acknowledgement.rule == rule
        };
        self.reload(is_withdrawn);

        let marks = self.get();
        match &marks.problem {
            Some(problem) if marks.acknowledgements.iter().any(is_withdrawn) => Err(Problem::new(problem)),
            _ => Ok(()),
        }
    }

    pub(super) fn add_silence(&self, silence: &Silence) -> Result<(), Problem> {
        if self.get().silences.len() >= SILENCES_MAX {
            return Err(Problem::new(format!(
                "there are {SILENCES_MAX} silences already; end some, or cover several readers with a pattern"
            )));
        }

        let files = self.silences.clone()?;
        let Silence { id, address, readers, rule, by } = silence.clone();
        let written = files.write(&id, &StoredSilence { address, readers: readers.to_string(), rule, by });
        self.reload_after(written)
    }

    pub(super) fn end_silence(&self, silence: &Silence) -> Result<(), Problem> {
        let files = self.silences.clone()?;
        let removed = files.remove(&silence.id);
        self.reload_after(removed)
    }

    /// Reads the files again, whether or not a change to them has succeeded, and returns the result of that
    /// change.
    fn reload_after(&self, change: Result<(), String>) -> Result<(), Problem> {
        // Only a check can tell that findings are gone, so this reload ends no acknowledgement for that
        // reason.
        self.reload(|_| false);
        change.map_err(Problem::new)
    }

    /// Reads the files again, and deletes the marks that have ended: the expired ones, and the
    /// acknowledgements for which `is_over` is true. A file that cannot be read is left out,
    /// and so hides no finding.
    pub(super) fn reload(&self, is_over: impl Fn(&Acknowledgement) -> bool) {
        let mut loaded = lock(&self.loaded);
        let now_ms = self.clock.now().0;

        let has_ended = |acknowledgement: &Acknowledgement| {
            let age_ms = now_ms.saturating_sub(acknowledgement.acknowledged.time_ms);
            if acknowledgement.is_final() {
                return age_ms >= FINAL_LIFETIME_MS;
            }
            age_ms >= LIFETIME_MS || is_over(acknowledgement)
        };
        let has_expired = |silence: &Silence| !silence.is_active(now_ms);

        let mut errors = Vec::new();
        let acknowledgements =
            read_and_prune(&self.acknowledgements, |stored, _, _| stored, has_ended, &mut errors);
        let silences = read_and_prune(&self.silences, StoredSilence::into_silence, has_expired, &mut errors);

        let problem = errors.first().map(|why| format!("some acknowledgements or silences: {why}"));
        *loaded = Arc::new(Marks { acknowledgements, silences, problem });
    }
}

/// Returns the marks that have not ended, and deletes the files of the others. `convert` also gets the name
/// and the version of the file. Whatever fails is added to `errors`, and a mark stays if its file does.
fn read_and_prune<S: DeserializeOwned, T>(
    files: &Result<Files, Error>,
    convert: impl Fn(S, String, u32) -> T,
    has_ended: impl Fn(&T) -> bool,
    errors: &mut Vec<String>,
) -> Vec<T> {
    let Ok(files) = files else { return Vec::new() };
    let names = match files.names() {
        Ok(names) => names,
        Err(why) => {
            errors.push(why);
            return Vec::new();
        }
    };

    let mut current = Vec::new();
    for name in names {
        let mark = match files.read_with_version(&name) {
            Ok(Some(Versioned { version, content })) => convert(content, name.clone(), version),
            // The file was deleted after the folder was listed.
            Ok(None) => continue,
            Err(Unread::Damaged(why) | Unread::Refused(why)) => {
                errors.push(why);
                continue;
            }
        };
        if has_ended(&mark) {
            let Err(why) = files.remove(&name) else { continue };
            errors.push(why);
        }
        current.push(mark);
    }
    current
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Severity;
    use crate::tests::{cluster, finding};

    fn marks_in(folder: &std::path::Path) -> StoredMarks {
        let files = |extension| Files::at(folder.to_owned(), extension);
        let stored = StoredMarks {
            acknowledgements: Ok(files("acknowledged")),
            silences: Ok(files("silence").with_version(SILENCE_VERSION)),
            loaded: Mutex::default(),
            clock: Clock::default(),
        };
        stored.reload(|_| false);
        stored
    }

    fn by(reason: &str, lasting_ms: Option<i64>) -> Acknowledged {
        let time_ms = Clock::default().now().0;
        let until_ms = lasting_ms.map(|lasting_ms| time_ms + lasting_ms);
        Acknowledged { user: None, reason: reason.to_owned(), time_ms, until_ms }
    }

    /// Returns the reason of the mark on each finding of a reader.
    fn reasons(stored: &StoredMarks, reader: &str, findings: &[Finding]) -> Vec<Option<String>> {
        let mut findings = findings.to_vec();
        stored.get().apply(&cluster(), Some(reader), &mut findings, stored.clock.now().0);
        findings.into_iter().map(|finding| Some(finding.acknowledged?.reason)).collect()
    }

    #[test]
    fn a_silence_of_version_1_keeps_its_single_pattern_and_can_be_ended() {
        let folder = tempfile::tempdir().unwrap();
        let file = r#"{"version":1,"content":{"address":"brokers","readers":"!a,b*","rule":null,"user":"ann",
            "reason":"old","time_ms":1,"until_ms":9000000000000}}"#;
        std::fs::write(folder.path().join("0123456789abcdef.silence"), file).unwrap();
        let stored = marks_in(folder.path());

        let stuck = [finding("stuck", Severity::Warning)];
        assert_eq!(reasons(&stored, "!a,bc", &stuck), [Some("old".to_owned())]);
        assert_eq!(reasons(&stored, "bc", &stuck), [None]);
        stored.end_silence(&stored.get().silences[0]).unwrap();
        assert!(stored.get().silences.is_empty());
    }

    #[test]
    fn no_mark_replaces_another() {
        let folder = tempfile::tempdir().unwrap();
        let stored = marks_in(folder.path());
        for (reason, lasting_ms) in [("week", 7 * 86_400_000), ("hour", 3_600_000)] {
            let silence =
                Silence::new(cluster().address, Patterns::parse("a, b"), None, by(reason, Some(lasting_ms)));
            stored.add_silence(&silence).unwrap();
        }
        let stuck = [1, 2].map(|identity| Finding { identity, ..finding("stuck", Severity::Warning) });
        stored.acknowledge(&cluster(), Some("g"), "stuck", &stuck[..1], by("first", None)).unwrap();
        stored.acknowledge(&cluster(), Some("g"), "stuck", &stuck[1..], by("second", None)).unwrap();

        let stored = marks_in(folder.path());
        assert_eq!(stored.get().silences.len(), 2);
        assert_eq!(reasons(&stored, "b", &stuck[..1]), [Some("week".to_owned())]);
        assert_eq!(reasons(&stored, "g", &stuck), [Some("first".to_owned()), Some("second".to_owned())]);
        stored.withdraw(&cluster(), Some("g"), "stuck").unwrap();
        assert_eq!(reasons(&marks_in(folder.path()), "g", &stuck), [None, None]);
    }

    #[test]
    fn acknowledging_a_dropped_topic_makes_its_later_loss_a_notice() {
        let folder = tempfile::tempdir().unwrap();
        let stored = marks_in(folder.path());
        let time_ms = stored.clock.now().0;
        let stopped = Finding { dropped_topic: Some(1), ..finding("stopped", Severity::Warning) };
        stored.acknowledge(&cluster(), Some("g"), "stopped", &[stopped], by("retired", None)).unwrap();

        for (dropped_topic, severity) in
            [(Some(1), Severity::Notice), (Some(2), Severity::Critical), (None, Severity::Critical)]
        {
            let mut losses = [Finding { dropped_topic, ..finding("below-log-start", Severity::Critical) }];
            stored.get().apply(&cluster(), Some("g"), &mut losses, time_ms);
            assert_eq!(losses[0].severity, severity);
        }
    }
}
