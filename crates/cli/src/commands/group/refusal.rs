//! The one form of a refused change: that nothing was changed, the reason, and the safe command first.
//!
//! A *safe command* is the typed one with the flags that its refusal calls for. It is printed only if its own
//! plan is neither refused nor needs consent.

use std::time::Duration;

use milepost_kafka_admin::by_record::Limits;
use milepost_kafka_admin::gather::Places;
use milepost_model::words::format_duration;
use milepost_ops::change::{self, Begin, Live, Mapping, MissingMembers, Options, Prepared, Request};
use milepost_ops::{Code, Error, Remark, Remedy, Session};

use crate::failure::{Failure, say_all};
use crate::remarks;
use crate::typed::TypedCommand;

/// One flag can uncover the need for another, as `--live` does for `--begin-at`.
const PLANS_MAX: usize = 3;
/// The longest value of `--wait-for-members`.
const WAIT_MAX: Duration = Duration::from_hours(1);

/// A change as the user has asked for it, or as a remedy would amend it.
#[derive(Clone)]
pub(super) struct Attempt<'a> {
    session: &'a Session,
    request: Request,
    options: Options,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(session: &'a Session, request: &Request, options: &Options) -> Self {
        Self { session, request: request.clone(), options: options.clone() }
    }

    /// Explains the refusals of a plan, after the parts that it leaves out.
    pub(super) fn refuse_plan(self, prepared: &Prepared) -> Failure {
        let shortfalls = prepared.errors().into_iter().filter(|error| !matches!(error, Error::Refused(_)));
        let mut messages: Vec<String> = shortfalls.map(|error| Failure::from(error).into_message()).collect();
        // A broker that does not answer gives each of its partitions the same error.
        messages.dedup();
        say_all(messages);

        let commands = Vec::from_iter(self.safe_command(obstacles(prepared)));
        explain(&prepared.refusals(), &commands)
    }

    /// Explains a refusal that has ended the planning or the pause.
    pub(super) fn refuse(self, refusal: &Remark) -> Failure {
        let commands = if refusal.code == Code::MemberBusy {
            self.commands_for_busy_member(&refusal.remedy)
        } else {
            Vec::from_iter(self.safe_command(vec![refusal.remedy.clone()]))
        };
        explain(std::slice::from_ref(refusal), &commands)
    }

    /// Returns the typed command with the choices that a person has made at the terminal since.
    fn typed_command(&self) -> Option<TypedCommand> {
        let mut typed = TypedCommand::new()?;
        if self.options.live.is_some() {
            typed = typed.with_if_valid(&["--live"]);
        }
        Some(match self.options.begin {
            Some(Begin::Earliest) => typed.with_if_valid(&["--begin-at", "earliest"]),
            Some(Begin::Latest) => typed.with_if_valid(&["--begin-at", "latest"]),
            None => typed,
        })
    }

    fn commands_for_busy_member(&self, remedy: &Remedy) -> Vec<String> {
        let Some(typed) = self.typed_command() else { return Vec::new() };
        let typed = typed.without("--assume-dead").without_value_of("--wait-for-members");
        let wait = match self.options.live.map(|live| live.missing_members) {
            Some(MissingMembers::WaitFor(waited)) if waited >= MissingMembers::LONG_WAIT => WAIT_MAX,
            _ => MissingMembers::LONG_WAIT,
        };

        let patient = typed.clone().with(&["--wait-for-members", &format_duration(wait)]);
        if *remedy != Remedy::AssumeDead {
            return vec![format!("to wait longer, run: {patient}")];
        }
        // The pause has removed the member, so no command can see it until it joins again.
        vec![
            format!("when `milepost group members` shows it again, run: {patient}"),
            format!("if it is dead, run: {}", typed.with(&["--assume-dead"])),
        ]
    }

    /// Applies the remedies, and plans again, until nothing stands in the way. Returns the line that offers
    /// the command, or `None` if there is no safe one.
    fn safe_command(mut self, mut remedies: Vec<Remedy>) -> Option<String> {
        let (quiet_session, _) = self.session.with_notes();
        let mut command = self.typed_command()?;
        // Only the plan of a script is refused for lack of consent.
        self.options.is_unattended = true;
        let mut applied = Vec::new();
        let mut purposes = Vec::new();
        for _ in 0..PLANS_MAX {
            for remedy in remedies {
                if applied.contains(&remedy) {
                    continue;
                }
                let purpose;
                (command, purpose) = self.amend(command, &remedy)?;
                purposes.push(purpose);
                applied.push(remedy);
            }
            if !command.is_valid() {
                return None;
            }

            let prepared = change::plan(&quiet_session, self.request.clone(), &self.options).ok()?;
            remedies = obstacles(&prepared);
            if remedies.is_empty() && prepared.errors().is_empty() {
                return Some(format!("to {}, run: {command}", purposes.join(", and ")));
            }
            if remedies.iter().all(|remedy| applied.contains(remedy)) {
                return None;
            }
        }
        None
    }

    /// Applies a remedy that loses nothing, here and to the command. Also returns what it is for.
    fn amend(&mut self, command: TypedCommand, remedy: &Remedy) -> Option<(TypedCommand, &'static str)> {
        match remedy {
            Remedy::Live => {
                self.options.live = Some(Live::default());
                Some((command.with(&["--live"]), "interrupt the consumers for a few seconds"))
            }
            Remedy::BeginAt => {
                self.options.begin = Some(Begin::Earliest);
                Some((
                    command.with(&["--begin-at", "earliest"]),
                    "read the partitions without an offset from their start",
                ))
            }
            Remedy::OnlyBack => {
                self.options.only_back = true;
                Some((command.with(&["--only-back"]), "skip nothing"))
            }
            Remedy::SkipNonEmpty => {
                self.mapping()?.skip_non_empty = true;
                Some((command.with(&["--skip-non-empty"]), "leave the running groups alone"))
            }
            Remedy::ByRecord => {
                let limits = Limits { read_mib: Limits::DEFAULT_READ_MIB, wait: Duration::ZERO };
                self.mapping()?.places = Places::ByRecord(limits);
                Some((command.without("--by-time").with(&["--by-record"]), "continue at the very record"))
            }
            Remedy::Create => {
                let Request::Reset(reset) = &self.request else { return None };
                let group = reset.selection.names.first()?.clone();
                // A name with `*` is a shell pattern for existing groups, and not a group to create.
                if group.contains('*') {
                    return None;
                }
                self.request = Request::Create { group, target: reset.target.clone() };
                Some((
                    command.with_verb("reset", "create").without("--live").without("--all-topics"),
                    "create the group",
                ))
            }
            _ => None,
        }
    }

    const fn mapping(&mut self) -> Option<&mut Mapping> {
        match &mut self.request {
            Request::Copy { mapping, .. } => Some(mapping),
            Request::Import(import) => Some(&mut import.mapping),
            _ => None,
        }
    }
}

/// Returns the remedies of all that keeps a plan from being applied.
fn obstacles(prepared: &Prepared) -> Vec<Remedy> {
    let refusals = prepared.refusals();
    let refusals = refusals.iter().filter(|refusal| refusal.code != Code::NotAccepted);
    refusals.chain(prepared.unaccepted()).map(|remark| remark.remedy.clone()).collect()
}

/// Prints the reasons, the `commands`, and last the way to go on anyway. Without a command, each reason has
/// its remedy in words.
fn explain(refusals: &[Remark], commands: &[String]) -> Failure {
    let mut lines = Vec::new();
    for refusal in Remark::fold(refusals) {
        let has_own_line = !commands.is_empty() || refusal.code == Code::NotAccepted;
        let reason = if has_own_line { refusal.message } else { remarks::sentence(&refusal) };
        lines.push(if lines.is_empty() { format!("{}: {reason}", Error::UNCHANGED) } else { reason });
    }
    lines.extend(commands.iter().cloned());
    for refusal in refusals {
        match &refusal.remedy {
            Remedy::Accept(codes) => lines.push(remarks::to_accept(codes)),
            Remedy::BeginAt if !commands.is_empty() => {
                lines.push("to read only new records there, use --begin-at latest".to_owned());
            }
            _ => {}
        }
    }

    lines.dedup();
    let last = lines.pop().unwrap_or_default();
    say_all(lines);
    Failure::Failed(last)
}
