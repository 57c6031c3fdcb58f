//! The container image, as an archive for `docker load`. No container engine is needed to write it.
//!
//! Beside the program it has a shell, and what people and test libraries expect of Kafka's images: scripts,
//! names of tools and folders. `packages/image` has the scripts.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::Compression;
use serde_json::json;

use super::finish::sha256;
use super::tree::{Owner, ROOT, Tree};
use super::{Release, VERSION};
use crate::process::{self, TaskError};

/// The name of the file system in the archive.
const LAYER: &str = "layer.tar.zst";
/// Testcontainers reads from the tag which version of Confluent's image it deals with, and then chooses what
/// to do. This is a version without ZooKeeper.
const KAFKA_TAG: &str = "8.0.0";
/// The user of Kafka's images, so that volumes made with them fit.
const USER: Owner = Owner(1000);

/// Debian's packages with the shells, which are static, and with the public certificate authorities.
const FROM_DEBIAN: [&str; 3] = ["bash-static", "busybox-static", "ca-certificates"];

/// Kafka's tools that the program understands by their names.
const TOOLS: [&str; 5] = [
    "kafka-broker-api-versions",
    "kafka-console-consumer",
    "kafka-console-producer",
    "kafka-consumer-groups",
    "kafka-topics",
];

/// The scripts in `packages/image`, and where they belong.
const SCRIPTS: [(&str, &str); 9] = [
    ("run", "etc/kafka/docker/run"),
    ("bash-config", "etc/confluent/docker/bash-config"),
    ("configure", "etc/confluent/docker/configure"),
    ("ensure", "etc/confluent/docker/ensure"),
    ("launch", "etc/confluent/docker/launch"),
    ("run-confluent", "etc/confluent/docker/run"),
    ("kafka-storage", "usr/bin/kafka-storage"),
    ("nc", "usr/bin/nc"),
    ("zookeeper-server-start", "usr/bin/zookeeper-server-start"),
];

/// Folders that the server and scripts write to.
const WRITABLE: [&str; 7] = [
    "etc/confluent/docker",
    "etc/kafka",
    "etc/kafka/docker",
    "etc/kafka/secrets",
    "home/appuser",
    "var/lib/kafka",
    "var/lib/kafka/data",
];

/// Writes `milepost-VERSION-image-ARCHITECTURE.tar`.
pub(super) fn write(release: &Release<'_>) -> Result<PathBuf, TaskError> {
    let layer = layer(release)?;
    let created = process::output(
        Command::new("date").args(["--utc", "--iso-8601=seconds"]).arg(format!("--date=@{}", release.time_s)),
    )?;
    let created = created.trim();
    let config = json!({
        "architecture": release.platform.debian,
        "os": "linux",
        "created": created,
        // It exposes no port: with Podman, Testcontainers for Node would wait until all exposed ports are
        // published.
        "config": {
            // Kubernetes refuses a user's name under `runAsNonRoot`, because it cannot tell whether that is
            // root.
            "User": USER.0.to_string(),
            "WorkingDir": "/home/appuser",
            "Env": [
                "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
                // As in Kafka's image, the host reaches a server without settings at localhost:9092.
                "KAFKA_LISTENERS=PLAINTEXT://:9092",
                "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
            ],
            "Cmd": ["/etc/kafka/docker/run"],
            "Labels": { "org.opencontainers.image.version": VERSION },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))] },
        "history": [{ "created": created, "created_by": "cargo xtask package" }],
    });
    let config = config.to_string();
    let config_name = format!("{}.json", sha256(config.as_bytes()));
    let manifest = json!([{
        "Config": config_name,
        "RepoTags": [format!("milepost:{VERSION}"), format!("milepost-kafka:{KAFKA_TAG}")],
        "Layers": [LAYER],
    }]);
    // With gzip, the image would be a fifth larger.
    let level = if release.compression == Compression::best() { 19 } else { 1 };
    let compressed = zstd::encode_all(layer.as_slice(), level).map_err(TaskError::file(LAYER))?;
    let path = release.folder.join(format!("milepost-{VERSION}-image-{}.tar", release.platform.debian));
    let mut image = Tree::new(File::create(&path).map_err(TaskError::file(&path))?, release.time_s);
    image.bytes("manifest.json", 0o644, ROOT, manifest.to_string().as_bytes())?;
    image.bytes(&config_name, 0o644, ROOT, config.as_bytes())?;
    image.bytes(LAYER, 0o644, ROOT, &compressed)?;
    image.finish()?;
    Ok(path)
}

/// The file system of the image.
fn layer(release: &Release<'_>) -> Result<Vec<u8>, TaskError> {
    let debian = unpack_debian(release)?;
    let mut root = Tree::new(Vec::new(), release.time_s);
    for folder in
        ["etc", "etc/confluent", "home", "opt", "opt/kafka", "usr", "usr/bin", "usr/sbin", "var", "var/lib"]
    {
        root.folder(folder, 0o755, ROOT)?;
    }
    root.folder("tmp", 0o1777, ROOT)?;
    for folder in WRITABLE {
        root.folder(folder, 0o755, USER)?;
    }
    root.link("bin", "usr/bin")?;
    root.link("sbin", "usr/sbin")?;
    root.link("opt/kafka/bin", "/usr/bin")?;
    root.bytes(
        "etc/passwd",
        0o644,
        ROOT,
        b"root:x:0:0:root:/:/bin/sh\nappuser:x:1000:1000::/home/appuser:/bin/sh\n",
    )?;
    root.bytes("etc/group", 0o644, ROOT, b"root:x:0:\nappuser:x:1000:\n")?;

    root.file("usr/bin/milepost", 0o755, &release.program)?;
    for tool in TOOLS {
        root.link(&format!("usr/bin/{tool}"), "milepost")?;
        root.link(&format!("usr/bin/{tool}.sh"), "milepost")?;
    }
    for (name, place) in SCRIPTS {
        let path = release.source("image").join(name);
        let script = fs::read(&path).map_err(TaskError::file(&path))?;
        // Test libraries change some of them.
        root.bytes(place, 0o755, USER, &script)?;
    }
    root.link("usr/bin/kafka-storage.sh", "kafka-storage")?;

    // Debian 13 and Ubuntu 24.04 have moved programs from /bin to /usr/bin.
    let shell = |name: &str| {
        let old = debian.join("bin").join(name);
        if old.exists() { old } else { debian.join("usr/bin").join(name) }
    };
    root.file("usr/bin/bash", 0o755, &shell("bash-static"))?;
    // The shell of busybox would prefer its own tools to those above.
    root.link("usr/bin/sh", "bash")?;
    let busybox = shell("busybox");
    root.file("usr/bin/busybox", 0o755, &busybox)?;
    let applets = process::output(Command::new(&busybox).arg("--list"))?;
    for applet in applets.lines().filter(|name| !["busybox", "nc", "sh"].contains(name)) {
        root.link(&format!("usr/bin/{applet}"), "busybox")?;
    }
    root.bytes("etc/ssl/certs/ca-certificates.crt", 0o644, ROOT, &authorities(&debian)?)?;
    for (text, source) in release.texts() {
        root.file(&format!("usr/share/doc/milepost/{text}"), 0o644, &source)?;
    }
    for package in FROM_DEBIAN {
        let copyright = format!("usr/share/doc/{package}/copyright");
        root.file(&copyright, 0o644, &debian.join(&copyright))?;
    }
    for (place, library) in libraries(release)? {
        root.file(&place, 0o755, &library)?;
    }
    root.finish()
}

/// The certificates with which a server checks a store in a cloud or an identity provider.
fn authorities(debian: &Path) -> Result<Vec<u8>, TaskError> {
    let folder = debian.join("usr/share/ca-certificates/mozilla");
    let read = |entries: fs::ReadDir| entries.map(|entry| fs::read(entry?.path())).collect();
    let mut certificates: Vec<Vec<u8>> =
        fs::read_dir(&folder).and_then(read).map_err(TaskError::file(&folder))?;
    certificates.sort();
    Ok(certificates.join(&b'\n'))
}

/// Downloads and unpacks Debian's packages.
fn unpack_debian(release: &Release<'_>) -> Result<PathBuf, TaskError> {
    let folder = release.staging("shells")?;
    process::run(Command::new("apt-get").current_dir(&folder).args(["-qq", "download"]).args(FROM_DEBIAN))?;
    let entries = fs::read_dir(&folder).map_err(TaskError::file(&folder))?;
    for package in entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "deb"))
    {
        process::run(Command::new("dpkg-deb").arg("--extract").args([&package, &folder]))?;
    }
    Ok(folder)
}

/// The libraries that the program loads, each with its place in the image. A program of a release is static
/// and has none, but tests package others too.
fn libraries(release: &Release<'_>) -> Result<Vec<(String, PathBuf)>, TaskError> {
    let headers = process::output(Command::new("readelf").arg("--program-headers").arg(&release.program))?;
    if !headers.contains("INTERP") {
        return Ok(Vec::new());
    }
    let list = process::output(Command::new("ldd").arg(&release.program))?;
    let mut libraries = Vec::new();
    for line in list.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            // The image has no cache of libraries, so its loader finds them only in the standard folders.
            [name, "=>", path, ..] => libraries.push((format!("usr/lib/{name}"), path.into())),
            [loader, ..] if loader.starts_with('/') => {
                libraries.push((loader[1..].to_owned(), loader.into()));
            }
            _ => {}
        }
    }
    Ok(libraries)
}
