//! Whether clients should connect now, for load balancers and for tools that restart servers one after the other.

use milepost_coordinator::Coordinators;

use super::{Node, Phase};

impl Node {
    /// Checks whether the node owns its journal and has loaded its coordinators, or can pass connections on to the owner. A coordinator whose log is damaged does not count, because the
    /// others serve.
    ///
    /// # Errors
    /// Why clients should not connect, for people.
    pub fn check_ready(&self) -> Result<(), String> {
        match &self.phase {
            Phase::Running if !self.membership.is_leaving => {}
            Phase::Running | Phase::Stopping | Phase::Stopped => {
                return Err("the server is stopping".to_owned());
            }
            Phase::Failed(reason) => return Err(format!("storage failed: {reason}")),
        }
        let Some(owned) = &self.ownership else {
            return Err(match self.opening {
                None if self.membership.succession.other_owner.is_some() => return Ok(()),
                Some(_) => "the metadata is being loaded".to_owned(),
                None => "no server that answers owns the journal".to_owned(),
            });
        };
        if !self.is_open() && !self.membership.is_paused {
            return Err("the first metadata is not durable yet".to_owned());
        }
        let of_transactions = owned.transactions.as_ref().map(Coordinators::partition_states);
        let loading = owned.coordinators.partition_states().loading
            + of_transactions.map_or(0, |states| states.loading);
        if loading > 0 {
            return Err(format!("{loading} coordinators are being loaded"));
        }
        Ok(())
    }
}
