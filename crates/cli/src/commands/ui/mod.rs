//! `milepost ui`: the flags of the web page, which the crate `ui` serves.

mod process;

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use milepost_keys::Passwords;
use milepost_ops::clock;
use milepost_ui::{Access, MECHANISMS, Options, Page, Proxy, Setup};

use super::group::ADDRESS_HELP;
use crate::cluster_flags::{ClusterFlags, RecordedFlags, StoreFlags, parse_seconds};
use crate::failure::Failure;
use crate::{output, visible};

pub(super) use process::{PageFlags, UiProcess};

const SECURITY: &str = "Security options";
/// Rates need two polls that are not far apart.
const INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);
/// How long the main thread sleeps at a time. A signal ends it.
const SLEEP: Duration = Duration::from_secs(3600);

const EXAMPLE: &str = "Example: milepost ui --bootstrap kafka:9092";

/// The flags of `ui`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{ADDRESS_HELP}"))]
pub(crate) struct Ui {
    /// Addresses to show [default: the cluster or the profile]
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Address of the page; port 0 picks a free port
    ///
    /// Any address but that of this machine needs --tls-cert with --login or --users, or else --behind-proxy.
    #[arg(long, value_name = "[HOST:]PORT", default_value = "127.0.0.1:9645")]
    listen: String,
    /// Let the page apply the plans that it shows
    #[arg(long)]
    allow_changes: bool,
    /// Time between two polls while a page is open
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = parse_interval)]
    interval: Duration,
    /// Let people log in as users of the Kafka cluster
    ///
    /// The page connects with each person's name and password, so the cluster's ACLs and audit log apply. It tries these mechanisms in
    /// order, and ignores the login in the profile.
    #[arg(
        long, value_name = "MECHANISM,...", num_args = 0..=1, require_equals = true, value_delimiter = ',',
        default_missing_value = "SCRAM-SHA-512,SCRAM-SHA-256", value_parser = MECHANISMS,
        help_heading = SECURITY, hide_short_help = true
    )]
    login: Vec<String>,
    /// Let the people in this file log in: NAME=PASSWORD
    ///
    /// They all get the rights of the profile. A password may be a placeholder, such as ${env:PASSWORD}.
    #[arg(long, value_name = "FILE", conflicts_with = "login", help_heading = SECURITY, hide_short_help = true)]
    users: Option<PathBuf>,
    /// Serve HTTPS with the certificate chain in this PEM file
    #[arg(long, value_name = "FILE", help_heading = SECURITY, hide_short_help = true)]
    tls_cert: Option<PathBuf>,
    /// Its private key [default: in the same file]
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = SECURITY, hide_short_help = true)]
    tls_key: Option<PathBuf>,
    /// A proxy at this address provides TLS and the login
    ///
    /// The page then listens on any address, and accepts requests for that name. Only the proxy should be able to reach it.
    #[arg(long, value_name = "URL", help_heading = SECURITY, hide_short_help = true)]
    behind_proxy: Option<Proxy>,
    /// A server has started this process; end with standard input.
    #[arg(long, hide = true)]
    of_server: bool,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
}

/// Serves the page until a signal comes.
pub(crate) fn run(ui: &Ui) -> Result<(), Failure> {
    let mut session = ui.cluster.session_with(&ui.recorded, &ui.store)?;
    // A signal ends the page, but must not cut a change short.
    let stop = std::mem::take(&mut session.stop);
    let address = ui.address()?;
    let certificate = ui.tls_cert.as_deref().map(|chain| (chain, ui.tls_key.as_deref().unwrap_or(chain)));
    let certificate = certificate.map(|(chain, key)| {
        let (chain_bytes, key_bytes) = (read(chain)?, read(key)?);
        let wrong = |path: &Path, error: milepost_keys::KeyError| {
            Failure::Usage(format!("{}: {error}", path.display()))
        };
        let chain = milepost_keys::chain(&chain_bytes, "").map_err(|error| wrong(chain, error))?;
        milepost_keys::private_key(&key_bytes, Passwords { store: "", key: "" })
            .and_then(|private| milepost_keys::certified_key(chain, &private))
            .map_err(|error| wrong(key, error))
    });
    let options = Options {
        certificate: certificate.transpose()?,
        access: match Setup::of(&session, &ui.addresses)? {
            setup if ui.login.is_empty() => Access::of_profile(setup, ui.users.as_deref())?,
            setup => Access::of_cluster(setup, ui.login.clone())?,
        },
        allows_changes: ui.allow_changes,
        interval: ui.interval,
        proxy: ui.behind_proxy.clone(),
        visible: visible::visible_lines,
    };
    let unserved = |error: io::Error| {
        let flag = if ui.of_server { "--ui" } else { "--listen" };
        Failure::Failed(format!(
            "cannot serve the page on {address}: {error}; choose another address with {flag}"
        ))
    };
    let socket = TcpListener::bind(address).map_err(unserved)?;
    let address = socket.local_addr().map_err(unserved)?;
    let _page = Page::serve(socket, options).map_err(unserved)?;
    output::print(&format!(
        "milepost ready ui={}://{address}\n",
        if ui.tls_cert.is_some() { "https" } else { "http" }
    ))?;
    if ui.of_server {
        let stop = stop.clone();
        std::thread::spawn(move || {
            // An error ends the input too.
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            stop.set();
        });
    }
    while clock::pause_until(Instant::now() + SLEEP, &stop) {}
    Ok(())
}

impl Ui {
    /// The address to listen on, if the page is safe there.
    fn address(&self) -> Result<SocketAddr, Failure> {
        let (text, prefix) = (&self.listen, if self.of_server { "--ui-" } else { "--" });
        let whole = if text.contains(':') { text.clone() } else { format!("127.0.0.1:{text}") };
        let address = whole.to_socket_addrs().ok().and_then(|mut all| all.next());
        let address = address.ok_or_else(|| {
            Failure::Usage(format!("invalid address {text:?} for the page: expected PORT or HOST:PORT"))
        })?;
        let is_protected = self.tls_cert.is_some() && (!self.login.is_empty() || self.users.is_some());
        if address.ip().is_loopback() || is_protected || self.behind_proxy.is_some() {
            return Ok(address);
        }
        let login = if self.of_server { "a listener with SASL" } else { "--login" };
        Err(Failure::Usage(format!(
            "other machines could reach the page on {address}, so it needs TLS and a login; use {prefix}tls-cert with {login} or \
             {prefix}users, or {prefix}behind-proxy if a proxy provides both"
        )))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    milepost_config::input::read(path, milepost_config::input::FILE_BYTES_MAX)
        .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_seconds(text).ok().filter(|interval| INTERVALS.contains(interval));
    interval.ok_or_else(|| "expected a number of seconds from 0.1 to 30".to_owned())
}
