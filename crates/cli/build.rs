//! Lets the linker make a release build smaller, as far as this machine supports that (ADR 48).

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

const LINKER_FLAGS: [&str; 2] = [
    // One copy of identical functions. GNU ld lacks this flag.
    "-Wl,--icf=all",
    // A bit instead of 24 bytes for most pointers in constants. With a glibc before 2.36, the program links but does not start.
    "-Wl,-z,pack-relative-relocs",
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    if cfg!(target_os = "linux") && variable("PROFILE") == "release" && variable("HOST") == variable("TARGET")
    {
        for flag in LINKER_FLAGS {
            if works(flag)? {
                println!("cargo::rustc-link-arg-bins={flag}");
            }
        }
    }
    Ok(())
}

/// Whether an empty program links with this flag, and runs.
fn works(flag: &str) -> io::Result<bool> {
    let program = Path::new(&variable("OUT_DIR")).join("probe");
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}")?;
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'));
    rustc.arg(format!("-Clink-arg={flag}")).arg("-o").args([&program, &source]);
    Ok(rustc.status()?.success() && Command::new(program).status()?.success())
}

fn variable(name: &str) -> String {
    env::var(name).expect("cargo sets this variable for build scripts")
}
