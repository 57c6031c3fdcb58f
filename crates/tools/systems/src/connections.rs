//! The connections that the adapters of one command share. A move has an adapter for each reader, and a
//! connection for each could lock the applications out of their server.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// What adapters share, by a key that has all its settings. Each thing ends with its last adapter, so the
/// adapters bound their number.
#[derive(Clone, Default)]
pub struct Connections(Arc<Mutex<BTreeMap<String, Weak<dyn Any + Send + Sync>>>>);

impl Connections {
    /// Returns the thing with this key, and makes it if no adapter has it. `make` must not connect.
    pub(crate) fn share<T: Send + Sync + 'static>(&self, key: String, make: impl FnOnce() -> T) -> Arc<T> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(shared) = all.get(&key).and_then(Weak::upgrade)
            && let Ok(shared) = shared.downcast()
        {
            return shared;
        }

        all.retain(|_, shared| shared.strong_count() > 0);
        let shared = Arc::new(make());
        let untyped: Arc<dyn Any + Send + Sync> = shared.clone();
        all.insert(key, Arc::downgrade(&untyped));
        shared
    }
}
