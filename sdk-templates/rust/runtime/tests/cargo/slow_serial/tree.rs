//! What comes along with the crate: macros and client bring no compiler of .proto text, which would
//! cost every user a minute.

use std::process::Command;

/// The names of the packages that `cargo tree` lists. It reads the packages of every platform, and
/// downloads those that no build has needed.
fn tree(arguments: &[&str]) -> Vec<String> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let mut command = Command::new(cargo);
    command
        .args(["tree", "--locked", "--prefix", "none"])
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = command.output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("cargo prints text");
    text.lines().filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
}

#[test]
fn the_client_brings_no_compiler_of_schemas() {
    let all = tree(&["--package", "qwerq", "--edges", "normal,build", "--target", "all"]);
    assert!(
        all.iter().any(|name| name == "prost") && all.iter().any(|name| name == "qwerq-macros"),
        "{all:?}"
    );
    for heavy in ["protox", "protox-parse", "prost-build", "prost-reflect", "qwerq-codegen"] {
        assert!(!all.iter().any(|name| name == heavy), "{heavy} is in the tree of qwerq: {all:?}");
    }
}

#[test]
fn the_macros_have_few_dependencies() {
    let mut direct =
        tree(&["--package", "qwerq-macros", "--edges", "normal,build", "--depth", "1"]);
    direct.sort();
    assert_eq!(
        direct,
        [
            "heck",
            "hex",
            "proc-macro2",
            "prost",
            "quote",
            "qwerq-macros",
            "sha2",
            "strsim",
            "syn",
            "toml"
        ]
    );

    let all = tree(&["--package", "qwerq-macros", "--edges", "normal,build"]);
    for unneeded in ["const-oid", "serde", "serde_core", "toml_writer"] {
        assert!(!all.iter().any(|name| name == unneeded), "{unneeded} is in {all:?}");
    }
}

#[test]
fn the_client_chooses_no_provider_for_the_rustls_of_a_program() {
    let packages = tree(&["--package", "qwerq", "--edges", "normal", "--format", "{lib}:{f}"]);
    let features = packages
        .iter()
        .find_map(|package| package.strip_prefix("rustls:"))
        .expect("TLS is on by default");
    assert!(!features.contains("ring") && !features.contains("aws"), "{features}");
}
