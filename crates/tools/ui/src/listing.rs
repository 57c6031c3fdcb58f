//! Filters, sorts and counts the lines of the list. This module does no I/O.
//!
//! A [`Board`] is what is known of one cluster, and `source` is its index.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use crate::board::{Board, Version};
use crate::line::Line;
use crate::model::{ReaderStatus, WatchedCluster};
use crate::people::{Act, Rights};
use crate::query::{Query, Show, Sort};
use crate::{lock, trouble};

/// The lines of one view. More would only make it slow.
pub(crate) const PAGE_LINES: usize = 100;
/// The parts of the list that a person can choose.
const SHOWS: [Show; 4] = [Show::Losing, Show::AtRisk, Show::Behind, Show::Unknown];

/// Where a reader is on the boards, and in which parts of the list.
struct Entry {
    /// The index of the reader's board.
    source: usize,
    /// The index of the reader in the poll of that board.
    row: usize,
    /// For each of [`SHOWS`], whether the reader is in that part.
    is_in_part: [bool; SHOWS.len()],
}

impl Entry {
    fn row<'a>(&self, boards: &'a [Board]) -> &'a ReaderStatus {
        let poll = boards[self.source].poll.value.as_ref().expect("the index is of these boards");
        &poll.rows[self.row]
    }

    fn line<'a>(&self, boards: &'a [Board]) -> Line<'a> {
        let board = &boards[self.source];
        let row = self.row(boards);
        let check = board.check_of_reader(&row.name);
        let findings = board.findings.about(Some(&row.name));
        Line::new(self.source, &board.cluster, row, check, findings, &board.poll)
    }
}

/// Returns the text that the filter searches, in lower case: the name, the state, the topics, the client ids,
/// the rules and the words in the column Problem, each on its own line.
fn searchable_text(line: &Line<'_>, cluster: &WatchedCluster, now_ms: i64) -> String {
    let row = line.row;
    let mut words = vec![row.name.as_str()];
    words.extend(row.state.as_deref());
    words.extend(row.lanes.iter().map(|lane| cluster.topic(&lane.name)));
    words.extend(row.members.iter().flatten().map(|member| member.client.as_str()));
    words.dedup();

    let mut rules: Vec<&str> = line.findings.into_iter().flatten().map(|finding| finding.rule).collect();
    rules.dedup();
    let rules = rules.join("\n");
    let problem: String = trouble::phrases(line, now_ms).into_iter().map(|(_, text)| text).collect();

    // The page shows the rule `near-loss` as "Near loss", and people may type either.
    format!("{}\n{rules}\n{}\n{problem}", words.join("\n"), rules.replace('-', " ")).to_lowercase()
}

/// What the lists of all people have in common, so that a request costs little however many readers there
/// are.
#[derive(Default)]
pub(crate) struct Index {
    /// The versions of the boards from which the index was built.
    versions: Vec<Version>,
    entries: Vec<Entry>,
    /// The indexes of the entries, in each order that somebody has asked for.
    orders: Mutex<BTreeMap<Sort, Arc<[usize]>>>,
    /// The [`searchable_text`] of each entry, once somebody has used the filter.
    texts: OnceLock<Vec<String>>,
}

impl Index {
    pub(crate) fn new(boards: &[Board]) -> Self {
        let mut entries = Vec::new();
        for (source, board) in boards.iter().enumerate() {
            for row in 0..board.rows().len() {
                let mut entry = Entry { source, row, is_in_part: Default::default() };
                let line = entry.line(boards);
                entry.is_in_part = SHOWS.map(|show| line.is_in_part(show));
                entries.push(entry);
            }
        }
        Self { versions: boards.iter().map(Board::version).collect(), entries, ..Self::default() }
    }

    pub(crate) fn was_built_from(&self, boards: &[Board]) -> bool {
        boards.iter().map(Board::version).eq(self.versions.iter().cloned())
    }

    /// Returns the indexes of the entries in this order. Each order is sorted only once.
    fn order(&self, boards: &[Board], sort: Sort) -> Arc<[usize]> {
        let sort_entries = || {
            let lines: Vec<Line<'_>> = self.entries.iter().map(|entry| entry.line(boards)).collect();
            let mut order: Vec<usize> = (0..lines.len()).collect();
            order.sort_by(|left, right| lines[*left].compare(&lines[*right], sort));
            order.into()
        };
        Arc::clone(lock(&self.orders).entry(sort).or_insert_with(sort_entries))
    }

    /// Returns the searchable text of each entry. The texts are made when the first person uses the filter.
    fn texts(&self, boards: &[Board]) -> &[String] {
        let text = |entry: &Entry| {
            let board = &boards[entry.source];
            searchable_text(&entry.line(boards), &board.cluster, board.poll.time_ms)
        };
        self.texts.get_or_init(|| self.entries.iter().map(text).collect())
    }
}

/// One view of the list.
pub(crate) struct Listing<'a> {
    /// The number of all readers that the person may see in the chosen clusters.
    pub(crate) total: usize,
    /// How many of these readers are in each part.
    pub(crate) parts: [(Show, usize); SHOWS.len()],
    /// How many of these readers are in the chosen part and match the filter.
    pub(crate) matching: usize,
    /// The number of this page, counted from 1.
    pub(crate) page: usize,
    pub(crate) lines: Vec<Line<'a>>,
}

/// What a query and a person's rights say about all readers of a cluster, so that it need not be asked for
/// each reader.
struct ClusterFilter {
    is_chosen: bool,
    may_look_at_all: bool,
    /// Whether all readers pass the text filter, because that filter is empty or is the name of the cluster.
    all_match_text: bool,
}

impl<'a> Listing<'a> {
    /// Counts the readers that the person may see, and picks the lines of the page that the query asks for.
    pub(crate) fn new(boards: &'a [Board], index: &Index, query: &Query, rights: &Rights<'_>) -> Self {
        let wanted_text = query.q.as_deref().unwrap_or_default().trim().to_lowercase();
        let texts = if wanted_text.is_empty() { &[] } else { index.texts(boards) };
        let cluster_filters: Vec<ClusterFilter> = boards
            .iter()
            .map(|Board { cluster, .. }| ClusterFilter {
                is_chosen: query.cluster.as_ref().is_none_or(|chosen| *chosen == cluster.name),
                may_look_at_all: rights.allows(Act::Look, &cluster.name, None),
                all_match_text: wanted_text.is_empty() || cluster.name.to_lowercase() == wanted_text,
            })
            .collect();

        let mut total = 0;
        let mut parts = SHOWS.map(|show| (show, 0));
        let mut matching = Vec::new();
        for entry_index in index.order(boards, query.sort.unwrap_or_default()).iter().copied() {
            let entry = &index.entries[entry_index];
            let filter = &cluster_filters[entry.source];
            if !filter.is_chosen {
                continue;
            }
            let cluster = &boards[entry.source].cluster.name;
            if !filter.may_look_at_all && !rights.allows(Act::Look, cluster, Some(&entry.row(boards).name)) {
                continue;
            }

            // The counts do not depend on the chosen part or on the text.
            total += 1;
            let mut is_in_chosen_part = query.show.is_none();
            for ((show, count), is_in_part) in parts.iter_mut().zip(entry.is_in_part) {
                if is_in_part {
                    *count += 1;
                    is_in_chosen_part |= query.show == Some(*show);
                }
            }

            if is_in_chosen_part && (filter.all_match_text || texts[entry_index].contains(&wanted_text)) {
                matching.push(entry);
            }
        }
        if query.reverse == Some(true) {
            matching.reverse();
        }

        let page = query.page_within(matching.len(), PAGE_LINES);
        let on_page = matching.iter().skip((page - 1) * PAGE_LINES).take(PAGE_LINES);
        let lines = on_page.map(|entry| entry.line(boards)).collect();
        Self { total, parts, matching: matching.len(), page, lines }
    }
}
