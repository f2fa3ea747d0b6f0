//! The areas of the tests: a folder of `tests/`, and the tests of crates that are about the same. The table below says which.
//!
//! `cargo xtask test AREA` runs one of them. Every crate and every module of the broker belongs to an area, so that nothing is tested by a
//! full run alone.

use anyhow::Result;

use crate::step::Step;
use crate::test::Form;
use crate::{asyncapi, browser, corpus, drivers, go, kubernetes, openapi, pyright, python, python_client, sqs_sdks, typescript};

/// What tests need beside cargo.
pub(crate) struct Need {
    pub(crate) name: &'static str,
    /// The first form that has such tests.
    pub(crate) form: Form,
    pub(crate) install: fn() -> Result<()>,
}

const PYTHON: Need = Need { name: "Python packages", form: Form::Short, install: python::install_for_clients };
const TYPESCRIPT: Need = Need { name: "TypeScript packages", form: Form::Short, install: typescript::install };
const BROWSER: Need = Need { name: "browser packages", form: Form::Short, install: browser::install };
const COMPARISONS: Need = Need { name: "Python packages for comparisons", form: Form::Full, install: python::install_for_comparisons };
const PROTOVALIDATE: Need = Need { name: "protovalidate", form: Form::Full, install: python::install_protovalidate };
const WEB_SERVERS: Need = Need { name: "Python web servers", form: Form::Full, install: python::install_web_servers };
const PYRIGHT: Need = Need { name: "pyright", form: Form::Full, install: pyright::install };
const CORPUS: Need = Need { name: "corpus", form: Form::Full, install: corpus::run };
const ASYNCAPI: Need = Need { name: "AsyncAPI packages", form: Form::Full, install: asyncapi::install };
const OPENAPI: Need = Need { name: "OpenAPI packages", form: Form::Full, install: openapi::install };
const KUBERNETES: Need = Need { name: "helm and the types of Kubernetes", form: Form::Full, install: kubernetes::install };
const SQS_SDKS: Need = Need { name: "SDKs for SQS", form: Form::Full, install: sqs_sdks::install };
const DRIVERS: Need = Need { name: "drivers of PostgreSQL", form: Form::Full, install: drivers::install };
const TWINE: Need = Need { name: "twine", form: Form::Full, install: python::install_twine };

/// One area.
pub(crate) struct Area {
    /// Its folder in `tests/`.
    pub(crate) name: &'static str,
    /// Crates that belong to it as a whole.
    pub(crate) crates: &'static [&'static str],
    /// Modules of the broker whose unit tests belong to it.
    pub(crate) broker_modules: &'static [&'static str],
    /// The broker's own test binaries that do.
    pub(crate) broker_tests: &'static [&'static str],
    pub(crate) needs: &'static [Need],
    /// Tests that other tools run.
    pub(crate) others: &'static [fn() -> Step],
}

const NOTHING: Area = Area { name: "", crates: &[], broker_modules: &[], broker_tests: &[], needs: &[], others: &[] };

/// All areas.
pub(crate) const AREAS: &[Area] = &[
    Area {
        name: "delivery",
        crates: &["qwerq-core", "qwerq-proto", "qwerq-tls"],
        broker_modules: &[
            "accept",
            "calls",
            "limits",
            "net",
            "policies",
            "queue_options",
            "serve",
            "session",
            "shard",
            "start_at",
            "timestamp",
            "tls",
        ],
        ..NOTHING
    },
    Area {
        name: "durability",
        broker_modules: &["backup", "checksum", "compaction", "doctor", "files", "journal", "restore", "store", "system"],
        broker_tests: &["journal", "store_kill"],
        ..NOTHING
    },
    Area { name: "contracts", crates: &["qwerq-contracts"], needs: &[COMPARISONS, PROTOVALIDATE, CORPUS], ..NOTHING },
    Area {
        name: "gen",
        crates: &["qwerq-codegen", "qwerq-sdk-templates"],
        needs: &[PYTHON, COMPARISONS, PYRIGHT, CORPUS, TYPESCRIPT],
        ..NOTHING
    },
    Area {
        name: "clients",
        crates: &["qwerq", "qwerq-macros", "qwerq-suite"],
        needs: &[PYTHON, WEB_SERVERS, TYPESCRIPT, DRIVERS],
        others: &[typescript::tests, go::tests, go::otel_tests, python_client::tests],
        ..NOTHING
    },
    Area { name: "cli", crates: &["qwerq-bench", "qwerq-cli", "qwerq-demo", "qwerq-outbox"], ..NOTHING },
    Area {
        name: "http",
        crates: &["qwerq-dashboard", "qwerq-http", "qwerq-json", "qwerq-web"],
        broker_modules: &["config", "front_end", "metrics", "quantity", "token", "traces", "troubles"],
        needs: &[COMPARISONS, TYPESCRIPT, BROWSER, ASYNCAPI, OPENAPI],
        ..NOTHING
    },
    Area { name: "sqs", crates: &["qwerq-sqs"], needs: &[SQS_SDKS], ..NOTHING },
    Area { name: "cluster", broker_modules: &["cluster", "runtime"], needs: &[PYTHON, TYPESCRIPT], ..NOTHING },
    Area {
        name: "docs",
        crates: &["example-orders", "example-pricing", "example-replay", "example-shop-consumer", "example-shop-publisher", "xtask"],
        broker_tests: &["layers"],
        needs: &[PYTHON, TYPESCRIPT, BROWSER, DRIVERS, KUBERNETES, TWINE],
        ..NOTHING
    },
];

impl Area {
    /// Whether it has the test `path` of a test binary of a package.
    pub(crate) fn has(&self, package: &str, binary: &str, path: &str) -> bool {
        match (package, binary) {
            ("qwer-q", "qwer_q") => self.name == "cli",
            ("qwer-q", _) => self.name == binary,
            ("qwerq-broker", "qwerq_broker") => path.split("::").next().is_some_and(|module| self.broker_modules.contains(&module)),
            ("qwerq-broker", _) => self.broker_tests.contains(&binary),
            _ => self.crates.contains(&package),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;
    use crate::step::root;

    fn read(file: &str) -> String {
        fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
    }

    fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
        let mut names: Vec<_> = names.collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn every_area_has_its_folder_and_every_test_binary_is_an_area() {
        let folders = fs::read_dir(root().join("tests")).unwrap().map(|entry| entry.unwrap().path());
        let binaries = folders.filter(|path| path.extension().is_some_and(|extension| extension == "rs") || path.join("main.rs").is_file());
        let binaries: BTreeSet<_> = binaries.map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect();
        assert_eq!(binaries, AREAS.iter().map(|area| area.name.to_owned()).collect());
    }

    #[test]
    fn every_crate_belongs_to_one_area() {
        let manifest = read("Cargo.toml");
        let members = manifest.split_once("members = [").unwrap().1.split_once(']').unwrap().0;
        let manifests = members.lines().filter_map(|line| line.trim().strip_prefix('"')?.strip_suffix("\",")).map(|folder| {
            let manifest = read(&format!("{folder}/Cargo.toml"));
            manifest.lines().find_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"').map(str::to_owned)).unwrap()
        });
        let crates: Vec<String> = manifests.filter(|name| name != "qwerq-broker").collect();
        let listed = AREAS.iter().flat_map(|area| area.crates).copied();
        assert_eq!(sorted(listed), sorted(crates.iter().map(String::as_str)));
    }

    #[test]
    fn every_module_and_test_of_the_broker_belongs_to_one_area() {
        let library = read("broker/src/lib.rs");
        let modules = library.lines().filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod ")?.strip_suffix(';'));
        assert_eq!(sorted(AREAS.iter().flat_map(|area| area.broker_modules).copied()), sorted(modules));
        let folder = root().join("broker/tests");
        let tests = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let tests = tests.filter(|path| path.join("main.rs").is_file() || path.extension().is_some_and(|extension| extension == "rs"));
        let tests: Vec<String> = tests.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect();
        assert_eq!(sorted(AREAS.iter().flat_map(|area| area.broker_tests).copied()), sorted(tests.iter().map(String::as_str)));
    }
}
