//! The program and the tests share one build, and the libraries bring no more dependencies than their users
//! ask for.

use std::collections::{BTreeMap, BTreeSet};

/// The features with which a package and its ordinary dependencies are built, one crate in a line.
fn features(package: &str) -> String {
    tree(package, "normal,build")
}

/// The same for these kinds of dependencies.
pub(crate) fn tree(package: &str, edges: &str) -> String {
    let selection = ["tree", "--locked", "--package", package, "--edges", edges];
    crate::crates::cargo(&[&selection[..], &["--prefix", "none", "--format", "{p} {f}"]].concat())
}

/// The features of each package.
type Features = BTreeMap<String, BTreeSet<String>>;

/// The packages that cargo builds for these arguments of `cargo tree`. The callers leave out macros and build
/// scripts, because `cargo tree` confuses their copies of a package with those of the program.
fn built_with(arguments: &[&str]) -> Features {
    let format = ["tree", "--locked", "--prefix", "none", "--format", "{p}|{f}"];
    let tree = crate::crates::cargo(&[&format[..], arguments].concat());

    let mut built = Features::new();
    for (package, features) in tree.lines().filter_map(|line| line.split_once('|')) {
        // Cargo marks a package that it has listed before.
        let features = features.trim_end_matches(" (*)").split(',');
        built.entry(package.to_owned()).or_default().extend(features.map(str::to_owned));
    }
    built
}

/// The names of the packages of the first build that have other features in the second.
fn built_again<'a>(first: &'a Features, second: &Features) -> Vec<&'a str> {
    let changed = first.keys().filter(|package| first.get(*package) != second.get(*package));
    changed.filter_map(|package| package.split(' ').next()).collect()
}

/// One more feature in a dev-dependency makes cargo build that package again, and everything that depends on
/// it.
#[test]
fn the_tests_reuse_the_build_of_the_program() {
    let program = built_with(&["--edges", "normal,no-proc-macro"]);
    let product_tests = built_with(&["--edges", "normal,dev,no-proc-macro"]);
    let all_tests = built_with(&["--edges", "normal,dev,no-proc-macro", "--workspace"]);

    assert_eq!(built_again(&program, &product_tests), [""; 0]);
    // The program does not need librdkafka, so only the library's own tests turn on its features.
    assert_eq!(built_again(&product_tests, &all_tests), ["milepost-consumer"]);
}

#[test]
fn the_tests_of_one_crate_reuse_the_build_of_all_tests() {
    let all_tests = built_with(&["--edges", "normal,dev,no-proc-macro", "--workspace"]);
    for package in crate::crates::packages_with_tests() {
        let mut own_tests = built_with(&["--edges", "normal,dev,no-proc-macro", "--package", &package]);
        // The other crates use the consumer library as the program does, without its features.
        own_tests.retain(|dependency, _| !dependency.starts_with("milepost-consumer "));
        for (dependency, features) in &own_tests {
            assert_eq!(
                features, &all_tests[dependency],
                "the tests of {package} lack features of {dependency}; add them to crates/dev/features, \
                 or for a crate of ours to the dev-dependencies of {package}"
            );
        }
    }
}

#[test]
fn the_crate_for_tests_needs_no_c_compiler() {
    let builds_c = |tree: &str| {
        tree.lines().any(|line| {
            ["cc ", "cmake ", "pkg-config ", "bindgen "].iter().any(|name| line.starts_with(name))
        })
    };
    let (server, testing) = (features("milepost-server"), features("milepost-testing"));
    assert!(builds_c(&server) && server.contains("libzstd"), "the server lacks its C libraries: {server}");
    assert!(!builds_c(&testing), "move the dependency to `milepost-server`: {testing}");
}

#[test]
fn only_the_features_of_the_consumer_library_bring_a_client_or_a_database() {
    let (core, program) = (features("milepost-consumer"), features("milepost-cli"));
    for name in ["rdkafka", "postgres", "sqlite", "tokio"] {
        assert!(!core.contains(name), "the core of the library depends on {name}: {core}");
    }
    assert!(!program.contains("rdkafka"), "the program builds librdkafka: {program}");
}
