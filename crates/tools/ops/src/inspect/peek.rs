//! The records just before and after a committed offset.
//!
//! One pass over each partition serves the records that are shown, and the comparison of the values ahead.

use std::collections::BTreeMap;

use milepost_client::ranges::{Cursor, Flow, Visible, Visit};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::peek::{Window, window};
use milepost_kafka_admin::{
    GroupFacts, LogFacts, PositionStatus, Reason, TopicFilter, counted, gather, is_selected, shown_name,
};
use milepost_model::{Offset, Timestamp};

use super::peek_shapes::{Classifier, Shape, compared_windows, first_unusual, unusual_series};
use super::windows::{read_what_is_readable, read_windows};
use crate::decoding::{Decoder, Side};
use crate::documents::group_peek::{GroupPeek, Hidden, Partition, Place, Record};
use crate::documents::record::Header;
use crate::documents::trace::Outcome;
use crate::documents::{Optional, text_or_base64};
use crate::pipeline::check_groups;
use crate::recorded::tracks;
use crate::{Error, Session, quote};

/// The most decoded JSON in one document.
const DECODED_BYTES_MAX: usize = 16 << 20;
/// The most headers of one record that are kept. Each takes a hundred bytes here, but may take as few as two
/// in the log.
const HEADERS_MAX: usize = 1000;

/// How many offsets before the committed one are shown by default.
pub const BEFORE: i64 = 2;
/// How many offsets from the committed one on are shown by default.
pub const AFTER: i64 = 3;

/// Which records to read.
pub struct Query<'a> {
    /// The id or the address of the group.
    pub group: &'a str,
    /// If this is not empty, only these topics or partitions are read.
    pub topics: &'a [TopicFilter],
    /// The offset around which to read; by default the committed one.
    pub centre: Option<Offset>,
    /// The number of offsets before the centre.
    pub before: i64,
    /// The number of offsets from the centre on.
    pub after: i64,
    /// Whether to add the record that does not decode like its neighbours, if it lies further ahead.
    pub adds_unusual: bool,
    /// Whether notes explain what a table cannot show.
    pub is_for_people: bool,
    /// Whether to ask the history what became of the records before the committed offset.
    pub reads_history: bool,
}

/// The records around the committed offset of one partition.
struct Excerpt {
    /// The committed offset, or else the start of the log.
    position: Offset,
    is_committed: bool,
    standing: PositionStatus,
    log: LogFacts,
    /// The offset around which records are shown.
    centre: Offset,
    /// The offsets that are shown.
    window: Window,
    records: Vec<FetchedRecord>,
    /// The offsets whose values are compared. It is empty where the group has no lag.
    compared: Window,
    shapes: Vec<(Offset, Shape)>,
    /// The shapes that have occurred from the position on.
    unread_shapes: Vec<Shape>,
    /// The records after the window that are the first unread ones of their shapes. One may be unusual.
    candidates: Vec<FetchedRecord>,
}

struct FetchedRecord {
    offset: Offset,
    timestamp: Option<Timestamp>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<Header>,
    /// Why consumers with `isolation.level=read_committed` do not get the record, or `None` if they do.
    hidden: Option<Hidden>,
    /// What the history says about a record before the committed offset.
    outcome: Option<Outcome>,
}

/// Reads the records around a group's committed offsets. Also returns why some partitions could not be read.
pub fn peek(session: &Session, query: &Query<'_>) -> Result<(GroupPeek, Vec<Reason>), Error> {
    let name = query.group;
    check_groups(session, &[name])?;
    let mut cluster = session.connect()?;
    let history_topics =
        if query.reads_history { tracks::topics_to_locate(session, &mut cluster)? } else { Vec::new() };
    cluster.locate(&[name], &history_topics)?;
    let group = gather::group(&mut cluster, name)?;
    let read_at = session.clock.now();
    if let Some(reason) = &group.unknown {
        return Err(reason.clone().into());
    }
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }

    let (mut excerpts, errors) = empty_excerpts(query, &group);
    if excerpts.is_empty() && errors.is_empty() {
        return Err(Error::Failed(format!("{}: the group has no committed offsets there", shown_name(name))));
    }

    let error_ahead = read_records(session, &mut cluster, query, &mut excerpts)?;
    if query.reads_history && !group.is_share() {
        add_outcomes(session, &mut cluster, (&group, read_at), &mut excerpts)?;
    }
    // A corrupt batch further on may be just what blocks the consumer.
    if let Some(error) = error_ahead {
        session.note(&format!("cannot read the records further ahead: {error}"));
    }

    let mut decoder = Decoder::with_budget(session, DECODED_BYTES_MAX);
    let mut document = GroupPeek::new(name, Vec::new(), &errors);
    for (partition, mut excerpt) in excerpts {
        let unusual = first_unusual(&excerpt.shapes, excerpt.position);
        if query.adds_unusual
            && let Some((offset, _)) = &unusual
        {
            excerpt.include(*offset);
        }
        if query.is_for_people && query.centre.is_none() {
            if let Some(note) = excerpt.outside_log_note(&partition) {
                session.note(&note);
            }
            if let Some((offset, difference)) = &unusual {
                let series = unusual_series(&excerpt.shapes, excerpt.position, *offset);
                let good = excerpt.position..*offset;
                let good_count = excerpt.shapes.iter().filter(|(offset, _)| good.contains(offset)).count();
                let skips = skip_commands(session, &group, &partition, &series, good_count);
                session.note(&format!("{partition}: offset {offset} is unusual: {difference}; {skips}"));
            }
        }

        let partitions = if excerpt.is_committed {
            &mut document.partitions
        } else {
            document.uncommitted.0.get_or_insert_default()
        };
        partitions.push(excerpt.into_document(&partition, unusual.map(|(offset, _)| offset), &mut decoder));
    }
    Ok((document, errors))
}

/// Says how to skip a series of unusual records, which has at least one. `good_count` unread records lie
/// before the first.
fn skip_commands(
    session: &Session,
    group: &GroupFacts,
    partition: &TopicPartition,
    series: &[Offset],
    good_count: usize,
) -> String {
    let command = |offsets: &[Offset]| {
        let topic = quote::flag("--topic", &partition.to_string());
        let offsets = offsets.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let flags = format!("{topic} --offset {offsets}{}{}", group.begin_flag(), session.cluster_flags());
        quote::command("group skip", [group.group.as_str()], &flags)
    };
    let whole = command(series);
    let with_good =
        format!("which also skips {} before it, and needs consent", counted(good_count, "unread record"));
    if series.len() == 1 && good_count == 0 {
        return format!("if the consumer fails on it: {whole}");
    }
    if series.len() == 1 {
        return format!("if the consumer fails on it, run this, {with_good}: {whole}");
    }
    let condition = format!("if the consumer fails on all {} unusual records", series.len());
    if good_count == 0 {
        return format!("{condition}: {whole}");
    }
    format!(
        "if the consumer commits only whole batches, name just that offset, {with_good}; otherwise, {condition}: {whole}"
    )
}

/// Asks the history what became of the records before the committed offsets.
fn add_outcomes(
    session: &Session,
    cluster: &mut Cluster,
    (group, read_at): (&GroupFacts, Timestamp),
    excerpts: &mut BTreeMap<TopicPartition, Excerpt>,
) -> Result<(), Error> {
    let first_passed = excerpts.values().filter_map(|excerpt| excerpt.passed_records().next());
    let Some(oldest) = first_passed.map(|record| record.timestamp).min() else { return Ok(()) };
    let logs = excerpts.iter().map(|(partition, excerpt)| (partition.clone(), excerpt.log)).collect();
    let recorded = match tracks::load(session, cluster, [group], &logs, oldest, read_at) {
        Ok(recorded) => recorded,
        Err(Error::Stopped) => return Err(Error::Stopped),
        // The records are of use without a history too.
        Err(error) => {
            session.note(&format!("cannot read the history: {error}"));
            return Ok(());
        }
    };

    for (partition, track) in recorded.tracks(group, &logs) {
        let Some(Excerpt { records, position, .. }) = excerpts.get_mut(&partition) else { continue };
        for record in records.iter_mut().filter(|record| record.offset < *position) {
            record.outcome = Some(Outcome::from(&track.answer(record.offset)));
        }
    }
    Ok(())
}

/// Fills the excerpts. Returns why some of the records that are only compared could not be read.
fn read_records(
    session: &Session,
    cluster: &mut Cluster,
    query: &Query<'_>,
    excerpts: &mut BTreeMap<TopicPartition, Excerpt>,
) -> Result<Option<ClientError>, Error> {
    let lagging = excerpts.iter().filter(|(_, excerpt)| excerpt.position < excerpt.log.end.offset);
    let positions =
        lagging.map(|(partition, excerpt)| (partition.clone(), (excerpt.position, excerpt.log))).collect();
    let compared = compared_windows(&positions);

    let mut windows = Vec::new();
    for (partition, excerpt) in excerpts.iter_mut() {
        if let Some(compared) = compared.get(partition) {
            excerpt.compared = *compared;
        }
        windows.extend(excerpt.windows_to_read().into_iter().map(|window| (partition.clone(), window)));
    }

    let mut classifier = Classifier::new(session);
    let mut error_ahead = None;
    for visible in [Visible::Stable, Visible::All] {
        let parts = parts_for(visible, &windows, excerpts);
        let failed = read_what_is_readable(cluster, parts, visible, |visit| {
            let Some(excerpt) = excerpts.get_mut(visit.record.partition) else { return Flow::EndRange };
            excerpt.show_if_wanted(visit, windows[visit.cursor].1, query);
            if excerpt.compared.has(visit.record.offset) && !visit.is_aborted {
                excerpt.compare(visit, classifier.shape(visit.record));
            }
            Flow::Continue
        })?;

        let mut behind_errors = Vec::new();
        for Cursor { partition, unread, error, .. } in failed {
            let Some(error) = error else { continue };
            let shown = excerpts[&partition].window;
            if shown.has(unread.start) {
                return Err(error.into());
            }
            // The group may just have skipped a corrupt batch, which must not hide the records after it.
            if unread.contains(&shown.from) {
                behind_errors.push((partition, Window { from: shown.from, to: shown.to.min(unread.end) }));
            }
            error_ahead.get_or_insert(error);
        }
        read_windows(cluster, behind_errors, visible, |visit| {
            if let Some(excerpt) = excerpts.get_mut(visit.record.partition) {
                excerpt.show(visit);
            }
            Flow::Continue
        })?;
    }

    read_across_gaps(cluster, query, excerpts)?;
    Ok(error_ahead)
}

/// Extends each window to the next record, if compaction or markers have left none from the centre on.
fn read_across_gaps(
    cluster: &mut Cluster,
    query: &Query<'_>,
    excerpts: &mut BTreeMap<TopicPartition, Excerpt>,
) -> Result<(), Error> {
    for visible in [Visible::Stable, Visible::All] {
        let mut rests = Vec::new();
        for (partition, excerpt) in excerpts.iter().filter(|(_, excerpt)| excerpt.lacks_next(query)) {
            rests.push((partition.clone(), Window { from: excerpt.window.to, to: excerpt.log.end.offset }));
        }
        read_windows(cluster, parts_for(visible, &rests, excerpts), visible, |visit| {
            if let Some(excerpt) = excerpts.get_mut(visit.record.partition) {
                excerpt.show(visit);
            }
            Flow::EndRange
        })?;
    }
    Ok(())
}

/// Returns the part of each window before the last stable offset, or for [`Visible::All`] the rest. Only a
/// reader of committed records learns which are aborted, and it gets nothing from that offset on.
fn parts_for(
    visible: Visible,
    windows: &[(TopicPartition, Window)],
    excerpts: &BTreeMap<TopicPartition, Excerpt>,
) -> Vec<(TopicPartition, Window)> {
    let mut parts = Vec::new();
    for (partition, Window { from, to }) in windows.iter().cloned() {
        let border = excerpts[&partition].log.stable_end.unwrap_or(from).min(to).max(from);
        let part =
            if visible == Visible::All { Window { from: border, to } } else { Window { from, to: border } };
        parts.push((partition, part));
    }
    parts
}

/// Returns an excerpt without records for each selected partition that has an offset or records, and why the
/// logs of others could not be read.
fn empty_excerpts(query: &Query<'_>, group: &GroupFacts) -> (BTreeMap<TopicPartition, Excerpt>, Vec<Reason>) {
    let mut excerpts = BTreeMap::new();
    let mut errors = Vec::new();
    for facts in &group.partitions {
        if !is_selected(query.topics, &facts.partition) {
            continue;
        }
        let is_committed = facts.position.next().is_some();
        if !is_committed && !facts.is_unbegun() {
            continue;
        }

        match &facts.log {
            Ok(log) => {
                let position = facts.position.next().unwrap_or(log.start.offset);
                let centre = query.centre.unwrap_or(position);
                let excerpt = Excerpt {
                    position,
                    is_committed,
                    standing: facts.standing(),
                    log: *log,
                    centre,
                    window: window(centre, log, query.before, query.after),
                    records: Vec::new(),
                    compared: Window { from: position, to: position },
                    shapes: Vec::new(),
                    unread_shapes: Vec::new(),
                    candidates: Vec::new(),
                };
                excerpts.insert(facts.partition.clone(), excerpt);
            }
            Err(reason) => errors.push(reason.clone()),
        }
    }
    (excerpts, errors)
}

impl Excerpt {
    fn passed_records(&self) -> impl Iterator<Item = &FetchedRecord> {
        self.records.iter().filter(|record| record.offset < self.position)
    }

    /// Returns the shown and the compared offsets, as one window if they touch.
    fn windows_to_read(&self) -> Vec<Window> {
        let Self { window, compared, .. } = *self;
        if compared.from >= compared.to {
            vec![window]
        } else if compared.to < window.from || window.to < compared.from {
            vec![window, compared]
        } else {
            vec![Window { from: window.from.min(compared.from), to: window.to.max(compared.to) }]
        }
    }

    /// Whether the query wants a record from the centre on, and none is shown yet.
    fn lacks_next(&self, query: &Query<'_>) -> bool {
        query.after > 0 && self.records.last().is_none_or(|record| record.offset < self.centre)
    }

    /// Shows a record of the window, or the first one after a gap. `read` is the window that it comes from.
    fn show_if_wanted(&mut self, visit: Visit<'_>, read: Window, query: &Query<'_>) {
        let offset = visit.record.offset;
        let follows_window = read.from <= self.window.to && self.window.to <= offset;
        if self.window.has(offset) || (follows_window && self.lacks_next(query)) {
            self.show(visit);
        }
    }

    fn show(&mut self, Visit { record, is_aborted, .. }: Visit<'_>) {
        let mut shown = FetchedRecord::new(record);
        if let Some(stable_end) = self.log.stable_end
            && (is_aborted || stable_end <= record.offset)
        {
            shown.hidden = Some(Hidden::at(record.offset, stable_end));
        }
        self.records.push(shown);
        self.window.to = self.window.to.max(record.offset.plus(1));
    }

    fn compare(&mut self, Visit { record, .. }: Visit<'_>, shape: Shape) {
        self.shapes.push((record.offset, shape));
        if record.offset < self.position || self.unread_shapes.contains(&shape) {
            return;
        }
        self.unread_shapes.push(shape);
        if record.offset >= self.window.to {
            self.candidates.push(FetchedRecord::new(record));
        }
    }

    /// Adds the unusual record at this offset, if it lies after the window.
    fn include(&mut self, offset: Offset) {
        // Without a record from the position on, the added one would pass for the next.
        let has_next = self.records.iter().any(|record| record.offset >= self.position);
        if offset >= self.window.to && has_next {
            self.records.extend(self.candidates.extract_if(.., |record| record.offset == offset));
        }
    }

    /// Returns a note if the committed offset is not in the log. The excerpt then has the nearest records.
    fn outside_log_note(&self, partition: &TopicPartition) -> Option<String> {
        if !self.is_committed {
            return Some(format!(
                "{partition}: no offset is committed, so the consumer may be further on; showing the first records"
            ));
        }
        let position = self.position;
        match self.standing {
            PositionStatus::BeyondEnd => Some(format!(
                "{partition}: the committed offset {position} is beyond the log end {}; showing the last records",
                self.log.end.offset
            )),
            PositionStatus::BelowStart => Some(format!(
                "{partition}: the committed offset {position} is below the log start {}; showing the first records",
                self.log.start.offset
            )),
            _ => None,
        }
    }

    /// Returns the excerpt as the document has it, with decoded keys and values.
    fn into_document(
        self,
        partition: &TopicPartition,
        unusual: Option<Offset>,
        decoder: &mut Decoder,
    ) -> Partition {
        // The committed offset itself may have no record, as after compaction.
        let mut next_offset =
            self.records.iter().map(|record| record.offset).find(|offset| *offset >= self.position);
        if self.window.from > self.position.max(self.log.start.offset) {
            next_offset = None;
        }

        let mut records = Vec::new();
        for record in self.records {
            let place = if record.offset < self.position {
                Place::Before
            } else if Some(record.offset) == next_offset {
                Place::Next
            } else {
                Place::Ahead
            };
            let (key, key_base64) = text_or_base64(record.key.as_deref());
            let (value, value_base64) = text_or_base64(record.value.as_deref());
            records.push(Record {
                offset: record.offset.0,
                place,
                answer: Optional(
                    (place == Place::Before).then(|| record.outcome.unwrap_or(Outcome::Unknown)),
                ),
                timestamp: record.timestamp.map(|time| time.0),
                key,
                key_base64,
                key_decoded: decoder.decode(&partition.topic, Side::Key, record.key.as_deref()),
                value,
                value_base64,
                value_decoded: decoder.decode(&partition.topic, Side::Value, record.value.as_deref()),
                headers: record.headers,
                transaction: record.hidden,
            });
        }

        Partition {
            topic: partition.topic.to_string(),
            partition: partition.partition.0,
            position: self.position.0,
            standing: self.standing.into(),
            log_start: self.log.start.offset.0,
            log_end: self.log.end.offset.0,
            records,
            unusual_offset: Optional(unusual.map(|offset| offset.0)),
        }
    }
}

impl FetchedRecord {
    fn new(record: &milepost_client::Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: record.headers.take(HEADERS_MAX).map(Header::from).collect(),
            hidden: None,
            outcome: None,
        }
    }
}
