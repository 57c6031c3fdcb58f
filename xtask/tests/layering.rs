//! Crates depend on each other only as this table allows. Adding a dependency is a decision about the design:
//! give the reason in the commit that changes the table.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::Value;

use crate::crates::{self, short_name};

/// The crates that each crate depends on, dev-dependencies aside. Every crate of the workspace has a line.
const ALLOWED: &[(&str, &[&str])] = &[
    ("model", &[]),
    // Rules and decisions are plain values, so that the metadata log can keep them.
    ("access", &[]),
    ("wire", &["model"]),
    ("batch", &["model"]),
    ("records", &["model"]),
    // PEM files become text as all other files do.
    ("login", &["model", "properties"]),
    // Every user of TLS reads keys and verifies certificates in the same way.
    ("keys", &["login"]),
    // The server and the command line read text, properties files and placeholders in the same way.
    ("properties", &[]),
    // It reads certificates as every other side of a connection does.
    ("http", &["login", "keys"]),
    // The crates of AWS send their requests through our HTTP client. They need tokio, so `client` gets a
    // signer from its caller.
    ("aws", &["http", "properties"]),
    // It knows no cluster: bytes and schemas go in, and JSON comes out.
    ("schemas", &["http"]),
    ("groups", &["model", "records"]),
    // The rules work on facts that `kafka-admin` collected; they know no cluster.
    ("doctor", &["model"]),
    ("transactions", &["model", "records"]),
    // It reads the batches of `__consumer_offsets`, for the server and for the command line.
    ("history", &["model", "batch", "records"]),
    // Only for Windows, and only the lowest crates that use Unix's interfaces need it.
    ("unix-only", &[]),
    ("engine", &["unix-only"]),
    // Requests to a shared store. The journal of a cluster uses them, adapters answer them.
    ("shared-store", &[]),
    // What the connections to both kinds of store share. It reads certificates as the client does.
    ("store-network", &["keys", "properties", "shared-store"]),
    // Stores and readers of slots connect in the same way, and the latter need no object storage.
    ("postgres", &["properties", "shared-store", "store-network", "unix-only"]),
    // Adapters for services. They know nothing of Kafka, and wait for the network on a thread of their own.
    // They read profiles of AWS as the other users of AWS do.
    ("store-backends", &["http", "aws", "postgres", "properties", "shared-store", "store-network"]),
    ("engine-shared", &["engine", "shared-store"]),
    // It decides when a server tries to take the journal over. The server tells it where clients connect.
    ("cluster", &["keys", "engine", "shared-store", "engine-shared"]),
    ("log", &["model", "batch", "engine"]),
    ("metadata", &["access", "model", "batch", "records", "log"]),
    // The runtime of a shard writes its records into batches itself, so it knows their format, but no
    // coordinator.
    ("coordinator", &["model", "batch", "log"]),
    // Names and values for monitoring systems. It collects nothing itself, so that the exporter can use it
    // for other clusters.
    ("metrics", &["model", "unix-only"]),
    // It needs tokio, which the node and the other users of `metrics` must not have.
    ("metrics-port", &["metrics"]),
    // Settings become the values that the parts of the server take.
    (
        "config",
        &[
            "access",
            "batch",
            "groups",
            "history",
            "log",
            "login",
            "metadata",
            "model",
            "properties",
            "transactions",
        ],
    ),
    // For the node and for folders. It is not part of `history`, whose users in the command line need no
    // logs.
    ("history-logs", &["model", "batch", "config", "history", "log", "metadata"]),
    (
        "node",
        &[
            "access",
            "batch",
            "config",
            "coordinator",
            "engine",
            "groups",
            "history",
            "history-logs",
            "log",
            "login",
            "metadata",
            "metrics",
            "model",
            "records",
            "transactions",
            "wire",
        ],
    ),
    ("node-tests", &[]),
    // It forwards clients to the owner, and hands the journal over.
    (
        "server",
        &[
            "batch",
            "cluster",
            "config",
            "engine",
            "http",
            "keys",
            "login",
            "metrics",
            "metrics-port",
            "model",
            "node",
            "properties",
            "wire",
        ],
    ),
    (
        "data-folder",
        &[
            "batch",
            "config",
            "coordinator",
            "engine",
            "groups",
            "history",
            "history-logs",
            "log",
            "metadata",
            "model",
            "properties",
            "records",
            "transactions",
        ],
    ),
    // Test mode reads requests, batches and committed offsets on their way. The broker must not know it.
    ("testing", &["model", "wire", "batch", "records", "engine", "log", "config", "data-folder", "node"]),
    // The embedded library: the crates of the server without the server. Its package has no prefix.
    ("milepost", &["model", "groups", "engine", "log", "metadata", "coordinator", "consumer"]),
    // A group member encodes its subscription and decodes its assignment, so the client knows their format.
    // Both sides of a login share their calculations.
    // It lists and changes ACLs as the values of `access`.
    ("client", &["model", "wire", "batch", "records", "login", "keys", "access", "unix-only"]),
    // It reads the history of a group from `__consumer_offsets`, so it knows batches and records.
    (
        "kafka-admin",
        &["model", "batch", "records", "client", "doctor", "history", "metrics", "positions", "properties"],
    ),
    // Its rules give the findings of `doctor`, and its notes are entries of a history.
    ("positions", &["model", "doctor", "history"]),
    // It takes only plain values, such as ACLs and the settings of retention, from `client` and
    // `kafka-admin`.
    ("assess", &["model", "records", "client", "doctor", "kafka-admin", "positions"]),
    // Kafka's adapter is `kafka-admin`, and that of PostgreSQL logs in as a store does.
    (
        "systems",
        &["model", "positions", "client", "kafka-admin", "http", "login", "aws", "postgres", "properties"],
    ),
    (
        "cli",
        &[
            "model",
            "config",
            "data-folder",
            "node",
            "server",
            "client",
            "keys",
            "http",
            "kafka-admin",
            "assess",
            "doctor",
            "records",
            "batch",
            "cluster",
            "store-backends",
            "engine-shared",
            "testing",
            "history",
            "ops",
            "positions",
            "properties",
            "systems",
            "milepost",
            "engine",
            "ui",
        ],
    ),
    // It has no flags and no terminal, so that the command line and the page can both call it.
    (
        "ops",
        &[
            "kafka-admin",
            "aws",
            "batch",
            "client",
            "assess",
            "doctor",
            "history",
            "http",
            "keys",
            "metrics",
            "model",
            "positions",
            "records",
            "properties",
            "schemas",
            "systems",
        ],
    ),
    // It reads and changes positions through `ops`, whose results have the types of the other crates.
    // It also serves their metrics, and calls webhooks.
    (
        "ui",
        &[
            "kafka-admin",
            "client",
            "assess",
            "doctor",
            "history",
            "http",
            "keys",
            "metrics",
            "metrics-port",
            "model",
            "ops",
            "positions",
            "systems",
        ],
    ),
    // The library for consumers works with any Kafka, and builds in seconds.
    ("consumer", &[]),
    ("measure", &[]),
    // Its members of classic groups encode subscriptions and assignments. It measures a history in a folder
    // without a server. It cuts the files of a store into many extents.
    (
        "bench",
        &[
            "model",
            "keys",
            "login",
            "wire",
            "batch",
            "records",
            "client",
            "kafka-admin",
            "history",
            "measure",
            "shared-store",
            "store-backends",
            "engine",
            "engine-shared",
            "log",
        ],
    ),
    // Its simulated consumers exchange subscriptions and assignments, so it knows their format.
    // It plants bugs in the crates of the server.
    (
        "sim",
        &[
            "model",
            "wire",
            "batch",
            "records",
            "groups",
            "history",
            "engine",
            "shared-store",
            "engine-shared",
            "log",
            "login",
            "config",
            "node",
        ],
    ),
    // It reaches the tools only through the command line, and takes only the clock from `client`.
    ("tools-sim", &["model", "wire", "batch", "records", "engine", "config", "node", "client", "cli"]),
    (
        "fuzzing",
        &[
            "model",
            "wire",
            "batch",
            "records",
            "login",
            "keys",
            "groups",
            "engine",
            "log",
            "config",
            "data-folder",
            "node",
            "server",
            "client",
            "kafka-admin",
            "engine-shared",
            "cluster",
            "testing",
            "properties",
            "schemas",
            "systems",
        ],
    ),
    ("features", &[]),
    // `cargo xtask` shares the build of the tests.
    ("xtask", &["features"]),
];

/// Crates that must not depend on an async runtime, not even indirectly: the node and all below it, the
/// embedded library, and the client.
const WITHOUT_ASYNC: &[&str] = &[
    "access",
    "model",
    "wire",
    "batch",
    "records",
    "login",
    "http",
    "properties",
    "groups",
    "transactions",
    "engine",
    "shared-store",
    "engine-shared",
    "cluster",
    "log",
    "metadata",
    "coordinator",
    "config",
    "node",
    "data-folder",
    "assess",
    "doctor",
    "history",
    "history-logs",
    "metrics",
    "milepost",
    "client",
    "kafka-admin",
    "consumer",
    "positions",
];

/// Crates without input and output: they must not depend on anything that gives access to a disk, a socket, a
/// clock or randomness either.
const PURE: &[&str] = &[
    "access",
    "model",
    "wire",
    "batch",
    "records",
    "groups",
    "transactions",
    "doctor",
    "history",
    "positions",
];

const ASYNC: &[&str] = &["tokio", "mio", "async-std", "smol", "futures", "futures-util", "futures-executor"];
const IMPURE: &[&str] = &["rustix", "socket2", "rand", "getrandom", "chrono", "tempfile"];

struct Packages {
    /// Package name to the names of the packages it needs when built for use (no dev-dependencies).
    needs: BTreeMap<String, BTreeSet<String>>,
    members: BTreeSet<String>,
}

impl Packages {
    fn read() -> Self {
        let metadata = crates::cargo(&["metadata", "--format-version=1", "--locked"]);
        let metadata: Value = serde_json::from_str(&metadata).expect("cargo prints JSON");
        let names: BTreeMap<&str, &str> = list(&metadata["packages"])
            .map(|package| (text(&package["id"]), text(&package["name"])))
            .collect();
        let needs = list(&metadata["resolve"]["nodes"])
            .map(|node| (names[text(&node["id"])].to_owned(), needed_by(node, &names)))
            .fold(BTreeMap::<String, BTreeSet<String>>::new(), |mut all, (name, needed)| {
                // Two versions of one package count as one: neither is allowed.
                all.entry(name).or_default().extend(needed);
                all
            });
        let members = list(&metadata["workspace_members"]).map(|id| names[text(id)].to_owned()).collect();
        Self { needs, members }
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().expect("cargo metadata gives a list here").iter()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("cargo metadata gives text here")
}

fn needed_by(node: &Value, names: &BTreeMap<&str, &str>) -> BTreeSet<String> {
    list(&node["deps"])
        // An ordinary dependency has the kind null; "dev" and "build" are never part of the program.
        .filter(|dependency| list(&dependency["dep_kinds"]).any(|kind| kind["kind"].is_null()))
        .map(|dependency| names[text(&dependency["pkg"])].to_owned())
        .collect()
}

fn package_of(name: &str) -> String {
    if name == "milepost" { name.to_owned() } else { format!("milepost-{name}") }
}

#[test]
fn crates_depend_on_each_other_exactly_as_the_table_says() {
    let packages = Packages::read();
    let table: BTreeMap<&str, BTreeSet<&str>> =
        ALLOWED.iter().map(|(name, allowed)| (*name, allowed.iter().copied().collect())).collect();
    let found: BTreeMap<&str, BTreeSet<&str>> = packages
        .members
        .iter()
        .map(|member| {
            let needs = packages.needs[member].iter().filter(|name| packages.members.contains(*name));
            (short_name(member), needs.map(|name| short_name(name)).collect())
        })
        .collect();
    let mut wrong = Vec::new();
    for name in table.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
        let (Some(allowed), Some(needs)) = (table.get(name), found.get(name)) else {
            wrong.push(format!("{name} is only in the table or only in the workspace"));
            continue;
        };
        wrong.extend(needs.difference(allowed).map(|other| format!("{name} must not depend on {other}")));
        wrong.extend(
            allowed.difference(needs).map(|other| format!("{name} may depend on {other}, but does not")),
        );
    }
    assert!(wrong.is_empty(), "dependencies and the table of this test differ: {wrong:#?}");
}

/// The folder in `crates/` that contains a crate, or the crate's own folder if it lies there directly.
fn top_folder(folder: &Path) -> Option<&str> {
    let all_crates = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("crates");
    let below = folder.strip_prefix(all_crates).ok()?;
    below.iter().next()?.to_str()
}

#[test]
fn the_broker_and_the_tools_share_only_the_common_crates() {
    let folders = crates::folders();
    let mut checked = 0;
    for (name, dependencies) in ALLOWED {
        let Some(own @ ("broker" | "tools" | "common")) = top_folder(&folders[*name]) else {
            continue;
        };
        for dependency in *dependencies {
            let other = top_folder(&folders[*dependency]).expect("no crate depends on xtask");
            assert!(other == own || other == "common", "{own}/{name} depends on {other}/{dependency}");
            checked += 1;
        }
    }
    assert!(checked > 0, "no crate lies in broker/, tools/ or common/");
}

#[test]
fn crates_below_the_server_have_no_async_runtime() {
    assert_never_reached(WITHOUT_ASYNC, ASYNC);
}

#[test]
fn pure_crates_reach_no_disk_no_socket_and_no_randomness() {
    assert_never_reached(PURE, IMPURE);
}

/// foldhash does not protect a hash table against names chosen to collide.
#[test]
fn names_from_clients_are_hashed_with_a_secret_key() {
    let packages = Packages::read();
    for name in ["groups", "transactions"] {
        let needs = &packages.needs[&package_of(name)];
        assert!(!needs.contains("foldhash"), "{name} depends on foldhash; use milepost_model::KeyedHash");
    }
}

/// The lock file also has what other platforms and features need, so this asks cargo what it builds.
fn assert_never_reached(crates: &[&str], forbidden: &[&str]) {
    let mut wrong = Vec::new();
    for package in crates.iter().map(|name| package_of(name)) {
        let built = crate::features::tree(&package, "normal");
        let reached = built.lines().filter_map(|line| line.split(' ').next());
        wrong.extend(
            reached
                .filter(|name| forbidden.contains(name))
                .map(|name| format!("{package} depends on {name}")),
        );
    }
    assert!(wrong.is_empty(), "forbidden dependencies, perhaps indirect: {wrong:#?}");
}
