//! Reads lines of standard input ahead in a thread, so that a record need not wait for the next one.

use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// The longest line. A record could not be larger either.
const LINE_BYTES_MAX: u64 = 64 << 20;
/// The size of a chunk of lines, if there are enough of them.
const CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that are read ahead.
const CHUNKS: usize = 8;

type Chunk = Result<Vec<Vec<u8>>, String>;

/// The next item.
pub(super) enum Next {
    /// A line without its newline, and its number, from 1.
    Line { number: u64, bytes: Vec<u8> },
    /// Nothing for now.
    Nothing,
    /// The end of the input.
    End,
    /// The input cannot be read.
    Failed(String),
}

/// The lines.
pub(super) struct Lines {
    chunks: Receiver<Chunk>,
    chunk: std::vec::IntoIter<Vec<u8>>,
    number: u64,
}

impl Lines {
    /// Starts reading standard input.
    pub(super) fn from_stdin() -> Self {
        let (sender, chunks) = sync_channel(CHUNKS);
        let input = BufReader::with_capacity(CHUNK_BYTES, crate::host::stdin());
        std::thread::spawn(move || read(input, &sender));
        Self { chunks, chunk: Vec::new().into_iter(), number: 0 }
    }

    /// The next line. If it has not been read yet, `wait` tells how long to wait for it.
    pub(super) fn next(&mut self, wait: impl Fn() -> Duration) -> Next {
        loop {
            if let Some(bytes) = self.chunk.next() {
                self.number += 1;
                return Next::Line { number: self.number, bytes };
            }
            match self.chunks.recv_timeout(wait()) {
                Ok(Ok(lines)) => self.chunk = lines.into_iter(),
                Ok(Err(why)) => return Next::Failed(why),
                Err(RecvTimeoutError::Timeout) => return Next::Nothing,
                Err(RecvTimeoutError::Disconnected) => return Next::End,
            }
        }
    }
}

/// Reads to the end, or until the receiver is dropped.
fn read(mut input: BufReader<impl Read>, chunks: &SyncSender<Chunk>) {
    loop {
        match read_chunk(&mut input) {
            Ok(lines) if lines.is_empty() => return,
            Ok(lines) => {
                if chunks.send(Ok(lines)).is_err() {
                    return;
                }
            }
            Err(why) => {
                // The thread ends here, whether or not the receiver still exists.
                let _ = chunks.send(Err(why));
                return;
            }
        }
    }
}

/// Waits for one line, and adds the lines after it that are in the buffer already. The chunk is empty at the
/// end of the input.
fn read_chunk(input: &mut BufReader<impl Read>) -> Chunk {
    let mut lines = Vec::new();
    let mut bytes = 0;
    while lines.is_empty() || (bytes < CHUNK_BYTES && input.buffer().contains(&b'\n')) {
        let mut line = Vec::new();
        let taken = input
            .by_ref()
            .take(LINE_BYTES_MAX + 1)
            .read_until(b'\n', &mut line)
            .map_err(|error| format!("cannot read standard input: {error}"))?;
        if taken == 0 {
            break;
        }
        if line.last() == Some(&b'\n') {
            line.pop();
        }
        if line.len() as u64 > LINE_BYTES_MAX {
            return Err(format!("a line is longer than {LINE_BYTES_MAX} bytes"));
        }
        bytes += line.len();
        lines.push(line);
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(input: &[u8]) -> Vec<Vec<u8>> {
        let (sender, chunks) = sync_channel(1000);
        read(BufReader::with_capacity(8, input), &sender);
        drop(sender);
        chunks.into_iter().flat_map(Result::unwrap).collect()
    }

    #[test]
    fn lines_are_split_at_newlines_only() {
        assert_eq!(lines(b""), Vec::<Vec<u8>>::new());
        assert_eq!(
            lines(b"a\n\nlonger than the buffer\r\nno end"),
            [b"a".as_slice(), b"", b"longer than the buffer\r", b"no end"]
        );
    }
}
