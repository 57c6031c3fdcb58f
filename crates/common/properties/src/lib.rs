//! Settings as Kafka's programs read them, for the server and the command line.
//!
//! [`properties`] parses Java's properties files, and [`jaas`] its login modules. [`Providers`] replaces
//! placeholders such as `${env:PASSWORD}` by secrets from the environment or from files (KIP-297, KIP-421).
//! [`input`] reads the files that settings name, within a limit, and turns their bytes into text. The crate
//! knows no setting but those of the providers.
//!
//! Only text of the process's own operator may be resolved. A client that could send a placeholder would read
//! the server's files.

pub mod input;
pub mod jaas;
mod placeholder;
pub mod properties;
mod provider;
mod providers;

pub use placeholder::has_placeholder;
pub use provider::{PROVIDERS, is_provider_setting};
pub use providers::Providers;
