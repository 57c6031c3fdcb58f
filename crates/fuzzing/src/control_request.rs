//! What tests send to the control port of `milepost test`.

use milepost_testing::http::{self, REQUEST_BYTES_MAX, Received};

use crate::{Memory, Target};

pub(crate) const TARGET: Target = Target {
    name: "control_request",
    parse,
    // A JSON object of five bytes becomes a node of a tree, and a fault copies its fields.
    memory: Memory { fixed_bytes: 16 << 10, per_input_byte: 300 },
    mutations: 20_000,
};

fn parse(input: &[u8]) {
    match http::read(input) {
        Received::Request(request) => {
            assert_eq!(
                http::read(&input[..request.bytes]),
                Received::Request(request),
                "later bytes change the meaning"
            );
        }
        _ => assert!(input.len() < REQUEST_BYTES_MAX, "the server waits for ever"),
    }
}
