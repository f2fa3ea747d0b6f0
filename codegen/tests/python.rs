//! The Python output against its golden trees, `tests/golden/*/python`.

use std::path::Path;

use qwerq_codegen::contract::{Language, Runtime};
use qwerq_codegen::generate;

use crate::support::python::{emit, request};
use crate::support::{assert_golden, cases, folders};

/// The whole output but the runtime, which is the same for everybody. `cargo xtask bless` rewrites
/// it.
#[test]
fn golden_trees_are_current() {
    for case in cases() {
        let mut output = emit(&case.join("in"));
        output.files.retain(|file| !file.path.starts_with("qwerq"));
        assert_golden(&output, &case, "python", "python-warnings.txt");
    }
}

#[test]
fn output_does_not_depend_on_the_order_of_contracts() {
    for folder in folders() {
        let forward = request(&folder);
        let mut backward = forward.clone();
        backward.contracts.reverse();
        let [forward, backward] =
            [forward, backward].map(|request| generate(&request).expect("generates"));
        assert_eq!(forward.files, backward.files);
    }
}

#[test]
fn the_runtime_can_be_a_package() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/shop/in");
    let output = generate(&crate::support::request_in(Language::Python(Runtime::Package), &folder))
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    assert!(output.files.iter().all(|file| !file.path.starts_with("qwerq")));
    for name in ["__init__.py", "sync.py"] {
        let file = output.files.iter().find(|file| file.path == Path::new(name)).expect(name);
        assert!(file.text.contains("\nimport qwerq as qwerq\n"), "{}", file.text);
    }
}
