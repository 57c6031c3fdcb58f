//! Words warnings and refusals for the command line, where a remedy is a flag.

use milepost_ops::{Code, Remark, Remedy, quote};

use crate::typed;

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
        Remedy::WaitForMembers => "check its output, or use --wait-for-members".to_owned(),
        Remedy::AssumeDead => "if it is dead, add --assume-dead".to_owned(),
        Remedy::WithoutBadRecord => "--without-bad-record leaves it out".to_owned(),
        Remedy::Accept(codes) => match typed::typed_with_flag("--accept", codes) {
            Some(command) => format!("to go on anyway, run: {command}"),
            None => format!("to go on anyway, add --accept {codes}"),
        },
        Remedy::Event(id) => {
            format!("to do it anyway, add --event {id} --accept {}", Code::SkipsRecords.name())
        }
        Remedy::Match(expression) => format!("use --match {}", quote::quoted(expression)),
        Remedy::Command(_) | Remedy::Manual(_) => return remark.to_string(),
    };
    format!("{}; {remedy}", remark.message)
}
