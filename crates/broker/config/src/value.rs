//! Values as text, with a kind and a source, as in Kafka's configuration APIs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use milepost_properties::{Providers, has_placeholder};

use super::kind::Kind;
use super::setting::Setting;

/// Where a value comes from. Later variants override earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The built-in default.
    Default,
    /// The configuration file.
    File,
    /// An environment variable.
    Environment,
    /// The command line.
    Flag,
    /// A change for all brokers, made while they ran.
    AllBrokers,
    /// A change for this broker, made while it ran.
    ThisBroker,
}

/// What a server of a cluster keeps in memory for its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreMemory {
    /// The last objects that it has written.
    Objects,
    /// Also the buffers of its connections.
    ObjectsAndConnections,
}

/// The values of a setting by their scope: `external.plain` for one mechanism of the listener EXTERNAL, and
/// an empty text for the value that counts wherever no other one does.
type Scopes = BTreeMap<String, (String, Source)>;

/// Values by the names of their settings, and where each comes from, the strongest source first.
pub(super) type Changes = BTreeMap<&'static str, Vec<(String, Source)>>;

/// The values that were set, by name. All other settings have their defaults.
#[derive(Clone, Default)]
pub struct Values {
    set: BTreeMap<&'static str, Scopes>,
    /// The changes since the server was started.
    changed: Changes,
    /// The memory that the process may use, if it is known.
    pub(super) machine_bytes: Option<usize>,
    /// What the shared store needs; `None` for a single server.
    pub(super) store: Option<StoreMemory>,
    /// The folders in `log.dirs`, or else in `log.dir`.
    pub(super) data_folders: Vec<PathBuf>,
    /// The providers of placeholders.
    pub(super) providers: Providers,
    /// The settings that had a placeholder in their value for all listeners.
    provided: BTreeSet<&'static str>,
}

impl fmt::Debug for Values {
    /// Only names, because some values are passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.set.keys().chain(self.changed.keys())).finish()
    }
}

impl Values {
    /// Sets a value, unless a source that overrides this one has set it.
    pub(super) fn set(&mut self, setting: &'static Setting, scope: &str, value: String, source: Source) {
        let scopes = self.set.entry(setting.name).or_default();
        match scopes.get(&plain_scope(scope)) {
            Some((_, stronger)) if *stronger > source => {}
            _ => {
                scopes.insert(plain_scope(scope), (value, source));
            }
        }
    }

    /// Replaces the value that the server was started with, or removes it.
    pub(super) fn replace(&mut self, setting: &'static Setting, value: Option<&str>) {
        self.set.remove(setting.name);
        if let Some(value) = value {
            self.set(setting, "", value.to_owned(), Source::File);
        }
    }

    /// Sets a value that follows from another setting, unless the value was set itself by the same source or
    /// one that overrides it.
    pub(super) fn set_indirectly(&mut self, setting: &'static Setting, value: String, source: Source) {
        if self.get(setting).1 < source {
            self.set(setting, "", value, source);
        }
    }

    /// The current value and its source.
    #[must_use]
    pub fn get(&self, setting: &Setting) -> (&str, Source) {
        let changed = self.changed.get(setting.name).and_then(|changes| changes.first());
        let changed = changed.map(|(value, source)| (value.as_str(), *source));
        changed.or_else(|| self.in_scope(setting, "")).unwrap_or((setting.default, Source::Default))
    }

    /// The folders in `log.dirs`, or else in `log.dir`; empty if neither is set.
    #[must_use]
    pub fn data_folders(&self) -> &[PathBuf] {
        &self.data_folders
    }

    /// Whether anything was changed since the server was started.
    pub fn is_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The current value and those that it overrides, down to the default.
    pub fn levels<'a>(&'a self, setting: &'a Setting) -> impl Iterator<Item = (&'a str, Source)> {
        let changes = self.changed.get(setting.name).into_iter().flatten();
        let changes = changes.map(|(value, source)| (value.as_str(), *source));
        changes.chain(self.in_scope(setting, "")).chain([(setting.default, Source::Default)])
    }

    /// These values with other changes instead of the earlier ones.
    pub(super) fn changed_to(&self, changed: Changes) -> Self {
        Self { changed, ..self.clone() }
    }

    /// Replaces each value that has a placeholder by the result of `resolve`, which also gets the name and
    /// the scope. Without a result, the value is removed.
    pub(super) fn resolve(&mut self, mut resolve: impl FnMut(&'static str, &str, &str) -> Option<String>) {
        for (name, scopes) in &mut self.set {
            scopes.retain(|scope, (value, _)| {
                if !has_placeholder(value) {
                    return true;
                }
                self.provided.extend(scope.is_empty().then_some(*name));
                resolve(name, scope, value).map(|resolved| *value = resolved).is_some()
            });
        }
    }

    /// Removes the value that the server was started with, unless a source that overrides this one has set
    /// it.
    pub(super) fn unset(&mut self, setting: &Setting, scope: &str, source: Source) {
        if let Some(scopes) = self.set.get_mut(setting.name) {
            scopes.retain(|other, (_, set_by)| *other != plain_scope(scope) || *set_by > source);
        }
    }

    /// Whether no client may see the value: a password, or free text from a provider, which may contain one.
    #[must_use]
    pub fn is_sensitive(&self, setting: &Setting) -> bool {
        setting.kind == Kind::Password || (setting.kind == Kind::Text && self.provided.contains(setting.name))
    }

    /// A message with placeholders in the place of their values.
    #[must_use]
    pub fn hide_secrets(&self, message: &str) -> String {
        self.providers.hide(message)
    }

    /// The value that was set for a listener alone.
    pub(super) fn listener_override(&self, setting: &Setting, listener: &str) -> Option<&str> {
        self.in_scope(setting, &plain_scope(listener)).map(|(value, _)| value)
    }

    /// The value that counts for a listener, or for one of its mechanisms.
    pub(super) fn for_listener(&self, setting: &Setting, listener: &str, mechanism: Option<&str>) -> &str {
        let own = mechanism
            .and_then(|mechanism| self.listener_override(setting, &format!("{listener}.{mechanism}")));
        let value = own.or_else(|| self.listener_override(setting, listener));
        value.unwrap_or_else(|| self.get(setting).0)
    }

    /// Each setting with each scope for which it was set.
    pub(super) fn scopes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.set.iter().flat_map(|(name, scopes)| scopes.keys().map(|scope| (*name, scope.as_str())))
    }

    fn in_scope(&self, setting: &Setting, scope: &str) -> Option<(&str, Source)> {
        let (value, source) = self.set.get(setting.name)?.get(scope)?;
        Some((value, *source))
    }
}

/// The form in which a scope is looked up. Names of environment variables have only underscores, so all signs
/// are the same.
pub(super) fn plain_scope(scope: &str) -> String {
    scope.to_lowercase().replace(['_', '-'], ".")
}
