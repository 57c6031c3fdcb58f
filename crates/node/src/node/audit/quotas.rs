//! Limits of clients that were changed.

use milepost_wire::messages::alter_client_quotas::{AlterClientQuotasRequest, EntryData};

use super::draft::{Draft, What};
use super::subject::Subject;
use crate::audit::Resource;
use crate::node::Node;
use crate::quotas::read_entity;

pub(super) fn altered(node: &Node, request: &AlterClientQuotasRequest<'_>) -> Vec<Draft> {
    let entries = request.entries.iter().filter(|_| !request.validate_only);
    entries.map(|entry| draft(node, entry)).collect()
}

fn draft(node: &Node, entry: &EntryData<'_>) -> Draft {
    let parts = || entry.entity.iter().map(|part| (part.entity_type, part.entity_name));
    let names = parts().map(|(entity_type, name)| match name {
        Some(name) => format!("{entity_type}={name:?}"),
        None => format!("{entity_type}=default"),
    });
    let resource = Resource::new("clients", names.collect::<Vec<_>>().join(" "));
    let what = match read_entity(parts()) {
        Ok(entity) => {
            let subject = Subject::Clients(entity);
            let before = node.settings_of(&subject);
            What::Compared(subject, before)
        }
        Err(_) => What::Nothing,
    };
    Draft { resource, what }
}
