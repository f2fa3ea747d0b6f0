//! Assigns every Rust test to exactly one suite.
//!
//! The manifests decide what plain `cargo test` runs. The table in this file sorts the remaining
//! tests.

use anyhow::{Result, ensure};

use super::binaries::Test;

/// A set of tests that can be run by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Suite {
    /// What plain `cargo test` runs.
    Quick,
    /// The other end-to-end tests, the simulations, and the clients in all four languages.
    Standard,
    /// The outbox, the example shop and a projection, with PostgreSQL.
    Database,
    /// A rolling upgrade from the last release, and that release's client tests.
    Compat,
    /// Tests that use public schemas or third-party tools, try many inputs, or build further
    /// projects.
    Slow,
    /// Load, memory, packages and the image, which need a release build.
    Release,
}

impl Suite {
    /// The suite that a test belongs to.
    pub(super) fn of(test: &Test) -> Suite {
        match slow(test) {
            None if test.binary.runs_by_default => Suite::Quick,
            None => Suite::Standard,
            Some(Slow::Database) => Suite::Database,
            Some(Slow::LastRelease) => Suite::Compat,
            Some(Slow::Load | Slow::Saturating) => Suite::Release,
            Some(_) => Suite::Slow,
        }
    }
}

/// Why `cargo xtask test` leaves a test out by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slow {
    /// It puts a broker under load or measures its memory, so it gets a release build.
    Load,
    /// Like [`Slow::Load`], but it keeps several cores busy for minutes. Such tests run one at a
    /// time, because in parallel they can exceed CI's timeout for a single test.
    Saturating,
    /// It takes a cluster through many failures in a row.
    Failures,
    /// It tries many or very large inputs of a feature that also has quicker tests.
    Exhaustive,
    /// It follows a whole guide or the demo.
    Walkthrough,
    /// It waits until a fixed time limit of the broker has passed.
    Waits,
    /// It runs cargo. Such tests run one at a time, because cargo locks the target directory.
    Cargo,
    /// It installs packages, such as a client that it has packed.
    Packages,
    /// It reads the public schemas.
    Corpus,
    /// It checks our output with a third-party tool, or compares it with that tool's output.
    Comparison,
    /// It runs a client in a web server.
    WebServer,
    /// It runs an SDK of Amazon.
    Sdk,
    /// It starts PostgreSQL.
    Database,
    /// It tests a deployment method or the release process.
    Shipping,
    /// It needs the binary of the last release.
    LastRelease,
    /// It runs a fleet for minutes, on this build and on the binary of the last release.
    Fleet,
}

/// The name prefixes of slow tests. A name consists of the test binary, the modules and the
/// function. If several prefixes match a test, the first one decides.
const SLOW: &[(Slow, &[&str])] = &[
    (Slow::Saturating, &["delivery::memory_limit::load::a_mix_of_loads_"]),
    (
        Slow::Load,
        &[
            "cli::bench::",
            "cli::outbox::load::",
            "cluster::disks::a_follower_without_space",
            "cluster::soak::",
            "delivery::calls::ten_thousand_calls",
            "delivery::crowds::",
            "delivery::memory_limit::load::",
            "durability::any_damage::",
            "gen::dev::a_save_reaches_",
            "http::bounds::no_field_of_8_mb",
            "durability::backup_load::each_backup_of_a_cluster",
            "durability::compaction::a_purge_frees_disk_space",
        ],
    ),
    (
        Slow::Cargo,
        &[
            "client_cargo::rebuild::",
            "client_cargo::tree::",
            "client_cargo::ui::the_examples_",
            "codegen_toolchains::build_script::",
            "codegen_toolchains::compile::",
            "codegen_toolchains::oldest_crate::",
            "docs::examples::the_pipeline_",
            "docs::pages::a_stream_is_read_again",
            "gen::init::an_existing_project_delivers_",
            "gen::init::toolchains::cargo_",
            "gen::buf_workspace::",
            "xtask::step::tests::every_test_that_a_command_names",
        ],
    ),
    (
        Slow::LastRelease,
        &[
            "cluster::upgrade::",
            "durability::stored::an_older_version_opens",
            "gen::apply::older_broker::",
        ],
    ),
    (Slow::Fleet, &["cluster::fleet::"]),
    (Slow::Failures, &["cluster::slow_disks::", "cluster::together::"]),
    (
        Slow::Exhaustive,
        &[
            "clients::deployments::",
            "contracts::size::cyclic_types_",
            "contracts::size::queues_that_share_a_contract",
            "durability::damage::any_single_flipped_bit",
            "durability::damage::the_doctor_repairs_every_segment",
            "gen::apply::evolution::random_",
            "gen::apply::handovers::no_apply_changes_",
            "gen::apply::random::",
            "gen::merges::no_gen_loses_",
            "gen::option_order::the_same_sources_give_the_same_lock_in_100",
            "http::metrics::the_metrics_page_stays_small",
            "http::routers::a_router_of_sixty_job_types",
        ],
    ),
    (
        Slow::Walkthrough,
        &[
            "clients::existing_types::the_zod_recipe_",
            "clients::go::the_commands_of_the_page",
            "clients::typescript::the_commands_of_the_page",
            "http::dashboard::the_problems_of_the_demo",
        ],
    ),
    (
        Slow::Packages,
        &[
            "clients::existing_types::new_crates_",
            "clients::go_module::",
            "clients::rust_crate::",
            "clients::typescript::the_packed_runtime_",
            "gen::init::toolchains::",
        ],
    ),
    (
        Slow::Waits,
        &[
            "http::bad_deploy::the_failing_job_types",
            "http::bad_deploy::the_whole_incident",
            "http::routers::a_stopped_worker",
        ],
    ),
    (
        Slow::Database,
        &[
            "cli::outbox::",
            "clients::outbox::",
            "clients::projection::",
            "clients::python_web::django_handlers_share_a_test_case_on_postgres",
            "docs::shop::",
        ],
    ),
    (Slow::WebServer, &["clients::python_web::", "docs::frameworks::"]),
    (Slow::Sdk, &["sqs::sdks::"]),
    (
        Slow::Shipping,
        &[
            "docs::chart::",
            "docs::several_clusters::",
            "docs::systemd::",
            "xtask::release::publish::tests::a_release_",
        ],
    ),
    (
        Slow::Corpus,
        &[
            "codegen_toolchains::corpus::",
            "contract_oracles::buf::",
            "contracts::corpus::",
            "contracts::real_schemas::contracts_that_nobody",
        ],
    ),
    (
        Slow::Comparison,
        &[
            "codegen_toolchains::go::gofmt_leaves_the_output",
            "codegen_toolchains::go::words_of_all_languages",
            "codegen_toolchains::go::messages_have_the_text_of_protoc_gen_go",
            "codegen_toolchains::python::modules_have_the_names_and_descriptors_of_protocs",
            "codegen_toolchains::python::mypy_and_pyright_",
            "codegen_toolchains::python::outputs_with_different_versions",
            "codegen_toolchains::python::programs_run_with_the_oldest_and_the_newest_protobuf",
            "codegen_toolchains::python::words_of_all_languages",
            "codegen_toolchains::typescript::emitted_trees_compile_at_the_strictest",
            "codegen_toolchains::typescript::message_code_has_the_text_of_protoc_gen_es",
            "codegen_toolchains::typescript::the_faster_protoc_gen_es",
            "codegen_toolchains::verdicts::fingerprints::",
            "codegen_toolchains::verdicts::the_verdicts_of_protoc_are_current",
            "contract_oracles::json::",
            "contract_oracles::value_rules::",
            "contracts::text::the_text_of_a_contract_",
            "contracts::text::visibility_option_imports",
            "docs::compose::",
            "http::metrics::alerts_fire_",
            "http::metrics::panels_show_",
            "http::metrics::prometheus_takes_the_configuration",
            "http::metrics::promtool_",
            "http::rest::documents::asyncapis_own_parser",
            "http::rest::documents::schemathesis_",
            "http::rest::generated::",
        ],
    ),
];

/// The name prefixes of long tests that only compute: they neither sleep nor have a timeout.
const BACKGROUND: [&str; 3] =
    ["client_cargo::ui::drift_", "simulation::", crate::simulate::CLUSTER_TEST];

/// Returns whether a test runs at the lowest priority, while the other tests wait for their brokers.
pub(super) fn runs_in_background(test: &Test) -> bool {
    let name = test.name();
    BACKGROUND.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether a test runs the binary of the last release.
pub(super) fn needs_last_release(test: &Test) -> bool {
    matches!(slow(test), Some(Slow::LastRelease | Slow::Fleet))
}

/// The reason that the table gives for a test, if it lists the test.
pub(super) fn slow(test: &Test) -> Option<Slow> {
    let name = test.name();
    SLOW.iter()
        .find(|(_, beginnings)| beginnings.iter().any(|beginning| name.starts_with(beginning)))
        .map(|(slow, _)| *slow)
}

/// Checks the table. Otherwise a slow test that was renamed or moved would end up in a faster suite
/// unnoticed.
pub(super) fn check(tests: &[Test]) -> Result<()> {
    let names: Vec<String> = tests.iter().map(Test::name).collect();
    let listed = SLOW
        .iter()
        .flat_map(|(_, beginnings)| *beginnings)
        .copied()
        .chain(BACKGROUND)
        .chain(crate::simulate::NEW_SEEDS.map(|(name, _)| name));
    let stale: Vec<&str> =
        listed.filter(|beginning| !names.iter().any(|name| name.starts_with(beginning))).collect();
    ensure!(
        stale.is_empty(),
        "xtask/src/test/suites.rs or simulate.rs names tests that do not exist: {}",
        stale.join(", ")
    );

    let misplaced: Vec<String> = tests
        .iter()
        .filter(|test| test.binary.runs_by_default && slow(test).is_some())
        .map(Test::name)
        .collect();
    ensure!(
        misplaced.is_empty(),
        "`cargo test` runs these slow tests; move them to a target with `test = false`: {}",
        misplaced.join(", ")
    );
    Ok(())
}
