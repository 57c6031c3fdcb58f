//! The TOML file with the profiles of the command line.

use crate::properties_file::Properties;
use crate::{Memory, Target};

// The command line exports nothing, so its parser is included here.
#[path = "../../../tools/ops/src/settings/profile_text.rs"]
mod profile_text;

pub(crate) const TARGET: Target = Target {
    name: "profiles",
    parse,
    memory: Memory { fixed_bytes: 64 << 10, per_input_byte: 1000 },
    mutations: 5000,
};

fn parse(input: &[u8]) {
    if let Ok(text) = milepost_properties::input::decode(input) {
        _ = profile_text::parse(&text, "prod");
    }
}
