//! Runs a command line through the real parser, while the application goes on.

use std::process::ExitCode;
use std::sync::mpsc::{self, TryRecvError};
use std::sync::{Arc, Mutex};

use milepost_cli::hosted::{self, Host};
use serde_json::Value;

use crate::case::{Case, offset_text};
use crate::oracle::change::{Change, Origin, is_about_loss, written_moves};
use crate::oracle::{list, text};
use crate::setup::{ClusterKind, pick};
use crate::time::{MINUTE, SECOND};
use crate::world::World;

/// A live move, with its confirmation, ends within this time.
pub(super) const COMMAND_MS_MAX: i64 = 3 * MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Machine {
    /// The watcher runs here, so commands find its history and what it has learned.
    Team,
    /// This machine has only the snapshots and operations of its own commands.
    Laptop,
}

impl Machine {
    pub(crate) fn host(self, world: &World, confirmation_ms: i64) -> Host {
        let variables = [
            ("HOME", world.file(&format!("{self:?}"))),
            ("USER", "operator".to_owned()),
            ("MILEPOST_BOOTSTRAP", world.address.to_string()),
        ];
        Host {
            environment: variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            input: Vec::new(),
            output: Arc::default(),
            errors: Arc::default(),
            clock: world.scheduler.clock(confirmation_ms),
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

    pub(super) fn last_error(&self) -> String {
        format!("exit code {}: {}", self.exit_code, self.errors.lines().last().unwrap_or_default())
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

impl Case {
    /// Runs a line as it is. `< FILE` at its end names the input.
    pub(crate) async fn run(&mut self, line: &str) -> Ran {
        self.wait_for_broker().await;
        self.note(format!("{:?}$ {line}", self.machine));
        let mut host = self.machine.host(&self.world, pick(&mut self.rng, &[0, MINUTE]));
        let mut words = split_words(line);
        if let Some(index) = words.iter().position(|word| word == "<") {
            host.input = std::fs::read(&words[index + 1]).expect("the input file exists");
            words.truncate(index);
        }

        let begin_ms = self.now_ms();
        let status = self.execute(words.clone(), host.clone()).await;
        let exit_code = (0..=u8::MAX).find(|code| ExitCode::from(*code) == status).expect("it is a byte");
        let output = written(&host.output);
        let document = serde_json::from_str(&output).unwrap_or(Value::Null);
        let ran = Ran { words, begin_ms, exit_code, output, errors: written(&host.errors), document };

        self.topic().refresh_ends();
        self.note_result(&ran);
        ran
    }

    /// Runs a line. If the command changes something, this confirms its plan and asks for the result as JSON.
    pub(super) async fn run_confirmed(&mut self, line: &str) -> Ran {
        let mut line = line.to_owned();
        if self.asks_for_confirmation(&line) {
            if !line.contains(" --yes") && !line.contains(" --dry-run") {
                line += " --yes";
            }
            line += " --format json";
        }
        self.run(&line).await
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
        // Polls can miss an undo, and the watcher cannot read the operations of another machine.
        self.needs_acknowledgement |=
            self.machine == Machine::Laptop && self.world.setup.cluster.is_restricted();
        self.changes.push(Change {
            origin,
            subject: subject.to_owned(),
            begin_ms: ran.begin_ms,
            end_ms: self.now_ms(),
            must_stay: must_stay || ran.has_word("--renew") || ran.name() == "retention",
            is_undo: ran.name() == "undo" || ran.has_word("restore"),
            moves,
            warnings: list(&ran.document["warnings"]).to_vec(),
        });
    }

    /// The operator knows of the broker's restart, and starts no command that it would interrupt.
    async fn wait_for_broker(&mut self) {
        let Some(outage) = self.world.setup.broker_outage.clone() else { return };
        if (outage.start - COMMAND_MS_MAX..outage.end).contains(&self.now_ms()) {
            self.wait(outage.end - self.now_ms()).await;
        }
    }

    async fn execute(&mut self, words: Vec<String>, host: Host) -> ExitCode {
        let (sender, receiver) = mpsc::channel();
        self.world.scheduler.spawn(move || sender.send(hosted::run(&words, &host)).expect("the story waits"));
        loop {
            self.wait(SECOND).await;
            match receiver.try_recv() {
                Ok(status) => return status,
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => panic!("a command of {} has panicked", self.story),
            }
        }
    }

    fn note_result(&mut self, ran: &Ran) {
        for row in written_moves(&ran.document, &self.app.group) {
            let [old, new] = [row.old, row.new].map(offset_text);
            self.note(format!("  {}:{} from {old} to {new}", row.topic, row.partition));
        }
        for warning in list(&ran.document["warnings"]) {
            let label = if is_about_loss(warning) { "WARNING" } else { "warning" };
            self.note(format!("  {label} {}: {}", text(&warning["code"]), text(&warning["message"])));
        }
        for finding in list(&ran.document["findings"]) {
            if finding["group"] == self.app.group {
                let [severity, rule, says] = ["severity", "rule", "says"].map(|field| text(&finding[field]));
                self.note(format!("  {severity} {rule}: {says}"));
            }
        }
        if ran.exit_code != 0 && ran.document["findings"].is_null() {
            self.note(format!("  {}", ran.last_error()));
        }
    }
}
