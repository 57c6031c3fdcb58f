//! The page of `serve`, `test` and `demo`: `milepost ui` as a child process, and an ordinary client of the
//! server. So the server's ACLs and audit log apply, and nothing that the page does can stop the server or
//! take its memory.

use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use clap::Args;
use milepost_config::Listener;
use milepost_ui::{MECHANISMS, Proxy};

use crate::exit_code;
use crate::failure::Failure;

const HEADING: &str = "Page options";

/// The flags of a server for its page.
#[derive(Debug, Default, Args)]
pub(in crate::commands) struct PageFlags {
    /// Serve the web UI of `milepost ui` on this port
    ///
    /// If the server has a SASL listener, people log in to the web UI with their Kafka credentials. To listen
    /// on an address other than localhost, the web UI needs TLS and authentication, or --ui-behind-proxy.
    #[arg(long, value_name = "[HOST:]PORT", help_heading = HEADING, hide_short_help = true)]
    ui: Option<String>,
    /// Let the web UI apply the plans that it shows
    #[arg(long, requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_allow_changes: bool,
    /// Serve HTTPS with the certificate chain in this PEM file
    #[arg(long, value_name = "FILE", requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_tls_cert: Option<PathBuf>,
    /// Its private key [default: in the same file]
    #[arg(long, value_name = "FILE", requires = "ui_tls_cert", help_heading = HEADING, hide_short_help = true)]
    ui_tls_key: Option<PathBuf>,
    /// People who may log in, on a server without SASL: NAME=PASSWORD
    #[arg(long, value_name = "FILE", requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_users: Option<PathBuf>,
    /// The roles in this file say who may look, see records and move
    #[arg(long, value_name = "FILE", requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_roles: Option<PathBuf>,
    /// A proxy at this address provides TLS and authentication
    #[arg(long, value_name = "URL", requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_behind_proxy: Option<Proxy>,
    /// Client settings with which the web UI reaches a listener with TLS
    #[arg(long, value_name = "FILE", requires = "ui", help_heading = HEADING, hide_short_help = true)]
    ui_client_config: Option<PathBuf>,
}

/// A running page. It ends when this is dropped, or when this process ends in any way.
pub(in crate::commands) struct UiProcess {
    /// The page ends when this is closed.
    input: Option<ChildStdin>,
    is_ending: Arc<AtomicBool>,
    waiter: Option<JoinHandle<()>>,
    pub(in crate::commands) url: String,
}

impl PageFlags {
    /// A page on this address that may change positions.
    pub(in crate::commands) fn changing(address: &str) -> Self {
        Self { ui: Some(address.to_owned()), ui_allow_changes: true, ..Self::default() }
    }

    /// Starts the page for a server with these listeners, if the flags ask for one.
    pub(in crate::commands) fn start_for(
        &self,
        listeners: &[Listener],
    ) -> Result<Option<UiProcess>, Failure> {
        if !self.is_wanted() {
            return Ok(None);
        }

        // A listener without a login may be meant for trusted programs only, so people never get it beside
        // one that has logins. After that, the page prefers a listener that takes passwords, and then one
        // without TLS.
        let rank = |listener: &&Listener| {
            (
                listener.security.login.is_none(),
                mechanisms(listener).is_empty(),
                listener.security.tls.is_some(),
            )
        };
        let Some(listener) = listeners.iter().min_by_key(rank) else { return Ok(None) };
        let mechanisms = mechanisms(listener);
        self.check_listener(listener, &mechanisms)?;

        // With TLS, the page connects to the advertised address, as any other client does.
        let mut address = match &listener.advertised {
            Some(advertised) if listener.security.tls.is_some() => advertised.clone(),
            _ => listener.address.clone(),
        };
        if address.is_unspecified() {
            "127.0.0.1".clone_into(&mut address.host);
        }

        let mut arguments = Vec::new();
        if !mechanisms.is_empty() {
            arguments.push(format!("--login={}", mechanisms.join(",")).into());
        }
        self.start_with(&address.to_string(), arguments)
    }

    /// Refuses a listener that the page cannot use with these flags.
    fn check_listener(&self, listener: &Listener, mechanisms: &[&str]) -> Result<(), Failure> {
        let name = &listener.name;
        let has_login = listener.security.login.is_some();
        if has_login && mechanisms.is_empty() {
            return Err(Failure::Usage(format!(
                "the listener {name} takes no passwords, so nobody could log in to the web UI; enable SCRAM or PLAIN"
            )));
        }
        if has_login && self.ui_users.is_some() {
            return Err(Failure::Usage(format!(
                "people log in to the web UI as users of the listener {name}; leave out --ui-users"
            )));
        }
        if listener.security.tls.is_some() && self.ui_client_config.is_none() {
            return Err(Failure::Usage(format!(
                "the web UI connects to the listener {name}, which has TLS; use --ui-client-config with a file that sets \
                 security.protocol and ssl.ca.location"
            )));
        }
        Ok(())
    }

    /// Starts the page for a temporary server without security, if the flags ask for one. `snapshots` is a
    /// temporary folder.
    pub(in crate::commands) fn start(
        &self,
        bootstrap: &str,
        snapshots: &Path,
    ) -> Result<Option<UiProcess>, Failure> {
        self.start_with(bootstrap, vec!["--snapshots".into(), snapshots.into()])
    }

    /// Starts the page of the demo, with a lag limit such as `billing=5m`.
    pub(in crate::commands) fn start_with_lag_limit(
        &self,
        bootstrap: &str,
        snapshots: &Path,
        limit: &str,
    ) -> Result<Option<UiProcess>, Failure> {
        self.start_with(
            bootstrap,
            vec!["--snapshots".into(), snapshots.into(), "--lag-limit".into(), limit.into()],
        )
    }

    pub(in crate::commands) fn is_wanted(&self) -> bool {
        self.ui.is_some()
    }

    fn start_with(&self, bootstrap: &str, more: Vec<OsString>) -> Result<Option<UiProcess>, Failure> {
        let Some(listen) = &self.ui else { return Ok(None) };
        let failed = |error: io::Error| Failure::Failed(format!("cannot start the web UI: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command
            .args(["ui", "--of-server", &format!("--listen={listen}"), "--bootstrap", bootstrap])
            .args(more);
        if self.ui_allow_changes {
            command.arg("--allow-changes");
        }
        if let Some(proxy) = &self.ui_behind_proxy {
            command.arg(format!("--behind-proxy={proxy}"));
        }
        let files = [
            ("--tls-cert", &self.ui_tls_cert),
            ("--tls-key", &self.ui_tls_key),
            ("--users", &self.ui_users),
            ("--roles", &self.ui_roles),
            ("--client-config", &self.ui_client_config),
        ];
        for (flag, path) in files {
            if let Some(path) = path {
                command.arg(flag).arg(path);
            }
        }
        // The server has its own history. In a process group of its own, the page does not get the server's
        // Ctrl-C.
        command.env_remove(milepost_ops::environment::RECORDED_VARIABLE).process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed)?;

        let mut ready = String::new();
        if let Some(stdout) = child.stdout.take() {
            BufReader::new(stdout).read_line(&mut ready).map_err(failed)?;
        }
        if let Some(url) = ready.trim().strip_prefix("milepost ready ui=") {
            return UiProcess::watching(child, url).map(Some).map_err(failed);
        }

        // The child has failed, and has printed the reason on standard error itself.
        let code = child.wait().map_err(failed)?.code().and_then(|code| u8::try_from(code).ok());
        let why = "the web UI did not start".to_owned();
        Err(if code.map(Into::into) == Some(exit_code::bad_configuration()) {
            Failure::Usage(why)
        } else {
            Failure::Failed(why)
        })
    }
}

/// The SASL mechanisms of a listener with which a person can log in to the page.
fn mechanisms(listener: &Listener) -> Vec<&'static str> {
    let offers = || listener.security.login.iter().flat_map(|login| &login.policy.offers);
    MECHANISMS.into_iter().filter(|name| offers().any(|offer| offer.mechanism.name() == *name)).collect()
}

impl UiProcess {
    /// Starts a thread that waits for the child, and logs an error if the page ends before its server.
    fn watching(mut child: Child, url: &str) -> io::Result<Self> {
        let input = child.stdin.take();
        let is_ending = Arc::new(AtomicBool::new(false));
        let is_expected = Arc::clone(&is_ending);
        let waiter = thread::Builder::new().name("page".to_owned()).spawn(move || {
            let end = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
            if !is_expected.load(Ordering::Relaxed) {
                tracing::error!("the web UI has ended ({end}); run `milepost ui`, or restart the server");
            }
        })?;
        Ok(Self { input, is_ending, waiter: Some(waiter), url: url.to_owned() })
    }

    /// The page's part of the line that says that a server is ready. It is empty without a page.
    pub(in crate::commands) fn words(page: Option<&Self>) -> String {
        page.map(|page| format!(" ui={}", page.url)).unwrap_or_default()
    }
}

impl Drop for UiProcess {
    fn drop(&mut self) {
        self.is_ending.store(true, Ordering::Relaxed);
        self.input = None;
        if let Some(waiter) = self.waiter.take() {
            waiter.join().expect("a panic ends the program");
        }
    }
}
