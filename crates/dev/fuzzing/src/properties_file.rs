//! Properties files of Kafka's clients, which `--command-config` names.

use std::collections::BTreeMap;

use crate::{Memory, Target};

// The command line exports nothing, so its parser is included here.
#[path = "../../../tools/ops/src/settings/properties.rs"]
mod properties;

pub(crate) type Properties = BTreeMap<String, String>;

pub(crate) const TARGET: Target = Target {
    name: "properties_file",
    parse,
    memory: Memory { fixed_bytes: 4 << 10, per_input_byte: 60 },
    mutations: 20_000,
};

fn parse(input: &[u8]) {
    _ = read(input);
}

/// The settings in a file.
pub(crate) fn read(content: &[u8]) -> Result<Properties, String> {
    let text = milepost_properties::input::decode(content).map_err(|error| error.to_string())?;
    properties::parse(&text)
}
