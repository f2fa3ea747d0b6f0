//! What the tests of whole outputs share: the golden cases, and a run from a folder to files in
//! memory.

#![allow(dead_code, reason = "each of the two test targets uses a part of this module")]

pub(crate) mod batch;
pub(crate) mod es;
pub(crate) mod gen_go;
pub(crate) mod own_names;
pub(crate) mod plugin;
pub(crate) mod python;
pub(crate) mod short_descriptor;
pub(crate) mod words;

use std::{
    fs,
    path::{Path, PathBuf},
};

use qwerq_codegen::{
    contract::{Language, Request},
    folder, generate,
    output::Output,
};
use qwerq_contracts::{Answer, StoredFiles};

/// The folders of tests/golden, sorted.
pub(crate) fn cases() -> Vec<PathBuf> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let mut cases: Vec<PathBuf> = fs::read_dir(golden)
        .expect("tests/golden")
        .map(|entry| entry.expect("entry").path())
        .collect();
    cases.sort();
    cases
}

/// Compares an output and its warnings with the files of a case. `cargo xtask bless` rewrites them.
///
/// Only the warnings of `nasty` are committed, because its code is too long to review. The tests in
/// `toolchains/` compile it.
pub(crate) fn assert_golden(output: &Output, case: &Path, tree: &str, warnings: &str) {
    let is_blessing = std::env::var_os("QWERQ_BLESS").is_some();
    let input = format!("{}/", case.join("in").display());
    let printed = format!("{}\n", output.warnings).replace(&input, "");
    if is_blessing {
        fs::write(case.join(warnings), &printed).expect("the golden folder is writable");
    }
    assert_eq!(fs::read_to_string(case.join(warnings)).expect(warnings), printed);
    if case.ends_with("nasty") {
        return;
    }

    let tree = case.join(tree);
    if is_blessing {
        output.write(&tree).expect("the golden folder is writable");
    }
    let stale: Vec<String> =
        output.check(&tree).expect("readable").iter().map(ToString::to_string).collect();
    assert!(stale.is_empty(), "run `cargo xtask bless` and read the diff:\n{}", stale.join("\n"));
}

/// What a folder asks for.
pub(crate) fn request(folder: &Path) -> Request {
    request_in(Language::Rust, folder)
}

/// What a folder asks for in that language.
pub(crate) fn request_in(language: Language, folder: &Path) -> Request {
    let is_smoke_case = folder.ends_with("golden/shop/in") || folder.ends_with("go/in");
    let mut folder =
        folder::read(folder, &[]).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    if is_smoke_case {
        // `qwer-q gen` adds fingerprints, and tests/smoke compares its output with the same golden
        // trees.
        for contract in &mut folder.contracts {
            let files =
                StoredFiles::of_set(contract.descriptor_set.clone()).expect("the descriptors link");
            let answer =
                Answer::either(contract.reply_type.as_deref(), contract.result_type.as_deref());
            contract.fingerprint =
                files.fingerprint(&contract.message_type, answer).expect("the types exist");
        }
    }
    Request { language, contracts: folder.contracts, types: Some(folder.types) }
}

/// What a folder gives.
pub(crate) fn emit(folder: &Path) -> Output {
    generate(&request(folder)).unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
}

/// The input folders of the golden cases, and the one with the corner cases of Go.
pub(crate) fn folders() -> Vec<PathBuf> {
    let go = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/go/in");
    cases().into_iter().map(|case| case.join("in")).chain([go]).collect()
}
