//! The names of the files with the behaviours of a Kafka cluster's groups, and which of them to read.
//!
//! The files belong to the cluster's id, so every list of its brokers leads to them. A process that alerts
//! writes the *main* file. Other processes write a *side* file, because they poll more rarely or lack its lag
//! limits, and often run beside it.

use std::time::Duration;

use milepost_kafka_admin::history::kept::Location;

use crate::Session;
use crate::state::{Files, stable_hash};

/// If the side file is newer by this much, no process writes the main file any more.
const MAIN_FILE_DELAY_MAX: Duration = Duration::from_secs(600);

/// Which file of a cluster a memory writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writes {
    Nothing,
    MainFile,
    SideFile,
}

/// The files of one selection of groups in one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClusterFiles {
    main: String,
    side: String,
    /// A file of version 1 is named after the list of brokers.
    released: String,
}

impl ClusterFiles {
    /// `history_folder` is a folder that the user has named, which tells two clusters with one id apart.
    pub(super) fn new(
        cluster_id: Option<&str>,
        history_folder: Option<&str>,
        brokers: &str,
        selection: &str,
    ) -> Self {
        let hash = match cluster_id.filter(|id| !id.is_empty()) {
            Some(id) => stable_hash([id, selection].into_iter().chain(history_folder)),
            // Some services that speak Kafka's protocol tell no id.
            None => stable_hash([brokers, selection]),
        };
        let main = format!("cluster-{hash:016x}");
        let released = format!("groups-{:016x}", stable_hash([format!("{brokers}{selection}").as_str()]));
        Self { side: format!("{main}-side"), main, released }
    }

    pub(super) fn to_read(&self, files: &Files, writes: Writes) -> &str {
        // Until there is a main file, the released one takes its place.
        let main = if files.written_at(&self.main).is_some() { &self.main } else { &self.released };
        let Some(main_written_at) = files.written_at(main) else { return &self.side };

        // A process that alerts goes on from its own baselines, which more polls have shaped.
        if writes == Writes::MainFile {
            return main;
        }
        match files.written_at(&self.side) {
            Some(side_written_at) if side_written_at > main_written_at + MAIN_FILE_DELAY_MAX => &self.side,
            _ => main,
        }
    }

    pub(super) fn to_write(&self, writes: Writes) -> Option<&str> {
        match writes {
            Writes::Nothing => None,
            Writes::MainFile => Some(&self.main),
            Writes::SideFile => Some(&self.side),
        }
    }
}

/// Returns the folder of the session's history, unless that is the default for the cluster with this id.
pub(super) fn named_history_folder(session: &Session, cluster_id: &str) -> Option<String> {
    // A profile that cannot be read has already failed the connection to the cluster.
    let Ok(Some(Location::Folder(folder))) = session.named_history() else { return None };
    let folder = std::path::absolute(&folder).unwrap_or(folder);
    if session.history_folder(cluster_id).as_ref() == Some(&folder) {
        return None;
    }
    // The components have no trailing slash.
    Some(folder.components().as_path().to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn the_id_names_the_files_if_the_cluster_has_one() {
        let main = |id, brokers, selection| ClusterFiles::new(id, None, brokers, selection).main;
        assert_eq!(main(Some("eu"), "a:9092", ""), main(Some("eu"), "b:9092,a:9092", ""));
        assert_ne!(main(Some("eu"), "a:9092", ""), main(Some("us"), "a:9092", ""));
        assert_ne!(main(Some("eu"), "a:9092", ""), main(Some("eu"), "a:9092", "/billing"));
        assert_ne!(main(None, "a:9092", ""), main(None, "b:9092", ""));
    }

    #[test]
    fn a_named_history_folder_tells_clusters_with_one_id_apart() {
        let main = |folder| ClusterFiles::new(Some("eu"), folder, "a:9092", "").main;
        assert_ne!(main(Some("/staging")), main(Some("/production")));
        assert_ne!(main(Some("/staging")), main(None));
    }

    #[test]
    fn the_side_file_is_read_unless_a_process_that_alerts_has_a_better_one() {
        let folder = tempfile::tempdir().unwrap();
        let files = Files::at(folder.path().to_owned(), "behaviour");
        let names = ClusterFiles::new(Some("eu"), None, "a:9092", "");
        let write = |name: &str, minute: u64| {
            let file = File::create(folder.path().join(format!("{name}.behaviour"))).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(minute * 60)).unwrap();
        };
        let by_exporter_and_doctor =
            || [Writes::MainFile, Writes::Nothing].map(|writes| names.to_read(&files, writes));

        write(&names.side, 100);
        assert_eq!(by_exporter_and_doctor(), [&names.side, &names.side]);
        write(&names.released, 95);
        assert_eq!(by_exporter_and_doctor(), [&names.released, &names.released]);
        write(&names.side, 106);
        assert_eq!(by_exporter_and_doctor(), [&names.released, &names.side]);
        write(&names.main, 100);
        assert_eq!(by_exporter_and_doctor(), [&names.main, &names.main]);
        write(&names.side, 111);
        assert_eq!(by_exporter_and_doctor(), [&names.main, &names.side]);
    }
}
