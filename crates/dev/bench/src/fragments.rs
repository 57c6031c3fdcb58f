//! `bench fragment-store`: gives a store as many extents as years of traffic would, out of the little data of
//! one topic.

use std::error::Error;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milepost_engine::{CheckpointState, Engine, FileId, FileName, MemoryDisk, MemoryEngine, StoreError};
use milepost_engine_shared::{Contender, Standby, VolumeSettings};
use milepost_store_backends::{Environment, open_store};

use crate::error::BenchError;
use crate::report::{Report, Verdict, line};

const EXTENT_BYTES: usize = 64;
/// As in a cluster with this many active partitions.
const EXTENTS_PER_PART: usize = 100;
/// What an extent takes in a manifest.
const MANIFEST_BYTES_PER_EXTENT: usize = 32;
const PAUSE: Duration = Duration::from_micros(200);

/// The flags of `fragment-store`.
#[derive(Debug, clap::Args)]
pub(crate) struct Fragments {
    /// Change this store, whose servers are stopped
    #[arg(long, value_name = "ADDRESS")]
    store: String,
    /// Cut the records of this topic into extents of 64 bytes
    #[arg(long)]
    topic: String,
}

pub(crate) fn run(flags: &Fragments) -> Result<Report, BenchError> {
    let extents = fragment(flags)
        .map_err(|error| BenchError::Unexpected(format!("cannot change the store: {error}")))?;
    let mut text = String::new();
    line(&mut text, "extents", &extents.to_string());
    Ok(Report { text, verdict: Verdict::Complete })
}

/// Returns the number of extents.
fn fragment(flags: &Fragments) -> Result<usize, Box<dyn Error>> {
    let usual = VolumeSettings::default();
    let tiny = VolumeSettings {
        part_bytes: EXTENT_BYTES * EXTENTS_PER_PART,
        extent_bytes_max: EXTENT_BYTES as u64,
        ..usual
    };
    let mut engine = take_over(&flags.store, tiny)?;
    let document = engine.checkpoint.take().ok_or("it has no checkpoint")?;
    let is_of_topic =
        |name: &FileName| name.directory.rsplit_once('-').is_some_and(|(topic, _)| topic == flags.topic);
    let (mut files, mut extents) = (Vec::new(), 0);
    for (name, length) in milepost_log::read_files(&document).ok_or("its checkpoint is damaged")? {
        if is_of_topic(&name) && name.name.ends_with(".log") {
            files.push(write_again(&mut engine, &name, length)?);
            extents += usize::try_from(length)?.div_ceil(EXTENT_BYTES);
        }
    }
    checkpoint(&mut engine, &files, &document)?;

    // These checkpoints replace the tiny pieces of that manifest by a chain as a server writes it.
    engine = take_over(&flags.store, usual)?;
    for _ in 0..=extents * MANIFEST_BYTES_PER_EXTENT / usual.slice_bytes {
        checkpoint(&mut engine, &[], &document)?;
    }
    while engine.segments.report().tasks.iter().any(|task| task.backlog > 0) {
        work(&mut engine);
    }
    Ok(extents)
}

fn take_over(address: &str, settings: VolumeSettings) -> Result<Engine, Box<dyn Error>> {
    let store = open_store(address, &Environment::from_process())?;
    let attempt = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos();
    let contender = Contender { node: "bench".to_owned(), about: Vec::new().into(), attempt };
    let cache = MemoryEngine::open(&MemoryDisk::new())?.segments;
    let (engine, _) = Standby::new(cache, settings).take_over(&|| store.connect(), &contender, None)?;
    Ok(engine)
}

/// Replaces a file by a new one with the same content.
fn write_again(engine: &mut Engine, name: &FileName, length: u64) -> Result<FileId, Box<dyn Error>> {
    let old = engine.segments.open(name, length)?;
    let mut content = vec![0; usize::try_from(length)?];
    while let Err(error) = engine.segments.read(old, 0, &mut content) {
        if !matches!(error, StoreError::NotLocal(_)) {
            return Err(error.into());
        }
        work(engine);
    }
    engine.segments.close(old);
    let new = engine.segments.create(name)?;
    engine.segments.write(new, 0, &content)?;
    Ok(new)
}

fn checkpoint(engine: &mut Engine, files: &[FileId], document: &[u8]) -> Result<(), String> {
    engine.segments.begin_checkpoint(files, document.to_vec());
    loop {
        match engine.segments.poll_checkpoint() {
            CheckpointState::Running => work(engine),
            CheckpointState::Failed(reason) => return Err(reason),
            CheckpointState::Done | CheckpointState::Idle => return Ok(()),
        }
    }
}

fn work(engine: &mut Engine) {
    engine.journal.poll();
    engine.segments.take_downloaded();
    std::thread::sleep(PAUSE);
}
