//! Interprets the settings of Kerberos: the options of Java's `Krb5LoginModule`, and librdkafka's
//! `sasl.kerberos.*`.

use std::collections::BTreeMap;
use std::path::Path;

use milepost_properties::input;
use milepost_properties::jaas::{self, Module};

use super::Properties;
use crate::credentials::{KerberosSettings, Source};
use crate::environment::Environment;

/// The end of the class with which Java's clients log in to Kerberos.
pub(super) const KERBEROS_MODULE: &str = "Krb5LoginModule";
const KEYTAB: &str = "sasl.kerberos.keytab";
const KINIT_COMMAND: &str = "sasl.kerberos.kinit.cmd";
const PRINCIPAL: &str = "sasl.kerberos.principal";
/// The options of IBM's login module and a common typo, each with the option to use.
const UNREAD_OPTIONS: [(&str, &str); 3] =
    [("useCcache", "ticketCache"), ("useKeytab", "keyTab"), ("keytab", "keyTab")];
/// The default of librdkafka. Java has none.
const DEFAULT_SERVICE: &str = "kafka";

/// The settings, with the options of the login module.
struct Settings<'a> {
    all: &'a Properties,
    jaas: BTreeMap<String, String>,
}

/// Returns who logs in to which service.
pub(super) fn kerberos_settings(
    all: &Properties,
    environment: &Environment,
) -> Result<KerberosSettings, String> {
    let settings = Settings { all, jaas: jaas_options(all, environment)? };
    let service = settings.value("sasl.kerberos.service.name", "serviceName")?;

    // The library reads `KRB5_CONFIG` by itself, as the user's `kinit` has done.
    let mut krb5_conf = None;
    if environment.text("KRB5_CONFIG").is_none() {
        krb5_conf = java_property(environment, "java.security.krb5.conf");
    }

    Ok(KerberosSettings {
        service: service.unwrap_or_else(|| DEFAULT_SERVICE.to_owned()),
        sources: settings.sources()?,
        krb5_conf,
    })
}

/// Returns the options of the login module. Without `sasl.jaas.config`, Kafka's tools take them from a file
/// that `KAFKA_OPTS` names.
fn jaas_options(all: &Properties, environment: &Environment) -> Result<BTreeMap<String, String>, String> {
    if let Some(text) = all.get("sasl.jaas.config") {
        let module = jaas::module(text).map_err(|why| format!("sasl.jaas.config: {why}"))?;
        return kerberos_options(vec![module]).map_err(|why| format!("sasl.jaas.config {why}"));
    }
    // A file of librdkafka says everything itself.
    if all.contains_key(KEYTAB) || all.contains_key(PRINCIPAL) {
        return Ok(BTreeMap::new());
    }
    let Some(path) = java_property(environment, "java.security.auth.login.config") else {
        return Ok(BTreeMap::new());
    };

    let in_file = |why: String| format!("the JAAS file {path} in KAFKA_OPTS or JAVA_TOOL_OPTIONS: {why}");
    let text = input::read_text(Path::new(&path), input::FILE_BYTES_MAX);
    let text = text.map_err(|error| in_file(error.to_string()))?;
    let Some(modules) = jaas::sections(&text).map_err(in_file)?.remove("KafkaClient") else {
        return Err(in_file(format!("it has no section KafkaClient; add one, or set {PRINCIPAL}")));
    };
    kerberos_options(modules).map_err(|why| in_file(format!("KafkaClient {why}")))
}

/// Returns the options of the first module for Kerberos. A plain list of options has no class.
fn kerberos_options(modules: Vec<Module>) -> Result<BTreeMap<String, String>, String> {
    for module in modules {
        let is_plain_list = module.class.is_empty() && !module.options.contains_key("password");
        if is_plain_list || module.class.ends_with(KERBEROS_MODULE) {
            return Ok(module.options);
        }
    }
    Err(format!(
        "has no {KERBEROS_MODULE}, which Kerberos needs; name that module, or set another sasl.mechanism"
    ))
}

/// Returns the path that the environment gives to a property of the JVM. As in Java, the last option counts.
fn java_property(environment: &Environment, name: &str) -> Option<String> {
    let prefix = format!("-D{name}=");
    for variable in ["KAFKA_OPTS", "JAVA_TOOL_OPTIONS"] {
        let Some(options) = environment.text(variable) else { continue };
        if let Some(value) = options.split_whitespace().rev().find_map(|option| option.strip_prefix(&prefix))
        {
            // Java also takes a second equals sign.
            return Some(file_path(value.trim_start_matches('=')));
        }
    }
    None
}

/// Java also takes a URL for a file.
fn file_path(location: &str) -> String {
    location.strip_prefix("file://").or_else(|| location.strip_prefix("file:")).unwrap_or(location).to_owned()
}

impl Settings<'_> {
    /// Returns the sources of tickets. Like Java, milepost prefers the cache if it may use both.
    fn sources(&self) -> Result<Vec<Source>, String> {
        // Without such an option, the owner of the default cache would log in.
        for (unread, known) in UNREAD_OPTIONS {
            if self.jaas.contains_key(unread) {
                return Err(format!("milepost does not read the JAAS option {unread}; use {known}"));
            }
        }

        let principal = self.value(PRINCIPAL, "principal")?;
        let keytab = self.value(KEYTAB, "keyTab")?.map(|location| file_path(&location));
        let cache = self.option("ticketCache");
        // That command may log in as somebody else than the owner of the cache.
        let kinit_has_keytab = self.all.get(KINIT_COMMAND).is_some_and(|command| command.contains(" -k"));
        if principal.is_none() && kinit_has_keytab {
            return Err(format!("milepost does not run {KINIT_COMMAND}; set {PRINCIPAL} and {KEYTAB}"));
        }
        // librdkafka has no switches: it uses a keytab if there is one, and otherwise the cache.
        let uses_keytab = self.switch("useKeyTab")?.unwrap_or(keytab.is_some());
        let uses_cache = self.switch("useTicketCache")?.unwrap_or(cache.is_some() || !uses_keytab);

        let mut sources = Vec::new();
        if uses_cache {
            sources.push(Source::Cache { path: cache, principal: principal.clone() });
        }
        if uses_keytab && let Some(principal) = principal {
            sources.push(Source::Keytab { path: keytab, principal });
        }

        if !sources.is_empty() {
            Ok(sources)
        } else if uses_keytab {
            Err(format!("a keytab needs a principal; set {PRINCIPAL}, or principal in the JAAS options"))
        } else {
            Err("useTicketCache=false leaves no source of tickets; set it to true, or set useKeyTab=true"
                .to_owned())
        }
    }

    /// Returns a value that has a name among the settings and another among the JAAS options.
    fn value(&self, name: &str, option: &str) -> Result<Option<String>, String> {
        let in_settings = self.all.get(name).filter(|value| !value.is_empty()).cloned();
        match (in_settings, self.option(option)) {
            (Some(first), Some(second)) if first != second => Err(format!(
                "{name}={first} contradicts the JAAS option {option}={second}; remove one of them"
            )),
            (first, second) => Ok(first.or(second)),
        }
    }

    fn option(&self, option: &str) -> Option<String> {
        self.jaas.get(option).filter(|value| !value.is_empty()).cloned()
    }

    fn switch(&self, option: &str) -> Result<Option<bool>, String> {
        let Some(value) = self.option(option) else { return Ok(None) };
        let parsed = value.to_ascii_lowercase().parse();
        parsed.map(Some).map_err(|_| format!("the JAAS option {option}={value}: expected true or false"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)], variables: &[(&str, &str)]) -> Result<KerberosSettings, String> {
        let all = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        kerberos_settings(&all, &variables.iter().map(|(name, value)| (name.into(), value.into())).collect())
    }

    fn module(options: &str) -> String {
        format!("com.sun.security.auth.module.Krb5LoginModule required {options};")
    }

    fn cache(path: Option<&str>, principal: Option<&str>) -> Source {
        Source::Cache { path: path.map(str::to_owned), principal: principal.map(str::to_owned) }
    }

    fn keytab(path: Option<&str>) -> Source {
        Source::Keytab { path: path.map(str::to_owned), principal: "ops".to_owned() }
    }

    #[test]
    fn the_options_of_java_choose_the_sources_of_tickets() {
        for (options, sources) in [
            ("", vec![cache(None, None)]),
            ("useTicketCache=true renewTGT=true", vec![cache(None, None)]),
            ("useTicketCache=TRUE ticketCache=\"/c\" principal=ops", vec![cache(Some("/c"), Some("ops"))]),
            ("useKeyTab=true storeKey=true keyTab=\"/k\" principal=ops", vec![keytab(Some("/k"))]),
            ("useKeyTab=true principal=ops", vec![keytab(None)]),
            ("useKeyTab=true keyTab=\"file:///k\" principal=ops", vec![keytab(Some("/k"))]),
            ("useKeyTab=false keyTab=\"/k\" principal=ops", vec![cache(None, Some("ops"))]),
            ("useKeyTab=true useTicketCache=true", vec![cache(None, None)]),
            (
                "useKeyTab=true useTicketCache=true keyTab=\"/k\" principal=ops",
                vec![cache(None, Some("ops")), keytab(Some("/k"))],
            ),
        ] {
            let settings = read(&[("sasl.jaas.config", &module(options))], &[]).unwrap();
            assert_eq!(settings.sources, sources, "{options}");
        }
        assert_eq!(read(&[("sasl.jaas.config", "serviceName=bus")], &[]).unwrap().service, "bus");
    }

    #[test]
    fn the_settings_of_librdkafka_choose_them_too() {
        let defaults = read(&[], &[]).unwrap();
        assert_eq!((defaults.service.as_str(), defaults.sources), ("kafka", vec![cache(None, None)]));
        assert_eq!(read(&[(PRINCIPAL, "ops")], &[]).unwrap().sources, [cache(None, Some("ops"))]);
        assert_eq!(read(&[(PRINCIPAL, "ops"), (KEYTAB, "/k")], &[]).unwrap().sources, [keytab(Some("/k"))]);
    }

    #[test]
    fn unclear_settings_are_refused() {
        for (jaas, words) in [
            (
                module("principal=bob"),
                "sasl.kerberos.principal=ops contradicts the JAAS option principal=bob",
            ),
            (module("useKeyTab=yes"), "useKeyTab=yes: expected true or false"),
            (module("useCcache=c"), "does not read the JAAS option useCcache"),
            (module("useTicketCache=false"), "no source of tickets"),
            ("a.PlainLoginModule required;".to_owned(), "sasl.jaas.config has no Krb5LoginModule"),
        ] {
            let error = read(&[(PRINCIPAL, "ops"), ("sasl.jaas.config", &jaas)], &[]).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
        assert!(read(&[(KEYTAB, "/k")], &[]).unwrap_err().contains("a keytab needs a principal"));
        assert!(read(&[(KINIT_COMMAND, "kinit -kt /k ops")], &[]).unwrap_err().contains(PRINCIPAL));
        let password = [("sasl.jaas.config", "username=a password=b")];
        assert!(read(&password, &[]).unwrap_err().contains("has no Krb5LoginModule"));
    }

    #[test]
    fn kafka_opts_count_where_nothing_else_does() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = format!(
            "-Xmx1G -Djava.security.auth.login.config=file:{} -Djava.security.krb5.conf=/a.conf",
            file.path().display()
        );
        let variable = ("KAFKA_OPTS", options.as_str());
        let section = |name: &str| format!("{name} {{ {} }};", module("useKeyTab=true principal=ops"));

        let server = format!("KafkaServer {{ {} }};", module("principal=*"));
        std::fs::write(&file, server + &section("KafkaClient")).unwrap();
        let settings = read(&[], &[variable]).unwrap();
        assert_eq!((settings.sources, settings.krb5_conf.as_deref()), (vec![keytab(None)], Some("/a.conf")));
        let of_java = read(&[], &[("JAVA_TOOL_OPTIONS", options.as_str())]).unwrap();
        assert_eq!(of_java.sources, [keytab(None)]);
        let own = read(&[(PRINCIPAL, "bob")], &[variable, ("KRB5_CONFIG", "/b.conf")]).unwrap();
        assert_eq!((own.sources, own.krb5_conf), (vec![cache(None, Some("bob"))], None));

        std::fs::write(&file, section("KafkaServer")).unwrap();
        assert!(read(&[], &[variable]).unwrap_err().contains("has no section KafkaClient"));
        file.close().unwrap();
        assert!(read(&[], &[variable]).unwrap_err().contains("in KAFKA_OPTS"));
    }
}
