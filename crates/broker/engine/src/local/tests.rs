//! The local engine on real and simulated files, through crashes, damage and full disks.

mod backups;
mod continuity;
mod copying;
mod crash;
mod damage;
mod early_sync;
mod real;
mod space;
mod write_queue;

use std::sync::Arc;

use super::*;
use crate::SimulatedFileSystem;
use crate::conformance::Opened;

/// Opens a simulated folder with small files.
fn open(system: &SimulatedFileSystem) -> Result<Opened, AcquireError> {
    open_with(system, LocalSettings::small())
}

fn open_with(system: &SimulatedFileSystem, settings: LocalSettings) -> Result<Opened, AcquireError> {
    LocalEngine::open(Arc::new(system.clone()), settings).and_then(Opened::read)
}

mod conformance {
    use super::*;
    fn fresh() -> impl crate::conformance::TestStorage {
        let system = SimulatedFileSystem::new(1);
        system.write_in_pieces();
        move || LocalEngine::open(Arc::new(system.clone()), LocalSettings::small())
    }
    crate::engine_tests!(fresh);
    crate::tests_of_checks!(fresh => a_second_opener_is_refused);
}
