//! `serve --store`: a server of a cluster, whose data is in a shared store.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};
use milepost_cluster::{Address, Checks, Cluster, JoinSettings};
use milepost_config::{BrokerSettings, Endpoint, Source, StoreMemory, broker_setting};
use milepost_engine_shared::VolumeSettings;
use milepost_node::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use milepost_server::{Bound, OpenEngine};
use milepost_store_backends::{Environment, open_store};

use super::{Failure, Serve};

/// The heading of the flags for clusters, in the help.
const HEADING: &str = "Cluster options";
/// The longest name of a server or a rack: that of a host.
const NAME_BYTES_MAX: usize = 253;

/// The flags for clusters.
#[derive(Debug, Args)]
pub(crate) struct ClusterFlags {
    /// Keep all data in a store that several servers share
    ///
    /// --store takes the address of a bucket or database: s3://BUCKET/PATH, gs://BUCKET/PATH,
    /// az://CONTAINER/PATH or postgres://USER@HOST/DATABASE. Credentials come from the environment, as for
    /// the tools of each service.
    ///
    /// To form a cluster, start several servers with the same --store and different --node names. One server
    /// is active, and another takes over if it fails. Each server's --data-dir is then only a cache of the
    /// shared data.
    #[arg(long, value_name = "ADDRESS", requires = "node", hide_short_help = true, help_heading = HEADING)]
    pub(super) store: Option<String>,
    /// Name of this server in its cluster
    #[arg(long, value_name = "NAME", value_parser = name, requires = "store", hide_short_help = true, help_heading = HEADING)]
    pub(super) node: Option<String>,
    /// Port for the other servers of the cluster [default: a free port]
    #[arg(long, value_name = "PORT", requires = "store", hide_short_help = true, help_heading = HEADING)]
    link_port: Option<u16>,
    /// Rack or zone of this server, which clients see
    #[arg(long, value_name = "NAME", value_parser = name, requires = "store", hide_short_help = true, help_heading = HEADING)]
    rack: Option<String>,
    /// Take over if the owner does not answer for this long
    ///
    /// Raise --failover-ms if your machines often stall, to avoid needless failovers. If the owner's process
    /// ends, a standby takes over at once, without waiting for this timeout.
    #[arg(long, value_name = "MS", default_value_t = 1200, value_parser = value_parser!(u64).range(1_000..=600_000))]
    #[arg(requires = "store", hide_short_help = true, help_heading = HEADING)]
    failover_ms: u64,
    /// Act as a version that understands only this format level
    ///
    /// The format level is the version of a cluster's storage formats. A new cluster starts at the given
    /// level, so that servers with an older milepost version can join it. The lowest level is 7.
    #[arg(long, value_name = "LEVEL", default_value_t = FORMAT_LEVEL_MAX)]
    #[arg(value_parser = value_parser!(i16).range(i64::from(FORMAT_LEVEL_MIN)..=i64::from(FORMAT_LEVEL_MAX)))]
    #[arg(requires = "store", hide_short_help = true, help_heading = HEADING)]
    max_format_level: i16,
}

fn name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if is_plain && (1..=NAME_BYTES_MAX).contains(&text.len()) {
        return Ok(text.to_owned());
    }
    Err(format!("use 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores"))
}

/// Joins the cluster, or returns `None` if the server is stopped before the store answers.
///
/// The result has the function that opens the storage, and the address of the store without secrets. That
/// function waits until this server takes the journal over.
pub(super) fn join(
    serve: &Serve,
    store: &str,
    cache_folder: &Path,
    bound: &mut Bound,
    settings: &mut BrokerSettings,
) -> Result<Option<(OpenEngine, String)>, Failure> {
    let remote = open_store(store, &Environment::from_process())
        .map_err(|error| Failure::Configuration(format!("--store: {error}")))?;
    let place = remote.connect().place();

    // The server asks for a certain id only if the user has set `node.id`.
    let (id, source) = settings.values.get(broker_setting("node.id"));
    let broker_id = if source > Source::Default { id.trim().parse().ok() } else { None };
    let advertised = bound.listeners().iter().filter_map(|listener| {
        let Endpoint { host, port } = listener.advertised.clone()?;
        Some(Address { listener: listener.name.clone(), host, port })
    });
    let addresses: Vec<Address> = advertised.collect();
    let first_host = bound.listeners().first().map(|listener| listener.address.host.clone());
    let protection = settings.protection();
    settings.set_in_cluster(if remote.keeps_buffers() {
        StoreMemory::ObjectsAndConnections
    } else {
        StoreMemory::Objects
    });
    remote.limit_buffers(settings.memory.store_connections_bytes);
    // A standby has no state, so its copies can take that memory.
    let volumes = VolumeSettings {
        cache_bytes_max: settings.store_cache_bytes,
        garbage_ms: settings.store_garbage_ms,
        ..VolumeSettings::default()
    }
    .within_memory(settings.memory.store_objects_bytes, settings.memory.state_bytes.unwrap_or(usize::MAX));
    let joined = JoinSettings {
        name: serve.cluster.node.clone().unwrap_or_default(),
        cluster_id: settings.cluster_id.clone(),
        broker_id,
        link_port: serve.cluster.link_port.unwrap_or(0),
        rack: serve.cluster.rack.clone(),
        format_level_max: serve.cluster.max_format_level,
        lacking: Checks { authorizer: !protection.authorizer, logins: !protection.logins },
        failover_time: Duration::from_millis(serve.cluster.failover_ms),
        link_host: first_host.clone().unwrap_or_default(),
        advertised_host: addresses
            .first()
            .map(|address| address.host.clone())
            .or(first_host)
            .unwrap_or_default(),
        addresses,
        cache_folder: cache_folder.to_owned(),
        volumes,
    };
    let join = move || Cluster::join(Arc::new(move || remote.connect()), joined);
    let Some(cluster) = bound.unless_stopped(join) else { return Ok(None) };
    let cluster =
        cluster.map_err(|error| Failure::Start(format!("cannot join the cluster in {place}: {error}")))?;
    settings.set_node_id(cluster.me().id);
    settings.cluster_id = cluster.expected_id().map(str::to_owned);
    bound.join(cluster.clone());
    Ok(Some((Arc::new(move || cluster.open_engine()), place)))
}
