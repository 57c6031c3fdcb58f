//! The node, and the ways in which the models and the tools reach it.

pub(crate) mod admin;
mod broker;
mod disguise;
mod port;

pub(crate) use broker::{Answer, Broker, Connection};
pub(crate) use port::Port;

/// The length before each frame.
const LENGTH_BYTES: usize = 4;
/// The user of the tools. The models are a super user.
const TOOLS_USER: &str = "tools";

/// Removes the first frame from a buffer if it is complete, and returns it without its length.
fn take_frame(buffer: &mut Vec<u8>) -> Option<Vec<u8>> {
    let end = LENGTH_BYTES + u32::from_be_bytes(*buffer.first_chunk()?) as usize;
    let frame = buffer.get(LENGTH_BYTES..end)?.to_vec();
    buffer.drain(..end);
    Some(frame)
}
