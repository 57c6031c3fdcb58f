//! Placeholders with real files and the environment of the test.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

use milepost_properties::Providers;
use tempfile::TempDir;

const PACKAGE: &str = "org.apache.kafka.common.config.provider";

/// A folder with `secrets/all.properties`, `secrets/password` and `other/password`, and its path.
fn folder() -> (TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("secrets/all.properties", "# users\nann = tulipé\nbob:a\\\n  \\u0062\nnested=${env:PATH}\n"),
        ("secrets/password", "da\"isy\n"),
        ("other/password", "rose"),
    ] {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let path = folder.path().to_str().unwrap().to_owned();
    (folder, path)
}

fn providers(more: &[(&str, &str)]) -> Providers {
    let class = format!("{PACKAGE}.DirectoryConfigProvider");
    let declared = [
        ("config.providers", "env, file,dir,vault,bare"),
        ("config.providers.dir.class", &class),
        ("config.providers.vault.class", "com.example.Vault"),
    ];
    Providers::new(declared.into_iter().chain(more.iter().copied()))
}

#[test]
fn the_providers_of_kafka_work_under_any_name() {
    let (_folder, path) = folder();
    let class = format!("{PACKAGE}.EnvVarConfigProvider");
    let mut providers = providers(&[("config.providers.vault.class", &class)]);
    let variable = std::env::var("PATH").unwrap();
    for (text, expected) in [
        ("${env:PATH}".to_owned(), variable.as_str()),
        ("${vault:PATH}".to_owned(), &variable),
        (
            "a=${file:@/secrets/all.properties:ann} ${file:@/secrets/all.properties:bob};".to_owned(),
            "a=tulipé ab;",
        ),
        ("${dir:@/secrets:password}".to_owned(), "da\"isy"),
        ("${file:@/secrets/all.properties:nested}".to_owned(), "${env:PATH}"),
        ("$1 ${PATH} pa${ss".to_owned(), "$1 ${PATH} pa${ss"),
    ] {
        assert_eq!(providers.resolve(&text.replace('@', &path)).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn a_placeholder_without_a_value_is_an_error_without_the_text_around_it() {
    let (folder, path) = folder();
    std::fs::write(folder.path().join("large"), vec![b'a'; (1 << 20) + 1]).unwrap();
    std::fs::write(folder.path().join("half"), vec![b'a'; 1 << 19]).unwrap();
    for (placeholder, words) in [
        ("${directory:@:hidden}", "\"directory\", which is not declared; add that name to config.providers"),
        ("${PASSWORD:-hidden}", "not declared"),
        ("${vault:hidden}", "the unsupported class \"com.example.Vault\"; set config.providers.vault.class"),
        ("${bare:hidden}", "has no class"),
        ("${env:NO_SUCH_VARIABLE}", "the variable NO_SUCH_VARIABLE is not set"),
        ("${env:}", "is not set"),
        ("${env:a:PATH}", "variables have no path"),
        ("${file:ann}", "the path is missing"),
        ("${file:@/secrets/all.properties:carl}", "has no key \"carl\""),
        ("${file:@/none:ann}", "cannot read"),
        ("${dir:@/secrets:none}", "cannot read"),
        ("${dir:@/secrets:..}", "not a regular file"),
        ("${dir:@/secrets:../other/password}", "not the name of a file"),
        ("${dir:@:large}", "the limit is 1048576 bytes"),
        ("${dir:@:half}${dir:@:half}", "more than 1048576 bytes"),
    ] {
        let why = providers(&[])
            .resolve(&format!("hidden {} hidden", placeholder.replace('@', &path)))
            .unwrap_err();
        assert!(why.contains(words) && !why.contains("hidden"), "{placeholder}: {why}");
    }
    assert!(Providers::default().resolve("${env:PATH}").unwrap_err().contains("not declared"));
}

#[test]
fn a_provider_reads_only_the_variables_that_match_its_pattern_as_a_whole() {
    for (pattern, is_allowed) in
        [("PATH", true), ("HOME|P.*", true), ("PAT", false), ("ATH|P", false), ("", false), ("P)|(x", false)]
    {
        let mut providers = providers(&[("config.providers.env.param.allowlist.pattern", pattern)]);
        assert_eq!(providers.resolve("${env:PATH}").is_ok(), is_allowed, "{pattern}");
    }
}

#[test]
fn a_provider_reads_only_below_its_allowed_paths() {
    let (folder, path) = folder();
    std::os::unix::fs::symlink(folder.path().join("other"), folder.path().join("secrets/link")).unwrap();
    for (allowed, placeholder, is_allowed) in [
        ("@/other, @/secrets", "${dir:@/secrets:password}", true),
        ("@/secrets", "${file:@/secrets/all.properties:ann}", true),
        ("", "${dir:@/other:password}", true),
        (",", "${dir:@/other:password}", false),
        (".", "${dir:@/other:password}", false),
        ("@/other", "${file:@/secrets/all.properties:ann}", false),
        ("@/secrets", "${dir:@/secrets/../other:password}", false),
        ("@/secrets", "${dir:@/secrets/link:password}", false),
    ] {
        let allowed = allowed.replace('@', &path);
        let names = ["config.providers.dir.param.allowed.paths", "config.providers.file.param.allowed.paths"];
        let resolved =
            providers(&names.map(|name| (name, allowed.as_str()))).resolve(&placeholder.replace('@', &path));
        assert_eq!(resolved.is_ok(), is_allowed, "{allowed} {placeholder}: {resolved:?}");
    }
}

#[test]
fn messages_get_the_placeholder_instead_of_the_value() {
    let (_folder, path) = folder();
    let (mut providers, placeholder) = (providers(&[]), format!("${{dir:{path}/secrets:password}}"));
    let secret = providers.resolve(&placeholder).unwrap();
    assert_eq!(
        providers.hide(&format!("é {secret} {secret:?}")),
        format!("é {placeholder} \"{placeholder}\"")
    );
    assert!(!format!("{providers:?}").contains("isy"));
}

#[test]
fn a_byte_order_mark_is_no_part_of_a_password() {
    let (folder, path) = folder();
    std::fs::write(folder.path().join("marked"), "\u{feff}secret\r\n").unwrap();
    assert_eq!(providers(&[]).resolve(&format!("${{dir:{path}:marked}}")).as_deref(), Ok("secret"));
}
