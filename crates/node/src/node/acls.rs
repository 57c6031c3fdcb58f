//! The methods with which handlers read and change ACLs.

use std::sync::Arc;

use milepost_access::{Acl, Acls};
use milepost_metadata::MetadataRecord;
use milepost_model::{Now, Offset};
use milepost_wire::ErrorCode;

use super::Node;
use crate::access::{Authorizer, ClusterPermit};
use crate::errors::Refusal;

impl Node {
    /// The ACLs that are in force.
    ///
    /// # Errors
    /// SECURITY_DISABLED if the server has no authorizer.
    pub(crate) fn acls(&self, _: &ClusterPermit<'_>) -> Result<&Acls, Refusal> {
        self.check_authorizer()?;
        Ok(self.image().acls())
    }

    /// The ACLs once all changes that are in progress are durable. The next change is decided on them.
    ///
    /// # Errors
    /// SECURITY_DISABLED if the server has no authorizer, NOT_CONTROLLER without an ownership.
    pub(crate) fn proposed_acls(&self, _: &ClusterPermit<'_>) -> Result<&Acls, Refusal> {
        self.check_authorizer()?;
        Ok(self.ownership.as_ref().ok_or(ErrorCode::NotController)?.metadata.proposed_acls())
    }

    fn check_authorizer(&self) -> Result<(), Refusal> {
        if matches!(self.authorizer, Authorizer::Open) {
            let why = "the server has no authorizer; set authorizer.class.name to use ACLs";
            return Err(Refusal::with_message(ErrorCode::SecurityDisabled, why));
        }
        Ok(())
    }

    /// Writes new ACLs, all or none. Returns the position of the record that the response must wait for, if it is not durable.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn create_acls(
        &mut self,
        _: &ClusterPermit<'_>,
        acls: Vec<Arc<Acl>>,
        now: Now,
    ) -> Result<Option<Offset>, Refusal> {
        self.change_acls(acls.into_iter().map(MetadataRecord::Acl).collect(), now)
    }

    /// Writes that ACLs are deleted, all or none. Returns the same as [`Node::create_acls`].
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn delete_acls(
        &mut self,
        _: &ClusterPermit<'_>,
        acls: Vec<Arc<Acl>>,
        now: Now,
    ) -> Result<Option<Offset>, Refusal> {
        self.change_acls(acls.into_iter().map(MetadataRecord::AclDeletion).collect(), now)
    }

    /// The response also depends on changes that others have in progress: what exists already may not be durable yet.
    fn change_acls(&mut self, records: Vec<MetadataRecord>, now: Now) -> Result<Option<Offset>, Refusal> {
        if !records.is_empty() {
            self.propose_all(records, now)?;
        }
        Ok(self.ownership.as_ref().and_then(|owned| owned.metadata.last_pending(&owned.logs)))
    }
}
