//! The platforms with packages, and their names in each kind of package.

use crate::process::TaskError;

/// A platform.
pub(super) struct Platform {
    /// As in `std::env::consts`.
    os: &'static str,
    arch: &'static str,
    /// The target of rustc.
    pub(super) target: &'static str,
    /// In the names of archives: `uname -s` and `uname -m` in lower case.
    pub(super) archive: &'static str,
    /// Python's platform tags, with a dot between them.
    pub(super) python: &'static str,
    /// `process.platform` and `process.arch` of Node.
    pub(super) node: [&'static str; 2],
    /// The architecture of Debian and of container images.
    pub(super) debian: &'static str,
}

/// All of them. The program for Linux is static, so it also runs on systems without glibc.
pub(super) const ALL: &[Platform] = &[
    Platform {
        os: "linux",
        arch: "x86_64",
        target: "x86_64-unknown-linux-gnu",
        archive: "linux-x86_64",
        python: "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64",
        node: ["linux", "x64"],
        debian: "amd64",
    },
    Platform {
        os: "linux",
        arch: "aarch64",
        target: "aarch64-unknown-linux-gnu",
        archive: "linux-aarch64",
        python: "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64",
        node: ["linux", "arm64"],
        debian: "arm64",
    },
    Platform {
        os: "macos",
        arch: "x86_64",
        target: "x86_64-apple-darwin",
        archive: "darwin-x86_64",
        python: "macosx_10_12_x86_64",
        node: ["darwin", "x64"],
        debian: "",
    },
    Platform {
        os: "macos",
        arch: "aarch64",
        target: "aarch64-apple-darwin",
        archive: "darwin-arm64",
        python: "macosx_11_0_arm64",
        node: ["darwin", "arm64"],
        debian: "",
    },
];

impl Platform {
    pub(super) fn for_this_machine() -> Result<&'static Self, TaskError> {
        use std::env::consts::{ARCH, OS};
        let found = ALL.iter().find(|platform| platform.os == OS && platform.arch == ARCH);
        found.ok_or_else(|| TaskError::Unexpected(format!("there are no packages for {OS} on {ARCH}")))
    }

    pub(super) fn is_linux(&self) -> bool {
        self.os == "linux"
    }
}
