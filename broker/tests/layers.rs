//! Checks that the modules of the broker, and of its core's dispatch, import each other in one
//! direction.
//!
//! An upward import means that an item is in the wrong module. Move it to the module that owns it;
//! docs/contributing/architecture.md lists their responsibilities.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use qwerq_test_support::layers::{Layers, Root, rust_files, tokens};

/// The layers, topmost first. A module imports from the layers below its own, and nothing from its
/// own layer.
const LAYERS: [&[&str]; 12] = [
    &["serve"],
    &["front_end"],
    &["net"],
    &["compaction", "doctor", "restore", "shard"],
    &["replay"],
    &["backup", "change", "config", "problems"],
    &["cluster"],
    &["calls"],
    &["policies", "traces", "schedule", "tls", "written_version"],
    &["metrics", "session", "files", "accept", "calendar", "clock", "dead_letter"],
    &["headroom", "quantity", "runtime", "timestamp", "token", "token_mark"],
    &["limits", "stream_offsets", "system"],
];

const BROKER: Layers = Layers { crate_name: "qwerq_broker", modules: &LAYERS };

/// The modules that a front end may name. Others are public only for the broker's own tests and the
/// commands.
const FOR_FRONT_ENDS: [&str; 7] =
    ["config", "front_end", "metrics", "quantity", "timestamp", "token", "problems"];

#[test]
fn imports_run_one_way() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    // The simulation of a cluster runs the shard, which is above it, in unit tests alone.
    BROKER.assert_imports_run_down(&src, &["cluster/simulation/"]);
}

/// The layers of the storage crate.
const STORAGE: Layers = Layers {
    crate_name: "qwerq_storage",
    modules: &[
        &["store"],
        &["journal"],
        &["files"],
        &["disk_health"],
        &["checksum", "counter", "sizes", "system"],
    ],
};

#[test]
fn the_imports_of_storage_run_one_way() {
    STORAGE.assert_imports_run_down(&repository().join("broker/storage/src"), &[]);
    STORAGE.assert_documented();
}

/// The layers of the core's `dispatch`. All of them may use what its `mod.rs` defines.
const DISPATCH: Layers = Layers {
    crate_name: "qwerq_core",
    modules: &[
        &["applied", "deliver"],
        &["inspect"],
        &["lease"],
        &["filter"],
        &["consumers"],
        &["expiry", "memory", "retention", "unique_keys"],
        &["record_retention", "rewind", "steps"],
        &["table"],
        &["select"],
        &["verdict"],
        &["context", "lease_id", "proposal", "throughput"],
    ],
};

#[test]
fn the_imports_of_dispatch_run_one_way() {
    DISPATCH.assert_submodules_import_down(&repository().join("broker/core/src"), "dispatch");
    DISPATCH.assert_documented();
}

// Many layers add methods to these types, and calling a method needs no import.
#[test]
fn the_method_calls_of_dispatch_run_one_way() {
    let folder = repository().join("broker/core/src/dispatch");
    DISPATCH.assert_methods_call_down(&folder, "Dispatch", &[]);
    DISPATCH.assert_methods_call_down(&folder, "GroupDispatch", &["live"]);
    DISPATCH.assert_methods_call_down(&folder, "Leases", &["leases"]);
    DISPATCH.assert_methods_call_down(&folder, "Subscription", &["subscription"]);
}

// Rust lets every module below `shard` reach the private fields of `Shard`, so the compiler cannot
// enforce the boundaries that the next three tests check.
#[test]
fn administration_reaches_the_shard_only_through_the_committer() {
    assert_eq!(files_naming("admin", &["Shard", "Leader"]), ["admin/committer.rs"]);
}

#[test]
fn inspection_cannot_change_the_shard_or_schedule_work() {
    let forbidden = ["Shard", "Leader", "Log", "AuditLog", "Job", "Command"];
    let files = files_naming("inspect", &forbidden);
    assert!(files.is_empty(), "{files:?} must not use any of {forbidden:?}");
}

#[test]
fn delivery_and_inspection_do_not_depend_on_administration() {
    for folder in ["audit", "clients", "commit", "connections", "delivery", "inspect", "records"] {
        let files = files_naming(folder, &["admin", "committer", "planner"]);
        assert!(files.is_empty(), "{files:?} must not depend on shard/admin");
    }
}

/// Returns the files in a folder of the shard that use one of `names` outside their test module.
fn files_naming(folder: &str, names: &[&str]) -> Vec<String> {
    let shard = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shard");
    let mut files = Vec::new();
    rust_files(&shard.join(folder), &mut files);

    files.retain(|path| {
        let source = fs::read_to_string(path).expect("a source is text");
        let code = source.split("\nmod tests {").next().unwrap_or_default();
        tokens(code).iter().any(|token| names.contains(&token.as_str()))
    });
    files
        .iter()
        .map(|path| path.strip_prefix(&shard).expect("it was found there").display().to_string())
        .collect()
}

#[test]
fn the_front_ends_name_only_the_modules_for_front_ends() {
    for (path, text) in front_end_sources() {
        for path_start in tokens(&text).windows(3) {
            if let [root, _, module] = path_start
                && root == "qwerq_broker"
            {
                assert!(
                    FOR_FRONT_ENDS.contains(&module.as_str()),
                    "{}: a front end may not name `{module}`, only {FOR_FRONT_ENDS:?}",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn storage_and_the_front_ends_log_as_a_part_of_the_broker() {
    for (path, text) in front_end_sources().into_iter().chain(sources(&["storage/src"])) {
        for call in text.split("tracing::").skip(1) {
            let arguments =
                call.split_once('(').map_or("", |(_, arguments)| arguments.trim_start());
            assert!(
                arguments.starts_with("target: \"qwerq_broker::"),
                "{}: RUST_LOG=qwerq_broker misses a log line",
                path.display()
            );
        }
    }
}

#[test]
fn the_outbox_relay_and_the_shared_code_of_commands_do_not_depend_on_the_broker() {
    for name in ["qwerq-outbox", "qwerq-cli-support"] {
        let dependencies = workspace_dependencies(name);

        // Both reach the macros only through the Rust client.
        assert!(dependencies.contains("qwerq-macros"), "{name}: {dependencies:?}");
        assert!(!dependencies.contains("qwerq-broker"), "{name}: {dependencies:?}");
    }
}

#[test]
fn no_command_names_the_shard() {
    let mut files = Vec::new();
    rust_files(&repository().join("src"), &mut files);
    rust_files(&repository().join("cli"), &mut files);
    for path in files {
        let source = fs::read_to_string(&path).expect("a source is text");
        let names_it = tokens(&source).windows(2).any(|pair| pair == ["shard", "::"]);
        assert!(!names_it, "{}", path.display());
    }
}

#[test]
fn contracts_and_the_compiler_do_not_depend_on_the_state_machines() {
    for name in ["qwerq-contracts", "qwerq-codegen"] {
        let dependencies = workspace_dependencies(name);

        assert!(dependencies.contains("qwerq-proto"), "{name}: {dependencies:?}");
        assert!(!dependencies.contains("qwerq-core"), "{name}: {dependencies:?}");
    }
}

#[test]
fn the_text_formats_depend_on_no_other_crate_of_the_workspace() {
    assert_eq!(workspace_dependencies("qwerq-text"), BTreeSet::new());
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the crates of the workspace that a crate depends on, directly or through others.
fn workspace_dependencies(name: &str) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges", "normal", "--prefix", "none", "--package", name])
        .current_dir(repository())
        .output()
        .expect("cargo starts");
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));

    String::from_utf8_lossy(&tree.stdout)
        .lines()
        .filter_map(|line| line.split(' ').next())
        .filter(|other| other.starts_with("qwerq") && *other != name)
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_docs_have_the_order() {
    BROKER.assert_documented();
}

#[test]
fn every_form_of_an_import_that_runs_upwards_is_found() {
    let root = Root::read(
        BROKER,
        "pub mod calls; mod serve; pub use config::{Config, Durability as When}; pub use \
         serve::serve;",
    );
    for (file, text, found) in [
        (
            "calls/mod.rs",
            "use crate::traces::Span;\nuse crate::{files, metrics::{Gauge, Metrics}};",
            "",
        ),
        ("calls/mod.rs", "use crate::shard::Fault;", "calls/mod.rs: calls imports shard"),
        (
            "calls/mod.rs",
            "use crate::{\n    files,\n    shard::{Fault, Shard as S},\n};",
            "calls/mod.rs: calls imports shard",
        ),
        ("calls/mod.rs", "pub(crate) use crate::shard::*;", "calls/mod.rs: calls imports shard"),
        ("calls/mod.rs", "use crate::cluster::Node;", "calls/mod.rs: calls imports cluster"),
        (
            "calls/mod.rs",
            "\nfn f() { crate::front_end::serve::<u8>(); }",
            "calls/mod.rs: calls imports front_end",
        ),
        (
            "calls/mod.rs",
            "fn f() -> Vec<qwerq_broker::net::Shared> {}",
            "calls/mod.rs: calls imports net",
        ),
        ("calls/row.rs", "use super::super::shard::Fault;", "calls/row.rs: calls imports shard"),
        ("calls/row.rs", "use super::shard::Fault; use self::net::X; fn f() { shard::f(); }", ""),
        (
            "calls/row.rs",
            "mod a { mod b { use super::super::super::super::net; } } use super::net;",
            "calls/row.rs: calls imports net",
        ),
        (
            "token.rs",
            "mod tests { use super::*; } fn f() { super::net::serve() }",
            "token.rs: token imports net",
        ),
        ("calls/mod.rs", "use crate::Config;", "calls/mod.rs: calls imports config"),
        ("calls/mod.rs", "fn f(when: crate::When) {}", "calls/mod.rs: calls imports config"),
        ("calls/mod.rs", "use crate::*;", "calls/mod.rs: calls imports `*`, which is in no layer"),
        ("other.rs", "use crate::files;", "other.rs: other, which is in no layer, imports files"),
        (
            "net/mod.rs",
            "// crate::front_end\n/* /* */ crate::front_end */ const A: &str = \"crate::front_end \\\" crate::front_end\";",
            "",
        ),
        (
            "net/mod.rs",
            "const A: &str = r#\"\" crate::front_end\"#; const B: [char; 2] = ['\"', '\\'']; fn f<'a>() { crate::front_end::f::<'a>() }",
            "net/mod.rs: net imports front_end",
        ),
        (
            "net/mod.rs",
            "pub(in crate::net) fn f(a: &crate::shard::Shard) -> impl Copy + use<'_> {}",
            "",
        ),
    ] {
        assert_eq!(root.upwards(file, text).join("; "), found, "{text}");
    }
}

fn front_end_sources() -> Vec<(PathBuf, String)> {
    sources(&["dashboard/src", "grpc/src", "http/src", "sqs/src", "web/src"])
}

/// Returns the path and the text of each source in these folders of `broker/`.
fn sources(folders: &[&str]) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for folder in folders {
        rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder), &mut files);
    }
    assert!(files.len() > 50, "only {} sources", files.len());
    files
        .into_iter()
        .map(|path| (path.clone(), fs::read_to_string(path).expect("a source is text")))
        .collect()
}
