//! Reads a data folder of milepost, so that the store of a cluster can continue with it.
//!
//! The logs start and stop once on a folder that only seems to change. Afterwards one checkpoint has
//! everything.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use milepost_engine::{LocalEngine, LossPolicy, UnchangedFolder, WholeCheckpoint, restore_epoch};
use milepost_log::{LogSet, LogSettings, read_covered, read_files};
use milepost_metadata::{FORMAT_LEVEL_MIN, METADATA_DIRECTORY, MetadataLog};
use milepost_model::Now;

use super::{ImportError, Imported, Progress, Stage};
use crate::check::check;
use crate::storage::settings_of_views;
use milepost_metadata::OFFSETS_TOPIC;

/// The most turns in a row in which the logs may be idle during their stop. They are usually idle for a turn
/// or two. But a checkpoint that has failed waits for a later time, which never comes here.
const IDLE_TURNS_MAX: u32 = 100;

/// Whether milepost wrote this folder. A part of one must not pass for the folder of a Kafka broker, which
/// has folders of partitions too.
#[must_use]
pub fn is_data_folder(folder: &Path) -> bool {
    ["milepost.format", "milepost.contents", "journal", METADATA_DIRECTORY]
        .iter()
        .any(|name| folder.join(name).exists())
}

/// Checks the folder of a stopped server, and returns its content. The two files must be empty and without
/// names. They take what the check and the start would write.
///
/// # Errors
/// [`ImportError`]. The folder never changes.
pub fn read_data_folder(
    folder: &Path,
    [for_check, scratch]: [File; 2],
    now: Now,
    tell: &mut dyn FnMut(Progress),
) -> Result<(Imported, WholeCheckpoint), ImportError> {
    let refused = |reason: String| ImportError::DataFolder { path: folder.to_owned(), reason };
    let checked = check(folder, for_check, now, &mut |done| {
        tell(Progress {
            stage: Stage::Checking,
            partitions: done.partitions,
            total: done.total,
            bytes: done.bytes,
        });
    });
    let checked = checked.map_err(|error| refused(error.to_string()))?;
    if !checked.is_sound() {
        return Err(refused("it is damaged; milepost check shows where".to_owned()));
    }

    let view = Arc::new(UnchangedFolder::new(folder, scratch));
    let (found, whole) = start_and_stop(&view, now).map_err(|error| refused(error.to_string()))?;
    let imported = Imported {
        groups: checked.groups,
        committed_offsets: checked.committed_offsets,
        bytes: checked.bytes,
        ..found
    };
    Ok((imported, whole))
}

/// Starts and stops the logs on the view of a folder. Returns what the metadata says, and the checkpoint that
/// the stop has written.
fn start_and_stop(
    view: &Arc<UnchangedFolder>,
    now: Now,
) -> Result<(Imported, WholeCheckpoint), Box<dyn std::error::Error>> {
    let open = || LocalEngine::open(Arc::clone(view) as _, settings_of_views(LossPolicy::Refuse));
    let (mut logs, _) = LogSet::open(open()?, LogSettings::default(), now)?;

    let metadata = MetadataLog::load(&mut logs)?;
    let users: BTreeSet<&String> = metadata.image().credentials().scram().map(|scram| &scram.user).collect();
    let mut found = Imported {
        acls: metadata.image().acls().iter().count(),
        users: users.len(),
        cluster_id: metadata.image().cluster_id().map(str::to_owned),
        format_level: metadata.image().format_level().max(FORMAT_LEVEL_MIN),
        ..Imported::default()
    };
    for topic in metadata.image().topics() {
        let partitions = topic.partitions().count();
        if topic.name == OFFSETS_TOPIC {
            found.offsets_partitions = partitions;
        } else if !topic.is_internal {
            found.topics.push((topic.name.clone(), partitions));
        }
    }

    // The logs do not have the settings of their topics. Their time stands still, so they delete nothing.
    logs.begin_clean_stop(now);
    let mut idle_turns = 0;
    while !logs.is_cleanly_stopped() {
        logs.begin_round(now);
        logs.poll(now);
        let is_busy = logs.is_checkpointing() || logs.is_due(now);
        idle_turns = if is_busy { 0 } else { idle_turns + 1 };
        if logs.ended().is_some() || idle_turns > IDLE_TURNS_MAX {
            return Err("its journal cannot be applied in a temporary file; check the space in TMPDIR".into());
        }
    }
    drop(logs);

    let engine = open()?;
    let document = engine.checkpoint.ok_or("it has no data")?;
    let (Some(covered), Some(files)) = (read_covered(&document), read_files(&document)) else {
        return Err("its checkpoint cannot be read".into());
    };
    // An earlier import of the same folder may have used the epochs that follow the folder's own.
    let epoch = engine.journal.epoch().max(restore_epoch(now.wall.0));
    Ok((found, WholeCheckpoint { document, covered: covered.round, epoch, files, segments: engine.segments }))
}
