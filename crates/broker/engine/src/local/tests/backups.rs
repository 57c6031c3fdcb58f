//! A backup says what it contains, and its folders stay apart.

use super::*;
use crate::conformance::{commit, entry, name, wait_checkpoint};
use crate::file_system::{read_whole, write_all};
use crate::{FileName, IgnoringCase};

/// The document is the names of the folders, each with one file of three bytes.
const READER: DocumentReader =
    DocumentReader { covered: |_| Some(Covered { round: RoundNumber(0), epoch: 0 }), files };

fn files(document: &[u8]) -> Option<Vec<(FileName, u64)>> {
    Some(
        std::str::from_utf8(document)
            .ok()?
            .split(' ')
            .map(|directory| (name(directory, "0.log"), 3))
            .collect(),
    )
}

fn copy_folder(directories: &str, to: &Arc<dyn FileSystem>) -> Result<(), CopyError> {
    let from = SimulatedFileSystem::new(1);
    let mut engine = open(&from).unwrap();
    let mut ids = Vec::new();
    for (name, _) in files(directories.as_bytes()).unwrap() {
        let id = engine.segments.create(&name).unwrap();
        engine.segments.write(id, 0, b"abc").unwrap();
        ids.push(id);
    }
    engine.segments.begin_checkpoint(&ids, directories.into());
    wait_checkpoint(&mut *engine.segments);
    (0..3).for_each(|_| _ = commit(&mut *engine.journal, vec![entry(1, 1, b"round")]));
    drop(engine);
    copy::copy(&from, to, READER, &mut |_| ()).map(drop)
}

fn copy_engine(directories: &str, to: &Arc<dyn FileSystem>) -> Result<(), CopyError> {
    let mut folder = NewFolder::begin(Arc::clone(to), READER)?;
    let files = files(directories.as_bytes()).unwrap();
    files.iter().try_for_each(|(name, _)| folder.write(name, 0, b"abc"))?;
    let (document, files) = (Some(directories.into()), files.into_iter().collect());
    folder.finish(&EngineState {
        document,
        files,
        epoch: 1,
        begins_at: RoundNumber(1),
        rounds: Vec::new(),
    })?;
    Ok(())
}

fn backups() -> [SimulatedFileSystem; 2] {
    [copy_folder, copy_engine].map(|copy| {
        let to = SimulatedFileSystem::new(1);
        copy("t-0 u-0", &(Arc::new(to.clone()) as _)).unwrap();
        to
    })
}

fn content(system: &SimulatedFileSystem, path: &str) -> Vec<u8> {
    read_whole(&*system.open(path, OpenMode::Existing).unwrap(), u64::MAX).unwrap()
}

#[test]
fn a_backup_that_lacks_any_file_or_the_end_of_one_is_refused() {
    for backup in backups() {
        let is_needed = |path: &String| !path.starts_with('.') && !path.ends_with(".spare");
        let paths: Vec<String> = backup.files().into_keys().filter(is_needed).collect();
        assert!(paths.len() >= 7, "{paths:?}");
        for path in paths {
            let (without, cut) = (backup.copy(), backup.copy());
            without.remove(&path).unwrap();
            let file = cut.open(&path, OpenMode::Existing).unwrap();
            file.set_length(file.length().unwrap() - 1).unwrap();
            for damaged in [without, cut] {
                // A refusal must not make the next start succeed.
                assert!(open(&damaged).is_err() && open(&damaged).is_err(), "{path}");
                let again: Arc<dyn FileSystem> = Arc::new(SimulatedFileSystem::new(1));
                assert!(copy::copy(&damaged, &again, READER, &mut |_| ()).is_err(), "{path}");
            }
        }
    }
}

#[test]
fn a_journal_file_with_zeros_or_of_another_folder_is_found() {
    let [backup, _] = backups();
    let path = JournalName::Numbered(1).path();
    let end = content(&backup, &path).len() as u64;
    write_all(&*backup.open(&path, OpenMode::Existing).unwrap(), &[0; 512], end - 512).unwrap();
    backup.open(&JournalName::Numbered(9).path(), OpenMode::Emptied).unwrap();
    let found = LocalEngine::backup_mismatches(&backup).unwrap();
    let reasons: Vec<&str> = found.iter().map(|finding| finding.reason.as_str()).collect();
    assert_eq!(
        reasons,
        ["the file has changed (checksum mismatch)", "the file belongs to another data folder"]
    );
}

#[test]
fn the_first_start_makes_a_backup_a_data_folder_and_may_accept_a_loss() {
    for backup in backups() {
        let incomplete = backup.copy();
        incomplete.remove("u-0/0.log").unwrap();
        let refused = open(&incomplete).err().unwrap().to_string();
        assert!(refused.contains("u-0/0.log") && refused.contains("copy the backup again"), "{refused}");
        for (system, loss) in [(backup, LossPolicy::Refuse), (incomplete, LossPolicy::Accept)] {
            let mut engine = open_with(&system, LocalSettings { loss, ..LocalSettings::small() }).unwrap();
            commit(&mut *engine.journal, vec![entry(1, 1, b"later")]);
            drop(engine);
            assert_eq!(content(&system, FORMAT), names::FORMAT_TEXT.as_bytes());
            assert!(LocalEngine::foreign_files(&system).unwrap().is_empty());
            open(&system).unwrap();
        }
    }
}

#[test]
fn folders_that_differ_only_in_case_are_not_copied_into_one() {
    for copy in [copy_folder, copy_engine] {
        let disk = || SimulatedFileSystem::new(1);
        copy("Orders-0 orders-0", &(Arc::new(disk()) as _)).unwrap();
        copy("Orders-0 orders-1", &(Arc::new(IgnoringCase(disk())) as _)).unwrap();
        let refused = copy("Orders-0 orders-0", &(Arc::new(IgnoringCase(disk())) as _)).unwrap_err();
        assert!(refused.to_string().contains("Orders-0 and orders-0 would be one folder"), "{refused}");
    }
}

#[test]
fn only_data_that_goes_back_takes_the_epoch_of_the_clock() {
    let start = |system: &SimulatedFileSystem, loss, restore_epoch| {
        let settings = LocalSettings { loss, restore_epoch, ..LocalSettings::small() };
        let mut engine = open_with(system, settings).unwrap();
        commit(&mut *engine.journal, vec![entry(1, 1, b"later")]);
        engine.journal.epoch()
    };
    for backup in backups() {
        let without_list = backup.copy();
        contents::restore(&without_list, LossPolicy::Refuse).unwrap();
        assert_eq!(start(&without_list, LossPolicy::Refuse, 4000), 4000);
        assert_eq!(start(&backup.copy(), LossPolicy::Refuse, 7), 1002, "the clock is behind");
        assert_eq!(start(&backup, LossPolicy::Refuse, 5000), 5000);
        assert_eq!(start(&backup, LossPolicy::Refuse, 9000), 5001, "an ordinary start");
        assert_eq!(start(&backup, LossPolicy::Accept, 9000), 9000);
    }
}

#[test]
fn an_absurd_clock_asks_for_no_epoch() {
    assert_eq!(restore_epoch(1_735_689_660_999), 60);
    assert_eq!([i64::MIN, 0, 4_000_000_000_000, i64::MAX].map(restore_epoch), [0; 4]);
}
