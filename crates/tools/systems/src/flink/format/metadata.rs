//! The file `_metadata`: a list of operators, each with the handles of its subtasks.

use std::ops::RangeInclusive;

use super::handles::{self, Stream};
use super::input::{Fault, Input};

const MAGIC: [u8; 4] = [0x49, 0x60, 0x67, 0x2d];
/// Version 3 came with Flink 1.11, before `KafkaSource`.
const VERSIONS: RangeInclusive<i32> = 3..=6;
/// The start of a serialized Java object.
const JAVA_MAGIC: [u8; 2] = [0xac, 0xed];

/// What a checkpoint or a savepoint says about its sources.
#[derive(Debug)]
pub struct Metadata<'a> {
    /// The number of the checkpoint.
    pub id: i64,
    /// Whether the job has a `FlinkKafkaConsumer`.
    pub has_legacy_source: bool,
    /// Whether it has records that were between two operators, as an unaligned checkpoint may.
    pub has_in_flight_data: bool,
    /// The operators that are sources of any kind.
    pub(super) sources: Vec<Operator<'a>>,
}

#[derive(Debug, Default)]
pub(super) struct Operator<'a> {
    pub(super) id: [u8; 16],
    pub(super) name: &'a [u8],
    pub(super) uid: &'a [u8],
    /// The state of the operator's coordinator, which for a source is its enumerator.
    pub(super) coordinator: &'a [u8],
    /// The state of each subtask that reads splits.
    pub(super) readers: Vec<SourceReader<'a>>,
}

/// Where one subtask of a source has stored its splits.
#[derive(Debug)]
pub(super) struct SourceReader<'a> {
    /// Where each split begins in the stream, as numbers of eight bytes.
    pub(super) split_offsets: &'a [u8],
    pub(super) stream: Stream<'a>,
}

impl<'a> Metadata<'a> {
    /// Parses the file.
    ///
    /// # Errors
    /// If it is incomplete or damaged, or has an unknown version or kind of handle.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Fault> {
        let input = &mut Input(bytes);
        if input.array()? != MAGIC {
            return Err(Fault::Other(
                "it is not Flink's _metadata; name a savepoint or a checkpoint".to_owned(),
            ));
        }
        let version = input.int()?;
        if !VERSIONS.contains(&version) {
            return Err(Fault::Unknown("version of the metadata", version));
        }
        let id = input.long()?;

        // The states of the job manager's hooks come first, and are not needed.
        for _ in 0..input.count()? {
            input.skip(4)?;
            input.bytes()?;
        }

        let mut metadata =
            Self { id, has_legacy_source: false, has_in_flight_data: false, sources: Vec::new() };
        for _ in 0..input.count()? {
            metadata.read_operator(input, version)?;
        }

        // From version 4 on, the properties of the checkpoint follow as a Java object. Anything else shows
        // that a handle was misread.
        let is_at_end = if version < 4 { input.0.is_empty() } else { input.array()? == JAVA_MAGIC };
        if !is_at_end {
            return Err(Fault::Other("unknown data follows the operators; the file is damaged".to_owned()));
        }
        Ok(metadata)
    }

    /// Reads one operator, and keeps it if it is a source.
    fn read_operator(&mut self, input: &mut Input<'a>, version: i32) -> Result<(), Fault> {
        let mut operator = Operator::default();
        if version >= 5 {
            operator.name = input.text()?;
            operator.uid = input.text()?;
        }
        operator.id = input.array()?;
        let _parallelism = input.int()?;
        let _max_parallelism = input.int()?;
        if let Stream::Inline(bytes) = handles::read_stream(input, 0)? {
            operator.coordinator = bytes;
        }

        // A finished operator has a negative count, and a finished subtask has a negative index. Neither has
        // any state.
        let subtask_count = input.int()?;
        for _ in 0..subtask_count {
            let subtask_index = input.int()?;
            if subtask_index < 0 {
                continue;
            }

            if let Some(state) = handles::read_operator_state(input)? {
                self.has_legacy_source |= state.is_legacy;
                if let Some(split_offsets) = state.split_offsets {
                    operator.readers.push(SourceReader { split_offsets, stream: state.stream });
                }
            }

            // Raw operator state, managed and raw keyed state, and the buffers of inputs and of outputs
            // follow.
            handles::read_operator_state(input)?;
            handles::skip_keyed_state(input, 0)?;
            handles::skip_keyed_state(input, 0)?;
            self.has_in_flight_data |= handles::skip_channel_states(input, version)?;
            self.has_in_flight_data |= handles::skip_channel_states(input, version)?;
        }

        if !operator.readers.is_empty() {
            self.sources.push(operator);
        }
        Ok(())
    }
}
