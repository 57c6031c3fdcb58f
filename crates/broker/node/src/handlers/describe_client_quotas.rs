//! DescribeClientQuotas (48), versions 0–1: the limits of clients that match a filter.

use std::sync::Arc;

use milepost_metadata::{ClientEntity, ClientQuotas, EntityName};
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData,
    ValueData,
};

use super::{Context, Handled};
use crate::errors::Refusal;
use crate::node::Node;
use crate::quotas::EntityType;

/// Which names one part of a description may have.
#[derive(Clone, Copy, Debug)]
enum NameFilter<'a> {
    Exactly(&'a str),
    Default,
    Any,
}

impl NameFilter<'_> {
    fn matches(self, name: &EntityName) -> bool {
        match (self, name) {
            (Self::Exactly(wanted), EntityName::Named(name)) => wanted == name,
            (Self::Default, EntityName::Default) | (Self::Any, _) => true,
            _ => false,
        }
    }
}

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &DescribeClientQuotasRequest<'_>,
) -> Handled {
    let found = find(node, context, request);
    let response = match &found {
        Ok(found) => DescribeClientQuotasResponse {
            entries: Some(found.iter().map(|quotas| to_wire(quotas)).collect()),
            ..DescribeClientQuotasResponse::default()
        },
        Err(refusal) => DescribeClientQuotasResponse {
            error_code: refusal.code,
            error_message: refusal.message.as_deref(),
            ..DescribeClientQuotasResponse::default()
        },
    };
    node.respond(context.key, &response);
    Ok(())
}

fn find(
    node: &Node,
    context: Context<'_>,
    request: &DescribeClientQuotasRequest<'_>,
) -> Result<Vec<Arc<ClientQuotas>>, Refusal> {
    let permit = node.access(context.key).cluster()?;
    let filters = filters(&request.components)?;
    let matches = |entity: &ClientEntity| {
        EntityType::ALL.into_iter().all(|entity_type| {
            let name = entity_type.name_in(entity);
            match filters.iter().find(|(wanted, _)| *wanted == entity_type) {
                Some((_, filter)) => name.is_some_and(|name| filter.matches(name)),
                None => name.is_none() || !request.strict,
            }
        })
    };
    Ok(node.metadata().client_quotas(&permit).filter(|quotas| matches(&quotas.entity)).cloned().collect())
}

fn filters<'a>(components: &[ComponentData<'a>]) -> Result<Vec<(EntityType, NameFilter<'a>)>, Refusal> {
    let invalid = |why: String| Refusal::with_message(ErrorCode::InvalidRequest, why);
    let mut filters: Vec<(EntityType, NameFilter<'a>)> = Vec::new();
    for component in components {
        let type_name = component.entity_type;
        if type_name.is_empty() {
            return Err(invalid("Unexpected empty filter component entity type".to_owned()));
        }
        let entity_type = EntityType::named(type_name).ok_or_else(|| {
            Refusal::with_message(
                ErrorCode::UnsupportedVersion,
                format!("Custom entity type '{type_name}' not supported"),
            )
        })?;
        let filter = match (component.match_type, component.match_name) {
            (0, Some(name)) => NameFilter::Exactly(name),
            (1, None) => NameFilter::Default,
            (2, None) => NameFilter::Any,
            (match_type, _) => return Err(invalid(format!("Unexpected match type {match_type} or match"))),
        };
        if filters.iter().any(|(known, _)| *known == entity_type) {
            return Err(invalid(format!(
                "Entity type {type_name} appears more than once in filter components"
            )));
        }
        filters.push((entity_type, filter));
    }
    let has = |entity_type| filters.iter().any(|(known, _)| *known == entity_type);
    if has(EntityType::Ip) && filters.len() > 1 {
        return Err(invalid(
            "Invalid entity filter: ip cannot be combined with user or client-id".to_owned(),
        ));
    }
    Ok(filters)
}

fn to_wire(quotas: &ClientQuotas) -> EntryData<'_> {
    let part = |entity_type: EntityType| {
        entity_type.name_in(&quotas.entity).map(|name| EntityData {
            entity_type: entity_type.name(),
            entity_name: match name {
                EntityName::Default => None,
                EntityName::Named(name) => Some(name),
            },
        })
    };
    let values = quotas
        .limits
        .iter()
        .map(|(key, value)| ValueData { key, value: value.parse().expect("only numbers are written") });
    EntryData { entity: EntityType::ALL.into_iter().filter_map(part).collect(), values: values.collect() }
}
