//! The team's `milepost ui`, which records, keeps offsets and notifies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;

use milepost_cli::hosted;

use crate::operator::{Machine, lag_limit_flag, split_words};
use crate::setup::{CHECK_INTERVAL_MS, KEPT_SUFFIX};
use crate::time::SECOND;
use crate::world::World;

const POLL_INTERVAL_MS: i64 = 15 * SECOND;
/// A poll must be due in each turn, also if the recorder has delayed the poll before by some seconds.
const INTERVAL_FLAG_SECONDS: i64 = 11;
/// The watcher acts in the middle of a second, after the applications and the commands.
const PHASE_MS: i64 = SECOND / 2;

fn arguments(world: &World, webhook: SocketAddr) -> Vec<String> {
    let file = world.file("notify.toml");
    let settings = format!("[webhooks.team]\nurl = \"http://{webhook}/\"\n");
    std::fs::write(&file, settings).expect("the folder is writable");

    let mut line = format!("milepost ui --record --notify '{file}' {}", lag_limit_flag());
    line += &format!(" --interval {INTERVAL_FLAG_SECONDS}");
    line += &format!(" --keep-offsets '*{KEPT_SUFFIX}'");
    if world.setup.cluster.is_restricted() {
        line += " --risk-overwriting-moves";
    }
    split_words(&line)
}

fn next_multiple(time_ms: i64, interval_ms: i64) -> i64 {
    (time_ms / interval_ms + 1) * interval_ms
}

/// Starts the watcher. It runs until the seed ends, except during its outage.
pub(crate) fn spawn(world: &World, webhook: SocketAddr) -> JoinHandle<()> {
    let arguments = arguments(world, webhook);
    let host = Machine::Team.host(world, 0);
    let scheduler = Arc::clone(&world.scheduler);
    let time = world.broker.time.clone();
    let mut outage = world.setup.watcher_outage.clone();
    let is_killed = world.setup.is_watcher_killed;
    // A recorder that follows the log misses nothing between its turns. One that polls chooses its own times.
    let turn_interval_ms = if world.setup.cluster.is_restricted() { SECOND } else { POLL_INTERVAL_MS };

    world.scheduler.spawn(move || {
        let start = || hosted::start(&arguments, &host).expect("the watcher starts");
        let mut ui = start();
        let mut next_poll_ms = 0;
        let mut next_check_ms = 0;
        loop {
            scheduler.sleep_until(next_multiple(time.now_ms(), turn_interval_ms) + PHASE_MS);
            if let Some(outage) = outage.take_if(|outage| time.now_ms() >= outage.start) {
                if is_killed {
                    drop(ui);
                } else {
                    ui.finish();
                }
                scheduler.sleep_until(outage.end + PHASE_MS);
                ui = start();
                next_check_ms = 0;
            }

            let now_ms = time.now_ms();
            ui.record();
            if now_ms < next_poll_ms {
                continue;
            }
            next_poll_ms = next_multiple(now_ms, POLL_INTERVAL_MS);
            ui.renew();
            ui.poll();
            if now_ms >= next_check_ms {
                next_check_ms = now_ms + CHECK_INTERVAL_MS;
                ui.check();
            }
            ui.notify();
        }
    })
}
