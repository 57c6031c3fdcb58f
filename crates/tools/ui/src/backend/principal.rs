//! Reads and changes the clusters of a page with the rights of one principal: the profile's login, or that of
//! a person.
//!
//! A *cluster* is a Kafka cluster or another server of the page. A *poll* reads its positions, and a *check*
//! applies the rules of `doctor`. *Marks* are acknowledgements and silences.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use milepost_assess::{Past, Surroundings};
use milepost_client::{ClientError, Clock, Cluster, Login};
use milepost_doctor::TOPIC_DELETED;
use milepost_history::PAGE_CLIENT_ID;
use milepost_kafka_admin::{GroupFacts, TopicFilter};
use milepost_ops::around::{Lookout, lacks_logs};
use milepost_ops::doctor::{Checked, Checker};
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::export::Polled;
use milepost_ops::monitor::Monitor;
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::recorded::SkipNews;
use milepost_ops::watcher::{Settings, Watcher};
use milepost_ops::{Identity, KeptConnection, Session};
use milepost_positions::Address;
use percent_encoding::percent_decode_str;

use super::setup::{Origin, POLL_TIMEOUT, Setup, Subject, visible_group};
use super::trails::Trails;
use super::{acknowledgements, changes, checks, documents, past, records, traces};
use crate::charts::Recording;
use crate::marks::{Acknowledgement, is_final};
use crate::model::{
    Acknowledged, Check, Checks, Finding, Key, Lag, Period, ReaderStatus, Statuses, Story, WatchedCluster,
    When,
};
use crate::{
    Apply, Backend, Cause, Change, ChangeRequest, Document, Excerpt, Grant, Marks, Polling, Problem,
    RecordPermit, Search, Silence, Traced, lock,
};

type FindingsByReader = BTreeMap<String, Vec<Finding>>;

/// One check covers all systems but Kafka, because rules compare them. All clusters that ask within this time
/// share its result.
const SHARED_CHECK_LIFETIME: Duration = Duration::from_secs(4);
/// While somebody has a group open, it gets a look around it this often.
const LOOK_LIFETIME_MS: i64 = 30_000;
/// The most groups that are checked at once because of new events in the history. The next check of all
/// groups covers the rest.
const CHANGED_GROUPS_MAX: usize = 500;

pub(super) struct Principal {
    setup: Arc<Setup>,
    /// The login of a person, or `None` for the login of the profile.
    login: Option<Login>,
    /// The state of each cluster, in the order of [`Setup::clusters`]. An argument `source` is an index into
    /// this list.
    clusters: Vec<ClusterState>,
    /// The last check of each pipeline, in the order of [`Setup::pipelines`].
    pipeline_checks: Vec<Mutex<LastCheck>>,
}

/// What a principal keeps of one cluster between its polls and checks.
struct ClusterState {
    checker: Checker,
    trails: Mutex<Trails>,
    metrics: Mutex<Option<Arc<Polled>>>,
    /// The findings of the last poll, if that poll was complete.
    polled_findings: Mutex<Option<Arc<FindingsByReader>>>,
    /// The groups that have lost offsets. The list keeps a line for each, although the cluster may no longer
    /// have the group.
    without_offsets: Mutex<BTreeSet<String>>,
    /// What tells which groups have new skips, and the connection over which it reads the history.
    skip_news: Mutex<(SkipNews, KeptConnection)>,
}

impl ClusterState {
    fn new(watcher: Watcher) -> Self {
        let news_connection = KeptConnection::new(watcher.session(), POLL_TIMEOUT);
        Self {
            checker: Checker::new(watcher),
            trails: Mutex::default(),
            metrics: Mutex::default(),
            polled_findings: Mutex::default(),
            without_offsets: Mutex::default(),
            skip_news: Mutex::new((SkipNews::default(), news_connection)),
        }
    }
}

/// The last check of one pipeline, which all its clusters share.
struct LastCheck {
    /// When the check ended, and its result.
    result: Option<(Instant, Arc<Checked>)>,
    checker: Checker,
}

impl LastCheck {
    fn new(pipeline: &Pipeline) -> Self {
        let monitor = Monitor::new(&pipeline.session.clock);
        let watcher =
            Watcher::for_addresses(Poller::unopened(pipeline.clone()), monitor, Settings::default());
        Self { result: None, checker: Checker::new(watcher) }
    }
}

/// Returns who the page is with this login.
/// By the client id, quotas and the verdict of `milepost test` tell the page's reads from commands.
const fn identity(login: Option<Login>) -> Identity {
    Identity { login, client_id: Some(PAGE_CLIENT_ID), is_confined: true }
}

impl Principal {
    pub(super) fn new(setup: Arc<Setup>, login: Option<Login>) -> Self {
        Self {
            clusters: (0..setup.clusters.len())
                .map(|source| ClusterState::new(setup.watcher(source, identity(login.clone()))))
                .collect(),
            pipeline_checks: setup.pipelines.iter().map(LastCheck::new).map(Mutex::new).collect(),
            setup,
            login,
        }
    }

    /// Tells a failure from a request for a group, or a lane of it, that does not exist.
    fn classify(&self, problem: Problem, key: &Key, lane: Option<&str>) -> Problem {
        if problem.cause != Cause::Failed || !self.setup.clusters[key.source].is_kafka() {
            return problem;
        }
        // If this read fails too, the first problem is the one to report.
        let group = self.connect(key.source).and_then(|mut cluster| visible_group(&mut cluster, &key.name));
        let Ok(group) = group else { return problem };

        let filter = lane.and_then(|lane| lane.parse::<TopicFilter>().ok());
        let lacks_lane =
            filter.is_some_and(|filter| !group.partitions.iter().any(|facts| filter.takes(&facts.partition)));
        if group.absence().is_some() || lacks_lane {
            return Problem { cause: Cause::NotFound, ..problem };
        }
        problem
    }

    /// Like [`Principal::subject`], but fails if the cluster does not show the group to this person's login.
    fn visible_subject(&self, key: &Key) -> Result<Subject, Problem> {
        let subject = self.subject(key)?;
        let has_own_login = self.login.is_some();
        if subject.is_group() && has_own_login {
            visible_group(&mut self.connect(key.source)?, &key.name)?;
        }
        Ok(subject)
    }

    /// Returns the session with this principal's login and the page's client id.
    fn own_session(&self, session: &Session) -> Session {
        Session { identity: identity(self.login.clone()), ..session.clone() }
    }

    /// Connects to a Kafka cluster with this principal's login.
    pub(super) fn connect(&self, source: usize) -> Result<Cluster, Problem> {
        let Origin::Kafka { session, .. } = &self.setup.origins[source] else {
            return Err(Problem::new("this is not a Kafka cluster"));
        };
        let connected = self.own_session(session).try_to_connect(POLL_TIMEOUT)?;
        connected.map_err(|error| match error {
            ClientError::Authentication { .. } => Problem { cause: Cause::Denied, ..error.into() },
            other => other.into(),
        })
    }

    /// Returns the reader that a request names. It need not exist, but it must lie within its cluster.
    fn subject(&self, key: &Key) -> Result<Subject, Problem> {
        let cluster = &self.setup.clusters[key.source];
        let outside = || {
            Problem::with_cause(Cause::NotFound, format!("{:?} is not within {}", key.name, cluster.address))
        };

        match &self.setup.origins[key.source] {
            Origin::Kafka { group: Some(only_group), .. } if *only_group != key.name => Err(outside()),
            Origin::Kafka { session, .. } => {
                let (session, notes) = self.own_session(session).with_notes();
                Ok(Subject { name: key.name.clone(), session, notes, address: None })
            }
            Origin::Other { address: base, pipeline } => {
                let address = address_within(base, &key.name).ok_or_else(outside)?;
                // With `--bootstrap`, an operation would take the address for the name of a group.
                let session = self.setup.pipelines[*pipeline].session.with_bootstrap(None);
                let (session, notes) = self.own_session(&session).with_notes();
                Ok(Subject { name: address.to_string(), session, notes, address: Some(address) })
            }
        }
    }

    /// Checks all readers of a pipeline, or returns the result of a check that has just ended.
    fn check_readers(&self, pipeline: usize) -> Result<Arc<Checked>, Problem> {
        let mut last = lock(&self.pipeline_checks[pipeline]);
        if let Some((ended, checked)) = &last.result
            && self.setup.clock.since(*ended) < SHARED_CHECK_LIFETIME
        {
            return Ok(Arc::clone(checked));
        }

        let checked = Arc::new(last.checker.check()?);
        last.result = Some((self.setup.clock.instant(), Arc::clone(&checked)));
        Ok(checked)
    }

    /// Checks some groups of a Kafka cluster.
    fn check_groups(
        &self,
        source: usize,
        cluster: &mut Cluster,
        names: &[String],
    ) -> Result<Checks, Problem> {
        let checker = &self.clusters[source].checker;
        Ok(checks::results_for_groups(&checker.check_groups(cluster, names, checker.well_known())?))
    }

    /// Returns a recent look around a group, or only at the past of a healthy one. The polls state their
    /// facts from the same look.
    fn look_around(
        &self,
        source: usize,
        cluster: &mut Cluster,
        group: &GroupFacts,
    ) -> Result<Arc<Surroundings>, Problem> {
        let watcher = &self.clusters[source].checker.watcher;
        let last = watcher.with_monitor(|monitor| monitor.memory().surroundings(&group.group).cloned());
        let is_troubled = lacks_logs(group)
            || watcher.with_monitor(|monitor| monitor.has_something_to_explain(&group.group));
        if let Some(last) = last
            && self.setup.clock.now().0 - last.time_ms < LOOK_LIFETIME_MS
            && !(is_troubled && last.is_only_past)
        {
            return Ok(last);
        }

        let mut lookout = Lookout::new(watcher.session());
        let around = if is_troubled {
            lookout.look(cluster, group, &Past::default())?
        } else {
            lookout.look_at_past(cluster, group)?
        };
        Ok(watcher.with_monitor(|monitor| monitor.add_surroundings(&group.group, around)))
    }

    /// Reads the marks (acknowledgements and silences) again. Ends each acknowledgement in the cluster with
    /// the index `source` whose findings are proven to be gone.
    fn reload_marks(&self, source: usize, checks: &Checks) {
        let shows_one_group = matches!(self.setup.origins[source], Origin::Kafka { group: Some(_), .. });
        // The cluster may hide groups from a person's own login.
        let has_profile_login = self.login.is_none();
        let sees_all_readers = has_profile_login && !shows_one_group;
        let polled_findings = lock(&self.clusters[source].polled_findings).clone();

        let has_lost_its_findings = |acknowledgement: &Acknowledgement| {
            // Only a complete poll by a principal that sees all readers proves that a finding is gone.
            let Some(polled_findings) = &polled_findings else { return false };
            if !sees_all_readers || acknowledgement.address != self.setup.clusters[source].address {
                return false;
            }
            are_findings_gone(acknowledgement, polled_findings, checks)
        };
        self.setup.marks.reload(has_lost_its_findings);
    }

    /// Keeps the metrics of a poll, and writes a line to the log if the reasons for their gaps have changed.
    fn store_metrics(&self, source: usize, metrics: Polled) {
        let reasons = metrics.reasons();
        let earlier = lock(&self.clusters[source].metrics).replace(Arc::new(metrics));
        let earlier_reasons = earlier.map(|earlier| earlier.reasons()).unwrap_or_default();
        if reasons == earlier_reasons {
            return;
        }

        let event = if reasons.is_empty() { "poll complete again" } else { "poll incomplete" };
        let cluster = self.setup.clusters[source].name.as_str();
        self.setup
            .log
            .event(event, &[("cluster", Some(cluster)), ("why", reasons.first().map(String::as_str))]);
    }
}

impl Polling for Principal {
    fn clock(&self) -> Clock {
        self.setup.clock.clone()
    }

    fn clusters(&self) -> Vec<WatchedCluster> {
        self.setup.clusters.clone()
    }

    fn poll(&self, source: usize) -> Result<Statuses, Problem> {
        let state = &self.clusters[source];
        let (rows, mut polled) = state.checker.watcher.poll();
        if let Some(metrics) = polled.metrics.take() {
            self.store_metrics(source, metrics);
        }
        let result = self.setup.statuses(source, rows, polled);

        // After a start, a finding is missing until a second poll confirms it. That absence must not end its
        // acknowledgement.
        *lock(&state.polled_findings) = match &result {
            Ok(statuses) if statuses.problems.is_empty() && statuses.unconfirmed.is_empty() => {
                Some(Arc::clone(&statuses.findings))
            }
            _ => None,
        };

        let mut statuses = result.inspect_err(|_| lock(&state.trails).note_failure())?;
        lock(&state.trails).note(&mut statuses);
        add_rows_for_gone_groups(
            &mut statuses,
            lock(&state.without_offsets).clone(),
            self.setup.clock.now().0,
        );
        Ok(statuses)
    }

    fn check(&self, source: usize) -> Result<Checks, Problem> {
        let state = &self.clusters[source];
        let mut checks = match &self.setup.origins[source] {
            Origin::Kafka { .. } => checks::results_for_groups(&state.checker.check()?),
            Origin::Other { address, pipeline } => {
                let checked = self.check_readers(*pipeline)?;
                checks::results_for_address(&checked, address)
            }
        };
        *lock(&state.without_offsets) = groups_without_offsets(&checks.readers).collect();

        self.reload_marks(source, &checks);
        if let Some(problem) = &self.setup.marks.get().problem {
            checks.unseen.push(problem.clone());
        }
        Ok(checks)
    }

    fn take_is_check_outdated(&self, source: usize) -> bool {
        self.clusters[source].checker.take_is_outdated()
    }

    fn check_news(&self, source: usize) -> Result<Option<BTreeMap<String, Check>>, Problem> {
        let Origin::Kafka { session, group: only_group } = &self.setup.origins[source] else {
            return Ok(None);
        };
        let state = &self.clusters[source];

        // The notes about the history are dropped, because the check of all groups reports them.
        let (session, _) = self.own_session(session).with_notes();
        let (skip_news, connection) = &mut *lock(&state.skip_news);
        let changed = connection.run(|cluster| skip_news.changed_groups(&session, cluster))?;

        let Some(mut changed) = changed else { return Ok(None) };
        if let Some(only_group) = only_group {
            changed.retain(|group| group == only_group);
        }
        changed.truncate(CHANGED_GROUPS_MAX);
        if changed.is_empty() {
            return Ok(Some(BTreeMap::new()));
        }

        // Naming all these groups as well known keeps the check from reading their recorded commits.
        let well_known = changed.iter().cloned().collect();
        // The connection for the news has the short timeout of a poll.
        let mut cluster = session.connect()?;
        let mut checks =
            checks::results_for_groups(&state.checker.check_groups(&mut cluster, &changed, well_known)?);
        // A check that lacks facts could end a finding that still holds.
        if checks.unreachable.is_some() || checks.lacks_history {
            return Ok(Some(BTreeMap::new()));
        }

        let mut without_offsets = lock(&state.without_offsets);
        for group in changed {
            // A check has no entry for a group that does not exist and has no findings. An empty entry ends
            // its earlier findings.
            if without_offsets.remove(&group) {
                checks.readers.entry(group).or_default();
            }
        }
        without_offsets.extend(groups_without_offsets(&checks.readers));
        Ok(Some(checks.readers))
    }

    fn records_next_poll(&self, source: usize) -> bool {
        self.clusters[source].checker.watcher.prepare_recording()
    }

    fn marks(&self) -> Arc<Marks> {
        self.setup.marks.get()
    }

    fn metrics(&self, source: usize) -> Option<Arc<Polled>> {
        lock(&self.clusters[source].metrics).clone()
    }
}

impl Backend for Principal {
    fn story(&self, key: &Key, period: Period) -> Result<Story, Problem> {
        let subject = self.subject(key)?;
        let polls = || lock(&self.clusters[key.source].trails).open(&key.name);
        let story = match &subject.address {
            None => {
                let names = std::slice::from_ref(&key.name);
                let check = |cluster: &mut Cluster| {
                    // The connection has the short timeout of a poll.
                    cluster.set_timeout(subject.session.usual_timeout()?);
                    self.check_groups(key.source, cluster, names)
                };
                let look =
                    |cluster: &mut Cluster, group: &GroupFacts| self.look_around(key.source, cluster, group);
                past::group_story(self.connect(key.source)?, &subject, period, polls, check, look)?
            }
            Some(address) => {
                let mut story = past::reader_story(&subject, address, period, polls)?;
                let mut checks = self.check(key.source)?;
                story.check = checks.readers.remove(&key.name).unwrap_or_default();
                story.has_gaps = checks.unreachable.is_some();
                story
            }
        };
        Ok(story)
    }

    fn polled_story(&self, key: &Key, period: Period) -> Story {
        let polls = lock(&self.clusters[key.source].trails).open(&key.name);
        past::charted_story(Vec::new(), &Recording::default(), polls, &[], period, self.setup.clock.now())
    }

    fn document(&self, key: &Key, document: &Document) -> Result<Bytes, Problem> {
        documents::read(&self.visible_subject(key)?, document)
            .map_err(|problem| self.classify(problem, key, None))
    }

    fn records(&self, permit: &RecordPermit, excerpt: Excerpt<'_>) -> Result<GroupPeek, Problem> {
        let key = permit.key();
        let subject = self.visible_subject(key)?;
        if !subject.is_group() {
            return Err(Problem::invalid(
                "the web UI shows only the records of Kafka groups; use `milepost group peek`",
            ));
        }
        records::read(&subject, permit, excerpt)
            .map_err(|problem| self.classify(problem, key, excerpt.lane()))
    }

    fn trace(&self, permit: &RecordPermit, search: Search<'_>) -> Result<Traced, Problem> {
        let key = permit.key();
        let subject = self.subject(key)?;
        if !subject.is_group() {
            return Err(Problem::invalid("only the records of a Kafka group can be traced"));
        }
        let group = visible_group(&mut self.connect(key.source)?, &key.name)?;
        traces::trace(&group, &subject, permit, search)
    }

    fn plan(&self, key: &Key, request: &ChangeRequest, grant: &Grant) -> (Change, Option<Apply>) {
        match self.visible_subject(key).and_then(|subject| changes::plan(subject, request, grant)) {
            Ok(planned) => planned,
            Err(problem) => (Change { error: Some(problem.message), ..Change::default() }, None),
        }
    }

    fn acknowledge(
        &self,
        source: usize,
        reader: Option<&Key>,
        shown: &Check,
        acknowledged: Acknowledged,
    ) -> Result<Vec<String>, Problem> {
        let cluster = &self.setup.clusters[source];
        let Some(rule) = shown.findings.first().map(|finding| finding.rule) else { return Ok(Vec::new()) };

        let mut sentences = Vec::new();
        let mut marked = shown.findings.as_slice();
        if let Some(key) = reader {
            let subject = self.visible_subject(key)?;
            if subject.is_group() {
                sentences = acknowledgements::store_in_history(&subject, rule, shown, &acknowledged)?;
            }
            // A mark on these findings would also hide a further skip of the same size.
            if is_final(cluster, rule) {
                marked = &[];
            }
        }
        self.setup.marks.acknowledge(
            cluster,
            reader.map(|key| key.name.as_str()),
            rule,
            marked,
            acknowledged,
        )?;
        Ok(sentences)
    }

    fn withdraw(&self, source: usize, reader: Option<&Key>, rule: &str) -> Result<(), Problem> {
        // Nobody may change the marks of a reader that they cannot see.
        if let Some(key) = reader {
            self.visible_subject(key)?;
        }
        self.setup.marks.withdraw(&self.setup.clusters[source], reader.map(|key| key.name.as_str()), rule)
    }

    fn add_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.setup.marks.add_silence(silence)
    }

    fn end_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.setup.marks.end_silence(silence)
    }
}

/// Turns the name of a reader, which is a percent-encoded path, into its address. Returns `None` if that lies
/// outside `base`.
fn address_within(base: &Address, reader_name: &str) -> Option<Address> {
    let parts = reader_name.split('/').map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned());
    let address = base.with_path(parts.filter(|part| !part.is_empty()));
    if !address.is_within(base) {
        return None;
    }

    // The path of an address without a host is that of a file, where `..` or an encoded slash could lead out
    // of the folder.
    let added_parts = &address.path[base.path.len()..];
    if base.hosts.is_empty() && added_parts.iter().any(|part| part == ".." || part.contains('/')) {
        return None;
    }
    Some(address)
}

/// Whether a complete poll and a check together prove that none of the acknowledged findings holds any more.
fn are_findings_gone(
    acknowledgement: &Acknowledgement,
    polled_findings: &FindingsByReader,
    checks: &Checks,
) -> bool {
    let reader = acknowledgement.reader.as_deref();

    // The rules in `visibility`, such as `poll-failed`, report what milepost cannot see. The page adds their
    // findings only later, so their absence from `polled_findings` and `checks` proves nothing.
    if milepost_doctor::visibility::includes(&acknowledgement.rule) {
        return false;
    }
    // A check that lacks the facts for this rule may have missed the finding.
    if !checks.can_tell(reader, &acknowledgement.rule) {
        return false;
    }

    let polled = reader.and_then(|reader| polled_findings.get(reader));
    let mut present = polled.into_iter().flatten().chain(checks.findings(reader));
    !present.any(|finding| acknowledgement.covers(finding) || acknowledgement.retires_topic_of(finding))
}

/// Returns the names of the groups with a finding about lost offsets, or about a topic that took them along.
fn groups_without_offsets(checks: &BTreeMap<String, Check>) -> impl Iterator<Item = String> {
    let has_lost_topic = |check: &Check| check.findings.iter().any(|finding| finding.rule == TOPIC_DELETED);
    checks
        .iter()
        .filter(move |(_, check)| check.has_lost_offsets() || has_lost_topic(check))
        .map(|(name, _)| name.clone())
}

/// Adds a row for each of the named groups that the poll lacks. A group can vanish with its offsets, and its
/// finding needs a line.
fn add_rows_for_gone_groups(statuses: &mut Statuses, mut names: BTreeSet<String>, now_ms: i64) {
    if names.is_empty() {
        return;
    }
    for row in &statuses.rows {
        names.remove(&row.name);
    }

    statuses.rows.extend(names.into_iter().map(|name| ReaderStatus {
        // Kafka describes a group that does not exist with this state.
        state: Some("Dead".to_owned()),
        lag: Lag::NeverCommitted,
        loss: When::Never,
        members: Some(Vec::new()),
        ..ReaderStatus::unread(name, now_ms)
    }));
}
