//! What an adapter gets from its caller: settings, the environment, limits, and the ways to a Kafka cluster
//! and to other systems.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milepost_client::{Cluster, Stop};
use milepost_http::{Authorities, Client, Identity, Tls};
use milepost_model::Timestamp;
use milepost_positions::{Adapter, Address, Problem};
use milepost_properties::input;

use crate::connections::Connections;
use crate::workers::Workers;

/// An adapter, or why the settings allow none.
pub type Opened = Result<Box<dyn Adapter>, Problem>;

/// Connects to the given brokers, or without them to the cluster that the user has named elsewhere. Returns
/// `None` if no cluster is named.
pub type ConnectKafka = dyn Fn(Option<&str>) -> Result<Option<Cluster>, Problem> + Send + Sync;

/// The surroundings of an adapter. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub struct Context {
    /// The settings of this system in the profile. The keys lack the prefix with the system's name, so
    /// `nats.creds` is `creds`.
    pub settings: BTreeMap<String, String>,
    /// The environment variables.
    pub variables: BTreeMap<String, String>,
    /// The longest time for one request, and also the time within which a request is repeated.
    pub timeout: Duration,
    /// The flag that a signal sets.
    pub stop: Stop,
    /// The connections that the command's adapters share.
    pub connections: Connections,
    /// The way to a Kafka cluster; see [`Context::kafka`].
    pub connect_kafka: Arc<ConnectKafka>,
    /// The other addresses of the profile and the command line. Only plans read them, so that a look depends
    /// on one system.
    pub related: Vec<Address>,
    /// Opens any address with its own settings. Never pass a host that a server has named, because that host
    /// would get the user's login.
    pub open: Arc<dyn Fn(&Address) -> Opened + Send + Sync>,
}

impl Default for Context {
    fn default() -> Self {
        Self {
            settings: BTreeMap::new(),
            variables: BTreeMap::new(),
            timeout: Duration::from_secs(30),
            stop: Stop::default(),
            connections: Connections::default(),
            connect_kafka: Arc::new(|_| Ok(None)),
            related: Vec::new(),
            open: Arc::new(|_| Err(Problem::other("no other system can be opened here"))),
        }
    }
}

impl Context {
    /// The time of this machine.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    /// Returns an environment variable. An empty variable counts as not set.
    #[must_use]
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the option `name` of the address, else the setting `name` of the profile, else the environment
    /// variable.
    #[must_use]
    pub fn value<'a>(&'a self, address: &'a Address, name: &str, variable: Option<&str>) -> Option<&'a str> {
        if let Some(option) = address.option(name) {
            return Some(option);
        }
        if let Some(setting) = self.settings.get(name) {
            return Some(setting);
        }
        self.variable(variable?)
    }

    /// Reads the text file whose path [`Context::value`] gives for `name`. Returns `None` if no path is set.
    ///
    /// # Errors
    /// If the file cannot be read, is too large, or is not valid text.
    pub fn file(
        &self,
        address: &Address,
        name: &str,
        variable: Option<&str>,
    ) -> Result<Option<String>, Problem> {
        let Some(path) = self.value(address, name, variable) else { return Ok(None) };

        match input::read_text(path.as_ref(), input::FILE_BYTES_MAX) {
            Ok(text) => Ok(Some(text)),
            Err(error) if matches!(error.kind(), ErrorKind::FileTooLarge | ErrorKind::InvalidData) => {
                Err(Problem::invalid(format!("{name}: {path}: {error}")))
            }
            // The message leaves the path out, because the user may have given the secret itself instead of a
            // path.
            Err(error) => Err(Problem::invalid(format!("cannot read the file that {name} names: {error}"))),
        }
    }

    /// Reads the PEM files that the values `ca`, `cert` and `key` name. `variables` are the system's usual
    /// variables for these three.
    ///
    /// # Errors
    /// If a file cannot be read or used.
    pub fn tls(&self, address: &Address, variables: [Option<&str>; 3]) -> Result<Tls, Problem> {
        let [ca_variable, cert_variable, key_variable] = variables;
        let authorities = self
            .file(address, "ca", ca_variable)?
            .map(String::into_bytes)
            .map_or(Authorities::System, Authorities::Pem);
        let certificates = self.file(address, "cert", cert_variable)?.map(String::into_bytes);
        let key = self.file(address, "key", key_variable)?.map(String::into_bytes);

        let identity = match (certificates, key) {
            (Some(certificates), Some(key)) => Some(Identity { key, certificates }),
            // One PEM file may have both the certificates and the key.
            (Some(certificates), None) => Some(Identity { key: certificates.clone(), certificates }),
            (None, Some(_)) => return Err(Problem::invalid("key is set without cert; set both")),
            (None, None) => None,
        };
        let tls = Tls { authorities, identity };

        // The user's files are tried at once, so that an unusable file is an invalid setting, and not a
        // failed connection.
        let has_own_files = tls.identity.is_some() || matches!(tls.authorities, Authorities::Pem(_));
        if has_own_files {
            tls.client_config().map_err(|error| Problem::invalid(format!("ca, cert or key: {error}")))?;
        }
        Ok(tls)
    }

    /// Returns the HTTP client for the server of an address. The command's adapters share it with its
    /// connections, unless their certificates differ.
    #[must_use]
    pub fn http_client(&self, address: &Address, tls: Tls, answer_bytes_max: u64) -> Arc<Client> {
        let certificates = tls.identity.as_ref().map(|identity| &identity.certificates);
        let settings = (&tls.authorities, certificates, self.timeout, answer_bytes_max);
        let key = format!("HTTP to {} {settings:?}", address.server());
        self.connections.share(key, || Client::new(tls, self.timeout, answer_bytes_max))
    }

    /// Returns the bound of `count` requests in flight to the server of an address, which the command's
    /// adapters share.
    #[must_use]
    pub fn workers(&self, address: &Address, count: usize) -> Arc<Workers> {
        self.connections.share(format!("workers for {}", address.server()), || Workers::new(count))
    }

    /// Connects to the Kafka cluster that belongs to an address. The brokers come from the address's option
    /// `bootstrap`, a `kafka://` address beside it, the profile, or the environment, in this order. Returns
    /// `None` if the user has named no cluster.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub fn kafka(&self, address: &Address) -> Result<Option<Cluster>, Problem> {
        (self.connect_kafka)(address.option("bootstrap"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_have_the_documented_size() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let settings = [("ca".to_owned(), file.path().display().to_string())].into();
        let (context, address) =
            (Context { settings, ..Context::default() }, Address::parse("x://h").unwrap());
        let is_read = |size| {
            std::fs::write(file.path(), " ".repeat(size)).unwrap();
            context.file(&address, "ca", None).is_ok()
        };
        assert_eq!([16 << 20, (16 << 20) + 1].map(is_read), [true, false]);
    }
}
