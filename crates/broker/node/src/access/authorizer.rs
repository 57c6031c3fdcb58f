//! The decision whether a client may do something.

use std::sync::Arc;

use milepost_access::{Acls, Client, Operation, Operations, Resource};
use milepost_groups::VisibleTopics;

use super::Session;
use milepost_config::BrokerSettings;

/// Decides what clients may do.
pub(crate) enum Authorizer {
    /// Allows everything, as Kafka does without `authorizer.class.name`.
    Open,
    /// Decides by the ACLs.
    Acls(Arc<milepost_access::Authorizer>),
    #[cfg(test)]
    Function { rules_version: u64, decide: fn(&Session, Operation, Resource<'_>) -> bool },
}

impl Authorizer {
    pub(crate) fn new(settings: &BrokerSettings) -> Self {
        settings.authorizer.clone().map_or(Self::Open, |authorizer| Self::Acls(Arc::new(authorizer)))
    }

    pub(super) fn allows(
        &self,
        acls: &Acls,
        session: &Session,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        match self {
            Self::Open => true,
            Self::Acls(authorizer) => authorizer.allows(acls, client(session), operation, resource),
            #[cfg(test)]
            Self::Function { decide, .. } => decide(session, operation, resource),
        }
    }

    /// The topics that a regular expression of the client may match.
    pub(super) fn visible_topics(&self, acls: &Arc<Acls>, session: &Session) -> VisibleTopics {
        match self {
            Self::Open => VisibleTopics::All,
            Self::Acls(authorizer) => {
                let authorizer = Arc::clone(authorizer);
                let acls = Arc::clone(acls);
                let session = session.clone();
                VisibleTopics::Permitted {
                    // 0 stands for a server without rules.
                    rules_version: acls.version() + 1,
                    is_visible: Arc::new(move |name| {
                        authorizer.allows(&acls, client(&session), Operation::Describe, Resource::Topic(name))
                    }),
                }
            }
            #[cfg(test)]
            &Self::Function { rules_version, decide } => {
                let session = session.clone();
                let is_visible =
                    move |name: &str| decide(&session, Operation::Describe, Resource::Topic(name));
                VisibleTopics::Permitted { rules_version, is_visible: Arc::new(is_visible) }
            }
        }
    }

    /// The operations of this kind of resource that are allowed.
    pub(super) fn operations(&self, acls: &Acls, session: &Session, resource: Resource<'_>) -> Operations {
        let known = resource.operations();
        match self {
            Self::Open => known,
            Self::Acls(authorizer) => authorizer.operations(acls, client(session), resource).among(known),
            #[cfg(test)]
            Self::Function { decide, .. } => {
                let all = Operation::ALL.into_iter().filter(|operation| known.contains(*operation));
                all.filter(|operation| decide(session, *operation, resource)).collect()
            }
        }
    }
}

fn client(session: &Session) -> Client<'_> {
    Client { principal: &session.principal, host: session.host.trim_start_matches('/') }
}
