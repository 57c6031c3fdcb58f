//! Runs a command line through the real parser, while the application goes on.

use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::sync::{Arc, Mutex};

use milepost_cli::hosted::{self, Host};
use milepost_model::Planted;
use serde_json::Value;

use super::lag_limit_flag;
use crate::application::Protocol;
use crate::case::{Case, offset_text};
use crate::oracle::change::{
    Change, Move, Origin, is_about_loss, names, planned_moves, verified_moves, written_moves,
};
use crate::oracle::ledger::{Author, Commit};
use crate::oracle::plan::Plan;
use crate::oracle::{Symptom, list, text};
use crate::setup::{ClusterKind, OFFSETS_RETENTION_MS};
use crate::time::{MINUTE, SECOND};
use crate::world::World;

/// A live move, with its confirmation, ends within this time.
pub(super) const COMMAND_MS_MAX: i64 = 3 * MINUTE;

/// The longest time after its last commit for which a consumer with `assign()` counts as running.
const SILENCE_MINUTES_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Machine {
    /// The watcher runs here, so commands find its history and what it has learned.
    Team,
    /// This machine has only the snapshots and operations of its own commands.
    Laptop,
}

impl Machine {
    pub(crate) fn host(self, world: &World, confirmation_ms: i64) -> Host {
        let home = world.file(&format!("{self:?}"));
        let mut cluster = ("MILEPOST_BOOTSTRAP", world.address.to_string());
        if world.setup.states_retention {
            let profile = format!(
                "[profiles.team]\nbootstrap.servers = \"{}\"\noffsets_retention = \"{}m\"\n",
                world.address,
                OFFSETS_RETENTION_MS / MINUTE
            );
            let folder = format!("{home}/.config/milepost");
            std::fs::create_dir_all(&folder).expect("the folder is writable");
            std::fs::write(format!("{folder}/config.toml"), profile).expect("the folder is writable");
            cluster = ("MILEPOST_PROFILE", "team".to_owned());
        }
        let variables = [("HOME", home), ("USER", "operator".to_owned()), cluster];
        Host {
            environment: variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            input: Vec::new(),
            output: Arc::default(),
            errors: Arc::default(),
            clock: world.scheduler.clock(confirmation_ms),
            planted: world.setup.bug.map(Planted::new).unwrap_or_default(),
        }
    }
}

/// A command that has ended.
pub(crate) struct Ran {
    words: Vec<String>,
    begin_ms: i64,
    pub(crate) exit_code: u8,
    pub(crate) output: String,
    pub(crate) errors: String,
    /// The output as JSON, or null.
    pub(crate) document: Value,
}

impl Ran {
    /// The name of the command, such as `undo` for `milepost group undo billing`.
    pub(crate) fn name(&self) -> &str {
        if self.words[1] == "group" { &self.words[2] } else { &self.words[1] }
    }

    pub(super) fn has_word(&self, wanted: &str) -> bool {
        self.words.iter().any(|word| word == wanted)
    }

    /// Whether the target depends on the time, so that two runs of the command may find different offsets.
    fn has_moving_target(&self) -> bool {
        let is_clamped = self.name() == "reset"
            && list(&self.document["warnings"]).iter().any(|warning| warning["code"] == "outside-log");
        is_clamped
            || self
                .words
                .iter()
                .any(|word| matches!(word.as_str(), "earliest" | "latest" | "+0") || word.starts_with("@-"))
    }

    pub(crate) fn last_error(&self) -> String {
        format!("exit code {}: {}", self.exit_code, self.errors.lines().last().unwrap_or_default())
    }

    pub(crate) fn is_refused_for(&self, code: &str) -> bool {
        list(&self.document["refusals"]).iter().any(|refusal| refusal["code"] == code)
    }

    pub(super) fn has_warning(&self, code: &str) -> bool {
        list(&self.document["warnings"]).iter().any(|warning| warning["code"] == code)
    }

    fn announces_starts(&self) -> bool {
        self.errors.contains(" begins at the start of ")
    }

    fn announces_late_start(&self) -> bool {
        self.errors.contains("the plan starts after up to ")
    }

    /// Whether the arguments say that the group is to pass good records, or to lose offsets.
    fn names_loss(&self) -> bool {
        match self.name() {
            "delete" | "delete-offsets" => true,
            "reset" => {
                matches!(self.words[4].as_str(), "latest" | "@now")
                    || self.words[4].parse::<i64>().is_ok()
                    || self.announces_late_start()
            }
            _ => false,
        }
    }

    /// Whether the command has declined on purpose, and has not merely failed.
    pub(super) fn is_refusal(&self, plan: Option<&Self>) -> bool {
        let has_reason = match self.name() {
            // These two refusals come before any plan, so they have no JSON.
            "produce" => self.errors.contains("compact"),
            "undo" if self.errors.contains("--event ") => true,
            _ => plan.into_iter().chain([self]).any(|ran| !list(&ran.document["refusals"]).is_empty()),
        };
        // milepost refuses a busy member during the pause, so no plan has that refusal.
        let has_busy_member = self.errors.contains("still commits after");
        self.exit_code == 1 && (has_reason || has_busy_member)
    }

    /// Whether the command needs more than a consumer's rights by its nature, and has said so.
    pub(super) fn lacks_right(&self, cluster: ClusterKind) -> bool {
        let needs_more = matches!(self.name(), "delete" | "delete-offsets" | "topic" | "produce" | "cluster");
        let says_so = [&self.output, &self.errors].iter().any(|text| text.contains("AUTHORIZATION_FAILED"));
        cluster == ClusterKind::Consumer && needs_more && says_so
    }
}

/// Splits a line as a shell does. milepost prints only single quotes.
pub(crate) fn split_words(line: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = line.split(|character| {
        if character == '\'' {
            is_quoted = !is_quoted;
        }
        character == ' ' && !is_quoted
    });
    words.filter(|word| !word.is_empty()).map(|word| word.replace('\'', "")).collect()
}

fn written(stream: &Mutex<Vec<u8>>) -> String {
    String::from_utf8_lossy(&stream.lock().expect("the command has ended")).into_owned()
}

/// A command that runs while the application goes on.
pub(crate) struct Background {
    words: Vec<String>,
    host: Host,
    begin_ms: i64,
    status: Receiver<ExitCode>,
}

impl Background {
    /// `< FILE` at the end of the line names the input.
    pub(crate) fn start(world: &World, mut host: Host, line: &str) -> Self {
        let mut words = split_words(line);
        if let Some(index) = words.iter().position(|word| word == "<") {
            host.input = std::fs::read(&words[index + 1]).expect("the input file exists");
            words.truncate(index);
        }

        let (sender, status) = mpsc::channel();
        let command = Self { words: words.clone(), host: host.clone(), begin_ms: world.now_ms(), status };
        world.scheduler.spawn(move || sender.send(hosted::run(&words, &host)).expect("the story waits"));
        command
    }

    /// Returns `None` while the command runs.
    pub(crate) fn result(&self) -> Option<Ran> {
        let status = match self.status.try_recv() {
            Ok(status) => status,
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Disconnected) => panic!("`{}` has panicked", self.words.join(" ")),
        };
        let exit_code = (0..=u8::MAX).find(|code| ExitCode::from(*code) == status).expect("it is a byte");
        let output = written(&self.host.output);
        let document = serde_json::from_str(&output).unwrap_or(Value::Null);
        let errors = written(&self.host.errors);
        Some(Ran { words: self.words.clone(), begin_ms: self.begin_ms, exit_code, output, errors, document })
    }
}

impl Case {
    /// Runs a line as it is.
    pub(crate) async fn run(&mut self, line: &str) -> Ran {
        self.wait_for_broker().await;
        self.note(format!("{:?}$ {}", self.machine, line.replace(&lag_limit_flag(), "LIMITS")));

        let begin_ms = self.now_ms();
        self.note_commits(Author::Cluster, begin_ms);
        self.command_begin_ms = Some(begin_ms);
        let host = self.machine.host(&self.world, self.confirmation_ms);
        let command = Background::start(&self.world, host, line);
        let ran = loop {
            self.wait(SECOND).await;
            if let Some(ran) = command.result() {
                break ran;
            }
        };
        self.command_begin_ms = None;

        self.topic().refresh_ends();

        self.note_result(&ran);
        ran
    }

    /// Returns the plan that a person would be asked to confirm, or `None` if the command has no plan.
    pub(crate) async fn dry_run(&mut self, line: &str) -> Option<Ran> {
        if line.contains(" --dry-run") || !self.asks_for_confirmation(line) {
            return None;
        }
        self.stop_consumers_without_membership();
        let ran = self.run(&format!("{} --dry-run --format json", line.replace(" --yes", ""))).await;
        if list(&ran.document["refusals"]).is_empty() {
            self.fail_all(self.plan(&ran).judge());
        }
        Some(ran)
    }

    pub(super) fn plan<'a>(&'a self, ran: &'a Ran) -> Plan<'a> {
        Plan {
            command: ran.name(),
            asks_for_skip: ran.name() == "skip" || ran.has_word("latest"),
            announces_starts: ran.announces_starts(),
            announces_late_start: ran.announces_late_start(),
            begin_ms: ran.begin_ms,
            document: &ran.document,
            group: &self.app.group,
            places: self.places(),
            view: self.view(self.machine),
        }
    }

    /// No command can pause a consumer that uses `assign()`, so the manual says to stop it before a change.
    pub(super) fn stop_consumers_without_membership(&mut self) {
        if self.app.behaviour.protocol == Protocol::Assign && self.app.is_running() {
            self.stop();
        }
    }

    /// Runs a line, and confirms its plan if it has one. The command may write only what the plan has shown.
    pub(super) async fn run_confirmed(&mut self, line: &str, plan: Option<&Ran>) -> Ran {
        let Some(plan) = plan else { return self.run(line).await };
        let offsets_before = self.committed_offsets();
        let line = format!("{} --yes --format json", line.replace(" --yes", ""));
        let mut ran = self.run(&line).await;
        // milepost takes a stopped consumer with `assign()` for running until it has missed some commits.
        for _ in 0..SILENCE_MINUTES_MAX {
            if !ran.is_refused_for("not-accepted") || !ran.has_warning("may-be-overwritten") {
                break;
            }
            self.wait(MINUTE).await;
            ran = self.run(&line).await;
        }
        self.compare_with_plan(&ran, plan);
        if !self.app.is_running() {
            self.compare_with_cluster(&ran, &offsets_before);
        }
        self.check_verified(&ran);
        ran
    }

    /// "Verified" claims that the group has its place in each partition of the topic that no warning names.
    fn check_verified(&mut self, ran: &Ran) {
        let topic = self.topic().name().to_owned();
        let rows = verified_moves(&ran.document, &self.app.group);
        if !rows.iter().any(|row| row.topic == topic && row.new.is_some()) {
            return;
        }
        // A group with `assign()` counts as reading only the partitions in which it has offsets.
        if !self.app.has_membership() {
            return;
        }
        let warnings = list(&ran.document["warnings"]);
        for (partition, offset) in (0..).zip(self.committed_offsets()) {
            let is_warned =
                warnings.iter().any(|warning| is_about_loss(warning) && names(warning, &topic, partition));
            if offset.is_none() && !is_warned && self.topic().ledger.first_waiting_offset(partition).is_some()
            {
                let details = format!("records wait in {topic}:{partition}, which has no offset");
                self.fail(Symptom::FalseSuccess, ran.name(), details);
            }
        }
    }

    fn compare_with_plan(&mut self, ran: &Ran, plan: &Ran) {
        let planned = planned_moves(&plan.document, &self.app.group);
        for row in written_moves(&ran.document, &self.app.group).iter().filter(|row| row.old != row.new) {
            let shown = planned.iter().find(|shown| shown.is_in(&row.topic, row.partition));
            let is_shown = shown.is_some_and(|shown| shown.new == row.new || ran.has_moving_target());
            // A relative target counts from where a running group has read to since the dry run.
            let is_shifted = shown.is_some_and(|shown| {
                let (Some(first), Some(last), Some(new)) = (shown.old, row.old, row.new) else {
                    return false;
                };
                (first..=last).any(|old| ran.words.contains(&format!("{:+}", new - old)))
            });
            if !is_shown && !is_shifted {
                let details = format!("the dry run lacks this move of {}:{}", row.topic, row.partition);
                self.fail(Symptom::FalseSuccess, ran.name(), details);
            }
        }
    }

    fn compare_with_cluster(&mut self, ran: &Ran, offsets_before: &[Option<i64>]) {
        let topic = self.topic().name().to_owned();
        let rows = written_moves(&ran.document, &self.app.group);
        for (partition, actual) in (0..).zip(self.committed_offsets()) {
            let row = rows.iter().find(|row| row.is_in(&topic, partition));
            let claimed = row.map_or(offsets_before[partition as usize], |row| row.new);
            // An offset can expire at any time.
            if actual.is_some() && actual != claimed {
                let details = format!("{topic}:{partition} is at {actual:?}, and not at {claimed:?}");
                self.fail(Symptom::FalseSuccess, ran.name(), details);
            }
        }
    }

    fn asks_for_confirmation(&self, line: &str) -> bool {
        let host = self.machine.host(&self.world, 0);
        // This entry reports the help as an error of usage.
        let _usage = hosted::run(&split_words(&format!("{line} -h")), &host);
        written(&host.errors).contains("-y, --yes")
    }

    /// Tells the oracle what a command has said about its change. Other commands have no plan.
    pub(super) fn note_change(&mut self, ran: &Ran, origin: Origin, subject: &str, must_stay: bool) {
        let moves = written_moves(&ran.document, &self.app.group);
        let is_plan = ran.document["warnings"].is_array();
        if !is_plan || (ran.exit_code != 0 && moves.is_empty()) {
            return;
        }

        self.announced = None;
        let must_stay = must_stay || ran.has_word("--renew") || ran.name() == "retention";
        if !must_stay && !moves.is_empty() {
            self.mishap = None;
        }
        // Polls can miss an undo, and the watcher cannot read the operations of another machine.
        self.needs_acknowledgement |=
            self.machine == Machine::Laptop && self.world.setup.cluster.is_restricted();
        self.changes.push(Change {
            origin,
            subject: subject.to_owned(),
            begin_ms: ran.begin_ms,
            end_ms: self.now_ms(),
            must_stay,
            is_undone: false,
            starts: self.announced_starts(ran, &moves),
            moves,
            names_loss: ran.names_loss(),
            warnings: list(&ran.document["warnings"]).to_vec(),
        });
    }

    /// The first offsets that a command has written beside its rows, if it has said so.
    fn announced_starts(&self, ran: &Ran, rows: &[Move]) -> Vec<Move> {
        if !ran.announces_starts() {
            return Vec::new();
        }
        let is_start = |commit: &Commit| {
            commit.time_ms >= ran.begin_ms
                && commit.author == Author::Milepost(self.machine)
                && commit.offset == Some(commit.log.start)
        };
        let mut starts = Vec::new();
        for place in self.places().iter().filter(|place| place.row(rows).is_none()) {
            if place.ledger.commits_in(place.partition).into_iter().any(is_start) {
                starts.push(Move { old: None, ..place.move_to(Some(place.log.start)) });
            }
        }
        starts
    }

    /// The operator knows of the broker's restart, and starts no command that it would interrupt.
    async fn wait_for_broker(&mut self) {
        let Some(outage) = self.world.setup.broker_outage.clone() else { return };
        if (outage.start - COMMAND_MS_MAX..outage.end).contains(&self.now_ms()) {
            self.wait(outage.end - self.now_ms()).await;
        }
    }

    fn note_result(&mut self, ran: &Ran) {
        for row in planned_moves(&ran.document, &self.app.group) {
            let [old, new] = [row.old, row.new].map(offset_text);
            self.note(format!("  {}:{} from {old} to {new}", row.topic, row.partition));
        }
        for warning in list(&ran.document["warnings"]) {
            let label = if warning["needs_consent"] == true { "WARNING" } else { "note" };
            self.note(format!("  {label} {}: {}", text(&warning["code"]), text(&warning["message"])));
        }
        for finding in list(&ran.document["findings"]) {
            if finding["group"] == self.app.group {
                let [severity, rule, says] = ["severity", "rule", "says"].map(|field| text(&finding[field]));
                self.note(format!("  {severity} {rule}: {says}"));
            }
        }
        for unseen in list(&ran.document["unseen"]).iter().map(|unseen| text(&unseen["error"])) {
            if unseen.contains(&self.app.group) {
                self.note(format!("  not checked: {unseen}"));
            }
        }
        if ran.exit_code != 0 && ran.document["findings"].is_null() {
            self.note(format!("  {}", ran.last_error()));
        }
    }
}
