//! Waits until a change is visible. Kafka's controller accepts it first, and the brokers learn of it a moment
//! later.

use milepost_wire::ErrorCode;

use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::error::ClientError;

/// Asks again and again until `is_visible` is true.
///
/// # Errors
/// Any error of `is_visible`, and a timeout.
pub fn read_back(
    cluster: &mut Cluster,
    mut is_visible: impl FnMut(&mut Cluster) -> Result<bool, ClientError>,
) -> Result<(), ClientError> {
    cluster.stop_reusing_metadata();
    let deadline = cluster.deadline();
    let mut backoff = Backoff::default();
    while !is_visible(cluster)? {
        let late = ClientError::refused("the change is not visible", ErrorCode::RequestTimedOut, None);
        backoff.wait(deadline, cluster.options(), late)?;
    }
    Ok(())
}
