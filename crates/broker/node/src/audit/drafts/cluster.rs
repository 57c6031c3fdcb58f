//! The changes of a cluster that a client asked for.

use milepost_wire::messages::alter_cluster::{AlterClusterRequest, FORGET, HAND_OVER, UPGRADE};

use crate::audit::draft::{Draft, What};
use crate::audit::drafts::before::Before;
use crate::audit::{Change, Resource, Value};

pub(crate) fn altered(before: &Before<'_>, request: &AlterClusterRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }

    let level = |level: i16| Some(Value::Number(level.into()));
    let (name, old, new) = match request.action {
        HAND_OVER => ("successor", None, Some(Value::Text(request.server.to_owned()))),
        UPGRADE => ("format-level", level(before.stored.image.format_level()), level(request.format_level)),
        FORGET if before.cluster.has_forgotten(request.server) => ("server", None, None),
        FORGET => ("server", Some(Value::Text(request.server.to_owned())), None),
        _ => return Vec::new(),
    };
    let what = if old == new {
        What::Nothing
    } else {
        What::Asked(vec![Change { name: name.to_owned(), old, new }])
    };
    vec![Draft { resource: Resource::cluster(), what }]
}
