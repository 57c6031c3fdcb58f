use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use milepost_history::{Members, NoContext, Position, TopicPartition};
use milepost_model::{CLOCK_SETTLES_MS, ClockWatch, Instant, Now, Offset, PartitionIndex};

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn at(hour: i64) -> Now {
    Now { monotonic: Instant::default(), wall: Timestamp(1_800_000_000_000 + hour * HOUR_MS) }
}

/// A fine chunk that was written at this hour.
fn chunk(hour: i64) -> Chunk {
    let mut recorder = Recorder::new(Settings { writes_heartbeats: true, ..Settings::new("c", 1) });
    recorder.sample(at(hour), &mut Budget::new(100), &mut NoContext);
    assert_eq!(recorder.take_chunks()[0].tier, Tier::Coarse);
    recorder.take_chunks().remove(0)
}

/// Files of a day's retention end after 90 minutes.
fn write(folder: &Path, hours: impl IntoIterator<Item = i64>) {
    let (mut writer, _) = FolderWriter::open(folder, Limits::default()).unwrap();
    hours.into_iter().for_each(|hour| writer.append(vec![chunk(hour)]).unwrap());
}

/// What [`hours`] has for the stand-in of damage.
const DAMAGE: i64 = -1;

fn hours(folder: &Path, from: Option<i64>) -> Result<Vec<i64>, HistoryError> {
    let mut found = Vec::new();
    FolderLogs::open(folder)?.unwrap().read(
        Tier::Fine,
        from.map(|hour| at(hour).wall),
        &mut |_, chunk| {
            let hour = (ChunkHeader::verify(chunk)?.0.written.0 - at(0).wall.0) / HOUR_MS;
            found.push(Damage::from_stand_in(chunk).map_or(hour, |_| DAMAGE));
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok(found)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    folder::list_segments(folder, Tier::Fine).unwrap().into_iter().map(|segment| segment.path).collect()
}

#[test]
fn a_reader_finds_a_time_in_private_files() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("history");
    write(&folder, 0..7);
    assert_eq!(files(&folder).len(), 4);
    for from in -1..9 {
        assert_eq!(hours(&folder, Some(from)).unwrap(), Vec::from_iter(from.max(0)..7));
    }
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&folder), mode(&files(&folder)[0])), (0o700, 0o600));
}

#[test]
fn a_torn_end_is_left_out_and_then_repaired() {
    let size = chunk(0).bytes.len();
    for (whole, zeros) in [(2, 0), (2, 4096), (3, 0), (3, 4096)] {
        for written in 0..size - 8 {
            let folder = tempfile::tempdir().unwrap();
            write(folder.path(), 0..=whole);
            let last = files(folder.path()).pop().unwrap();
            let bytes = fs::read(&last).unwrap();
            let torn = [&bytes[..bytes.len() - size + written], &vec![0; zeros]].concat();
            fs::write(&last, &torn).unwrap();
            assert_eq!(hours(folder.path(), None).unwrap(), Vec::from_iter(0..whole));
            drop(FolderWriter::open(folder.path(), Limits::default()).unwrap());
            assert_eq!(fs::read(&last).unwrap(), torn, "only a write repairs");
            write(folder.path(), whole..5);
            assert_eq!(hours(folder.path(), None).unwrap(), Vec::from_iter(0..5));
        }
    }
}

#[test]
fn damage_to_any_byte_costs_one_chunk_and_is_not_taken_for_a_torn_end() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), 0..4);
    let mut hour = 0;
    for file in files(folder.path()) {
        let (bytes, mut start) = (fs::read(&file).unwrap(), 0);
        while start < bytes.len() {
            let size = ChunkHeader::parse(&bytes[start..]).unwrap().size_bytes;
            let expected = Vec::from_iter((0..4).map(|other| if other == hour { DAMAGE } else { other }));
            for (place, bit) in (0..size).flat_map(|place| [(place, 1), (place, 128)]) {
                let mut damaged = bytes.clone();
                damaged[start + place] ^= bit;
                fs::write(&file, damaged).unwrap();
                match hours(folder.path(), Some(0)) {
                    Ok(found) => assert_eq!(found, expected, "byte {place}"),
                    Err(error) => assert!(place == 3 && error.to_string().contains("version 129"), "{error}"),
                }
            }
            (start, hour) = (start + size, hour + 1);
        }
        fs::write(&file, bytes).unwrap();
    }
}

#[test]
fn a_writer_goes_on_after_a_damaged_end_and_leaves_it_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), 0..3);
    let last = files(folder.path()).pop().unwrap();
    let mut bytes = fs::read(&last).unwrap();
    bytes[6] ^= 1;
    fs::write(&last, &bytes).unwrap();
    write(folder.path(), 3..5);
    assert_eq!(
        (hours(folder.path(), None).unwrap(), fs::read(&last).unwrap()),
        (vec![0, 1, DAMAGE, 3, 4], bytes)
    );
}

#[test]
fn a_missing_or_short_file_is_damage() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), 0..6);
    let middle = &files(folder.path())[1];
    fs::write(middle, &fs::read(middle).unwrap()[..=chunk(2).bytes.len()]).unwrap();
    assert_eq!(hours(folder.path(), None).unwrap(), [0, 1, 2, DAMAGE, 4, 5]);
    fs::remove_file(middle).unwrap();
    assert_eq!(hours(folder.path(), None).unwrap(), [0, 1, DAMAGE, 4, 5]);
}

#[test]
fn old_files_go_by_size_and_by_a_steady_clock() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), 0..30);
    let (mut writer, _) = FolderWriter::open(folder.path(), Limits::default()).unwrap();
    let mut thin = |hour| {
        let mut watch = ClockWatch::for_existing_data(at(hour), Some(at(29).wall));
        writer.thin(watch.look(at(hour)).settled()).unwrap();
        assert_eq!(hours(folder.path(), None).unwrap()[0], if hour == 1000 { 0 } else { 4 });
        let wall = at(hour).wall.plus_ms(CLOCK_SETTLES_MS.cast_signed());
        writer
            .thin(watch.look(Now { monotonic: Instant(0).plus_ms(CLOCK_SETTLES_MS), wall }).settled())
            .unwrap();
        hours(folder.path(), None).unwrap()[0]
    };
    assert_eq!(thin(1000), 4, "a clock that has jumped does not count");
    assert_eq!(thin(34), 10);
    drop(writer);

    let limits = Limits { size_bytes: chunk(0).bytes.len() as u64 * 16, ..Limits::default() };
    FolderWriter::open(folder.path(), limits).unwrap().0.append(vec![chunk(30)]).unwrap();
    assert_eq!(hours(folder.path(), None).unwrap(), Vec::from_iter(26..=30));
}

#[test]
fn a_restored_recorder_does_not_poll_an_event_twice() {
    let folder = tempfile::tempdir().unwrap();
    let settings = || Settings { is_polling: true, ..Settings::new("c", 1) };
    // Returns the number of chunks with events.
    let run = |offset: Option<i64>, ms: i64, takes_samples: bool| {
        let (mut writer, mut logs) = FolderWriter::open(folder.path(), Limits::default()).unwrap();
        let mut recorder = restore(&mut logs, settings()).unwrap();
        let position = |offset| (TopicPartition::new("t", PartitionIndex(0)), Position::at(Offset(offset)));
        let now = Now { wall: at(0).wall.plus_ms(ms), ..at(0) };
        recorder.observe(
            "g",
            Members::Never,
            &BTreeMap::from_iter(offset.map(position)),
            now.wall,
            &mut NoContext,
        );
        if takes_samples {
            recorder.sample(now, &mut Budget::new(100), &mut NoContext);
        }
        let mut events = 0;
        while recorder.has_chunks() {
            let chunks = recorder.take_chunks();
            events += chunks.iter().filter(|chunk| chunk.tier == Tier::Events).count();
            writer.append(chunks).unwrap();
        }
        events
    };
    assert_eq!([run(Some(9), 1, true), run(Some(9), 2, false)], [1, 0]);
    assert_eq!([run(Some(3), 3, false), run(Some(3), 4, false)], [1, 0]);
    assert_eq!([run(None, 5, false), run(None, 6, true), run(None, 7, false)], [1, 0, 0]);
}
