//! Lists the files of the Python runtime, which are copied into outputs.

use std::{env, fs, path::Path};

fn main() {
    let runtime = Path::new(&env::var("CARGO_MANIFEST_DIR").expect("cargo says it"))
        .join("python/runtime/qwerq");
    let entries =
        fs::read_dir(&runtime).unwrap_or_else(|error| panic!("{}: {error}", runtime.display()));
    let mut files: Vec<_> =
        entries.map(|entry| entry.expect("the folder can be listed").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "py"));
    files.sort();
    // Python writes `__pycache__` into the folder, so cargo watches only the files. A new module
    // comes with a change of one that imports it.
    for file in &files {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    let rows: String = files
        .iter()
        .map(|file| {
            format!(
                "    ({:?}, include_str!({file:?})),\n",
                file.file_name().expect("a file has a name").to_string_lossy()
            )
        })
        .collect();
    let text = format!(
        "/// The runtime's files: name and text.\nconst RUNTIME: &[(&str, &str)] = &[\n{rows}];\n"
    );
    let out = Path::new(&env::var("OUT_DIR").expect("cargo says it")).join("python_runtime.rs");
    fs::write(out, text).expect("cargo's own folder is writable");
}
