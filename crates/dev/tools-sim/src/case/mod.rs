//! One story in one seed: its application, the passing of time, and all that the oracle needs to know.

mod expectations;
mod staging;
mod traces;

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::task::Poll;

use fastrand::Rng;

use crate::application::{Application, Topic};
use crate::cluster::Connection;
use crate::cluster::admin::LogEdge;
use crate::operator::{Fix, Machine};
use crate::oracle::alerts::{Alert, Danger, Trouble};
use crate::oracle::change::Change;
use crate::oracle::habit::Habit;
use crate::oracle::ledger::Author;
use crate::oracle::mishap::{Mishap, SkippedRecord};
use crate::oracle::plan::Place;
use crate::oracle::records::Care;
use crate::oracle::view::View;
use crate::oracle::{Failure, Symptom};
use crate::setup::{KEPT_SUFFIX, pick, random_stream};
use crate::stories::Profile;
use crate::time::{MINUTE, SECOND, minutes_and_seconds};
use crate::world::World;
use traces::Traces;

/// How often a story looks whether something that it waits for has happened.
const LOOK_INTERVAL_MS: i64 = 15 * SECOND;
/// Every consumer that is not blocked catches up within this time.
const CATCH_UP_MS: i64 = 30 * MINUTE;
const LINE_CHARS_MAX: usize = 300;
/// A reader that has run for this long has made the commits that its baselines need.
const LEARNING_MS: i64 = 13 * MINUTE;
const BACKLOG_RECORDS: usize = 200;

pub(crate) fn offset_text(offset: Option<i64>) -> String {
    offset.map_or("none".to_owned(), |offset| offset.to_string())
}

/// What has happened in one story, and what was wrong with it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// `None` for the report about the cluster.
    pub(crate) group: Option<usize>,
    pub(crate) timeline: Vec<String>,
    pub(crate) failures: Vec<Failure>,
}

impl Report {
    pub(crate) fn new(
        world: &World,
        mut events: Vec<(i64, String)>,
        alerts: &[Alert],
        mut failures: Vec<Failure>,
    ) -> Self {
        for Alert { time_ms, rule, status, cost, .. } in alerts {
            let cost = if status == "ends" { String::new() } else { format!(": {cost}") };
            events.push((*time_ms, format!("webhook: {rule} {status}{cost}")));
        }
        let setup = &world.setup;
        let watcher = if setup.is_watcher_killed { "the killed watcher" } else { "the watcher" };
        for (what, outage) in [("the broker", &setup.broker_outage), (watcher, &setup.watcher_outage)] {
            if let Some(outage) = outage.as_ref().filter(|outage| outage.start < world.now_ms()) {
                events.push((
                    outage.start,
                    format!("{what} is down for {}s", (outage.end - outage.start) / SECOND),
                ));
            }
        }
        events.sort_by_key(|(time_ms, _)| *time_ms);

        // The port and the folder differ between two runs of a seed.
        let shorten = |text: &str| -> String {
            let text = text.replace(&world.address.to_string(), "BROKER").replace(&world.file(""), "");
            text.chars().take(LINE_CHARS_MAX).collect()
        };
        for failure in &mut failures {
            failure.details = shorten(&failure.details);
        }
        let lines = events
            .iter()
            .map(|(time_ms, event)| format!("{} {}", minutes_and_seconds(*time_ms), shorten(event)));
        Self { group: None, timeline: lines.collect(), failures }
    }
}

pub(crate) struct Case {
    pub(crate) world: Rc<World>,
    pub(crate) number: usize,
    pub(crate) profile: Profile,
    pub(crate) rng: Rng,
    pub(crate) app: Application,
    /// The connection of other people's tools.
    pub(crate) admin: Connection,
    /// Where the operator types commands.
    pub(crate) machine: Machine,
    /// How long the operator reads the plan of a live move.
    pub(crate) confirmation_ms: i64,
    pub(crate) changes: Vec<Change>,
    /// The fixes that a second person on call will run again.
    pub(crate) fixes_to_repeat: Vec<Fix>,
    failures: Vec<Failure>,
    /// When the story has last started the consumers. Advice from before then may no longer apply.
    pub(crate) started_ms: i64,
    /// The watcher has reason to suspect a loss, and rightly keeps its finding until somebody accepts it.
    pub(crate) needs_acknowledgement: bool,
    /// The danger of which the webhook has just told, and which `doctor` must find too.
    pub(crate) announced: Option<Danger>,
    pub(crate) mishap: Option<Mishap>,
    /// Whether the group has had a mishap since it was last healthy.
    pub(crate) has_had_mishap: bool,
    /// When the command began that is running.
    pub(crate) command_begin_ms: Option<i64>,
    /// The skipped records that `doctor` has been asked about.
    known_skips: Vec<SkippedRecord>,
    pub(crate) care: Care,
    /// The waits in [`Case::topic`].
    habit: Habit,
    /// For how long the consumers have run.
    ran_ms: i64,
    acknowledgements_ms: Vec<i64>,
    troubles: Vec<Trouble>,
    judged_alerts: Vec<Alert>,
    traces: Traces,
    events: Vec<(i64, String)>,
}

impl Case {
    pub(crate) fn new(world: Rc<World>, number: usize, profile: &Profile) -> Self {
        let mut rng = random_stream(world.setup.seed, &format!("case {number}"));
        let mut group = format!("g{number:02}");
        if let Some(limit_ms) = profile.lag_limit_ms {
            group += &format!(".limit{}.app", limit_ms / MINUTE);
        }
        if profile.is_kept {
            group += KEPT_SUFFIX;
        }
        Self {
            app: Application::new(&world.broker, group, profile.shape.clone(), profile.behaviour.clone()),
            admin: Connection::open(&world.broker, "adminclient-1"),
            confirmation_ms: pick(&mut rng, &[0, MINUTE]),
            traces: Traces::new(world.setup.seed, number),
            world,
            number,
            profile: profile.clone(),
            rng,
            machine: Machine::Team,
            changes: Vec::new(),
            fixes_to_repeat: Vec::new(),
            failures: Vec::new(),
            started_ms: 0,
            needs_acknowledgement: false,
            announced: None,
            mishap: None,
            has_had_mishap: false,
            command_begin_ms: None,
            known_skips: Vec::new(),
            care: Care { is_kept: profile.is_kept, has_lacked_command: false },
            habit: Habit::default(),
            ran_ms: 0,
            acknowledgements_ms: Vec::new(),
            troubles: Vec::new(),
            judged_alerts: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.world.now_ms()
    }

    /// The topic of the first listener, in which the trouble happens.
    pub(crate) fn topic(&mut self) -> &mut Topic {
        &mut self.app.listeners[0].topic
    }

    /// The group's committed offset in each partition of [`Case::topic`].
    pub(crate) fn committed_offsets(&mut self) -> Vec<Option<i64>> {
        let topic = &self.app.listeners[0].topic;
        let committed =
            |partition| Some(self.admin.committed(&self.app.group, topic.name(), partition)?.offset);
        topic.partitions().map(committed).collect()
    }

    /// The state of the group in all partitions, beginning with those of [`Case::topic`].
    pub(crate) fn places(&self) -> Vec<Place<'_>> {
        let mut connection = Connection::open(&self.world.broker, "oracle");
        let mut places = Vec::new();
        for topic in self.app.listeners.iter().map(|listener| &listener.topic) {
            for (partition, end) in (0..).zip(&topic.ends) {
                let position = connection.committed(&self.app.group, topic.name(), partition);
                let committed = position.map(|position| position.offset);
                let start = connection.log_edge(topic.name(), partition, LogEdge::Earliest).offset;
                places.push(Place { ledger: &topic.ledger, partition, committed, log: start..*end });
            }
        }
        places
    }

    pub(crate) fn view(&self, machine: Machine) -> View<'_> {
        let ledgers = self.app.listeners.iter().map(|listener| &listener.topic.ledger).collect();
        View { setup: &self.world.setup, machine, ledgers, changes: &self.changes }
    }

    /// Tells the oracle that this author has made the changes of offsets that it does not know yet.
    pub(crate) fn note_commits(&mut self, author: Author, time_ms: i64) {
        for listener in &mut self.app.listeners {
            listener.topic.note_commits(&self.app.group, author, time_ms);
        }
    }

    pub(crate) fn log_starts(&self) -> Vec<i64> {
        self.places().iter().map(|place| place.log.start).collect()
    }

    /// Whether the group has a usable offset wherever there are records.
    pub(crate) fn has_place(&self) -> bool {
        self.places().iter().all(|place| place.log.is_empty() || place.usable(place.committed).is_some())
    }

    pub(crate) fn draw_machine(&mut self) {
        self.machine = pick(&mut self.rng, &[Machine::Team, Machine::Team, Machine::Laptop]);
    }

    pub(crate) fn note(&mut self, event: impl Into<String>) {
        self.events.push((self.now_ms(), event.into()));
    }

    pub(crate) fn fail(&mut self, symptom: Symptom, subject: &str, details: impl Into<String>) {
        self.care.has_lacked_command |= symptom == Symptom::NoFix;
        let failure = Failure::new(symptom, subject, details);
        if !self.failures.contains(&failure) {
            self.note(format!("FAILURE: {symptom:?} ({subject})"));
            self.failures.push(failure);
        }
    }

    /// A story ends after harm, because it would only report the consequences. It goes on after all else.
    pub(crate) fn has_harm(&self) -> bool {
        self.failures.iter().any(|failure| failure.symptom.is_harm())
    }

    pub(crate) fn fail_all(&mut self, failures: Vec<Failure>) {
        for Failure { symptom, subject, details } in failures {
            self.fail(symptom, &subject, details);
        }
    }

    /// Notes an event after which the group is no longer healthy, and the rules of these dangers may warn.
    pub(crate) fn trouble(&mut self, dangers: &[Danger], event: &str) {
        let rules =
            dangers.iter().flat_map(|danger| danger.permitted_rules(self.app.has_membership())).collect();
        // The story may have noticed the event one look late.
        self.troubles.push(Trouble { since_ms: self.now_ms() - LOOK_INTERVAL_MS, until_ms: None, rules });
        self.note(event);
    }

    /// Lets the rules of a danger warn in this period, although there is nothing to repair.
    pub(crate) fn permit(&mut self, danger: Danger, period_ms: RangeInclusive<i64>) {
        let rules = danger.permitted_rules(self.app.has_membership());
        self.troubles.push(Trouble { since_ms: *period_ms.start(), until_ms: Some(*period_ms.end()), rules });
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.troubles.iter().all(|trouble| trouble.until_ms.is_some())
    }

    /// Creates the topics, and lets the application run for some minutes.
    pub(crate) async fn launch(&mut self, minutes: RangeInclusive<i64>) {
        self.wait_seconds(0..=30).await;
        self.app.create_topics(&format!("t{:02}", self.number), &mut self.rng);
        self.note(format!("{:?}", self.app.shape));
        self.note(format!("{:?}", self.app.behaviour));
        self.start();

        self.wait_minutes(minutes).await;
    }

    pub(crate) fn start(&mut self) {
        self.started_ms = self.now_ms();
        self.note(format!("{} starts", self.app.group));
        self.app.start();
    }

    pub(crate) fn stop(&mut self) {
        if !self.app.is_running() {
            return;
        }
        self.app.stop();
        let offsets: Vec<_> = self.committed_offsets().into_iter().map(offset_text).collect();
        self.note(format!("{} stops at the offsets {}", self.app.group, offsets.join(", ")));
    }

    /// Lets the application run for this long. The world polls each story once in a virtual second.
    pub(crate) async fn wait(&mut self, duration_ms: i64) {
        let begin_ms = self.now_ms();
        let step = |_: &mut std::task::Context<'_>| {
            let now_ms = self.now_ms();
            if now_ms > begin_ms {
                self.judge_traces();
                // A command has had its turn after the stories of the second before.
                if let Some(command_begin_ms) = self.command_begin_ms {
                    self.note_commits(Author::Milepost(self.machine), command_begin_ms.max(now_ms - SECOND));
                }
                self.app.step(now_ms);
                if self.app.is_running() {
                    self.ran_ms += SECOND;
                }
                if (now_ms / SECOND) % (LOOK_INTERVAL_MS / SECOND) == 0 {
                    self.note_habit();
                }
                self.begin_traces(begin_ms + duration_ms);
            }
            if now_ms < begin_ms + duration_ms { Poll::Pending } else { Poll::Ready(()) }
        };
        std::future::poll_fn(step).await;
    }

    fn note_habit(&mut self) {
        let Some(listener) = self.app.listeners.first() else { return };
        let oldest_ms = listener.topic.ledger.oldest_ahead_ms();
        self.habit.note(oldest_ms.map_or(0, |oldest_ms| self.now_ms() - oldest_ms));
    }

    pub(crate) async fn wait_seconds(&mut self, seconds: RangeInclusive<i64>) {
        let duration_ms = self.rng.i64(seconds) * SECOND;
        self.wait(duration_ms).await;
    }

    pub(crate) async fn wait_minutes(&mut self, minutes: RangeInclusive<i64>) {
        self.wait_seconds(minutes.start() * 60..=minutes.end() * 60).await;
    }

    /// Returns whether the condition has come true within this time, not counting outages.
    pub(crate) async fn wait_until(&mut self, limit_ms: i64, condition: impl Fn(&mut Self) -> bool) -> bool {
        let begin_ms = self.now_ms();
        while !condition(self) {
            if self.watched_ms(begin_ms) >= limit_ms {
                return false;
            }
            self.wait(LOOK_INTERVAL_MS).await;
        }
        true
    }

    /// Waits until no outage is near, so that what follows within `duration_ms` can be seen and can succeed.
    pub(crate) async fn avoid_outages(&mut self, duration_ms: i64) {
        while self.world.setup.blind_ms(self.now_ms() - MINUTE / 2..self.now_ms() + duration_ms) > 0 {
            self.wait(LOOK_INTERVAL_MS).await;
        }
    }

    /// For how long milepost has been able to watch since this time.
    fn watched_ms(&self, since_ms: i64) -> i64 {
        self.now_ms() - since_ms - self.world.setup.blind_ms(since_ms..self.now_ms())
    }

    /// Starts all consumers, which must pass the records that have arrived by now.
    pub(crate) async fn catch_up(&mut self) {
        if !self.app.is_running() {
            self.start();
        }
        self.app.start();
        let begin_ms = self.now_ms();
        // A member that a command has just removed still has its old position.
        self.wait(LOOK_INTERVAL_MS).await;
        if !self.wait_until(CATCH_UP_MS, |case| case.app.has_passed(begin_ms)).await {
            self.fail(Symptom::FalseSuccess, "consumer", "it does not catch up");
        }
    }

    fn has_place_in_busy_partitions(&self) -> bool {
        let topics = self.app.listeners.iter().map(|listener| &listener.topic);
        let are_busy =
            topics.flat_map(|topic| topic.partitions().map(|partition| topic.busy.contains(&partition)));
        self.places().iter().zip(are_busy).all(|(place, is_busy)| {
            let is_quiet = !is_busy && place.committed.is_none();
            is_quiet || place.log.is_empty() || place.usable(place.committed).is_some()
        })
    }

    /// Waits until the running consumers have an offset in each busy partition, and a poll has seen it.
    pub(crate) async fn wait_for_commits(&mut self) {
        self.wait_until(CATCH_UP_MS, |case| case.has_place_in_busy_partitions()).await;
        self.avoid_outages(MINUTE).await;
        self.wait(LOOK_INTERVAL_MS).await;
    }

    /// Lets the consumers run until anybody would expect them to keep up.
    pub(crate) async fn keep_up(&mut self) {
        self.wait((LEARNING_MS - self.ran_ms).max(3 * MINUTE)).await;
        self.wait_minutes(0..=2).await;
    }

    pub(crate) fn stop_some_listeners(&mut self) {
        if self.app.listeners.len() > 1 && self.rng.u8(..4) > 0 {
            self.note("one of two listeners dies");
            self.app.stop_listener(0);
        } else {
            self.stop();
        }
    }

    /// Leaves the group stopped before waiting records. A group that has only just stopped may stay so.
    pub(crate) async fn stop_with_lag(&mut self) {
        let has_just_stopped = !self.app.is_running() && self.now_ms() - self.app.last_run_ms < 4 * MINUTE;
        if !has_just_stopped || self.rng.bool() {
            self.catch_up().await;
            self.wait_for_commits().await;
            self.expect_findings().await;
        }
        self.avoid_outages(5 * MINUTE).await;
        self.stop();
        self.topic().write_burst(3);
        self.wait_seconds(30..=90).await;
    }

    /// Starts the consumers, and returns as soon as they have read what waits. That may take no time at all.
    pub(crate) async fn run_job(&mut self) {
        self.start();
        let begin_ms = self.now_ms();
        self.app.run_at_once(begin_ms);
        while !self.app.has_passed(begin_ms - self.app.behaviour.delay_ms)
            && self.now_ms() < begin_ms + MINUTE
        {
            self.wait(SECOND).await;
        }
    }

    /// The consumers run slowly for a minute, so that a replay is not over when they stop again.
    pub(crate) async fn read_a_little(&mut self) {
        let usual_speed = std::mem::replace(&mut self.app.behaviour.records_per_minute, 3.0);
        self.start();
        self.wait(MINUTE).await;
        self.stop();
        self.app.behaviour.records_per_minute = usual_speed;
    }

    /// Lets the consumer work on a backlog at an even pace.
    pub(crate) fn begin_backlog(&mut self) {
        self.note(format!("each partition gets a backlog of {BACKLOG_RECORDS} records"));
        self.app.behaviour.records_per_minute = 12.0;
        self.topic().write_burst(BACKLOG_RECORDS);
    }

    pub(crate) fn end_backlog(&mut self) {
        self.app.behaviour.records_per_minute = 600.0;
    }
}
