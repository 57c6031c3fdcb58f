//! The files with the baselines of a cluster's groups, and which of them to read.
//!
//! A process that alerts writes the *main* file. Other processes write a *side* file, because they poll more
//! rarely or lack its lag limits, and often run beside it.

use std::time::Duration;

use milepost_kafka_admin::history::kept::HistoryError;

use super::{ClusterFolder, own_history_folder};
use crate::Session;
use crate::state::{Files, stable_hash};

/// If the side file is newer by this much, no process writes the main file any more.
const MAIN_FILE_DELAY_MAX: Duration = Duration::from_secs(600);

/// Which file of a cluster a process writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writes {
    Nothing,
    MainFile,
    SideFile,
}

/// The files of one selection of groups.
pub(crate) struct Baselines {
    pub(super) folder: ClusterFolder,
    pub(crate) files: Files,
    pub(super) main: String,
    pub(super) side: String,
}

impl Baselines {
    /// The extension of the files, also of those of other systems.
    pub(crate) const EXTENSION: &str = "behaviour";
    /// Version 1 has no clocks.
    pub(crate) const VERSION: u32 = 2;

    /// `selection` stands for the watched groups. It is empty for all groups. A history folder that the user
    /// has named tells two clusters with one id apart.
    pub(crate) fn find(session: &Session, folder: ClusterFolder, selection: &str) -> Self {
        let history_folder = own_history_folder(session, session.named_history(), &folder.cluster_id);
        if selection.is_empty() && history_folder.is_none() {
            return Self::new(folder, "all".to_owned());
        }
        let hash = stable_hash([selection].into_iter().chain(history_folder.as_deref()));
        Self::new(folder, format!("selection-{hash:016x}"))
    }

    fn new(folder: ClusterFolder, main: String) -> Self {
        let files = Files::at(folder.path.clone(), Self::EXTENSION).with_version(Self::VERSION);
        Self { folder, files, side: format!("{main}-side"), main }
    }

    pub(crate) fn to_read(&self, writes: Writes) -> &str {
        let Some(main_written_at) = self.files.written_at(&self.main) else { return &self.side };

        // A process that alerts goes on from its own baselines, which more polls have shaped.
        if writes == Writes::MainFile {
            return &self.main;
        }
        match self.files.written_at(&self.side) {
            Some(side_written_at) if side_written_at > main_written_at + MAIN_FILE_DELAY_MAX => &self.side,
            _ => &self.main,
        }
    }

    /// Returns the file to write, after creating its folder.
    pub(crate) fn to_write(&self, writes: Writes) -> Result<Option<&str>, HistoryError> {
        let name = match writes {
            Writes::Nothing => return Ok(None),
            Writes::MainFile => &self.main,
            Writes::SideFile => &self.side,
        };
        self.folder.lock()?;
        Ok(Some(name))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn the_side_file_is_read_unless_a_process_that_alerts_has_a_better_one() {
        let root = tempfile::tempdir().unwrap();
        let names =
            Baselines::new(ClusterFolder::below(root.path(), "eu", "eu".to_owned(), None), "all".to_owned());
        let write = |writes: Writes, minute: u64| {
            let file = File::create(names.files.path(names.to_write(writes).unwrap().unwrap())).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(minute * 60)).unwrap();
        };
        let by_exporter_and_doctor =
            || [Writes::MainFile, Writes::Nothing].map(|writes| names.to_read(writes));

        write(Writes::SideFile, 100);
        assert_eq!(by_exporter_and_doctor(), [&names.side, &names.side]);
        write(Writes::MainFile, 95);
        assert_eq!(by_exporter_and_doctor(), [&names.main, &names.main]);
        write(Writes::SideFile, 106);
        assert_eq!(by_exporter_and_doctor(), [&names.main, &names.side]);
    }
}
