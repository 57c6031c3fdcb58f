//! Limits of clients that were changed.

use milepost_wire::messages::alter_client_quotas::{AlterClientQuotasRequest, EntryData};

use crate::audit::Resource;
use crate::audit::draft::{Draft, What};
use crate::audit::drafts::before::Before;
use crate::audit::subject::Subject;
use crate::quotas::read_entity;

pub(crate) fn altered(before: &Before<'_>, request: &AlterClientQuotasRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }
    request.entries.iter().map(|entry| draft(before, entry)).collect()
}

fn draft(before: &Before<'_>, entry: &EntryData<'_>) -> Draft {
    let parts = || entry.entity.iter().map(|part| (part.entity_type, part.entity_name));
    let names = parts().map(|(entity_type, name)| match name {
        Some(name) => format!("{entity_type}={name:?}"),
        None => format!("{entity_type}=default"),
    });
    let resource = Resource::new("clients", names.collect::<Vec<_>>().join(" "));
    let what = match read_entity(parts()) {
        Ok(entity) => {
            let subject = Subject::Clients(entity);
            let old = before.stored.settings_of(&subject);
            What::Compared(subject, old)
        }
        Err(_) => What::Nothing,
    };
    Draft { resource, what }
}
