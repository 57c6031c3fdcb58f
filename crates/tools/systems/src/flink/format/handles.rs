//! Handles say where state is. Each begins with a byte for its kind and has no length, so the parser must
//! know a kind even to pass over it.

use super::input::{Fault, Input};

/// Flink nests handles three deep: a changelog, its keyed state, and a file.
const DEPTH_MAX: u32 = 8;

/// A file with state, as the checkpoint names it. The path is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateFile<'a> {
    /// A relative path, or a URL where Flink wrote it.
    pub path: &'a [u8],
    /// Where the state begins in the file.
    pub start: u64,
    /// The length of the state.
    pub size_bytes: u64,
}

/// Where a sequence of bytes is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stream<'a> {
    Inline(&'a [u8]),
    File(StateFile<'a>),
}

/// The named lists of state that one subtask of an operator has. Flink calls them operator state.
pub(super) struct OperatorState<'a> {
    /// Where each element of the list `SourceReaderState` begins in the stream, as numbers of eight bytes.
    /// Each element is a split.
    pub(super) split_offsets: Option<&'a [u8]>,
    /// Whether the subtask has the list of `FlinkKafkaConsumer`.
    pub(super) is_legacy: bool,
    pub(super) stream: Stream<'a>,
}

/// Returns the depth of a handle within a handle of this depth. It fails at the limit, so that a damaged file
/// cannot exhaust the stack.
fn nested_depth(depth: u32) -> Result<u32, Fault> {
    if depth >= DEPTH_MAX {
        return Err(Fault::Other(format!(
            "handles are nested more than {DEPTH_MAX} deep; the file is damaged"
        )));
    }
    Ok(depth + 1)
}

/// Reads the handle of a sequence of bytes.
pub(super) fn read_stream<'a>(input: &mut Input<'a>, depth: u32) -> Result<Stream<'a>, Fault> {
    match input.byte()? {
        // There is no state, or an empty part of a merged file.
        0 | 16 => Ok(Stream::Inline(&[])),
        // The bytes are in the metadata, after a name.
        1 => {
            input.skip_text()?;
            Ok(Stream::Inline(input.bytes()?))
        }
        // The bytes are a whole file, with an absolute path.
        2 => {
            let size_bytes = input.size()?;
            let path = input.text()?;
            Ok(Stream::File(StateFile { path, start: 0, size_bytes }))
        }
        // The offsets of key groups come before another handle.
        3 => {
            skip_key_groups(input)?;
            read_stream(input, nested_depth(depth)?)
        }
        // The bytes are a whole file, with a relative path.
        6 => {
            let path = input.text()?;
            let size_bytes = input.size()?;
            Ok(Stream::File(StateFile { path, start: 0, size_bytes }))
        }
        // The bytes are a part of a merged file.
        15 => {
            let start = input.size()?;
            let size_bytes = input.size()?;
            let _scope = input.int()?;
            let path = input.text()?;
            input.skip_text()?;
            Ok(Stream::File(StateFile { path, start, size_bytes }))
        }
        kind => Err(Fault::Unknown("kind of stream handle", kind)),
    }
}

/// Passes over the number of the first key group, and the offset of each key group in a stream.
fn skip_key_groups(input: &mut Input<'_>) -> Result<(), Fault> {
    input.skip(4)?;
    input.items(8)?;
    Ok(())
}

/// Reads the handle of a subtask's operator state, or returns `None` if the subtask has no such state.
pub(super) fn read_operator_state<'a>(input: &mut Input<'a>) -> Result<Option<OperatorState<'a>>, Fault> {
    let has_handle = input.int()? != 0;
    if !has_handle {
        return Ok(None);
    }
    let is_merged = match input.byte()? {
        0 => return Ok(None),
        4 => false,
        17 => true,
        kind => return Err(Fault::Unknown("kind of operator state handle", kind)),
    };

    let mut split_offsets = None;
    let mut is_legacy = false;
    for _ in 0..input.count()? {
        let name = input.text()?;
        let _distribution_mode = input.byte()?;
        let element_offsets = input.items(8)?;
        match name {
            b"SourceReaderState" => split_offsets = Some(element_offsets),
            b"topic-partition-offset-states" => is_legacy = true,
            _ => {}
        }
    }

    if is_merged {
        // The handle of a merged file also has two folders, and a flag that says whether it is empty.
        input.skip_text()?;
        input.skip_text()?;
        input.skip(1)?;
    }
    let stream = read_stream(input, 0)?;
    Ok(Some(OperatorState { split_offsets, is_legacy, stream }))
}

/// Passes over the handle of keyed state, which milepost never opens. The newer kinds of each form add
/// fields, such as an id at the end.
pub(super) fn skip_keyed_state(input: &mut Input<'_>, depth: u32) -> Result<(), Fault> {
    let depth = nested_depth(depth)?;
    match input.byte()? {
        // There is no state.
        0 => {}
        // All key groups are in one stream, as with the heap and in canonical savepoints.
        kind @ (3 | 7 | 12) => {
            skip_key_groups(input)?;
            read_stream(input, depth)?;
            if kind == 12 {
                input.skip_text()?;
            }
        }
        // The state is in the files of RocksDB: its own metadata, a list of shared files, and a list of
        // private files.
        kind @ (5 | 11) => {
            input.skip(8)?;
            input.skip_text()?;
            input.skip(if kind == 11 { 16 } else { 8 })?;
            read_stream(input, depth)?;
            for _list in 0..2 {
                for _ in 0..input.count()? {
                    input.skip_text()?;
                    read_stream(input, depth)?;
                }
            }
            if kind == 11 {
                input.skip_text()?;
            }
        }
        // A changelog has a list of materialized state, and a list of the changes since.
        kind @ (8 | 14) => {
            input.skip(16)?;
            for _list in 0..2 {
                for _ in 0..input.count()? {
                    skip_keyed_state(input, depth)?;
                }
            }
            input.skip(if kind == 14 { 16 } else { 8 })?;
            input.skip_text()?;
        }
        // The changes of a changelog are inside the metadata.
        9 => {
            input.skip(24)?;
            for _ in 0..input.count()? {
                input.skip(4)?;
                input.bytes()?;
            }
            input.skip_text()?;
        }
        // The changes of a changelog are in files.
        kind @ (10 | 13) => {
            input.skip(8)?;
            for _ in 0..input.count()? {
                input.skip(8)?;
                read_stream(input, depth)?;
            }
            input.skip(16)?;
            input.skip_text()?;
            if kind == 13 {
                input.skip_text()?;
            }
        }
        kind => return Err(Fault::Unknown("kind of keyed state handle", kind)),
    }
    Ok(())
}

/// Passes over a list of handles with the buffers of an unaligned checkpoint, and returns whether it has any.
/// `version` is the version of the metadata.
pub(super) fn skip_channel_states(input: &mut Input<'_>, version: i32) -> Result<bool, Fault> {
    let count = input.count()?;
    for _ in 0..count {
        // Before version 6, a handle has no byte for its kind, and is always for one channel.
        let kind = if version < 6 { 1 } else { input.byte()? };
        match kind {
            // The handle is for one channel.
            1 | 2 => {
                input.skip(12)?;
                input.items(8)?;
                input.skip(8)?;
                read_stream(input, 0)?;
            }
            // The handle is for all channels of a subtask.
            3 | 4 => {
                input.skip(12)?;
                read_stream(input, 0)?;
                input.bytes()?;
            }
            _ => return Err(Fault::Unknown("kind of channel state handle", kind)),
        }
    }
    Ok(count > 0)
}
