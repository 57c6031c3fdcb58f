//! The interfaces that no table of the program lists. They are read from the sources.

use std::collections::BTreeSet;
use std::path::Path;

use regex::Regex;

use super::record::{Facts, check};

/// The text of a file, or of the Rust files below a folder, without tests.
fn source(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    if path.is_file() {
        let text = std::fs::read_to_string(path).unwrap();
        return text.split("\nmod tests {").next().unwrap().to_owned();
    }
    let is_product = |path: &Path| {
        let is_test = path.file_stem().unwrap().to_string_lossy().ends_with("tests");
        !is_test && (path.is_dir() || path.extension().is_some_and(|extension| extension == "rs"))
    };
    let entries = std::fs::read_dir(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let entries = entries.map(|entry| entry.unwrap().path());
    entries.filter(|path| is_product(path)).map(source).collect()
}

/// What the groups of a pattern match. `^` is the start of a line.
fn matches(text: &str, pattern: &str) -> BTreeSet<String> {
    let pattern = Regex::new(&format!("(?m){pattern}")).unwrap();
    let groups =
        pattern.captures_iter(text).flat_map(|found| found.iter().skip(1).flatten().collect::<Vec<_>>());
    groups.map(|group| group.as_str().to_owned()).collect()
}

/// The string literals of this form.
pub(super) fn literals(paths: &[&str], form: &str) -> BTreeSet<String> {
    matches(&paths.iter().map(source).collect::<String>(), &format!("\"({form})\""))
}

#[test]
fn environment_variables_stay() {
    // Some variables of AWS appear only in the tests that set them: its crates read them, or the code
    // composes their names.
    let paths = [
        "crates/cli/src",
        "crates/common/http/src",
        "crates/tools/ops/src",
        "crates/common/postgres/src",
        "crates/broker/store-backends/src",
        "crates/common/store-network/src",
        "crates/tools/systems/src",
        "crates/testing/src",
        "crates/common/aws/src",
        "crates/common/aws/tests/keys.rs",
        "crates/tools/systems/src/kinesis/tests/requests.rs",
    ];
    let form =
        "(?:AWS_|AZURE_|IDENTITY_|KAFKA_|MILEPOST_|NATS_|PG|PULSAR_|XDG_)[A-Z0-9_]+|HOME|NO_COLOR|TERM";
    // This one is a mechanism of SASL.
    let names = literals(&paths, form).into_iter().filter(|name| name != "AWS_MSK_IAM");
    check("variables.txt", &names.map(|name| (name, Vec::new())).collect());
}

/// The metrics that a source defines, with their types and labels.
fn defined_metrics(source: &str) -> Facts {
    let definition = Regex::new(r#"Metric::(\w+)\(\s*"(\w+)",\s*(&\[[^\]]*\]|\w+)"#).unwrap();
    let mut metrics = Facts::new();
    for found in definition.captures_iter(source) {
        let (_, [kind, name, list_or_constant]) = found.extract();
        let list = if list_or_constant.starts_with('&') {
            list_or_constant.to_owned()
        } else {
            let mut lists = matches(source, &format!("^const {list_or_constant}: [^=]+=([^;]+);"));
            assert_eq!(lists.len(), 1, "the labels of {name} need one constant {list_or_constant}");
            lists.pop_first().unwrap()
        };

        let mut facts = vec![kind.to_owned()];
        facts.extend(matches(&list, r#""(\w+)""#).iter().map(|label| format!("label {label}")));
        metrics.insert(name.to_owned(), facts);
    }
    metrics
}

#[test]
fn the_metrics_of_the_exporter_keep_their_types_and_labels() {
    let mut today = defined_metrics(&source("crates/tools/ops/src/export"));
    today.extend(defined_metrics(&source("crates/tools/ui/src")));
    check("exporter-metrics.txt", &today);
}

#[test]
fn the_public_names_of_the_packages_stay() {
    let python = r#"^ *(?:class|def) ([A-Za-z]\w*|__(?:bool|enter|exit)__)|^ +self\.([a-z]\w*) =|^    (\w+): |addini\("(\w+)""#;
    let packages = [
        ("python/src/milepost/__init__.py", python),
        ("python/src/milepost/pytest_plugin.py", python),
        ("node/index.d.ts", r"^export \w+ (\w+)|^  (?:readonly )?'?([\w-]+)'?\??[:(<]"),
        // Java's programs depend on the types too.
        ("java/MilepostServer.java", r"^(package .*);|^ *public (?:final |synchronized )*(.*?) \{"),
    ];
    let names = |(file, pattern): (&str, &str)| {
        (file.to_owned(), Vec::from_iter(matches(&source(format!("packages/{file}")), pattern)))
    };
    check("packages.txt", &packages.map(names).into());
}

/// The public enums, and structs with public fields, that lack `#[non_exhaustive]`.
fn exhaustive_types(source: &str) -> BTreeSet<String> {
    let definition = r"(?m)((?:^(?:#\[|///).*\n)*)^pub (enum|struct) (\w+)(?:.*;|.*\{\}|(?s:.*?)^\})$";
    let definition = Regex::new(definition).unwrap();
    let exhaustive = definition.captures_iter(source).filter(|found| {
        let has_public_field = ["\n    pub ", "(pub ", ", pub "].iter().any(|field| found[0].contains(field));
        (&found[2] == "enum" || has_public_field) && !found[1].contains("#[non_exhaustive]")
    });
    exhaustive.map(|found| found[3].to_owned()).collect()
}

/// The folder of a crate whose types a library re-exports.
fn folder_of_crate(name: &str) -> &'static str {
    match name {
        "consumer" => "crates/consumer",
        "engine" => "crates/broker/engine",
        "groups" => "crates/broker/groups",
        "model" => "crates/common/model",
        _ => panic!("add the folder of the crate {name} here"),
    }
}

/// These types cannot grow without breaking programs, so a new one should be `#[non_exhaustive]`.
#[test]
fn the_exhaustive_types_of_the_libraries_stay() {
    let mut today = Facts::new();
    for library in ["consumer", "milepost", "testing"] {
        let own = source(format!("crates/{library}/src"));
        let mut types = exhaustive_types(&own);
        for export in matches(&own, "^pub use milepost_([^;]+);") {
            let (other, names) = export.split_once("::").unwrap();
            let of_other = exhaustive_types(&source(format!("{}/src", folder_of_crate(other))));
            types.extend(&matches(names, r"(\w+)") & &of_other);
        }
        today.insert(format!("crates/{library}"), Vec::from_iter(types));
    }
    check("exhaustive-types.txt", &today);
}

#[test]
fn exhaustive_types_are_recognised() {
    let source = "/// A.\npub enum A {\n    X,\n}\n#[non_exhaustive]\n#[derive(Debug)]\npub enum B {\n    X,\n}\n\
                  pub struct C(pub u8);\npub struct D(u8);\npub struct E {\n    pub(crate) x: u8,\n}\n\
                  pub struct F<T> {\n    /// X.\n    pub x: T,\n}\npub(crate) enum G {\n    X,\n}\n";
    assert_eq!(Vec::from_iter(exhaustive_types(source)), ["A", "C", "F"]);
}
