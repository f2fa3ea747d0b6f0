//! Whole emitted trees: `tests/golden/*/in` is a folder of .proto files, `out` is what must come of
//! it, `warnings.txt` what must be said. `cargo xtask bless` rewrites them. rustfmt must leave
//! every file as it is; `compile.rs` compiles the trees.

use std::{fs, process::Command};

use crate::support::{assert_golden, cases, emit};

#[test]
fn golden_trees_are_current() {
    for case in cases() {
        assert_golden(&emit(&case.join("in")), &case, "out", "warnings.txt");
    }
}

#[test]
fn rustfmt_leaves_the_output_as_it_is_whatever_the_projects_style() {
    for case in cases() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("rustfmt.toml"), "hard_tabs = true").expect("write");
        emit(&case.join("in")).write(dir.path()).expect("write");

        let checked = Command::new("rustfmt")
            .args(["--edition", "2024", "--check"])
            .arg(dir.path().join("mod.rs"))
            .output()
            .expect("rustfmt is part of the toolchain");
        let diff = String::from_utf8_lossy(&checked.stdout);
        assert!(checked.status.success(), "{diff}{}", String::from_utf8_lossy(&checked.stderr));
    }
}

#[test]
fn output_does_not_depend_on_the_order_of_contracts() {
    for case in cases() {
        let forward = crate::support::request(&case.join("in"));
        let mut backward = forward.clone();
        backward.contracts.reverse();
        let [forward, backward] = [forward, backward]
            .map(|request| qwerq_codegen::generate(&request).expect("generates"));
        assert_eq!(forward.files, backward.files);
    }
}
