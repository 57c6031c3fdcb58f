//! Writes the fixes of findings as commands that people can type.

use milepost_doctor::{Command, Fix};

use crate::pipeline::Pipeline;
use crate::{Session, quote};

/// The flags that lead a command to the same cluster, login and history.
#[derive(Clone, Debug, Default)]
pub struct FixFlags {
    of_cluster: String,
    of_history: String,
}

impl FixFlags {
    /// For the groups of the session's cluster.
    pub fn of_cluster(session: &Session) -> Self {
        Self { of_cluster: session.cluster_flags(), of_history: session.history_flag() }
    }

    /// For readers with addresses.
    pub fn of_addresses(pipeline: &Pipeline) -> Self {
        Self { of_cluster: pipeline.login_flags(), of_history: pipeline.session.history_flag() }
    }

    /// The fix as a command line, or in words.
    pub fn fix(&self, fix: &Fix) -> String {
        match fix {
            Fix::Milepost(command) => self.command(command),
            Fix::ByHand(words) => words.clone(),
        }
    }

    /// The command line.
    pub fn command(&self, command: &Command) -> String {
        let values = command.flags.iter().filter_map(|(_, value)| value.as_ref());
        if !command.operands.iter().chain(values).all(|word| quote::can_be_passed(word)) {
            return "no shell can pass a name with a NUL character; use a client library, or edit the file of group export and import it"
                .to_owned();
        }

        let flag = |(name, value): &(&str, Option<String>)| match value {
            Some(value) => quote::flag(name, value),
            None => format!(" {name}"),
        };
        let mut flags: String = command.flags.iter().map(flag).collect();
        if matches!(command.name, "group undo" | "group undelete") {
            flags += &self.of_history;
        }
        flags += &self.of_cluster;
        quote::command(command.name, command.operands.iter().map(String::as_str), &flags)
    }
}
