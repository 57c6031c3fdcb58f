//! The connections that the adapters of one command share. A move has an adapter for each reader, and a
//! connection for each could lock the applications out of their server.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The connections by a key that has all their settings. A connection ends with its last adapter, so the
/// adapters bound their number.
#[derive(Clone, Default)]
pub struct Connections(Arc<Mutex<BTreeMap<String, Weak<dyn Any + Send + Sync>>>>);

impl Connections {
    /// Returns the place for the connection with this key. It is empty until an adapter connects.
    #[cfg_attr(
        not(any(feature = "nats", feature = "postgres")),
        allow(dead_code, reason = "no other system shares")
    )]
    pub(crate) fn share<T: Send + 'static>(&self, key: String) -> Arc<Mutex<Option<T>>> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(place) = places.get(&key).and_then(Weak::upgrade)
            && let Ok(place) = place.downcast()
        {
            return place;
        }

        places.retain(|_, place| place.strong_count() > 0);
        let place = Arc::new(Mutex::new(None));
        let untyped: Arc<dyn Any + Send + Sync> = place.clone();
        places.insert(key, Arc::downgrade(&untyped));
        place
    }
}
