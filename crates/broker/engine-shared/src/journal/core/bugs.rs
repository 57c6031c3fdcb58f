//! The wrong deletions that tests plant.

use milepost_shared_store::Request;

use super::JournalCore;
use crate::keys;

impl JournalCore {
    pub(super) fn trim_wrongly(&mut self) {
        let opening = keys::object(self.volume.saturating_sub(1), 0);
        let open_rounds = self.settled.trimmed_below.0.saturating_sub(self.settled.first_round.0);
        let wrong = if self.settings.has_bug(crate::Bug::OpeningsTrimmed) {
            vec![opening]
        } else if self.settings.has_bug(crate::Bug::OpenVolumeTrimmed) {
            (1..=open_rounds).rev().take(3).map(|number| keys::object(self.volume, number)).collect()
        } else {
            Vec::new()
        };
        for key in wrong {
            self.store.begin(Request::Delete { key });
        }
    }
}
