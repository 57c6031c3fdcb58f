//! The three providers that come with Kafka, and their settings. The name of a class is only compared;
//! nothing is loaded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::{input, properties};

/// The setting with the names of the providers.
pub const PROVIDERS: &str = "config.providers";
/// The most bytes of a file with secrets, and of a value. A chain of certificates has some kilobytes.
pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;

const CLASS: &str = "class";
const ALLOWED_VARIABLES: &str = "param.allowlist.pattern";
const ALLOWED_PATHS: &str = "param.allowed.paths";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Whether this is a setting of one provider, such as `config.providers.env.class`.
#[must_use]
pub fn is_provider_setting(name: &str) -> bool {
    let Some(rest) = name.strip_prefix(PROVIDERS).and_then(|rest| rest.strip_prefix('.')) else {
        return false;
    };
    let is_end = |end: &str| rest.strip_suffix(end).is_some_and(|provider| provider.ends_with('.'));
    [CLASS, ALLOWED_VARIABLES, ALLOWED_PATHS].into_iter().any(is_end)
}

/// Where a provider finds its values.
#[derive(Clone, Copy)]
enum Class {
    /// In the environment.
    Variables,
    /// In properties files.
    File,
    /// In one file each.
    Directory,
}

impl Class {
    /// Each with its usual name, and its class in Kafka.
    const ALL: [(Self, &str, &str); 3] = [
        (Self::Variables, "env", "EnvVarConfigProvider"),
        (Self::File, "file", "FileConfigProvider"),
        (Self::Directory, "directory", "DirectoryConfigProvider"),
    ];
}

/// A provider that the settings declare.
pub(crate) struct Provider<'a> {
    name: &'a str,
    settings: &'a BTreeMap<String, String>,
    class: Class,
}

impl<'a> Provider<'a> {
    /// Errors name only the provider: the text around it may be a password that just looks like a
    /// placeholder.
    pub(crate) fn declared(name: &'a str, settings: &'a BTreeMap<String, String>) -> Result<Self, String> {
        let names = settings.get(PROVIDERS).map_or("", String::as_str);
        if names.split(',').all(|declared| declared.trim() != name) {
            return Err(format!(
                "it has a placeholder of the provider {name:?}, which is not declared; add that name to {PROVIDERS}"
            ));
        }
        let setting = format!("{PROVIDERS}.{name}.{CLASS}");
        let given = settings.get(&setting).map(|class| class.trim());
        let found = Class::ALL.into_iter().find(|(_, usual_name, class)| {
            given.map_or(name == *usual_name, |given| given.strip_prefix(PACKAGE) == Some(class))
        });
        let (class, ..) = found.ok_or_else(|| {
            let what =
                given.map_or("no class".to_owned(), |class| format!("the unsupported class {class:?}"));
            let classes = Class::ALL.map(|(.., class)| format!("{PACKAGE}{class}")).join(", ");
            format!("the provider {name:?} has {what}; set {setting} to one of {classes}")
        })?;
        Ok(Self { name, settings, class })
    }

    /// The value of a key.
    pub(crate) fn get(&self, path: &str, key: &str) -> Result<String, String> {
        match (self.class, path) {
            (Class::Variables, "") => self.variable(key),
            (Class::Variables, _) => Err(format!("variables have no path; write ${{{}:NAME}}", self.name)),
            (_, "") => Err(format!("the path is missing; write ${{{}:PATH:KEY}}", self.name)),
            (Class::File, _) => {
                let text = read(&self.allowed(path)?)?;
                let mut all = properties::parse(&text, |_| None).map_err(|why| format!("{path}: {why}"))?;
                all.remove(key).ok_or_else(|| format!("{path} has no key {key:?}; add it"))
            }
            (Class::Directory, _) if key.contains('/') => {
                Err(format!("{key:?} is not the name of a file; put its folder into the path"))
            }
            (Class::Directory, _) => {
                // Editors add a line break, which nobody means as a part of a password.
                let text = read(&self.allowed(path)?.join(key))?;
                Ok(text.trim_end_matches(['\r', '\n']).to_owned())
            }
        }
    }

    /// The full name and the value of a parameter, if it is set.
    fn parameter(&self, name: &str) -> Option<(String, &str)> {
        let setting = format!("{PROVIDERS}.{}.{name}", self.name);
        let value = self.settings.get(&setting)?;
        Some((setting, value.trim()))
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        if let Some((setting, pattern)) = self.parameter(ALLOWED_VARIABLES) {
            // The pattern alone comes first, because one such as `a)|(b` is valid only within the group.
            let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
            let whole = whole.map_err(|error| format!("invalid pattern in {setting}: {error}"))?;
            if !whole.is_match(name) {
                return Err(format!("the variable {name} is not allowed; extend {setting}"));
            }
        }
        let value =
            std::env::var_os(name).ok_or_else(|| format!("the variable {name} is not set; set it"))?;
        value.into_string().map_err(|_| format!("the variable {name} is not UTF-8; set it to text"))
    }

    /// The path without links, if the provider may read it.
    fn allowed(&self, path: &str) -> Result<PathBuf, String> {
        let real =
            |path: &str| std::fs::canonicalize(path).map_err(|error| format!("cannot read {path}: {error}"));
        let wanted = real(path)?;
        let Some((setting, list)) = self.parameter(ALLOWED_PATHS).filter(|(_, list)| !list.is_empty()) else {
            return Ok(wanted);
        };
        for allowed in list.split(',').map(str::trim).filter(|allowed| !allowed.is_empty()) {
            if !Path::new(allowed).is_absolute() {
                return Err(format!("{allowed} in {setting} is relative; use an absolute path"));
            }
            if wanted.starts_with(real(allowed).map_err(|why| format!("{setting}: {why}"))?) {
                return Ok(wanted);
            }
        }
        Err(format!("the path {path} is not allowed; add it to {setting}"))
    }
}

fn read(path: &Path) -> Result<String, String> {
    let failed = |why: &dyn std::fmt::Display| format!("cannot read {}: {why}", path.display());
    // Opening a pipe could wait for ever.
    if !std::fs::metadata(path).map_err(|error| failed(&error))?.is_file() {
        return Err(failed(&"it is not a regular file"));
    }
    input::read_text(path, TEXT_BYTES_MAX as u64).map_err(|error| failed(&error))
}
