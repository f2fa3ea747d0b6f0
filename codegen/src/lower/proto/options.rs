//! The file options that tell protoc's generators where code belongs.
//!
//! A service's package contains its contract's fingerprint. Without these options, so would the
//! namespaces of the generated code, and every new version would change the user's imports.

use prost_types::{FileDescriptorProto, FileOptions};
use qwerq_contracts::proto_text::quoted;
use qwerq_contracts::rpc::{SHARED_PATH, SHARED_SOURCE};

use super::names::ServiceName;
use crate::contract::ProtoOptions;
use crate::descriptor::is_identifier;
use crate::diagnostic::Diagnostic;
use crate::lower::java::is_keyword;

/// The checked options of an output.
pub(super) struct LanguageOptions<'a> {
    pub(super) java_package: &'a str,
    go_module: Option<&'a str>,
}

impl<'a> LanguageOptions<'a> {
    pub(super) fn new(options: &'a ProtoOptions) -> Result<LanguageOptions<'a>, Diagnostic> {
        let java_package = options.java_package.as_deref().unwrap_or("queues");
        let is_valid = java_package.split('.').all(|part| is_identifier(part) && !is_keyword(part));
        if !is_valid || java_package == "qwerq" {
            let error = Diagnostic::error(format!("{java_package:?} cannot be the Java package"));
            return Err(error.help("set `java_package` to a name such as com.example.queues"));
        }
        Ok(LanguageOptions { java_package, go_module: options.go_module.as_deref() })
    }

    /// Returns the `option` statements of a service's file.
    pub(super) fn of_service(&self, service: &ServiceName) -> String {
        let options = [
            ("csharp_namespace", Some("Queues".to_owned())),
            ("go_package", self.go_package(&service.path)),
            ("java_outer_classname", Some(format!("{}Proto", service.name))),
            ("java_package", Some(self.java_package.to_owned())),
            ("php_namespace", Some("Queues".to_owned())),
            ("ruby_package", Some("Queues".to_owned())),
            ("swift_prefix", Some("Queues_".to_owned())),
        ];
        let lines = options.into_iter().filter_map(|(name, value)| Some(statement(name, &value?)));
        lines.chain(["option java_multiple_files = true;\n".to_owned()]).collect()
    }

    /// Returns the text of the file that all services import.
    pub(super) fn shared_source(&self) -> String {
        let go = self.go_package(SHARED_PATH).map(|package| statement("go_package", &package));
        SHARED_SOURCE.replacen("\noption ", &format!("\n{}option ", go.unwrap_or_default()), 1)
    }

    /// Returns the options that a contract's file lacks, if its code could not be imported without
    /// them.
    pub(super) fn missing_in(&self, file: &FileDescriptorProto) -> Option<FileOptions> {
        let own = file.options.clone().unwrap_or_default();
        let mut missing = FileOptions::default();
        if own.go_package.is_none() {
            missing.go_package = self.go_package(file.name());
        }
        // Java cannot import from its default package.
        if own.java_package.is_none() && file.package().is_empty() {
            missing.java_package = Some(format!("{}.contracts", self.java_package));
        }
        (missing != FileOptions::default()).then_some(missing)
    }

    /// Returns the package of the file's folder. One that ends in a version is named like `shopv1`.
    fn go_package(&self, path: &str) -> Option<String> {
        let module = self.go_module?;
        let Some((folder, _)) = path.rsplit_once('/') else { return Some(module.to_owned()) };

        let mut parts = folder.rsplit('/');
        let last = parts.next().unwrap_or_default();
        let is_version = last.strip_prefix('v').is_some_and(|it| it.starts_with(char::is_numeric));
        let name = parts.next().map(|before| format!("{before}{last}"));
        Some(match name.filter(|name| is_version && is_identifier(name)) {
            Some(name) => format!("{module}/{folder};{name}"),
            None => format!("{module}/{folder}"),
        })
    }
}

fn statement(name: &str, value: &str) -> String {
    format!("option {name} = {};\n", quoted(value.as_bytes()))
}
