//! `serve --store`: a server of a cluster, whose data is in a shared store.

use std::sync::Arc;

use clap::Args;
use milepost_broker::config::{BrokerSettings, Endpoint, Source, broker_setting};
use milepost_broker::server::{Bound, ClusterView, OpenEngine, OtherBroker};
use milepost_cluster::{Address, Cluster, JoinSettings, Member};
use milepost_remote::{Surroundings, open_store};
use milepost_volumes::VolumeSettings;

use super::{Failure, Serve};

/// Above the flags for clusters, in the help.
const HEADING: &str = "Cluster options";

/// The flags for clusters.
#[derive(Debug, Args)]
pub(crate) struct ClusterFlags {
    /// Keep all data in a store that several servers share
    ///
    /// s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or postgres://USER@HOST/DATABASE. Credentials come from the environment, as for
    /// the tools of each service. Start the same command on several machines, each with a --node of its own: one of them serves, and another
    /// takes over if it fails. --data-dir then only has copies.
    #[arg(long, value_name = "ADDRESS", requires = "node", hide_short_help = true, help_heading = HEADING)]
    pub(super) store: Option<String>,
    /// Name of this server in its cluster
    #[arg(long, value_name = "NAME", requires = "store", hide_short_help = true, help_heading = HEADING)]
    pub(super) node: Option<String>,
}

/// What the server needs to know of its cluster.
struct View(Cluster);

impl ClusterView for View {
    fn owner(&self, listener: &str) -> Option<Endpoint> {
        self.0.owner()?.address(listener).map(endpoint)
    }

    fn others(&self) -> Vec<OtherBroker> {
        self.0.linked().iter().map(other).collect()
    }
}

fn endpoint(address: &Address) -> Endpoint {
    Endpoint { host: address.host.clone(), port: address.port }
}

fn other(member: &Member) -> OtherBroker {
    let addresses = member.addresses.iter().map(|address| (address.listener.clone(), endpoint(address)));
    OtherBroker { id: member.id, addresses: addresses.collect() }
}

/// Joins the cluster. Returns what opens the storage, which waits until this server takes the journal over. `None`: the server was stopped
/// before the store answered.
pub(super) fn join(
    serve: &Serve,
    store: &str,
    bound: &mut Bound,
    settings: &mut BrokerSettings,
) -> Result<Option<OpenEngine>, Failure> {
    let remote = open_store(store, &Surroundings::of_this_process())
        .map_err(|error| Failure::Configuration(format!("--store {store}: {error}")))?;
    let (id, source) = settings.values.get(broker_setting("node.id"));
    let broker_id = (source > Source::Default).then(|| id.trim().parse().ok()).flatten();
    let advertised = bound.listeners().iter().filter_map(|listener| {
        let Endpoint { host, port } = listener.advertised.clone()?;
        Some(Address { listener: listener.name.clone(), host, port })
    });
    let addresses: Vec<Address> = advertised.collect();
    let first = bound.listeners().first().map(|listener| listener.address.host.clone());
    let joined = JoinSettings {
        name: serve.cluster.node.clone().unwrap_or_default(),
        broker_id,
        link_host: first.clone().unwrap_or_default(),
        advertised_host: addresses.first().map(|address| address.host.clone()).or(first).unwrap_or_default(),
        addresses,
        cache_folder: serve.data_dir.clone(),
        volumes: VolumeSettings { cache_bytes_max: settings.store_cache_bytes, ..VolumeSettings::default() },
    };
    let join = move || Cluster::join(Arc::new(move || remote.connect()), joined);
    let Some(cluster) = bound.unless_stopped(join) else { return Ok(None) };
    let cluster =
        cluster.map_err(|error| Failure::Start(format!("cannot join the cluster in {store}: {error}")))?;
    settings.set_node_id(cluster.me().id);
    bound.join(Arc::new(View(cluster.clone())));
    Ok(Some(Arc::new(move || cluster.open_engine())))
}
