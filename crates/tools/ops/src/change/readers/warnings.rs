//! Gives a code to all that speaks against the move of a reader. The table of codes decides whether that
//! refuses the move, or needs consent.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.

use milepost_positions::{Address, Hazard, HazardKind, Plan, mask_passwords};

use crate::{Code, Remark, Remedy};

/// Returns the warnings and refusals of a plan, after `--no-snapshot` has taken its keeper.
pub(super) fn for_plan(address: &Address, plan: &Plan) -> Vec<Remark> {
    let mut remarks: Vec<Remark> = plan.hazards.iter().map(|hazard| for_hazard(address, hazard)).collect();

    if plan.keeper.is_some() {
        let message =
            format!("{address}: the move needs a keeper, which makes the system retain all new data");
        let remedy = if plan.reader_needs_keeper {
            Remedy::Manual("release it as soon as the reader has caught up".to_owned())
        } else {
            Remedy::NoSnapshot
        };
        remarks.push(Remark::new(Code::Keeper, message, remedy));
    } else if plan.reader_needs_keeper {
        let message =
            format!("{address}: without a keeper, the system can delete the records before they come again");
        remarks.push(Remark::manual(Code::NotBroughtBack, message, "leave out --no-snapshot"));
    }
    remarks
}

fn for_hazard(address: &Address, hazard: &Hazard) -> Remark {
    let code = match hazard.kind {
        HazardKind::NotBroughtBack => Code::NotBroughtBack,
        HazardKind::UncheckedRewind => Code::UncheckedRewind,
        HazardKind::SkipsRecords => Code::SkipsRecords,
        HazardKind::LastCopy => Code::LastCopy,
        HazardKind::OtherSource => Code::OtherSource,
        HazardKind::UncertainCopy => Code::UncertainCopy,
    };
    Remark::manual(code, format!("{address}: {}", mask_passwords(&hazard.message)), &hazard.advice)
}
