//! Reads the records in ranges of offsets.

use milepost_client::ranges::{self, Cursor, Flow, Visible, Visit};
use milepost_client::{ClientError, Cluster, TopicPartition, offsets};
use milepost_kafka_admin::peek::Window;

use crate::Error;

/// Passes the records in these windows to `on_record`, until that ends them. It fails if a window cannot be
/// read.
pub(super) fn read_windows(
    cluster: &mut Cluster,
    windows: impl IntoIterator<Item = (TopicPartition, Window)>,
    visible: Visible,
    on_record: impl FnMut(Visit<'_>) -> Flow + Send,
) -> Result<(), Error> {
    let unread = read_what_is_readable(cluster, windows, visible, on_record)?;
    match unread.into_iter().find_map(|cursor| cursor.error) {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

/// Like [`read_windows`], but returns the rest of each window that cannot be read, with its error.
pub(super) fn read_what_is_readable(
    cluster: &mut Cluster,
    windows: impl IntoIterator<Item = (TopicPartition, Window)>,
    visible: Visible,
    mut on_record: impl FnMut(Visit<'_>) -> Flow + Send,
) -> Result<Vec<Cursor>, Error> {
    let mut cursors: Vec<Cursor> = windows
        .into_iter()
        .map(|(partition, window)| Cursor::new(partition, window.from..window.to))
        .collect();
    while cursors.iter().any(Cursor::is_open) {
        if ranges::read_round(cluster, &mut cursors, visible, &mut on_record)?.is_break() {
            break;
        }
        pass_deleted_records(cluster, &mut cursors)?;
    }
    cursors.retain(|cursor| cursor.error.is_some());
    Ok(cursors)
}

/// Moves the cursors that retention has overtaken to the starts of their logs.
fn pass_deleted_records(cluster: &mut Cluster, cursors: &mut [Cursor]) -> Result<(), ClientError> {
    let is_outside_log =
        |cursor: &&mut Cursor| cursor.error.as_ref().is_some_and(ClientError::is_outside_log);
    let outside: Vec<&mut Cursor> = cursors.iter_mut().filter(is_outside_log).collect();
    let logs = offsets::bounds(cluster, outside.iter().map(|cursor| cursor.partition.clone()))?;
    for cursor in outside {
        if let Some(Ok(log)) = logs.get(&cursor.partition)
            && cursor.unread.start < log.start.offset
        {
            cursor.unread.start = log.start.offset;
            cursor.error = None;
        }
    }
    Ok(())
}
