//! Sets up the clients of the stories, and the servers that the Rust tests need. If a toolchain is not installed, the tests that need
//! it are skipped with a message; under `CI=true` that is an error.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{self, TaskError};
use crate::workspace::Workspace;
use crate::{java, javascript, programs, python};

/// The clients that this machine can run.
pub(crate) struct Kit {
    /// Python with both Python clients. Without it no story runs.
    pub(crate) python: Option<PathBuf>,
    /// The class path of the programs that are Java clients.
    pub(crate) java_class_path: Option<String>,
    /// The class path of the steady load with an old Java client.
    pub(crate) old_java_class_path: Option<String>,
    /// The class path of Kafka's command-line tools and the program that runs them.
    pub(crate) tools_class_path: Option<String>,
    /// The folder of the JavaScript member programs.
    pub(crate) javascript: Option<PathBuf>,
    /// The folder of the Go member programs.
    pub(crate) go: Option<PathBuf>,
    /// The folder of the Rust member programs.
    pub(crate) rust: Option<PathBuf>,
}

impl Kit {
    /// Downloads and builds whatever is missing or outdated.
    pub(crate) fn set_up(workspace: &Workspace) -> Result<Self, TaskError> {
        let python = or_skip(python::set_up(workspace)?, "Python 3 (python3)", "all stories")?;
        let java_class_path = or_skip(
            java::set_up_clients(workspace)?,
            "a JDK with Maven (javac, mvn)",
            "the stories of the Java client and of Kafka Streams",
        )?;
        let old_java_class_path = java::set_up_old_client(workspace)?;
        let tools_class_path = or_skip(
            java::set_up_tools(workspace)?,
            "a JDK with Maven (javac, mvn)",
            "the stories of Kafka's command-line tools",
        )?;
        let javascript = or_skip(
            javascript::set_up(workspace)?,
            "Node with npm (node, npm)",
            "the stories of the JavaScript clients",
        )?;
        let go = or_skip(programs::build_go(workspace)?, "Go (go)", "the stories of the Go clients")?;
        // pkg-config finds the headers when the Rust clients are built.
        let openssl = found_or_installed("libssl-dev", "pkg-config", "--exists openssl");
        let rust = openssl.map(|()| programs::build_rust(workspace)).transpose()?.flatten();
        let rust = or_skip(
            rust,
            "make with a C compiler and the headers of OpenSSL (make, cc, libssl-dev)",
            "the stories of the Rust clients",
        )?;
        or_skip(
            found_or_installed("strace", "strace", "--version"),
            "strace",
            "the story that traces system calls",
        )?;
        or_skip(found_or_installed("kcat", "kcat", "-V"), "kcat", "the stories of kcat")?;
        let gnupg = found_or_installed("gnupg", "gpg-agent", "--version");
        or_skip(gnupg, "GnuPG (gpg, gpg-agent)", "the story that signs a release")?;
        or_skip(found_or_installed("nix-bin", "nix", "--version"), "Nix (nix)", "the stories of the flake")?;
        let prometheus = found_or_installed("prometheus", "prometheus", "--version");
        or_skip(prometheus, "Prometheus (prometheus)", "the story of the metrics")?;
        let engine = found_or_installed("podman", "podman", "--version")
            .and_then(|()| found_or_installed("iptables", "iptables", "--version"));
        or_skip(engine, "Podman with iptables (podman, iptables)", "the stories of the container image")?;
        // With this plugin, containers find each other by name.
        let has_names = || {
            ["/usr/lib/cni/dnsname", "/usr/libexec/podman/aardvark-dns"]
                .iter()
                .any(|path| Path::new(path).exists())
        };
        let compose = installed_unless("golang-github-containernetworking-plugin-dnsname", has_names)
            .and_then(|()| found_or_installed("docker-compose", "docker-compose", "--version"));
        or_skip(
            compose,
            "docker-compose with Podman's plugin dnsname",
            "the stories of clusters in containers",
        )?;
        Ok(Self { python, java_class_path, old_java_class_path, tools_class_path, javascript, go, rust })
    }
}

/// Builds and installs the servers on which the Rust tests of `crates/remote` run.
pub(crate) fn set_up_stores(workspace: &Workspace) -> Result<(), TaskError> {
    or_skip(programs::build_versitygw(workspace)?, "Go (go)", "the tests of stores compatible with S3")?;
    let postgres = installed_unless("postgresql", has_postgres);
    or_skip(postgres, "PostgreSQL (initdb)", "the tests of stores in PostgreSQL")?;
    or_skip(found_or_installed("iproute2", "ip", "-Version"), "iproute2 (ip)", "the faults of clusters")?;
    Ok(())
}

fn or_skip<T>(found: Option<T>, what: &str, skipped: &str) -> Result<Option<T>, TaskError> {
    if found.is_none() {
        if process::in_ci() {
            return Err(TaskError::Missing(what.to_owned()));
        }
        println!("skip: {what} not found: {skipped} will be skipped");
    }
    Ok(found)
}

/// Whether a program succeeds with these arguments. If not, apt-get installs the package under `CI=true`.
fn found_or_installed(package: &str, program: &str, arguments: &str) -> Option<()> {
    installed_unless(package, || process::exists(program, arguments))
}

/// Whether the programs of a PostgreSQL server are installed. Debian keeps those of each version in a folder of its own.
fn has_postgres() -> bool {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    versions.any(|version| version.path().join("bin/initdb").exists())
        || process::exists("initdb", "--version")
}

/// Whether something is found. If not, apt-get installs the package under `CI=true`.
fn installed_unless(package: &str, is_found: impl Fn() -> bool) -> Option<()> {
    if !is_found() && process::in_ci() && process::exists("apt-get", "--version") {
        let installed = process::run(Command::new("apt-get").args(["-qq", "update"])).and_then(|()| {
            process::run(Command::new("apt-get").args([
                "-qq",
                "install",
                "--yes",
                "--no-install-recommends",
                package,
            ]))
        });
        if let Err(error) = installed {
            eprintln!("xtask: installing {package}: {error}");
        }
    }
    is_found().then_some(())
}
