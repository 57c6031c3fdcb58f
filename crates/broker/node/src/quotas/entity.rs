//! The clients that a limit is for, as the APIs name them.

use std::net::IpAddr;

use milepost_metadata::{ClientEntity, EntityName};

/// One part of the description of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntityType {
    User,
    ClientId,
    Ip,
}

impl EntityType {
    pub(crate) const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// Kafka's name.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    /// The type with this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|entity_type| entity_type.name() == name)
    }

    /// This part of a description.
    pub(crate) fn name_in(self, entity: &ClientEntity) -> Option<&EntityName> {
        match self {
            Self::User => entity.user.as_ref(),
            Self::ClientId => entity.client_id.as_ref(),
            Self::Ip => entity.ip.as_ref(),
        }
    }

    fn name_in_mut(self, entity: &mut ClientEntity) -> &mut Option<EntityName> {
        match self {
            Self::User => &mut entity.user,
            Self::ClientId => &mut entity.client_id,
            Self::Ip => &mut entity.ip,
        }
    }
}

/// Reads a description. `None` in place of a name means the default.
///
/// # Errors
/// What is wrong with it, for people.
pub(crate) fn read_entity<'a>(
    parts: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<ClientEntity, String> {
    let mut entity = ClientEntity::default();
    for (type_name, name) in parts {
        let entity_type = EntityType::named(type_name)
            .ok_or_else(|| format!("Unhandled client quota entity type: {type_name}"))?;
        let name = match name {
            None => EntityName::Default,
            Some("") => return Err(format!("Empty {type_name} not supported")),
            Some(name) if entity_type == EntityType::Ip && name.parse::<IpAddr>().is_err() => {
                return Err(format!("{name} is not a valid IP address"));
            }
            Some(name) => EntityName::Named(name.to_owned()),
        };
        if entity_type.name_in_mut(&mut entity).replace(name).is_some() {
            return Err(format!("Duplicate client quota entity type: {type_name}"));
        }
    }
    match entity {
        ClientEntity { user: None, client_id: None, ip: None } => {
            Err("Invalid empty client quota entity".to_owned())
        }
        ClientEntity { user: None, client_id: None, .. } | ClientEntity { ip: None, .. } => Ok(entity),
        _ => Err("Invalid quota entity combination: ip must be alone".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_descriptions_that_kafka_knows_are_read() {
        let read = |parts: &[(&'static str, Option<&'static str>)]| read_entity(parts.iter().copied());
        let entity = read(&[("client-id", None), ("user", Some("alice"))]).unwrap();
        assert_eq!(EntityType::User.name_in(&entity), Some(&EntityName::Named("alice".to_owned())));
        assert_eq!(EntityType::ClientId.name_in(&entity), Some(&EntityName::Default));
        assert_eq!(EntityType::Ip.name_in(&entity), None);
        assert!(read(&[("ip", Some("10.0.0.1"))]).is_ok() && read(&[("ip", None)]).is_ok());
        for wrong in [
            &[][..],
            &[("user", Some(""))],
            &[("group", Some("g"))],
            &[("user", None), ("user", Some("alice"))],
            &[("ip", None), ("user", None)],
            &[("ip", Some("10.0.0"))],
        ] {
            assert!(read(wrong).is_err(), "{wrong:?}");
        }
    }
}
