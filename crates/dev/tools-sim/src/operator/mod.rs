//! The person on call, who runs the recipes of the guides and follows the printed fixes.

mod fixes;
mod recipes;
mod shell;

pub(crate) use fixes::Fix;
pub(crate) use recipes::Risk;
pub(crate) use shell::{Machine, split_words};

use crate::setup::{LAG_LIMIT_MS, LIMITED_SUFFIX};
use crate::time::MINUTE;

pub(crate) fn lag_limit_flag() -> String {
    format!("--lag-limit '*{LIMITED_SUFFIX}={}m'", LAG_LIMIT_MS / MINUTE)
}
