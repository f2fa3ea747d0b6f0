//! The modules of the Rust client import each other in one direction: the public handles use the
//! connection's machinery, which knows nothing of them.

use crate::support::layers::Layers;
use crate::support::root;

const CLIENT: Layers = Layers {
    crate_name: "qwerq",
    modules: &[
        &["app", "testing"],
        &["router"],
        &["call", "macro_support"],
        &["into_stream", "worker"],
        &["queue"],
        &["admin"],
        &["consume", "publish", "startup_check"],
        &["client"],
        &["connection"],
        &["session"],
        &["shared"],
        &["otel", "settings"],
        &["hooks"],
        &["handler"],
        &["lease", "own_types"],
        &["contract", "deadlock"],
        &["consume_options", "payload", "pending", "rpc"],
        &["log"],
        &["codec", "feature", "field", "message", "sync"],
        &["error"],
        &["error_chain", "id", "stop", "transport"],
    ],
};

#[test]
fn imports_run_one_way() {
    CLIENT.assert_imports_run_down(&root().join("sdk-templates/rust/runtime/src"), &[]);
}

#[test]
fn the_docs_have_the_order() {
    CLIENT.assert_documented();
}
