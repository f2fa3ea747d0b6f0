//! The test areas. Each is a folder of `tests/`, plus the crates and broker modules on the same
//! subject.
//!
//! `cargo xtask test AREA` runs one of them. Every crate and every module of the broker belongs to
//! an area, so that no test requires a full run.

use anyhow::Result;

use crate::test::Suite;
use crate::{
    asyncapi, browser, corpus, drivers, go, kubernetes, openapi, pyright, python, sqs_sdks, stubs,
    typescript,
};

/// A tool or package that tests need in addition to cargo.
pub(crate) struct Need {
    pub(crate) name: &'static str,
    /// The suites whose tests need it.
    pub(crate) suites: &'static [Suite],
    pub(crate) install: fn() -> Result<()>,
}

const WITH_TOOLCHAINS: &[Suite] =
    &[Suite::Standard, Suite::Database, Suite::Compat, Suite::Slow, Suite::Release];

pub(crate) const GO: Need =
    Need { name: "Go modules", suites: WITH_TOOLCHAINS, install: go::install };
pub(crate) const PYTHON: Need =
    Need { name: "Python packages", suites: WITH_TOOLCHAINS, install: python::install_for_clients };
pub(crate) const TYPESCRIPT: Need =
    Need { name: "TypeScript packages", suites: WITH_TOOLCHAINS, install: typescript::install };
const BROWSER: Need =
    Need { name: "browser packages", suites: WITH_TOOLCHAINS, install: browser::install };
const COMPARISONS: Need = Need {
    name: "Python packages for comparisons",
    suites: &[Suite::Slow],
    install: python::install_for_comparisons,
};
const PROTOVALIDATE: Need =
    Need { name: "protovalidate", suites: &[Suite::Slow], install: python::install_protovalidate };
const WEB_SERVERS: Need = Need {
    name: "Python web servers",
    suites: &[Suite::Slow],
    install: python::install_web_servers,
};
const DJANGO: Need = Need {
    name: "the Django example's packages",
    suites: &[Suite::Slow],
    install: python::install_django,
};
const NESTJS: Need = Need {
    name: "the NestJS example's packages",
    suites: &[Suite::Slow],
    install: typescript::install_nestjs,
};
const PYRIGHT: Need = Need { name: "pyright", suites: &[Suite::Slow], install: pyright::install };
const CORPUS: Need = Need { name: "corpus", suites: &[Suite::Slow], install: corpus::run };
const ASYNCAPI: Need =
    Need { name: "AsyncAPI packages", suites: &[Suite::Slow], install: asyncapi::install };
const OPENAPI: Need =
    Need { name: "OpenAPI packages", suites: &[Suite::Slow], install: openapi::install };
const KUBERNETES: Need = Need {
    name: "helm and the types of Kubernetes",
    suites: &[Suite::Slow],
    install: kubernetes::install,
};
const SQS_SDKS: Need =
    Need { name: "SDKs for SQS", suites: &[Suite::Slow], install: sqs_sdks::install };
const JAVA: Need =
    Need { name: "protoc and grpc-java", suites: &[Suite::Slow], install: stubs::install_java };
const STUBS: Need =
    Need { name: "gRPC stubs and tools", suites: &[Suite::Slow], install: stubs::install_all };
const DRIVERS: Need =
    Need { name: "drivers of PostgreSQL", suites: &[Suite::Database], install: drivers::install };
const TWINE: Need = Need { name: "twine", suites: &[Suite::Slow], install: python::install_twine };

/// One area.
pub(crate) struct Area {
    /// Its folder in `tests/`.
    pub(crate) name: &'static str,
    /// Crates that belong to it as a whole.
    pub(crate) crates: &'static [&'static str],
    /// Modules of the broker whose unit tests belong to it.
    pub(crate) broker_modules: &'static [&'static str],
    /// The broker's test binaries that belong to it.
    pub(crate) broker_tests: &'static [&'static str],
    pub(crate) needs: &'static [Need],
}

const NOTHING: Area =
    Area { name: "", crates: &[], broker_modules: &[], broker_tests: &[], needs: &[] };

/// All areas.
pub(crate) const AREAS: &[Area] = &[
    Area {
        name: "delivery",
        crates: &["qwerq-core", "qwerq-proto", "qwerq-tls"],
        broker_modules: &[
            "accept",
            "calendar",
            "calls",
            "clock",
            "dead_letter",
            "headroom",
            "limits",
            "net",
            "policies",
            "schedule",
            "serve",
            "session",
            "shard",
            "tls",
            "written_version",
        ],
        ..NOTHING
    },
    Area {
        name: "durability",
        crates: &["qwerq-storage"],
        broker_modules: &[
            "backup",
            "compaction",
            "doctor",
            "files",
            "replay",
            "restore",
            "stream_offsets",
            "system",
        ],
        ..NOTHING
    },
    Area {
        name: "contracts",
        crates: &["qwerq-contracts", "qwerq-definition"],
        broker_modules: &["change"],
        needs: &[COMPARISONS, PROTOVALIDATE, CORPUS],
        ..NOTHING
    },
    Area {
        name: "gen",
        crates: &["qwerq-codegen", "qwerq-sdk-templates"],
        needs: &[PYTHON, COMPARISONS, PYRIGHT, CORPUS, TYPESCRIPT, JAVA],
        ..NOTHING
    },
    Area {
        name: "clients",
        crates: &["qwerq", "qwerq-macros", "qwerq-suite"],
        needs: &[GO, PYTHON, WEB_SERVERS, TYPESCRIPT, DRIVERS, JAVA],
        ..NOTHING
    },
    Area {
        name: "cli",
        crates: &["qwerq-bench", "qwerq-cli-support", "qwerq-demo", "qwerq-outbox", "qwerq-text"],
        ..NOTHING
    },
    Area {
        name: "http",
        crates: &["qwerq-dashboard", "qwerq-http", "qwerq-json", "qwerq-web"],
        broker_modules: &[
            "config",
            "front_end",
            "metrics",
            "token",
            "token_mark",
            "traces",
            "problems",
        ],
        needs: &[COMPARISONS, TYPESCRIPT, BROWSER, ASYNCAPI, OPENAPI],
        ..NOTHING
    },
    Area { name: "grpc", crates: &["qwerq-grpc"], needs: &[STUBS], ..NOTHING },
    Area { name: "sqs", crates: &["qwerq-sqs"], needs: &[SQS_SDKS], ..NOTHING },
    Area {
        name: "cluster",
        broker_modules: &["cluster", "runtime"],
        needs: &[PYTHON, TYPESCRIPT],
        ..NOTHING
    },
    Area {
        name: "docs",
        crates: &[
            "example-orders",
            "example-pricing",
            "example-replay",
            "example-shop-consumer",
            "example-shop-publisher",
            "example-teams",
            "qwerq-test-features",
            "qwerq-test-support",
            "xtask",
        ],
        broker_tests: &["layers"],
        needs: &[PYTHON, TYPESCRIPT, BROWSER, DRIVERS, KUBERNETES, TWINE, DJANGO, NESTJS],
        ..NOTHING
    },
];

impl Area {
    /// Returns whether the area includes the test `path` in a package's test binary.
    pub(crate) fn has(&self, package: &str, binary: &str, path: &str) -> bool {
        match (package, binary) {
            ("qwer-q", "qwer_q") => self.name == "cli",
            ("qwer-q", "smoke") => path
                .split("::")
                .next()
                .is_some_and(|module| module.trim_start_matches("r#") == self.name),
            ("qwer-q", _) => self.name == binary,
            ("qwerq-broker", "qwerq_broker") => {
                path.split("::").next().is_some_and(|module| self.broker_modules.contains(&module))
            }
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
        let folders =
            fs::read_dir(root().join("tests")).unwrap().map(|entry| entry.unwrap().path());
        let binaries = folders.filter(|path| {
            path.extension().is_some_and(|extension| extension == "rs")
                || path.join("main.rs").is_file()
        });
        let binaries: BTreeSet<_> =
            binaries.map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect();
        assert_eq!(
            binaries,
            AREAS.iter().map(|area| area.name).chain(["smoke"]).map(str::to_owned).collect()
        );
    }

    #[test]
    fn every_area_has_smoke_tests() {
        let main = read("tests/smoke/main.rs").replace("r#", "");
        let modules = main.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        assert_eq!(sorted(modules), sorted(AREAS.iter().map(|area| area.name)));
    }

    #[test]
    fn every_crate_belongs_to_one_area() {
        let manifest = read("Cargo.toml");
        let members = manifest.split_once("members = [").unwrap().1.split_once(']').unwrap().0;
        let manifests = members
            .lines()
            .filter_map(|line| line.trim().strip_prefix('"')?.strip_suffix("\","))
            .map(|folder| {
                let manifest = read(&format!("{folder}/Cargo.toml"));
                manifest
                    .lines()
                    .find_map(|line| {
                        line.strip_prefix("name = \"")?.strip_suffix('"').map(str::to_owned)
                    })
                    .unwrap()
            });
        let crates: Vec<String> = manifests.filter(|name| name != "qwerq-broker").collect();
        let listed = AREAS.iter().flat_map(|area| area.crates).copied();
        assert_eq!(sorted(listed), sorted(crates.iter().map(String::as_str)));
    }

    #[test]
    fn every_module_and_test_of_the_broker_belongs_to_one_area() {
        let library = read("broker/src/lib.rs");
        let modules = library.lines().filter_map(|line| {
            line.trim_start_matches("pub ").strip_prefix("mod ")?.strip_suffix(';')
        });
        assert_eq!(
            sorted(AREAS.iter().flat_map(|area| area.broker_modules).copied()),
            sorted(modules)
        );

        let folder = root().join("broker/tests");
        let tests = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let tests = tests.filter(|path| {
            path.join("main.rs").is_file()
                || path.extension().is_some_and(|extension| extension == "rs")
        });
        let tests: Vec<String> =
            tests.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect();
        assert_eq!(
            sorted(AREAS.iter().flat_map(|area| area.broker_tests).copied()),
            sorted(tests.iter().map(String::as_str))
        );
    }
}
