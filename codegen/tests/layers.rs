//! The compiler's stages import each other in one direction. An upward import means that an item is
//! in the wrong stage.

use std::path::Path;

use qwerq_test_support::layers::Layers;

const COMPILER: Layers = Layers {
    crate_name: "qwerq_codegen",
    modules: &[
        &["infer", "lower"],
        &["lock"],
        &["folder"],
        &["config"],
        &["ir"],
        &["compile", "output"],
        &["contract", "descriptor", "diagnostic", "parallel", "saved_text"],
    ],
};

#[test]
fn imports_run_one_way() {
    COMPILER.assert_imports_run_down(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &[]);
}

#[test]
fn the_docs_have_the_order() {
    COMPILER.assert_documented();
}
