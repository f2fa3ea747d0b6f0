//! Runs protoc and javac on the proto and Java outputs of `gen`, with the tools that xtask installs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::cli::{stderr, stdout};
use super::report::{in_target, installed};
use super::tool::are_installed;

/// A current protoc.
pub struct Protoc(PathBuf);

impl Protoc {
    /// Returns `None`, and reports the test as skipped, if it is not installed.
    pub fn find() -> Option<Protoc> {
        installed(in_target("stubs/protoc.exe")).map(Protoc)
    }

    /// Returns a command that compiles all files of a tree. It still needs its outputs.
    pub fn command(&self, tree: &Path) -> Command {
        let mut protoc = self.importing_from(tree);
        protoc.args(files_in(tree, "proto"));
        protoc
    }

    /// Returns a command that finds its files in a tree.
    pub fn importing_from(&self, tree: &Path) -> Command {
        let mut protoc = Command::new(&self.0);
        protoc.arg("-I").arg(tree).arg("-I").arg(in_target("stubs/include"));
        protoc
    }

    /// Returns a protoc command that reads its input from a descriptor set, not from .proto files.
    pub fn reading(&self, descriptor_set: &Path) -> Command {
        let mut protoc = Command::new(&self.0);
        protoc.arg("--descriptor_set_in").arg(descriptor_set);
        protoc
    }
}

/// The compiled classes of a Java program.
pub struct Java {
    classes: tempfile::TempDir,
    libraries: String,
}

impl Java {
    /// Compiles the stubs of the .proto files in `protos`, and then the Java files and folders of
    /// `sources`, in which every warning is an error. Returns `None`, and reports the test as
    /// skipped, if a tool is missing.
    pub fn build(protos: &Path, sources: &[PathBuf]) -> Option<Java> {
        let protoc = Protoc::find().filter(|_| are_installed(&["javac", "java"]))?;
        let libraries = fs::read_to_string(installed(in_target("stubs/class-path"))?);
        let java = Java {
            classes: tempfile::tempdir().expect("a temporary directory"),
            libraries: libraries.expect("Maven has written it"),
        };

        let folder = java.classes.path();
        let plugin = in_target("stubs/protoc-gen-grpc-java.exe");
        let mut generate = protoc.command(protos);
        generate.arg(format!("--plugin=protoc-gen-grpc-java={}", plugin.display()));
        succeed(generate.arg("--java_out").arg(folder).arg("--grpc-java_out").arg(folder));

        succeed(java.compiler().args(files_in(folder, "java")));
        let sources = sources.iter().flat_map(|source| files_in(source, "java"));
        succeed(java.compiler().args(["-Xlint:all,-classfile,-try", "-Werror"]).args(sources));
        Some(java)
    }

    /// Returns the command that runs a main class.
    pub fn command(&self, class: &str) -> Command {
        let mut java = Command::new("java");
        java.args(["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"]);
        java.args(["-cp", &self.class_path(), class]);
        java
    }

    fn compiler(&self) -> Command {
        let mut javac = Command::new("javac");
        // The optimising compiler of the JVM costs more than it saves in so short a run.
        javac.arg("-J-XX:TieredStopAtLevel=1");
        javac.args(["-cp", &self.class_path(), "-d"]).arg(self.classes.path());
        javac
    }

    fn class_path(&self) -> String {
        format!("{}:{}", self.classes.path().display(), self.libraries)
    }
}

/// Returns the files with an extension in a folder and below it, or the file itself.
pub fn files_in(path: &Path, extension: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else {
        let is_wanted = path.extension().is_some_and(|own| own == extension);
        return Vec::from_iter(is_wanted.then(|| path.to_owned()));
    };
    let paths = entries.map(|entry| entry.expect("the folder can be listed").path());
    paths.flat_map(|path| files_in(&path, extension)).collect()
}

/// Runs a build tool, which must succeed. It has no timeout, because it can be silent for minutes.
#[track_caller]
pub fn succeed(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let program = command.get_program().display();
    assert!(output.status.success(), "{program}: {}{}", stdout(&output), stderr(&output));
}
