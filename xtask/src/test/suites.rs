//! The two forms of `cargo xtask test`. The short form has every test that this table does not name. The full form adds these.

use anyhow::{Result, ensure};

use super::binaries::Test;

/// A form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// All rules of the product, in all languages. No test runs cargo.
    Short,
    /// Also what is slow and seldom changes.
    Full,
    /// The part of the full form that needs a release build.
    Release,
}

/// Why only the full form has a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slow {
    /// It puts a broker under load or measures its memory, so it gets a release build.
    Load,
    /// It takes a cluster through many failures in a row.
    Failures,
    /// It runs cargo.
    Cargo,
    /// It packs a client and installs the package.
    Packages,
    /// It reads the public schemas.
    Corpus,
    /// Another tool judges what we make, or makes the same for a comparison.
    Comparison,
    /// It runs a client in a web server, which only the full form installs.
    WebServer,
    /// It runs an SDK of Amazon, which only the full form installs.
    Sdk,
    /// It starts PostgreSQL, which only the full form installs.
    Database,
    /// It tries a way to deploy the broker, or a release, with tools that only the full form installs.
    Shipping,
}

/// The beginnings of the names of slow tests. A name is that of the test binary, its modules and its function.
const SLOW: &[(Slow, &[&str])] = &[
    (
        Slow::Load,
        &[
            "cli::bench::",
            "cli::outbox::load::",
            "cluster::disks::a_follower_names_the_room",
            "cluster::soak::",
            "cluster::upgrade::",
            "delivery::calls::ten_thousand_calls",
            "delivery::crowds::",
            "durability::any_damage::",
            "http::bounds::no_field_of_8_mb",
            "durability::backup_load::each_backup_of_a_cluster",
            "durability::compaction::the_room_of_a_purged",
        ],
    ),
    (
        Slow::Cargo,
        &[
            "client::rebuild::",
            "client::tree::",
            "client::ui::",
            "codegen::build_script::",
            "codegen::compile::",
            "docs::examples::the_pipeline_",
            "docs::pages::a_stream_is_read_again",
            "xtask::step::tests::every_test_that_a_command_names",
        ],
    ),
    (Slow::Failures, &["cluster::together::"]),
    (Slow::Packages, &["clients::go_module::", "clients::rust_crate::", "clients::typescript::the_packed_runtime_"]),
    (Slow::WebServer, &["clients::python_web::"]),
    (Slow::Database, &["cli::outbox::", "clients::outbox::", "docs::shop::"]),
    (Slow::Sdk, &["sqs::sdks::"]),
    (Slow::Shipping, &["docs::chart::", "docs::several_clusters::", "docs::systemd::", "xtask::release::publish::tests::a_release_"]),
    (
        Slow::Corpus,
        &["codegen::corpus::", "contract_rules::buf::", "contracts::corpus::", "contracts::real_schemas::contracts_that_nobody"],
    ),
    (
        Slow::Comparison,
        &[
            "codegen::go::gofmt_leaves_the_output",
            "codegen::go::words_of_all_languages",
            "codegen::go::messages_have_the_text_of_protoc_gen_go",
            "codegen::python::modules_have_the_names_and_descriptors_of_protocs",
            "codegen::python::mypy_and_pyright_",
            "codegen::python::outputs_with_different_versions",
            "codegen::python::programs_run_with_the_oldest_and_the_newest_protobuf",
            "codegen::python::words_of_all_languages",
            "codegen::typescript::emitted_trees_compile_at_the_strictest",
            "codegen::typescript::message_code_has_the_text_of_protoc_gen_es",
            "codegen::typescript::the_faster_protoc_gen_es",
            "codegen::verdicts::fingerprints::",
            "codegen::verdicts::the_verdicts_of_protoc_are_current",
            "contract_rules::json::generated_messages_are_the_same_json_as_pythons",
            "contract_rules::json::the_edges_of_each_type_are_pythons",
            "contract_rules::value_rules::python::",
            "contracts::text::the_text_of_a_contract_",
            "contracts::text::visibility_option_imports",
            "docs::compose::",
            "docs::consistency::prometheus_takes_the_configuration",
            "docs::pages::every_command_does_what_the_readme_shows",
            "http::metrics::alerts_fire_",
            "http::metrics::panels_show_",
            "http::metrics::promtool_",
            "http::rest::documents::asyncapis_own_parser",
            "http::rest::documents::schemathesis_",
            "http::rest::generated::",
        ],
    ),
];

/// Why only the full form has this test. `None`: the short form has it.
pub(super) fn slow(test: &Test) -> Option<Slow> {
    let name = test.name();
    SLOW.iter().find(|(_, beginnings)| beginnings.iter().any(|beginning| name.starts_with(beginning))).map(|(slow, _)| *slow)
}

/// Checks that each name in the table is that of a test. A slow test that was renamed would move to the short form unseen.
pub(super) fn check(tests: &[Test]) -> Result<()> {
    let names: Vec<String> = tests.iter().map(Test::name).collect();
    let listed = SLOW.iter().flat_map(|(_, beginnings)| *beginnings).copied().chain(crate::simulate::NEW_SEEDS.map(|(name, _)| name));
    let stale: Vec<&str> = listed.filter(|beginning| !names.iter().any(|name| name.starts_with(beginning))).collect();
    ensure!(stale.is_empty(), "xtask/src/test/forms.rs or simulate.rs names tests that do not exist: {}", stale.join(", "));
    Ok(())
}
