//! Logins with Kerberos. The system's GSSAPI library does the protocol, and `kinit` turns a keytab into a
//! ticket.
//!
//! The library takes its ticket cache from the variable `KRB5CCNAME`. A process cannot safely change its own
//! variables, and one page may show clusters with different principals. So each login runs the program once
//! more, as a *helper* with the right variables, and relays the messages between helper and broker. The
//! helper can also be killed when the library waits too long for a KDC.
//!
//! The tickets from a keytab stay in memory, where all connections of the process share them. They are in a
//! file, in a private folder, only while `kinit` or a helper needs them. So the user's own cache is never
//! replaced.

mod channel;
mod helper;
mod keytab;
mod private_cache;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use milepost_client::{Clock, Conversation, Deadline, Gssapi, Login};

use crate::environment::Environment;
pub use channel::{Channel, HELPER_FLAG, Holder, Task, choose_no_layer};
use helper::{Helper, Programs};
use keytab::{Keytab, Tickets};
pub use private_cache::keep_folder;

/// What a program with Kerberos gives to its sessions. Clones share the tickets from keytabs.
#[derive(Clone)]
pub struct Kerberos {
    helper: PathBuf,
    environment: Environment,
    /// One entry for each keytab and principal in the user's settings.
    tickets: Arc<Mutex<BTreeMap<Keytab, Tickets>>>,
    /// For each ticket cache in the settings: whose ticket it held at the first login. After `kinit` of
    /// another principal, a long-running command would otherwise lose sight of groups without any error.
    first_owners: Arc<Mutex<BTreeMap<Option<String>, String>>>,
}

/// Who logs in to which service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KerberosSettings {
    /// The first part of the brokers' principals, such as `kafka`.
    pub(crate) service: String,
    /// The sources of tickets, in the order in which they are tried.
    pub(crate) sources: Vec<Source>,
    /// A file in place of the system's `krb5.conf`.
    pub(crate) krb5_conf: Option<String>,
}

/// A source of tickets. Without a path, it is the system's default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A ticket cache that the user has filled. If no principal is set, milepost logs in as its owner.
    Cache { path: Option<String>, principal: Option<String> },
    /// A file with the keys of the principal.
    Keytab { path: Option<String>, principal: String },
}

impl Kerberos {
    /// `helper` is a program that serves a [`Channel`] if its only argument is [`HELPER_FLAG`].
    pub fn new(helper: PathBuf, environment: Environment) -> Self {
        Self { helper, environment, tickets: Arc::default(), first_owners: Arc::default() }
    }

    pub(crate) const fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Returns a login with these settings. It fetches no ticket yet.
    pub(crate) fn login(&self, settings: KerberosSettings) -> Login {
        let programs = Programs { helper: self.helper.clone(), krb5_conf: settings.krb5_conf.clone() };
        Login::Kerberos(Arc::new(KerberosLogin { kerberos: self.clone(), programs, settings }))
    }

    /// Returns the shared tickets of a keytab. They outlast a login, because commands that run for long read
    /// their settings every minute.
    fn tickets(&self, keytab: Keytab) -> Tickets {
        let mut tickets = self.tickets.lock().unwrap_or_else(PoisonError::into_inner);
        tickets.entry(keytab).or_insert_with_key(|keytab| Tickets::new(keytab.clone())).clone()
    }
}

struct KerberosLogin {
    kerberos: Kerberos,
    programs: Programs,
    settings: KerberosSettings,
}

impl Gssapi for KerberosLogin {
    fn begin(&self, host: &str, timeout: Duration) -> Result<Box<dyn Conversation>, String> {
        // The helper and `kinit` are processes, so all their deadlines are on the system's clock.
        let deadline = Deadline::after(&Clock::default(), timeout);
        let mut failures = Vec::new();
        for source in &self.settings.sources {
            match self.begin_with(source, host, deadline) {
                Ok(conversation) => return Ok(Box::new(conversation)),
                Err(why) => failures.push(why),
            }
        }
        // Two sources with good tickets fail for the same reason.
        failures.dedup();
        Err(failures.join(". Also, "))
    }
}

impl KerberosLogin {
    fn begin_with(&self, source: &Source, host: &str, deadline: Deadline) -> Result<Relay, String> {
        match source {
            Source::Cache { path, principal } => {
                let first_owners =
                    || self.kerberos.first_owners.lock().unwrap_or_else(PoisonError::into_inner);
                let wanted = principal.clone().or_else(|| first_owners().get(path).cloned());
                let (helper, holder) =
                    Helper::start(&self.programs, path.as_deref(), wanted.as_deref(), deadline)
                        .map_err(|why| no_ticket_in_cache(path.as_deref(), wanted.as_deref(), &why))?;
                if wanted.is_none() {
                    first_owners().insert(path.clone(), holder.principal.clone());
                }
                Relay::begin(helper, holder.principal, &self.settings.service, host)
            }
            Source::Keytab { path, principal } => {
                let keytab = Keytab {
                    path: path.clone(),
                    principal: principal.clone(),
                    programs: self.programs.clone(),
                };
                let tickets = self.kerberos.tickets(keytab);
                let mut relay = tickets.with_helper(deadline, |helper| {
                    Relay::begin(helper, principal.clone(), &self.settings.service, host)
                })?;
                relay.tickets = Some(tickets);
                Ok(relay)
            }
        }
    }
}

fn no_ticket_in_cache(path: Option<&str>, principal: Option<&str>, why: &str) -> String {
    let cache = path.map_or("the default ticket cache".to_owned(), |path| format!("the ticket cache {path}"));
    let owner = principal.map(|principal| format!(" of {principal}")).unwrap_or_default();

    let mut kinit = vec!["kinit"];
    if let Some(path) = path {
        kinit.extend(["-c", path]);
    }
    kinit.extend(principal);
    let kinit = kinit.join(" ");
    format!(
        "{cache} has no valid Kerberos ticket{owner} ({why}); run `{kinit}`, or name a keytab in the settings"
    )
}

/// Relays one login between a helper and a broker.
struct Relay {
    helper: Helper,
    /// The message with the ticket for the broker, until it is sent.
    first_message: Option<Vec<u8>>,
    principal: String,
    /// The broker's principal, without its realm.
    broker: String,
    /// The tickets in use, if they came from a keytab.
    tickets: Option<Tickets>,
}

impl Relay {
    /// Gets the ticket for the broker. After that, the helper no longer needs its cache.
    fn begin(mut helper: Helper, principal: String, service: &str, host: &str) -> Result<Self, String> {
        let broker = format!("{service}/{host}");
        let first_message = helper.ask(&format!("{service}@{host}")).map_err(|why| {
            format!(
                "{principal} got no Kerberos ticket for {broker} ({why}); check sasl.kerberos.service.name, that {host} is the \
                 host in the broker's principal, and the realm and KDC in krb5.conf"
            )
        })?;
        Ok(Self { helper, first_message, principal, broker, tickets: None })
    }
}

impl Conversation for Relay {
    fn next_message(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, String> {
        if let Some(message) = self.first_message.take() {
            return Ok(Some(message));
        }
        self.helper.ask(&answer)
    }

    fn fail(&self, why: &str) -> String {
        // The broker may have a new key, for which only a new ticket works.
        if let Some(tickets) = &self.tickets {
            tickets.forget();
        }

        let Self { principal, broker, .. } = self;
        format!(
            "the Kerberos login of {principal} to {broker} failed ({why}); check that the broker has the current key of {broker}, \
             that the clocks agree, and the broker's log"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_cache_is_explained_with_the_command_that_fills_it() {
        assert_eq!(
            no_ticket_in_cache(None, None, "none"),
            "the default ticket cache has no valid Kerberos ticket (none); run `kinit`, or name a keytab in the settings"
        );
        let named = no_ticket_in_cache(Some("/run/ops"), Some("ops@A.TEST"), "none");
        assert!(
            named.starts_with("the ticket cache /run/ops has no valid Kerberos ticket of ops@A.TEST "),
            "{named}"
        );
        assert!(named.contains("`kinit -c /run/ops ops@A.TEST`"), "{named}");
    }

    #[test]
    fn a_helper_that_ends_without_an_answer_fails_the_login() {
        let kerberos = Kerberos::new("false".into(), Environment::default());
        let sources = vec![Source::Cache { path: None, principal: Some("ops".to_owned()) }];
        let settings = KerberosSettings { service: "kafka".to_owned(), sources, krb5_conf: None };
        let Login::Kerberos(login) = kerberos.login(settings) else { panic!("not a login with Kerberos") };

        let why = login.begin("localhost", Duration::from_secs(60)).err().unwrap();
        assert!(why.contains("ticket of ops") && why.contains("has ended"), "{why}");
    }
}
