//! `milepost serve`: checks the configuration, opens the data folder, and serves until a signal stops it.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use milepost_config::{
    BROKER_SETTINGS, BrokerSettings, ConfigError, LISTENER_SETTINGS, Listener, Loader, Setting,
};
use milepost_data_folder::import::is_brokers_folder;
use milepost_data_folder::storage::{self, DataFolder, Durability};
use milepost_node::Node;
use milepost_ops::quote;
use milepost_ops::settings::{Properties, server_properties};
use milepost_server::{Bound, OpenEngine, ServeError, SystemClock, SystemRandom, check_audit};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use super::ui::{PageFlags, UiProcess};
use crate::cluster_flags::CLIENT_VARIABLES;
use crate::palette::Palette;
use crate::paths::folder;
use crate::{exit_code, failure, output};

mod cluster;
mod data_dir;
mod lines;

/// The environment variable of `--add-scram`.
const ADD_SCRAM: &str = "MILEPOST_ADD_SCRAM";

/// What test libraries wait for in the log of Kafka's images.
const KAFKA_IS_READY: &str =
    "[KafkaServer id=1] started, Kafka Server started, Transitioning from RECOVERY to RUNNING";

/// The heading of the flags for monitoring, in the help.
const MONITORING: &str = "Monitoring options";

/// The flags of `serve`.
#[derive(Debug, Args)]
#[command(after_long_help = essentials())]
pub(crate) struct Serve {
    /// Folder for all data [default: log.dirs, or ./milepost-data]
    #[arg(long, value_name = "DIR", value_parser = folder())]
    data_dir: Option<PathBuf>,
    /// Address to listen on; port 0 picks a free port [default: 127.0.0.1:9092]
    ///
    /// To listen on several addresses, use the setting `listeners` instead of --listen. As soon as the server
    /// accepts connections, it prints a line to standard output that names the address:
    /// `milepost ready listen=127.0.0.1:9092 data=./milepost-data durability=sync`.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Port for /metrics, /livez and /readyz, for monitoring systems
    ///
    /// Only this machine can reach the metrics port, unless you specify an address: `--metrics 0.0.0.0:9644`.
    #[arg(long, value_name = "[HOST:]PORT", help_heading = MONITORING, hide_short_help = true)]
    metrics: Option<String>,
    /// Read settings from a TOML file, or the properties of a Kafka broker
    ///
    /// The settings in the --config file have the same names as in Kafka. Environment variables and --set
    /// override the file. If a properties file has a name that is not near a known one, the server ignores it
    /// and logs a warning.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a server setting: num.partitions=3; repeatable
    ///
    /// --set overrides environment variables such as MILEPOST_NUM_PARTITIONS, and these override --config.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Read settings from the variables KAFKA_* of Kafka's images
    ///
    /// With --kafka-environment, you configure the server like a Kafka container: `KAFKA_NUM_PARTITIONS` or
    /// `KAFKA_CFG_NUM_PARTITIONS` sets num.partitions. Variables that are not near the name of a setting
    /// cause only a warning. The server also prints the startup message that Testcontainers waits for.
    /// milepost's container image sets this flag.
    #[arg(long, hide_short_help = true)]
    kafka_environment: bool,
    /// Create a SCRAM user when the server starts; repeatable
    ///
    /// --add-scram has the same syntax as in `kafka-storage format`:
    /// `SCRAM-SHA-256=[name=alice,password=secret]`. If the user exists, the password does not change, and a
    /// user who was deleted is not created again. Other users of this machine can see the arguments of a
    /// process, so prefer the environment variable MILEPOST_ADD_SCRAM, which takes one user.
    #[arg(
        long,
        value_name = "USER",
        env = ADD_SCRAM,
        hide_env_values = true,
        hide_short_help = true,
        help_heading = "Security options"
    )]
    add_scram: Vec<String>,
    /// What acknowledged data survives
    #[arg(long, value_name = "MODE", value_enum, default_value_t = DurabilityFlag::Sync)]
    durability: DurabilityFlag,
    /// Start despite a damaged journal; lose all data after the damage
    ///
    /// The journal is the server's write-ahead log. If acknowledged data in it is damaged, and the server
    /// cannot tell which partitions are affected, it refuses to start. With --accept-loss, it truncates the
    /// journal at the damage and starts.
    #[arg(long)]
    accept_loss: bool,
    /// Log level: error, warn, info, debug, trace
    ///
    /// The log goes to standard error. A filter such as `info,milepost_log=debug` sets the level of a module.
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log: String,
    /// Format of the log
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = LogFormat::Text, help_heading = MONITORING, hide_short_help = true)]
    log_format: LogFormat,
    #[command(flatten)]
    cluster: cluster::ClusterFlags,
    #[command(flatten)]
    page: PageFlags,
    /// Print all server settings with their defaults, and exit
    #[arg(long = "settings")]
    lists_settings: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DurabilityFlag {
    /// A power failure: the server acknowledges data after it is synced to disk
    Sync,
    /// A crash of the server, but not of the machine: the server leaves syncing to the operating system
    Os,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LogFormat {
    /// Text for people
    Text,
    /// One JSON object in each line, with the fields timestamp, level, target and message
    Json,
}

impl From<DurabilityFlag> for Durability {
    fn from(flag: DurabilityFlag) -> Self {
        match flag {
            DurabilityFlag::Sync => Self::Sync,
            DurabilityFlag::Os => Self::Os,
        }
    }
}

/// Why `serve` ended.
#[derive(Debug)]
enum Failure {
    Configuration(String),
    Start(String),
    Storage(String),
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::Configuration(error.to_string())
    }
}

/// Runs the server.
pub(crate) fn run(serve: &Serve) -> ExitCode {
    if serve.lists_settings {
        return failure::exit(output::print(&settings_help(BROKER_SETTINGS.iter().chain(LISTENER_SETTINGS))));
    }
    let result = start_log(&serve.log, serve.log_format).and_then(|()| serve_until_stopped(serve));
    let (message, code) = match result {
        Ok(()) => return exit_code::SUCCESS,
        Err(Failure::Configuration(message)) => (message, exit_code::bad_configuration()),
        Err(Failure::Start(message)) => (message, exit_code::failure()),
        Err(Failure::Storage(message)) => (message, exit_code::storage_failed()),
    };
    if serve.log_format == LogFormat::Json && tracing::enabled!(tracing::Level::ERROR) {
        // A log collector expects JSON up to the last line.
        tracing::error!("{message}");
        return code;
    }
    // If standard error is closed, nobody can be told.
    let _ = writeln!(std::io::stderr(), "milepost: {message}");
    code
}

/// Logs warnings and errors to standard error, for a server in another command.
pub(super) fn log_warnings() {
    start_log("warn", LogFormat::Text).expect("warn is a level");
}

fn start_log(filter: &str, format: LogFormat) -> Result<(), Failure> {
    let targets =
        log_targets(filter).map_err(|why| Failure::Configuration(format!("--log {filter}: {why}")))?;
    let registry = tracing_subscriber::registry();
    match format {
        LogFormat::Text => {
            registry.with(lines::text(std::io::stderr, Palette::for_stderr()).with_filter(targets)).init();
        }
        LogFormat::Json => registry.with(lines::json(std::io::stderr).with_filter(targets)).init(),
    }
    Ok(())
}

/// Parses a log level, or a filter with the levels of modules.
fn log_targets(filter: &str) -> Result<Targets, String> {
    // `Targets` takes any other word for the name of a module, and then logs nothing else.
    let is_module = |directive: &str| directive.starts_with("milepost") || directive.contains("::");
    let mut levels = filter.split(',').filter(|directive| !directive.contains('=') && !is_module(directive));
    if let Some(unknown) = levels.find(|level| level.parse::<LevelFilter>().is_err()) {
        return Err(format!("unknown level {unknown:?}; use error, warn, info, debug, trace or off"));
    }

    filter.parse().map_err(|error| format!("{error}"))
}

/// What a server from plain `cargo run` or `cargo build` logs, so that nobody measures it or deploys it by
/// mistake.
const DEVELOPMENT_BUILD: &str = "this is a development build, which is slower; for production, run `cargo install --locked --path crates/cli`";

fn serve_until_stopped(serve: &Serve) -> Result<(), Failure> {
    storage::prepare_for_many_files();
    let mut settings = load_settings(serve)?;
    if milepost_model::IS_DEVELOPMENT_BUILD {
        tracing::info!("{DEVELOPMENT_BUILD}");
    }
    for notice in &settings.notices {
        tracing::warn!("{notice}");
    }

    let data_dir = data_dir::choose(serve, settings.values.data_folders())?;
    let folder = DataFolder {
        flush: storage::FlushMode::Auto,
        path: data_dir.clone(),
        durability: serve.durability.into(),
        accept_loss: serve.accept_loss,
    };
    // The ports come first: if one is in use, the server must not touch the folder.
    let mut bound = Bound::listen(&settings.listeners).map_err(|error| match error {
        ServeError::Certificates { .. } => {
            Failure::Configuration(settings.values.hide_secrets(&error.to_string()))
        }
        _ => Failure::Start(settings.values.hide_secrets(&error.to_string())),
    })?;
    bound.open_monitoring(&settings.monitoring).map_err(|error| Failure::Start(error.to_string()))?;
    check_audit(settings.audit.as_ref()).map_err(|error| Failure::Start(error.to_string()))?;
    settings.listeners = bound.listeners().to_vec();
    let page = serve.page.start_for(&settings.listeners).map_err(|failure| match failure {
        failure::Failure::Usage(why) => Failure::Configuration(why),
        other => Failure::Start(other.into_message()),
    })?;
    warn_if_open(&settings);
    warn_if_metrics_are_open(&settings);

    let clock = SystemClock::default();
    let log_settings = milepost_config::log_settings(&settings);
    if let Some(store) = &serve.cluster.store {
        let Some((open, place)) = cluster::join(serve, store, &data_dir, &mut bound, &mut settings)? else {
            tracing::info!("stopped before the server joined its cluster");
            return Ok(());
        };
        let log_settings = milepost_config::cluster_log_settings(&settings, store);
        let node = Node::new(settings, log_settings, Box::new(SystemRandom));
        announce(&bound, serve, &data_dir, Some(&place), page.as_ref())?;
        return serve_node(bound, node, clock, open);
    }

    let in_folder =
        |error: &dyn std::fmt::Display| Failure::Start(format!("{}: {error}", data_dir.display()));
    let open: OpenEngine = Arc::new(move || storage::open(&folder));
    let engine = open().map_err(|error| {
        if is_brokers_folder(&data_dir) {
            let flags = quote::flag("--from", &data_dir.to_string_lossy()) + " --data-dir NEW-FOLDER";
            let import = quote::command("import", [], &flags);
            return in_folder(&format!(
                "{error}. This is the folder of a Kafka broker; to import it: {import}"
            ));
        }
        in_folder(&error)
    })?;
    let (node, report) = Node::start(engine, settings, log_settings, Box::new(SystemRandom), clock.now())
        .map_err(|error| in_folder(&error))?;
    milepost_node::report_recovery(&report);
    announce(&bound, serve, &data_dir, None, page.as_ref())?;
    serve_node(bound, node, clock, open)
}

fn serve_node(bound: Bound, node: Node, clock: SystemClock, open: OpenEngine) -> Result<(), Failure> {
    bound.serve(node, clock, open).map_err(|error| match error {
        ServeError::Poisoned(_) => Failure::Storage(error.to_string()),
        other => Failure::Start(other.to_string()),
    })?;
    tracing::info!("stopped");
    Ok(())
}

/// Loads the settings. The file of `--config` is TOML, or the properties of a Kafka broker: its extension
/// decides, or else its content.
fn load_settings(serve: &Serve) -> Result<BrokerSettings, Failure> {
    let Some(file) = &serve.config else { return load_with_overrides(serve, |_| Ok(())) };

    let is_properties = match file.extension().and_then(|extension| extension.to_str()) {
        Some("properties") => true,
        Some("toml") => false,
        _ => looks_like_properties(file),
    };
    if !is_properties {
        return load_with_overrides(serve, |loader| loader.file(file));
    }

    let pairs = server_properties(file).map_err(Failure::Configuration)?;
    // An unknown name causes only a warning, so the server would start without the settings of a table.
    if pairs.keys().any(|name| starts_like_toml(name)) {
        return Err(Failure::Configuration(format!(
            "{}: a line begins with a bracket or a quote, as in TOML; write NAME=VALUE, or rename the file to .toml",
            file.display()
        )));
    }
    load_with_overrides(serve, |loader| loader.properties(file, pairs))
}

/// Whether a file is not TOML, and has no sign that it was meant to be. A pipe counts as TOML, because it
/// cannot be read twice.
fn looks_like_properties(file: &Path) -> bool {
    let is_plain = |pairs: Properties| {
        !pairs.iter().any(|(name, value)| starts_like_toml(name) || starts_like_toml(value))
    };
    file.is_file()
        && matches!(Loader::default().file(file), Err(ConfigError::File { .. }))
        && server_properties(file).is_ok_and(is_plain)
}

/// Whether a name or value begins as a table, list or quoted text of TOML. As properties, those would be
/// ignored or keep their quotes.
fn starts_like_toml(text: &str) -> bool {
    text.starts_with(['[', '"', '\''])
}

/// The memory of the machine, if the system tells it.
fn physical_memory_bytes() -> Option<usize> {
    let mut system = sysinfo::System::new().ok()?;
    system.refresh_memory_specifics(sysinfo::MemoryRefreshKind::nothing().with_ram());
    usize::try_from(system.total_memory()).ok().filter(|bytes| *bytes > 0)
}

/// Loads the settings that `read_file` sets, and overrides them with the environment and the flags.
fn load_with_overrides(
    serve: &Serve,
    read_file: impl FnOnce(&mut Loader) -> Result<(), ConfigError>,
) -> Result<BrokerSettings, Failure> {
    let mut loader = if serve.cluster.store.is_some() { Loader::for_cluster() } else { Loader::default() };
    loader.machine(physical_memory_bytes());
    let mut steps = match read_file(&mut loader) {
        // Without the file, other errors may be wrong.
        Err(unread @ ConfigError::File { .. }) => return Err(unread.into()),
        read => vec![read],
    };
    if serve.kafka_environment {
        steps.push(loader.kafka_environment(environment()));
    }
    steps.push(loader.environment(environment()));
    steps.extend(serve.settings.iter().map(|pair| loader.flag(pair)));
    if let Some(address) = &serve.listen {
        let twice = serve.settings.iter().find_map(|pair| pair.trim_start().strip_prefix("listeners="));
        steps.push(match twice {
            Some(value) => {
                let why = "--listen sets this too; use one of them".to_owned();
                Err(ConfigError::Value { name: "listeners".to_owned(), value: value.to_owned(), why })
            }
            None => loader.listen(address),
        });
    }
    if let Some(address) = &serve.metrics {
        steps.push(loader.flag(&format!("milepost.metrics.listen={address}")));
    }
    let mut settings = loader.finish_after(steps)?;
    for user in &serve.add_scram {
        // The text contains a password, so the error does not repeat it.
        let refuse =
            |why| Failure::Configuration(format!("invalid value for --add-scram ({ADD_SCRAM}): {why}"));
        settings.add_first_user(user, &mut SystemRandom).map_err(refuse)?;
    }
    Ok(settings)
}

/// The environment without the variables of the client commands. Text that is not UTF-8 becomes text that no
/// setting accepts.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .filter(|(name, _)| !CLIENT_VARIABLES.contains(&name.as_str()) && name != ADD_SCRAM)
}

fn warn_if_open(settings: &BrokerSettings) {
    let protection = settings.protection();
    if protection.logins && !protection.authorizer {
        tracing::warn!(
            "this server has authentication but no authorizer: every user can do everything, and change the passwords of others; \
             set authorizer.class.name and super.users"
        );
    }
    for listener in settings.listeners.iter().filter(|listener| !listener.address.is_loopback()) {
        if !listener.security.identifies_clients() {
            tracing::warn!(
                "listening on {} without authentication: anyone who can connect can read and write all data",
                listener.address
            );
        }
        if listener.security.reveals_passwords() {
            tracing::warn!(
                "clients of {} send passwords or tokens without encryption: use SASL_SSL, or only SCRAM",
                listener.address
            );
        }
    }
}

/// Warns if others can read the metrics.
fn warn_if_metrics_are_open(settings: &BrokerSettings) {
    if let Some(address) = settings.monitoring.address.as_ref().filter(|address| !address.is_loopback()) {
        tracing::warn!(
            "metrics on {address}: anyone who can connect can read the names of all groups and topics"
        );
    }
}

/// The address of a single listener, or `NAME://HOST:PORT` for each of several.
fn listen_addresses(listeners: &[Listener]) -> String {
    match listeners {
        [only] => only.address.to_string(),
        all => all.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
    }
}

/// Prints the first line on standard output, which scripts wait for. `store` is an address without secrets.
fn announce(
    bound: &Bound,
    serve: &Serve,
    data_dir: &Path,
    store: Option<&str>,
    page: Option<&UiProcess>,
) -> Result<(), Failure> {
    let durability = match serve.durability {
        DurabilityFlag::Sync => "sync",
        DurabilityFlag::Os => "os",
    };
    let metrics = bound.monitoring_address().map(|address| format!(" metrics={address}")).unwrap_or_default();
    let kafka = if serve.kafka_environment { format!("\n{KAFKA_IS_READY}") } else { String::new() };
    let data = match (store, &serve.cluster.node) {
        (Some(store), Some(node)) => format!("store={store} node={node}"),
        _ => format!("data={} durability={durability}", data_dir.display()),
    };
    let page = UiProcess::words(page);
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "milepost ready listen={} {data}{metrics}{page}{kafka}",
        listen_addresses(bound.listeners())
    )
    .and_then(|()| out.flush())
    .map_err(|error| Failure::Start(format!("cannot write to standard output: {error}")))
}

/// The settings in `--help`. `--settings` prints the others.
const ESSENTIAL: [&str; 7] = [
    "advertised.listeners",
    "auto.create.topics.enable",
    "num.partitions",
    "log.retention.ms",
    "message.max.bytes",
    "offsets.retention.minutes",
    "group.initial.rebalance.delay.ms",
];

fn essentials() -> String {
    let essential = BROKER_SETTINGS.iter().filter(|setting| ESSENTIAL.contains(&setting.name));
    format!("{}\nmilepost serve --settings prints all settings.", settings_help(essential))
}

/// Settings with their defaults and what they do.
fn settings_help<'a>(settings: impl IntoIterator<Item = &'a Setting>) -> String {
    let mut help = String::from(
        "Settings, for --set and --config. The environment variable of num.partitions is MILEPOST_NUM_PARTITIONS.\n",
    );
    for setting in settings {
        let default = match setting.default {
            "" => String::new(),
            default => format!(" [default: {default}]"),
        };
        let lines = wrapped(&format!("{}{default}", setting.documentation));
        help.push_str(&format!("\n  {}\n      {}\n", setting.name, lines.join("\n      ")));
    }
    help
}

/// Wraps a text below the name of a setting. Clap wraps lines too, but does not indent the following ones.
fn wrapped(text: &str) -> Vec<String> {
    const WIDTH: usize = 90;
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= WIDTH => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_has_the_essential_settings() {
        let help = essentials();
        assert!(ESSENTIAL.iter().all(|name| help.contains(&format!("\n  {name}\n"))), "{help}");
    }

    #[test]
    fn a_mistyped_log_level_is_refused() {
        for filter in ["warn", "INFO", "off", "milepost_log=debug", "info,milepost::requests=trace"] {
            assert!(log_targets(filter).is_ok(), "{filter}");
        }
        let alone = log_targets("warn,milepost_log").unwrap();
        assert!(alone.would_enable("milepost_log::logset", &tracing::Level::TRACE));
        assert!(!alone.would_enable("milepost_node", &tracing::Level::INFO));
        for (filter, unknown) in [("warning", "warning"), ("loud", "loud"), ("milepost_log,loud", "loud")] {
            let why = log_targets(filter).unwrap_err();
            assert!(why.starts_with(&format!("unknown level {unknown:?}; use error, warn, ")), "{why}");
        }
        assert!(log_targets("milepost_log=loud").is_err());
    }
}
