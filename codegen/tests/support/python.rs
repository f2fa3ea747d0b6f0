//! protoc's Python code decides what names and descriptors modules have, mypy and pyright whether
//! their types are right. They are installed by `cargo xtask test gen --full`; without them tests
//! are skipped by name, in CI they fail.

use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use qwerq_codegen::contract::{Language, Request, Runtime};
use qwerq_codegen::generate;
use qwerq_codegen::output::Output;
use qwerq_test_support::report;

/// The folder that outputs are written to, which is the name of the package.
const PACKAGE: &str = "queues";

/// What a module has: its names, and its descriptor's digest.
pub(crate) type Modules = BTreeMap<String, (Vec<String>, String)>;

/// Pythons with the oldest and the newest protobuf that is supported.
pub(crate) fn with_each_protobuf() -> Option<Vec<PathBuf>> {
    let folder = report::in_target("python-protobuf");
    let versions: Vec<PathBuf> = fs::read_dir(&folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.expect("an entry").path())
        .collect();
    if versions.len() >= 2 {
        return Some(versions.into_iter().map(|version| version.join("bin/python")).collect());
    }
    report::skipped(&format!(
        "{} has not two versions of protobuf: run `cargo xtask test gen --full`",
        folder.display()
    ));
    None
}

/// pyright, as npm has it.
pub(crate) fn pyright() -> Option<PathBuf> {
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk-templates/python/tools");
    let pyright = tools.join("node_modules/pyright/index.js");
    if pyright.exists() {
        return Some(pyright);
    }
    report::skipped(&format!("pyright is not installed: run `npm ci` in {}", tools.display()));
    None
}

pub(crate) fn request(folder: &Path) -> Request {
    super::request_in(Language::Python(Runtime::Copy), folder)
}

pub(crate) fn emit(folder: &Path) -> Output {
    generate(&request(folder)).unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
}

/// Writes an output as the package `queues` of a folder.
pub(crate) fn write(output: &Output, folder: &Path) {
    output.write(&folder.join(PACKAGE)).expect("writable");
}

/// The modules of an output's messages, by the names that protoc would give them.
pub(crate) fn modules(output: &Output) -> Vec<String> {
    let paths = output
        .files
        .iter()
        .filter_map(|file| Some(file.path.to_str()?.strip_suffix("_pb2.py")?.to_owned()));
    paths.map(|path| path.replace('/', ".") + "_pb2").collect()
}

/// Imports modules of a folder and looks at them. Those of an output are in its package.
pub(crate) fn describe(
    python: &Path,
    folder: &Path,
    in_output: bool,
    modules: &[String],
) -> Modules {
    let prefix = if in_output { format!("{PACKAGE}.") } else { String::new() };
    let mut command = Command::new(python);
    command
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/describe.py"))
        .arg(prefix)
        .env("PYTHONPATH", folder);
    let mut process =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python starts");
    process
        .stdin
        .take()
        .expect("piped")
        .write_all(modules.join("\n").as_bytes())
        .expect("it reads its input");
    let done = process.wait_with_output().expect("it ends");
    assert!(done.status.success(), "the modules of {} cannot be imported", folder.display());
    serde_json::from_slice(&done.stdout).expect("JSON")
}

/// A tool in a folder: what it says, as an error when it fails.
pub(crate) fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().expect("it starts");
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    if output.status.success() { Ok(text) } else { Err(format!("{command:?}:\n{text}")) }
}

/// Has mypy and pyright look at a folder, both at their strictest. The runtime is pyright's
/// business in its own tests.
pub(crate) fn check_types(python: &Path, pyright: &Path, folder: &Path) -> Result<(), String> {
    let mut mypy = Command::new(python.with_file_name("mypy"));
    // Its cache would be kept in the folder.
    run(mypy.args(["--strict", "--cache-dir", "/dev/null", "."]).current_dir(folder))?;
    let config = r#"{ "typeCheckingMode": "strict", "pythonVersion": "3.15", "include": ["."], "ignore": ["**/qwerq"] }"#;
    fs::write(folder.join("pyrightconfig.json"), config).expect("writable");
    run(Command::new("node").arg(pyright).arg("--pythonpath").arg(python).current_dir(folder))
        .map(drop)
}

/// protoc's code for files of a folder.
pub(crate) fn protoc(python: &Path, includes: &[PathBuf], files: &[String], out: &Path) {
    let mut protoc = Command::new(python);
    protoc
        .args(["-m", "grpc_tools.protoc"])
        .args(includes.iter().map(|include| format!("-I{}", include.display())));
    run(protoc.arg(format!("--python_out={}", out.display())).args(files))
        .expect("protoc takes the files");
}
