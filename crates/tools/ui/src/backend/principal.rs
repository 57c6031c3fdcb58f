//! The rights of one principal to what a page shows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Login};
use milepost_doctor::{LOST_OFFSETS, OVERWRITTEN_MOVE};
use milepost_history::PAGE_CLIENT_ID;
use milepost_kafka_admin::TopicFilter;
use milepost_ops::doctor::{Continuity, Examined};
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::export::{Exporter, Polled};
use milepost_ops::recorded::SkipNews;
use milepost_ops::recorded::acknowledge::acknowledge;
use milepost_ops::{Identity, Session, clock};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::checks::{self, Checked};
use super::polling::{Exporting, Polling};
use super::setup::{Origin, POLL_TIMEOUT, Setup, Subject};
use super::trails::Trails;
use super::{changes, documents, past};
use crate::marks::Acknowledgement;
use crate::model::{
    Acknowledged, Check, Checks, Finding, Key, Lag, Place, ReaderStatus, SKIPPED, Statuses, Story, When,
};
use crate::{Apply, Change, ChangeRequest, Document, Marks, Problem, Reach, Silence, Source, lock};

type FindingsByReader = BTreeMap<String, Vec<Finding>>;

/// The rules whose acknowledgement is stored with the history, so that it holds for everybody.
const OF_HISTORY: [&str; 3] = [SKIPPED, LOST_OFFSETS, OVERWRITTEN_MOVE];
/// One check covers all systems but Kafka, because rules compare them. It serves those that ask within this time.
const SHARED_CHECK: Duration = Duration::from_secs(4);
/// The most groups that one event in the history has checked at once. The next check of all groups covers the rest.
const NEWS_MAX: usize = 500;
/// How many of the latest changes people can undo who may not see all groups.
const OWN_SNAPSHOTS_MAX: usize = 1_000;

pub(super) struct Principal {
    setup: Arc<Setup>,
    /// `None`: that of the profile.
    login: Option<Login>,
    /// One for each origin.
    places: Vec<PlaceState>,
    /// One for each pipeline.
    readers_checked: Vec<Mutex<LastCheck>>,
    /// The snapshots that its own changes have saved, each with its reader, the latest last.
    snapshots: Arc<Mutex<VecDeque<(String, Key)>>>,
}

/// What a principal keeps of one place between its polls and checks.
struct PlaceState {
    polling: Mutex<Polling>,
    trails: Mutex<Trails>,
    metrics: Mutex<Option<Arc<Polled>>>,
    /// The findings of the last poll, if that was complete.
    polled_findings: Mutex<Option<Arc<FindingsByReader>>>,
    continuity: Mutex<Continuity>,
    /// The groups that have lost offsets. The list keeps a line for each, although the cluster may no longer have the group.
    without_offsets: Mutex<BTreeSet<String>>,
    /// With the connection that reads the history.
    news: Mutex<(SkipNews, Option<Cluster>)>,
}

#[derive(Default)]
struct LastCheck {
    result: Option<(Instant, Arc<Checked>)>,
    continuity: Continuity,
}

impl Principal {
    pub(super) fn new(setup: Arc<Setup>, login: Option<Login>) -> Self {
        let export = setup.export.filter(|_| login.is_none());
        let state = |source: usize| {
            let exporter = |series_max| match &setup.origins[source] {
                Origin::Kafka { session, .. } => {
                    Some(Exporter::new(Session::clone(session), series_max, Duration::ZERO))
                }
                Origin::Other { .. } => None,
            };
            let exporting = export.map(|(series_max, interval)| {
                Exporting::new(exporter(series_max), interval, setup.places[source].recorder.clone())
            });
            PlaceState {
                polling: Mutex::new(Polling::new(
                    setup.memory(source, login.is_none()),
                    setup.fix_flags(source),
                    exporting,
                )),
                trails: Mutex::default(),
                metrics: Mutex::default(),
                polled_findings: Mutex::default(),
                continuity: Mutex::default(),
                without_offsets: Mutex::default(),
                news: Mutex::default(),
            }
        };
        Self {
            places: (0..setup.places.len()).map(state).collect(),
            readers_checked: setup.pipelines.iter().map(|_| Mutex::default()).collect(),
            snapshots: Arc::default(),
            setup,
            login,
        }
    }

    /// Snapshots know no rights, so a person with a login or a limited reach gets only those of this page's changes to this reader.
    fn may_restore(&self, snapshot: &str, key: &Key, reach: Reach) -> bool {
        (self.login.is_none() && reach == Reach::Everything)
            || lock(&self.snapshots).iter().any(|(own, of)| own == snapshot && of == key)
    }

    /// A reset can give a group any topic, whose records the page would then show.
    fn check_topic(&self, key: &Key, request: &ChangeRequest, reach: Reach) -> Result<(), Problem> {
        let is_limited = reach == Reach::Limited && self.setup.places[key.source].is_kafka();
        let Some(lane) = request.lane.as_deref().filter(|_| is_limited) else { return Ok(()) };
        let TopicFilter { topic, .. } = lane.parse().map_err(Problem::new)?;
        if past::visible_group(&mut self.connect(key.source)?, &key.name)?.topics().contains(&topic.as_str())
        {
            return Ok(());
        }
        Err(Problem::new(format!(
            "the group does not read the topic {topic:?}, and your roles add none; choose one of its topics"
        )))
    }

    /// Lets a change note its snapshot.
    fn remembering(&self, key: Key, apply: Apply) -> Apply {
        let snapshots = Arc::clone(&self.snapshots);
        Box::new(move |approval| {
            let change = apply(approval);
            let mut snapshots = lock(&snapshots);
            snapshots.extend(change.snapshot.clone().map(|snapshot| (snapshot, key)));
            if snapshots.len() > OWN_SNAPSHOTS_MAX {
                snapshots.pop_front();
            }
            change
        })
    }

    /// As [`Principal::subject`], if the cluster shows the group to this login.
    fn visible_subject(&self, key: &Key) -> Result<Subject, Problem> {
        let subject = self.subject(key)?;
        if subject.address.is_none() && self.login.is_some() {
            past::visible_group(&mut self.connect(key.source)?, &key.name)?;
        }
        Ok(subject)
    }

    /// A session with this login, for all but changes. By its client id, quotas and the verdict of `milepost test` tell it from commands.
    fn reading(&self, session: &Session) -> Session {
        Session {
            identity: Identity {
                login: self.login.clone(),
                client_id: Some(PAGE_CLIENT_ID),
                is_confined: true,
            },
            ..session.clone()
        }
    }

    pub(super) fn connect(&self, source: usize) -> Result<Cluster, Problem> {
        let Origin::Kafka { session, .. } = &self.setup.origins[source] else {
            return Err(Problem::new("this is not a Kafka cluster"));
        };
        let connected = self.reading(session).try_to_connect(POLL_TIMEOUT)?;
        connected.map_err(|error| Problem {
            is_denied: matches!(error, ClientError::Authentication { .. }),
            ..error.into()
        })
    }

    /// The reader that a request names, if the page shows it or could.
    fn subject(&self, key: &Key) -> Result<Subject, Problem> {
        let outside = || {
            Problem::new(format!("{:?} is not within {}", key.name, self.setup.places[key.source].address))
        };
        let subject = |name, session, address| {
            let (session, notes) = self.reading(session).with_notes();
            Ok(Subject { name, session, notes, address })
        };
        let (base, pipeline) = match &self.setup.origins[key.source] {
            Origin::Kafka { group: Some(only), .. } if *only != key.name => return Err(outside()),
            Origin::Kafka { session, .. } => {
                return subject(key.name.clone(), session, None);
            }
            Origin::Other { address, pipeline } => (address, &self.setup.pipelines[*pipeline]),
        };
        let path = key.name.split('/').map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned());
        let address = base.with_path(path.filter(|name| !name.is_empty()));
        // The path of an address without a host is that of a file.
        let is_plain = |name: &String| !base.hosts.is_empty() || (name != ".." && !name.contains('/'));
        if !address.is_within(base) || !address.path[base.path.len()..].iter().all(is_plain) {
            return Err(outside());
        }
        subject(address.to_string(), &pipeline.session.with_bootstrap(None), Some(address))
    }

    fn check_readers(&self, pipeline: usize) -> Result<Arc<Checked>, Problem> {
        let mut last = lock(&self.readers_checked[pipeline]);
        if let Some((_, checked)) = last.result.as_ref().filter(|(time, _)| time.elapsed() < SHARED_CHECK) {
            return Ok(Arc::clone(checked));
        }
        let checked = Arc::new(checks::check_readers(&self.setup.pipelines[pipeline], &mut last.continuity)?);
        last.result = Some((Instant::now(), Arc::clone(&checked)));
        Ok(checked)
    }

    /// Checks groups of a Kafka cluster, and gives its monitor what the check has read about their past.
    fn check_groups(
        &self,
        source: usize,
        session: &Session,
        names: &[String],
        observer: impl FnOnce(&mut Examined),
    ) -> Result<Checks, Problem> {
        let polling = &self.places[source].polling;
        let well_known = lock(polling).well_known();
        checks::of_groups(session, names, well_known, |examined| {
            lock(polling).add_pasts(examined);
            observer(examined);
        })
    }

    /// Reads the marks again. An acknowledgement ends with its findings, if this principal sees all that the place has.
    fn renew_marks(&self, source: usize, checks: &Checks) {
        let sees_all = self.login.is_none()
            && !matches!(self.setup.origins[source], Origin::Kafka { group: Some(_), .. });
        let polled = lock(&self.places[source].polled_findings).clone().filter(|_| sees_all);
        self.setup.marks.reload(|acknowledgement: &Acknowledgement| {
            let Some(polled) = &polled else { return false };
            let reader = acknowledgement.reader.as_deref();
            let of_poll = reader.and_then(|reader| polled.get(reader)).into_iter().flatten();
            let is_judged = acknowledgement.address == self.setup.places[source].address
                && !milepost_doctor::visibility::includes(&acknowledgement.rule)
                && checks.can_tell(reader, &acknowledgement.rule);
            is_judged
                && !of_poll.chain(checks.findings(reader)).any(|finding| acknowledgement.covers(finding))
        });
    }
}

impl Source for Principal {
    fn places(&self) -> Vec<Place> {
        self.setup.places.clone()
    }

    fn poll(&self, source: usize) -> Result<Statuses, Problem> {
        let mut poller = lock(&self.places[source].polling);
        let polled = match &self.setup.origins[source] {
            Origin::Kafka { group, .. } => poller.groups(|| self.connect(source), group.as_deref()),
            Origin::Other { address, pipeline } => {
                poller.readers(address, || self.setup.poller(address, *pipeline))
            }
        };
        if let Some(metrics) = poller.take_metrics() {
            let reasons = metrics.reasons();
            let before = lock(&self.places[source].metrics).replace(Arc::new(metrics));
            if before.map(|before| before.reasons()).unwrap_or_default() != reasons {
                let cluster = ("cluster", Some(self.setup.places[source].name.as_str()));
                let event = if reasons.is_empty() { "poll complete again" } else { "poll incomplete" };
                self.setup.log.event(event, &[cluster, ("why", reasons.first().map(String::as_str))]);
            }
        }
        // After a start, an acknowledged finding is missing until its second look.
        let complete =
            polled.as_ref().ok().filter(|polled| polled.problems.is_empty() && !poller.needs_second_look());
        *lock(&self.places[source].polled_findings) = complete.map(|polled| Arc::clone(&polled.findings));

        let mut polled = polled?;
        lock(&self.places[source].trails).note(&mut polled);
        add_gone_groups(&mut polled, lock(&self.places[source].without_offsets).clone());
        Ok(polled)
    }

    fn check(&self, source: usize) -> Result<Checks, Problem> {
        let state = &self.places[source];
        let mut checks = match &self.setup.origins[source] {
            Origin::Kafka { session, group } => {
                self.check_groups(source, &self.reading(session), group.as_slice(), |examined| {
                    lock(&state.continuity).apply(examined, clock::now());
                    lock(&state.polling).learn(examined);
                })?
            }
            Origin::Other { address, pipeline } => {
                checks::of_readers(&*self.check_readers(*pipeline)?, address)
            }
        };
        *lock(&state.without_offsets) = without_offsets(&checks.readers).collect();
        self.renew_marks(source, &checks);
        checks.unseen.extend(self.setup.marks.get().problem.clone());
        Ok(checks)
    }

    fn check_news(&self, source: usize) -> Result<Option<BTreeMap<String, Check>>, Problem> {
        let Origin::Kafka { session, group: only } = &self.setup.origins[source] else { return Ok(None) };
        // The check of all groups has the notes about the history.
        let (session, _) = self.reading(session).with_notes();
        let (news, kept) = &mut *lock(&self.places[source].news);
        let mut cluster = kept.take().map_or_else(|| self.connect(source), Ok)?;
        let changed = news.changed_groups(&session, &mut cluster)?;
        *kept = Some(cluster);

        let Some(mut changed) = changed else { return Ok(None) };
        changed.retain(|group| only.as_ref().is_none_or(|only| only == group));
        changed.truncate(NEWS_MAX);
        if changed.is_empty() {
            return Ok(Some(BTreeMap::new()));
        }
        let mut checks = checks::of_groups(&session, &changed, BTreeSet::from_iter(changed.clone()), |_| {})?;
        // A check that lacks facts could end a finding that still holds.
        if checks.unreachable.is_some() || checks.lacks_history {
            return Ok(Some(BTreeMap::new()));
        }

        let mut gone = lock(&self.places[source].without_offsets);
        for group in changed {
            // The findings of a group that does not exist end only with a check of its own.
            if gone.remove(&group) {
                checks.readers.entry(group).or_default();
            }
        }
        gone.extend(without_offsets(&checks.readers));
        Ok(Some(checks.readers))
    }

    fn story(&self, key: &Key, span_ms: i64) -> Result<Story, Problem> {
        let subject = self.subject(key)?;
        let check = |session: &Session| {
            self.check_groups(key.source, session, std::slice::from_ref(&key.name), |_| {})
        };
        let mut story = match &subject.address {
            None => past::of_group(self.connect(key.source)?, &subject, span_ms, check)?,
            Some(address) => {
                let mut story = past::of_reader(&subject, address, span_ms)?;
                let mut checks = self.check(key.source)?;
                (story.check, story.has_gaps) =
                    (checks.readers.remove(&key.name).unwrap_or_default(), checks.unreachable.is_some());
                story
            }
        };
        lock(&self.places[key.source].trails).add_to(&mut story, &key.name);
        Ok(story)
    }

    fn document(&self, key: &Key, document: &Document) -> Result<Value, Problem> {
        documents::of(&self.visible_subject(key)?, document)
    }

    fn records(&self, key: &Key, lane: &str) -> Result<GroupPeek, Problem> {
        documents::records(&self.visible_subject(key)?, Some(lane))
    }

    fn plan(
        &self,
        key: &Key,
        request: &ChangeRequest,
        reach: Reach,
        may_apply: bool,
    ) -> (Change, Option<Apply>) {
        let planned = self.visible_subject(key).and_then(|subject| match &request.snapshot {
            Some(snapshot) if !self.may_restore(snapshot, key, reach) => Err(changes::of_others(snapshot)),
            _ => self
                .check_topic(key, request, reach)
                .and_then(|()| changes::plan(subject, request, reach, may_apply)),
        });
        let planned =
            planned.map(|(change, apply)| (change, apply.map(|apply| self.remembering(key.clone(), apply))));
        planned.unwrap_or_else(|problem| (Change { error: Some(problem.message), ..Change::default() }, None))
    }

    fn acknowledge(
        &self,
        source: usize,
        reader: Option<&Key>,
        findings: &[&Finding],
        acknowledged: Acknowledged,
    ) -> Result<Vec<String>, Problem> {
        let place = &self.setup.places[source];
        match reader.map(|key| self.visible_subject(key)).transpose()? {
            Some(subject)
                if place.is_kafka() && findings.iter().any(|finding| OF_HISTORY.contains(&finding.rule)) =>
            {
                let user = acknowledged.user.as_deref().unwrap_or("the page");
                Ok(acknowledge(&subject.session, &subject.name, &[], user, &acknowledged.reason)?)
            }
            _ => {
                let name = reader.map(|key| key.name.as_str());
                self.setup.marks.acknowledge(place, name, findings, acknowledged).map(|()| Vec::new())
            }
        }
    }

    fn withdraw(&self, source: usize, reader: Option<&Key>, rule: &str) -> Result<(), Problem> {
        reader.map(|key| self.visible_subject(key)).transpose()?;
        self.setup.marks.withdraw(&self.setup.places[source], reader.map(|key| key.name.as_str()), rule)
    }

    fn marks(&self) -> Arc<Marks> {
        self.setup.marks.get()
    }

    fn add_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.setup.marks.add_silence(silence)
    }

    fn end_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.setup.marks.end_silence(silence)
    }

    fn metrics(&self, source: usize) -> Option<Arc<Polled>> {
        lock(&self.places[source].metrics).clone()
    }
}

fn without_offsets(checks: &BTreeMap<String, Check>) -> impl Iterator<Item = String> {
    checks.iter().filter(|(_, check)| check.has_lost_offsets()).map(|(name, _)| name.clone())
}

fn add_gone_groups(polled: &mut Statuses, mut names: BTreeSet<String>) {
    if names.is_empty() {
        return;
    }
    for row in &polled.rows {
        names.remove(&row.name);
    }
    let now_ms = clock::now().0;
    polled.rows.extend(names.into_iter().map(|name| ReaderStatus {
        state: Some("Dead".to_owned()),
        lag: Lag::NeverCommitted,
        loss: When::Never,
        members: Some(Vec::new()),
        ..ReaderStatus::unread(name, now_ms)
    }));
}
