//! The library stores the known time like a server, which may open the folder next.

use milepost::{OffsetStore, Options, Surroundings};
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_log::{LogSet, LogSettings};
use milepost_metadata::MetadataLog;
use milepost_model::{Instant, Now, Timestamp};

use crate::store::support::commit;

const RIGHT: Now = Now { monotonic: Instant(0), wall: Timestamp(1_750_000_000_000) };
const WRONG: Now = Now { wall: RIGHT.wall.plus_ms(8 * 86_400_000), ..RIGHT };

#[test]
fn commits_under_a_wrong_clock_do_not_make_it_trusted() {
    let disk = MemoryDisk::new();
    for now in [RIGHT, WRONG] {
        let surroundings = Surroundings { now: Box::new(move || now), ..Surroundings::system() };
        let engine = MemoryEngine::open(&disk).unwrap();
        let store = OffsetStore::open_engine(engine, &Options::default(), surroundings).unwrap();
        commit(&store, "g", store.rebalance("g").unwrap(), 1).unwrap();
        store.close().unwrap();
    }
    let (mut logs, _) =
        LogSet::open(MemoryEngine::open(&disk).unwrap(), LogSettings::default(), WRONG).unwrap();
    MetadataLog::load(&mut logs).unwrap();
    assert_eq!(logs.known_time(WRONG).unwrap().certain, RIGHT.wall);
}
