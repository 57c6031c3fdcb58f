//! The same contract on real files, with and without threads.

use std::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::conformance::{commit, entry, name, wait_checkpoint};
use crate::{CheckpointState, JournalState};

/// A new folder that the engine opens with these settings.
fn folder(settings: LocalSettings) -> impl crate::conformance::TestStorage {
    let folder = tempfile::tempdir().unwrap();
    move || LocalEngine::open_folder(&folder.path().join("a/b"), settings)
}

mod flushed_by_the_caller {
    use super::*;
    crate::engine_tests!(|| folder(LocalSettings::small()));
    crate::tests_of_checks!(|| folder(LocalSettings::small()) => a_second_opener_is_refused);
}

mod flushed_by_a_thread {
    use super::*;
    crate::engine_tests!(|| folder(LocalSettings { flush: FlushMode::Thread, ..LocalSettings::small() }));
}

mod with_a_queue_of_writes {
    use super::*;
    crate::engine_tests!(|| folder(LocalSettings::default().with_write_queue()));
}

mod without_waiting_for_the_device {
    use super::*;
    crate::engine_tests!(|| folder(LocalSettings { durability: Durability::Os, ..LocalSettings::small() }));
}

mod with_default_settings {
    use super::*;
    crate::engine_tests!(|| folder(LocalSettings::default()));
}

#[test]
fn threads_call_the_wakers() {
    let folder = tempfile::tempdir().unwrap();
    let settings = LocalSettings { flush: FlushMode::Thread, ..LocalSettings::small() };
    let mut engine = LocalEngine::open_folder(folder.path(), settings).unwrap();
    let rounds = Arc::new(AtomicU32::new(0));
    let checkpoints = Arc::new(AtomicU32::new(0));
    let (round, checkpoint) = (Arc::clone(&rounds), Arc::clone(&checkpoints));
    engine.journal.set_waker(Arc::new(move || _ = round.fetch_add(1, Ordering::SeqCst)));
    engine.segments.set_waker(Arc::new(move || _ = checkpoint.fetch_add(1, Ordering::SeqCst)));
    for _ in 0..50 {
        commit(&mut *engine.journal, vec![entry(1, 1, &[7; 2000])]);
    }
    let file = engine.segments.create(&name("t-0", "0.log")).unwrap();
    engine.segments.begin_checkpoint(&[file], b"document".to_vec());
    wait_checkpoint(&mut *engine.segments);
    drop(engine);
    assert_eq!((rounds.load(Ordering::SeqCst), checkpoints.load(Ordering::SeqCst)), (50, 1));
}

#[test]
fn a_folder_with_other_files_is_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("orders-0")).unwrap();
    let refused = LocalEngine::open_folder(folder.path(), LocalSettings::small()).err().unwrap();
    assert!(matches!(&refused, AcquireError::NotDataFolder { why } if why.contains("orders-0")), "{refused}");
    let entries = || std::fs::read_dir(folder.path()).unwrap().count();
    assert_eq!(entries(), 1, "not even a lock file is created");
    std::fs::create_dir(folder.path().join("journal")).unwrap();
    let refused = LocalEngine::open_folder(folder.path(), LocalSettings::small()).err().unwrap();
    assert!(refused.to_string().contains("the file milepost.format is missing"), "{refused}");
    assert_eq!(entries(), 2);
    std::fs::remove_dir(folder.path().join("journal")).unwrap();
    std::fs::remove_dir(folder.path().join("orders-0")).unwrap();
    std::fs::write(folder.path().join("milepost.format"), "milepost data folder, format 2\n").unwrap();
    let refused = LocalEngine::open_folder(folder.path(), LocalSettings::small()).err().unwrap();
    assert!(
        matches!(&refused, AcquireError::Version { found, .. } if found.contains("format 2")),
        "{refused}"
    );
    assert!(!folder.path().join("journal").exists());
}

#[test]
fn a_path_that_is_a_file_is_refused_with_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    std::fs::write(&path, "x").unwrap();
    let refused = LocalEngine::open_folder(&path, LocalSettings::small()).err().unwrap();
    assert!(matches!(refused, AcquireError::Io { .. }) && refused.to_string().contains("data"), "{refused}");
}

#[test]
fn a_journal_whose_folder_was_removed_is_poisoned_with_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    let mut engine = LocalEngine::open_folder(&path, LocalSettings::small()).unwrap();
    // Wait until the maintenance has created its spare file, so that it creates none while the folder is
    // removed.
    while !std::fs::read_dir(path.join("journal"))
        .unwrap()
        .any(|entry| entry.unwrap().file_name().to_string_lossy().ends_with(".spare"))
    {
        std::thread::yield_now();
    }
    std::fs::rename(path.join("journal"), path.join("gone")).unwrap();
    for _ in 0..40 {
        engine.journal.submit(vec![entry(1, 1, &[7; 2000])]);
    }
    assert!(matches!(engine.journal.poll(), JournalState::Poisoned(reason) if reason.contains("journal")));
    assert!(engine.segments.create(&name("t-0", "0.log")).is_err());
    engine.segments.begin_checkpoint(&[], Vec::new());
    while engine.segments.poll_checkpoint() == CheckpointState::Running {}
    assert!(matches!(engine.journal.poll(), JournalState::Poisoned(_)));
}

/// Only the journal's thread calls the waker.
#[test]
fn large_rounds_never_keep_the_caller_waiting() {
    let folder = tempfile::tempdir().unwrap();
    let settings = LocalSettings { durability: Durability::Os, ..LocalSettings::default() };
    let mut engine = LocalEngine::open_folder(folder.path(), settings).unwrap();
    let rounds = Arc::new(AtomicU32::new(0));
    let round = Arc::clone(&rounds);
    engine.journal.set_waker(Arc::new(move || _ = round.fetch_add(1, Ordering::SeqCst)));
    for _ in 0..50 {
        commit(&mut *engine.journal, vec![entry(1, 1, &[7; 4_000])]);
    }
    assert!(rounds.load(Ordering::SeqCst) >= 49, "only the last call may be missing");
}

#[test]
fn rounds_stay_in_order_while_the_threads_take_turns() {
    let folder = tempfile::tempdir().unwrap();
    let settings =
        LocalSettings { flush: FlushMode::Auto, durability: Durability::Os, ..LocalSettings::small() };
    let open = || LocalEngine::open_folder(folder.path(), settings).unwrap();
    let round =
        |number: u8| vec![entry(1, 1, &vec![number; if number.is_multiple_of(5) { 3_000 } else { 10 }])];
    let mut engine = open();
    (0..250).for_each(|number| _ = commit(&mut *engine.journal, round(number)));
    drop(engine);
    let found = Opened::read(open()).unwrap().replay.rounds.into_iter().map(|round| round.entries);
    assert!(found.eq((0..250).map(round)));
}

/// People delete lock files that look forgotten.
#[test]
fn a_folder_without_its_lock_file_still_has_one_owner() {
    let folder = tempfile::tempdir().unwrap();
    let open = || LocalEngine::open_folder(folder.path(), LocalSettings::small());
    let first = open().unwrap();
    std::fs::remove_file(folder.path().join(".lock")).unwrap();
    for _ in 0..2 {
        assert!(matches!(open(), Err(AcquireError::InUse { path }) if path.ends_with("milepost.format")));
    }
    drop(first);
    assert_eq!(open().unwrap().journal.epoch(), 2, "a refused start takes no epoch");
}

/// The file is sparse.
#[test]
fn a_checkpoint_above_one_gibibyte_is_read() {
    const LENGTH: usize = (1 << 30) + 1;
    let folder = tempfile::tempdir().unwrap();
    drop(LocalEngine::open_folder(folder.path(), LocalSettings::small()).unwrap());
    let checksum = crc32c::crc32c(&vec![0; LENGTH]);
    let header =
        [&b"MILEPCKP"[..], &1_u32.to_le_bytes(), &(LENGTH as u64).to_le_bytes(), &checksum.to_le_bytes()]
            .concat();
    let file = RealFileSystem::new(folder.path()).open("checkpoint", OpenMode::Emptied).unwrap();
    write_all(&*file, &header, 0).unwrap();
    file.set_length((header.len() + LENGTH) as u64).unwrap();

    let engine = LocalEngine::open_folder(folder.path(), LocalSettings::small()).unwrap();
    assert_eq!(engine.checkpoint.map(|document| document.len()), Some(LENGTH));
}
