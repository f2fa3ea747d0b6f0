//! Lets `serve`, `demo` and `bench` run a broker in their own process.

use super::Addresses;
use crate::config::Config;
use crate::front_end::FrontEnd;

/// The warning that `serve` and `bench` print in a dev build, such as that of `cargo run` or the
/// demo's image. `None` in a release build.
pub const UNOPTIMISED_WARNING: Option<&str> = if cfg!(debug_assertions) {
    Some(
        "this is an unoptimised build, which is many times slower; for real use, run `docker build \
         . -t qwer-q` or `cargo install --force --locked --path .` in the clone",
    )
} else {
    None
};

/// A flag of `serve` without its dashes, and its value.
pub type Flag<'a> = (&'a str, &'a str);

/// Configures a broker as `serve` does. `serve` creates this value, because it owns the flags and
/// the list of front ends. `E` is its error for an invalid flag.
#[derive(Debug)]
pub struct Server<E> {
    /// Builds the broker configuration from flags, ignoring environment variables and the settings
    /// file.
    pub config: fn(&[Flag]) -> Result<Config, E>,
    /// The front ends of a broker with this configuration.
    pub front_ends: fn(&Config) -> Vec<FrontEnd>,
}

/// Returns the startup line that lists the broker's addresses.
pub fn ready_line(addresses: &Addresses) -> String {
    let cluster =
        addresses.cluster.map(|address| format!(", cluster {address}")).unwrap_or_default();
    let front_ends: String =
        addresses.front_ends.iter().map(|(name, address)| format!(", {name} {address}")).collect();
    format!(
        "qwer-q {} is ready: broker {}{front_ends}{cluster}",
        env!("CARGO_PKG_VERSION"),
        addresses.broker
    )
}
