//! The changes of a cluster that a client asked for.

use milepost_wire::messages::alter_cluster::{AlterClusterRequest, FORGET, HAND_OVER, UPGRADE};

use super::draft::{Draft, What};
use crate::audit::{Change, Resource, Value};
use crate::node::Node;

pub(super) fn altered(node: &Node, request: &AlterClusterRequest<'_>) -> Vec<Draft> {
    let level = |level: i16| Some(Value::Number(level.into()));
    let (name, old, new) = match request.action {
        _ if request.validate_only => return Vec::new(),
        HAND_OVER => ("successor", None, Some(Value::Text(request.server.to_owned()))),
        UPGRADE => ("format-level", level(node.format_level()), level(request.format_level)),
        FORGET if node.has_forgotten(request.server) => ("server", None, None),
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
