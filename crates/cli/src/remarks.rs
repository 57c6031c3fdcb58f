//! Words warnings and refusals for the command line, where a remedy is a flag.

use milepost_ops::{Code, Remark, Remedy, quote};

use crate::typed::TypedCommand;

/// The message and its remedy.
pub(crate) fn sentence(remark: &Remark) -> String {
    let remedy = match &remark.remedy {
        Remedy::Live => "add --live, or stop all members first".to_owned(),
        Remedy::SkipNonEmpty => {
            "add --skip-non-empty to leave it alone, or stop it if it must move too".to_owned()
        }
        Remedy::OnlyBack => "--only-back leaves such partitions alone".to_owned(),
        Remedy::Irreversible => "add --irreversible to allow it".to_owned(),
        Remedy::NoSnapshot => {
            "to move without one, and without an undo, use --no-snapshot --irreversible".to_owned()
        }
        Remedy::Recreate => "add --recreate to allow that".to_owned(),
        Remedy::BeginAt => {
            "add --begin-at earliest to read them, however old, or --begin-at latest to read only new ones"
                .to_owned()
        }
        Remedy::Create => "to create it, use group create".to_owned(),
        Remedy::ByRecord => {
            "group import and group copy find the very record with --by-record, or a near one with --by-time"
                .to_owned()
        }
        Remedy::WaitForMembers => "wait longer with --wait-for-members".to_owned(),
        Remedy::AssumeDead => {
            "wait longer with --wait-for-members, or add --assume-dead if it is dead".to_owned()
        }
        Remedy::Accept(codes) => to_accept(codes),
        Remedy::Event(id) => {
            format!("to do it anyway, add --event {id} --accept {}", Code::SkipsRecords.name())
        }
        Remedy::Match(expression) => format!("use --match {}", quote::quoted(expression)),
        Remedy::None | Remedy::Command(_) | Remedy::Manual(_) => return remark.to_string(),
    };
    format!("{}; {remedy}", remark.message)
}

/// The command that goes on in spite of these codes.
pub(crate) fn to_accept(codes: &str) -> String {
    match TypedCommand::new() {
        Some(typed) => format!("to go on anyway, run: {}", typed.with(&["--accept", codes])),
        None => format!("to go on anyway, add --accept {codes}"),
    }
}
