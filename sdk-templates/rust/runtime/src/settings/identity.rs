//! The default client name and version reported to the broker.

use std::env;
use std::path::Path;

/// Returns `OTEL_SERVICE_NAME`, or else the executable's name.
pub(crate) fn name() -> String {
    let named = env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.trim().is_empty());
    named
        .or_else(|| file_name(&env::current_exe().ok()?))
        .unwrap_or_else(|| env!("CARGO_PKG_NAME").to_owned())
}

/// Returns the service version from the environment, or an empty string.
pub(crate) fn version() -> String {
    env::var("OTEL_RESOURCE_ATTRIBUTES")
        .ok()
        .and_then(|attributes| attribute(&attributes, "service.version"))
        .unwrap_or_default()
}

/// Returns whether the executable is named after `package`.
pub(crate) fn is_program(package: &str) -> bool {
    env::current_exe()
        .ok()
        .and_then(|program| file_name(&program))
        .is_some_and(|file| file.replace('_', "-") == package.replace('_', "-"))
}

fn file_name(program: &Path) -> Option<String> {
    Some(program.file_stem()?.to_string_lossy().into_owned())
}

/// An entry of `name=value,name=value`.
fn attribute(attributes: &str, name: &str) -> Option<String> {
    let entries = attributes.split(',').filter_map(|entry| entry.split_once('='));
    entries
        .map(|(known, value)| (known.trim(), value.trim()))
        .find(|(known, _)| *known == name)
        .map(|(_, value)| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_name_is_the_file_name_and_the_version_an_otel_attribute() {
        assert_eq!(file_name(Path::new("/srv/bin/billing")).as_deref(), Some("billing"));
        assert_eq!(file_name(Path::new("billing.exe")).as_deref(), Some("billing"));
        let attributes = "deployment.environment=live, service.version = 1.4.2 ,team=a";
        assert_eq!(attribute(attributes, "service.version").as_deref(), Some("1.4.2"));
        assert_eq!(attribute("service.versions=1", "service.version"), None);
    }
}
