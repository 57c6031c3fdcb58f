//! Reads the history that milepost's server keeps.

use std::ops::Range;

use milepost_client::history::{self, Asked, Cursor, Page, State};
use milepost_client::{ClientError, Cluster};
use milepost_history::{ChunkHeader, FormatError, Tier};
use milepost_kafka_admin::history::kept::HistoryError;
use milepost_kafka_admin::history::load::CATCH_UP_MS;
use milepost_model::Timestamp;

use super::{Loading, Source};
use crate::Error;

/// Whether the cluster keeps a history itself.
pub fn is_server_recording(cluster: &mut Cluster) -> Result<bool, ClientError> {
    let nothing = Asked {
        tier: Tier::Fine.number(),
        from: Timestamp(i64::MAX),
        cursor: Cursor::default(),
        groups: None,
        topics: None,
    };
    Ok(history::page(cluster, &nothing)?.is_some_and(|page| page.state == State::Recording))
}

impl Loading<'_> {
    /// Reads the wanted parts, if the cluster has a history.
    pub(super) fn read_server(&mut self) -> Result<(), Error> {
        let Some(first) = self.read_tier(Tier::Events, None)? else { return Ok(()) };
        let mut is_whole = true;
        for (tier, times) in [(Tier::Coarse, &self.wanted.coarse), (Tier::Fine, &self.wanted.fine)] {
            if times.is_some() {
                is_whole &= self.read_tier(tier, times.as_ref())?.is_some();
            }
        }
        (self.extent.through, self.found.is_disk_full) = (first.through, first.is_disk_full);
        self.found.unchecked_groups.clone_from(&first.unchecked_groups);
        self.found.is_current = first.is_current && is_whole && first.refused_groups.is_empty();
        for group in &first.refused_groups {
            self.note(format!(
                "cannot read the history of the group {group:?}; that needs the right to describe it"
            ));
        }
        match first.state {
            State::Recording if !first.is_current => {
                self.found.is_server_behind = true;
                self.note("the server has not recorded the newest commits yet".to_owned());
            }
            State::BelowFormatLevel => {
                self.note(
                    "the cluster records a history from format level 4 on; run `milepost cluster upgrade`"
                        .to_owned(),
                );
            }
            State::Recording | State::Disabled => {}
        }
        if first.state == State::Recording {
            self.is_server_recording = true;
            self.use_server();
        }
        Ok(())
    }

    /// Returns the first page without its chunks; `None` if the cluster has no history, or a note says why it was not read.
    fn read_tier(&mut self, tier: Tier, times: Option<&Range<Timestamp>>) -> Result<Option<Page>, Error> {
        let from = times.zip(tier.lookback_ms()).map_or(Timestamp(0), |(times, ms)| times.start.plus_ms(-ms));
        let (mut first, mut first_after, mut next) = (None, None, Some(Cursor::default()));
        while let Some(cursor) = next {
            let Some(mut page) = self.page(tier, from, cursor)? else { return Ok(None) };
            next = page.next;
            for chunk in std::mem::take(&mut page.chunks) {
                let written = ChunkHeader::parse(&chunk).map_err(|error| unusable(&error))?.written;
                // Samples of a time may be written long after it.
                if times.is_some_and(|times| written > times.end)
                    && written > first_after.get_or_insert(written).plus_ms(CATCH_UP_MS)
                {
                    next = None;
                    break;
                }
                self.reader.take(&chunk).map_err(|error| unusable(&error))?;
                self.use_server();
            }
            first.get_or_insert(page);
        }
        Ok(first)
    }

    fn page(&mut self, tier: Tier, from: Timestamp, cursor: Cursor) -> Result<Option<Page>, Error> {
        let groups = self.wanted.groups.as_ref().map(|groups| groups.iter().map(String::as_str).collect());
        let topics = Some(self.reader.topics().iter().map(String::as_str).collect());
        match history::page(self.cluster, &Asked { tier: tier.number(), from, cursor, groups, topics }) {
            Ok(page) => Ok(page),
            // A whole log is unusable. The command goes on with what other sources have.
            Err(error @ ClientError::Refused { .. }) if !error.is_transient() => {
                self.found.damage.push(error.to_string());
                Ok(None)
            }
            Err(error) => {
                self.excuse("the history of the server", HistoryError::Cluster(error)).map(|()| None)
            }
        }
    }

    fn use_server(&mut self) {
        if self.found.sources.is_empty() {
            self.found.sources.push(Source::Server);
        }
    }
}

fn unusable(error: &FormatError) -> Error {
    Error::Failed(format!("cannot use the history of the server: {error}"))
}
