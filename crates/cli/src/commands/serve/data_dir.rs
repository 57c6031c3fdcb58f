//! Chooses the data folder from `--data-dir` and Kafka's setting `log.dirs`.

use std::path::{Path, PathBuf};

use milepost_data_folder::import::{is_brokers_folder, is_data_folder};

use super::{Failure, Serve};

/// The data folder if neither the flag nor the setting names one.
const DEFAULT: &str = "./milepost-data";

/// Returns the folder of `--data-dir`, or else the first of `log_dirs`, or else the default.
///
/// # Errors
/// If the server would start on the first of `log_dirs`, and leave data in another folder behind.
pub(super) fn choose(serve: &Serve, log_dirs: &[PathBuf]) -> Result<PathBuf, Failure> {
    if let Some(flag) = &serve.data_dir {
        if log_dirs.iter().any(|folder| !is_same(folder, flag)) {
            tracing::warn!("log.dirs has no effect, because --data-dir names the data folder");
        }
        return Ok(flag.clone());
    }
    let Some((first, further)) = log_dirs.split_first() else { return Ok(DEFAULT.into()) };
    if !further.is_empty() {
        tracing::warn!("the server uses only the first folder of log.dirs, {}", first.display());
    }

    if serve.cluster.store.is_some() {
        // The data of a cluster is in its store. But the cache must not get mixed with the files of Kafka.
        if first.join("meta.properties").exists() {
            return Err(Failure::Configuration(format!(
                "log.dirs names {}, the folder of a Kafka broker; give the cache another one with --data-dir",
                first.display()
            )));
        }
        return Ok(first.clone());
    }

    let others = further.iter().map(PathBuf::as_path).chain([Path::new(DEFAULT)]);
    for other in others.filter(|other| !is_same(other, first)) {
        if is_data_folder(other) || is_brokers_folder(other) {
            return Err(Failure::Configuration(format!(
                "log.dirs chooses {}, but {} has data; choose the folder with --data-dir",
                first.display(),
                other.display()
            )));
        }
    }
    Ok(first.clone())
}

fn is_same(folder: &Path, other: &Path) -> bool {
    match (folder.canonicalize(), other.canonicalize()) {
        (Ok(folder), Ok(other)) => folder == other,
        _ => folder == other,
    }
}
