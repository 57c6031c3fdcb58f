//! Segment files and the checkpoint document.

use super::{Steps, TestStorage, name};
use crate::{FileId, LOCAL_DOWNLOADS_MIN, SegmentStore, StoreError};

/// Reads bytes of a file, and waits if they have to be downloaded first.
pub(super) fn read<S: TestStorage + ?Sized>(
    storage: &mut S,
    segments: &mut dyn SegmentStore,
    file: FileId,
    at: u64,
    count: usize,
) -> Vec<u8> {
    let mut into = vec![0xEE; count];
    loop {
        match segments.read(file, at, &mut into) {
            Err(StoreError::NotLocal(download)) => storage.wait_for("the download ends", || {
                segments.take_downloaded().contains(&download).then_some(())
            }),
            found => {
                into.truncate(found.unwrap());
                return into;
            }
        }
    }
}

/// Files grow at their end, and are truncated to the length with which they are opened.
pub fn files_are_written_read_and_truncated(storage: &mut dyn TestStorage) {
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let file = segments.create(&name("topic-0", "0.log")).unwrap();
    assert_eq!(read(storage, &mut **segments, file, 0, 10), b"");
    segments.write(file, 0, b"hello world").unwrap();
    segments.write(file, 6, b"there, all").unwrap();
    assert_eq!(read(storage, &mut **segments, file, 0, 100), b"hello there, all");
    assert_eq!(read(storage, &mut **segments, file, 6, 5), b"there");
    assert_eq!(read(storage, &mut **segments, file, 16, 5), b"");
    segments.begin_checkpoint(&[file], b"1".to_vec());
    storage.finish_checkpoint(&mut **segments);
    segments.close(file);
    drop(engine);
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let file = segments.open(&name("topic-0", "0.log"), 5).unwrap();
    assert_eq!(read(storage, &mut **segments, file, 0, 100), b"hello");
    segments.write(file, 5, b"!").unwrap();
    segments.close(file);
    let file = segments.open(&name("topic-0", "0.log"), 6).unwrap();
    assert_eq!(read(storage, &mut **segments, file, 0, 100), b"hello!");
    for (missing, length) in [("0.log", 7), ("1.log", 0)] {
        let refused = segments.open(&name("topic-0", missing), length);
        assert!(matches!(refused, Err(StoreError::Missing { .. })), "{refused:?}");
    }
    let emptied = segments.create(&name("topic-0", "0.log")).unwrap();
    assert_eq!(read(storage, &mut **segments, emptied, 0, 100), b"");
}

/// Removed files are gone after the next checkpoint; all others are listed, in the order of their names.
pub fn files_are_listed_and_removed(storage: &mut dyn TestStorage) {
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let names = [name("a-0", "0.index"), name("a-0", "0.log"), name("a-1", "0.log"), name("b.c-10", "7.log")];
    let mut files = Vec::new();
    for name in &names {
        files.push(segments.create(name).unwrap());
        segments.write(*files.last().unwrap(), 0, b"x").unwrap();
    }
    assert_eq!(segments.list().unwrap(), names);
    segments.close(files.remove(2));
    segments.remove(&names[2]).unwrap();
    segments.remove(&names[2]).unwrap();
    segments.remove_directory("a-1").unwrap();
    segments.remove_directory("a-1").unwrap();
    assert!(segments.remove_directory("a-0").is_err(), "it is not empty");
    segments.begin_checkpoint(&files, b"1".to_vec());
    storage.finish_checkpoint(&mut **segments);
    drop(engine);
    let mut engine = storage.start();
    assert_eq!(engine.segments.list().unwrap(), [names[0].clone(), names[1].clone(), names[3].clone()]);
    assert!(engine.segments.create(&names[2]).is_ok());
}

/// An engine opens files again that it had to close for others.
pub fn more_files_than_descriptors(storage: &mut dyn TestStorage) {
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let name = |index: u8| name("many-0", &format!("{index:03}.log"));
    let files: Vec<_> = (0..40).map(|index| segments.create(&name(index)).unwrap()).collect();
    for round in 0..3_u8 {
        for (index, file) in (0_u8..).zip(&files) {
            segments.write(*file, u64::from(round), &[index + round]).unwrap();
        }
    }
    for (index, file) in (0_u8..).zip(&files) {
        assert_eq!(read(storage, &mut **segments, *file, 0, 10), [index, index + 1, index + 2]);
    }
    segments.begin_checkpoint(&files, b"document".to_vec());
    storage.finish_checkpoint(&mut **segments);
    for file in files {
        segments.close(file);
    }
    assert_eq!(segments.list().unwrap().len(), 40);
}

/// No name reaches a file outside of the partitions' folders.
pub fn names_stay_in_their_folder(storage: &mut dyn TestStorage) {
    let mut engine = storage.start();
    for (directory, file) in
        [("..", "x"), ("topic-0", "../x"), ("", "x"), ("topic-0", ""), (".hidden", "x"), ("a/b", "x")]
    {
        let refused = engine.segments.create(&name(directory, file));
        assert!(matches!(refused, Err(StoreError::Io { .. })), "{directory}/{file}: {refused:?}");
    }
    assert_eq!(engine.segments.list().unwrap(), []);
}

/// The document of the last finished checkpoint is found at the next start.
pub fn checkpoints_replace_the_document(storage: &mut dyn TestStorage) {
    for generation in 0..4_u8 {
        let mut engine = storage.start();
        assert_eq!(engine.checkpoint, generation.checked_sub(1).map(|last| vec![last; 1000]));
        let file = engine.segments.create(&name("topic-0", "0.log")).unwrap();
        engine.segments.write(file, 0, &[generation]).unwrap();
        engine.segments.begin_checkpoint(&[file], b"replaced soon".to_vec());
        storage.finish_checkpoint(&mut *engine.segments);
        engine.segments.begin_checkpoint(&[], vec![generation; 1000]);
        storage.finish_checkpoint(&mut *engine.segments);
    }
}

/// A reader that needs several parts at the same time finds all parts that it has waited for.
pub fn the_newest_downloads_stay_local(storage: &mut dyn TestStorage) {
    let name = |index: usize| name("topic-0", &format!("{index:03}.log"));
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let created: Vec<_> =
        (0..LOCAL_DOWNLOADS_MIN).map(|index| segments.create(&name(index)).unwrap()).collect();
    for file in created.iter() {
        segments.write(*file, 0, b"old").unwrap();
    }
    segments.begin_checkpoint(&created, b"document".to_vec());
    storage.finish_checkpoint(&mut **segments);
    drop(engine);
    let mut engine = storage.start();
    let segments = &mut engine.segments;
    let opened: Vec<_> =
        (0..LOCAL_DOWNLOADS_MIN).map(|index| segments.open(&name(index), 3).unwrap()).collect();
    for file in &opened {
        assert_eq!(read(storage, &mut **segments, *file, 0, 10), b"old");
    }
    for file in &opened {
        assert_eq!(segments.read(*file, 0, &mut [0; 3]).unwrap(), 3);
        segments.write(*file, 3, b"new").unwrap();
        assert_eq!(segments.read(*file, 0, &mut [0; 10]).unwrap(), 6, "new bytes are local");
    }
}
