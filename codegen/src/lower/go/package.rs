//! Assigns each file a Go package and an output path.
//!
//! The `files` option takes precedence, and may name an external package, which is imported instead
//! of generated. Next comes a `go_package` that lies inside the output's import path, or that the
//! settings list as an existing package. Otherwise the folder follows the protobuf package, since
//! we cannot write outside the output. Files of one protobuf package stay separate if their
//! `go_package` options differ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use qwerq_contracts::bundled;
use qwerq_sdk_templates::go::RUNTIME_MODULE;

use super::names;
use crate::{
    contract::{GoOptions, Runtime},
    diagnostic::{Diagnostic, Diagnostics},
    file_map::{self, covers, is_prefix},
    ir::whole::WholeFile,
};

/// The folder of the runtime in the output.
pub(super) const RUNTIME: &str = "qwerq";

/// The package of `buf/validate/validate.proto` that protovalidate-go uses.
const VALIDATE: &str = "buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate";

/// Where the well-known files are.
const WELL_KNOWN: [(&str, &str); 13] = [
    ("google/protobuf/any.proto", "types/known/anypb"),
    ("google/protobuf/api.proto", "types/known/apipb"),
    ("google/protobuf/compiler/plugin.proto", "types/pluginpb"),
    ("google/protobuf/descriptor.proto", "types/descriptorpb"),
    ("google/protobuf/duration.proto", "types/known/durationpb"),
    ("google/protobuf/empty.proto", "types/known/emptypb"),
    ("google/protobuf/field_mask.proto", "types/known/fieldmaskpb"),
    ("google/protobuf/go_features.proto", "types/gofeaturespb"),
    ("google/protobuf/source_context.proto", "types/known/sourcecontextpb"),
    ("google/protobuf/struct.proto", "types/known/structpb"),
    ("google/protobuf/timestamp.proto", "types/known/timestamppb"),
    ("google/protobuf/type.proto", "types/known/typepb"),
    ("google/protobuf/wrappers.proto", "types/known/wrapperspb"),
];

/// Folder names that are special to Go or reserved on Windows.
const SPECIAL_FOLDERS: [&str; 8] =
    ["internal", "testdata", "vendor", RUNTIME, "aux", "con", "nul", "prn"];

/// File name suffixes that Go treats as build constraints.
pub(crate) const BUILD_SUFFIXES: &str = " aix android darwin dragonfly freebsd hurd illumos ios js linux \
    nacl netbsd openbsd plan9 solaris wasip1 windows zos 386 amd64 amd64p32 arm arm64 arm64be \
    armbe loong64 mips mips64 mips64le mips64p32 mips64p32le mipsle ppc ppc64 ppc64le riscv \
    riscv64 s390 s390x sparc sparc64 wasm test ";

/// A Go package.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Package {
    /// Below the output folder, `/` between the parts; empty for a package that is not ours.
    pub(super) folder: String,
    pub(super) import_path: String,
    pub(super) name: String,
}

impl Package {
    /// Returns whether the package is generated, rather than well known or external.
    pub(super) fn is_emitted(&self) -> bool {
        !self.folder.is_empty()
    }

    /// Formats the package for [`GoOptions::files`], adding `;name` if it differs from the last
    /// path element.
    pub(super) fn statement(&self) -> String {
        let says_it = self.import_path.rsplit('/').next() == Some(self.name.as_str());
        if says_it {
            self.import_path.clone()
        } else {
            format!("{};{}", self.import_path, self.name)
        }
    }
}

/// The import path of the runtime.
pub(super) fn runtime(options: &GoOptions) -> String {
    match options.runtime {
        Runtime::Copy => format!("{}/{RUNTIME}", options.module),
        Runtime::Package => RUNTIME_MODULE.to_owned(),
    }
}

/// The package of every file, in their order. `existing` lists the `go_package` paths to import.
pub(super) fn assign(
    files: &[WholeFile],
    options: &GoOptions,
    existing: &BTreeSet<String>,
    diagnostics: &mut Diagnostics,
) -> Vec<Package> {
    let module = options.module.as_str();
    let stated = stated(files, options, diagnostics);
    let mut apart: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for file in files {
        apart.entry(file.proto.package()).or_default().insert(go_package(file).0);
    }

    let is_split = |file: &WholeFile| apart[file.proto.package()].len() > 1;
    let mut packages: Vec<Package> = files
        .iter()
        .map(|file| {
            stated
                .get(file.proto.name())
                .cloned()
                .unwrap_or_else(|| wish(file, module, existing, is_split(file)))
        })
        .collect();
    break_cycles(files, &mut packages, diagnostics);

    // One folder is one package, so it has one name: its first file's.
    let mut names: BTreeMap<String, String> = BTreeMap::new();
    for package in &mut packages {
        package.name =
            names.entry(package.import_path.clone()).or_insert_with(|| importable(package)).clone();
    }
    packages
}

/// Returns the package name, avoiding `main` (not importable) and `documentation` (not built).
fn importable(package: &Package) -> String {
    let is_special =
        package.is_emitted() && matches!(package.name.as_str(), "main" | "documentation");
    if is_special { format!("{}_", package.name) } else { package.name.clone() }
}

/// Returns the packages configured by the `files` option, by file.
fn stated<'a>(
    files: &'a [WholeFile],
    options: &GoOptions,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<&'a str, Package> {
    let mappable = || files.iter().filter(|file| !file.built_in);
    for key in options.files.keys() {
        if !mappable().any(|file| covers(key, file.proto.name())) {
            let error =
                Diagnostic::error(format!("`files` has {key}, but the output has no such file"));
            diagnostics.push(error.help(
                "use the import path of a .proto file, with `*` as a wildcard, or a folder that \
                 ends in `/`, or remove the entry",
            ));
        }
    }

    let mut packages = BTreeMap::new();
    let mut invalid = BTreeSet::new();
    for file in mappable() {
        let Some((key, value)) = entry(&options.files, file.proto.name()) else { continue };
        if let Some(package) = mapped(file, key, value, &options.module) {
            packages.insert(file.proto.name(), package);
        } else if invalid.insert(key) {
            let error =
                Diagnostic::error(format!("`files`: {key} cannot be the Go package {value:?}"));
            diagnostics.push(error.help(format!(
                "use an import path such as {}/shop that differs from those of the clients and \
                 the runtime",
                options.module
            )));
        }
    }
    packages
}

/// Returns the entry of `files` for a file. Among names and patterns, the last key in sort order
/// wins.
fn entry<'m>(files: &'m BTreeMap<String, String>, file: &str) -> Option<(&'m str, &'m str)> {
    file_map::lookup(files, file).filter(|(key, _)| is_prefix(key)).or_else(|| {
        let (key, value) = files.iter().rfind(|(key, _)| !is_prefix(key) && covers(key, file))?;
        Some((key.as_str(), value.as_str()))
    })
}

/// Returns the package that an entry of `files` assigns to a file, or `None` if it is invalid.
fn mapped(file: &WholeFile, key: &str, value: &str, module: &str) -> Option<Package> {
    let (root, name) = value.split_once(';').unwrap_or((value, ""));
    let root = if is_prefix(key) { root.trim_end_matches('/') } else { root };

    // A `go_package` inside a tree of existing code tells where in that tree the file is.
    let declared = go_package(file).0;
    let is_tree = key != file.proto.name() && name.is_empty() && relative(root, module).is_none();
    let path = match file.proto.name().rsplit_once('/') {
        _ if is_tree && relative(declared, root).is_some() => declared.to_owned(),
        Some((folder, _)) if is_prefix(key) => format!("{root}/{folder}"),
        _ => root.to_owned(),
    };

    let folder = relative(&path, module);
    let is_reserved =
        folder.is_some_and(|folder| folder.is_empty() || relative(folder, RUNTIME).is_some());
    if is_reserved || !super::is_import_path(&path) {
        return None;
    }

    let name = match name {
        "" if is_prefix(key) => name_of(file.proto.package()),
        "" => names::sanitized(path.rsplit('/').next().unwrap_or(&path)),
        name => name.to_owned(),
    };
    Some(Package { folder: folder.unwrap_or_default().to_owned(), import_path: path, name })
}

/// Returns the part of an import path below `root`, which is empty if the two are equal.
fn relative<'p>(path: &'p str, root: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(root)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// The import path and the package name that the file states; both may be empty.
pub(super) fn go_package(file: &WholeFile) -> (&str, &str) {
    let option =
        file.proto.options.as_ref().map(|options| options.go_package()).unwrap_or_default();
    option.split_once(';').unwrap_or((option, ""))
}

fn wish(file: &WholeFile, module: &str, existing: &BTreeSet<String>, is_split: bool) -> Package {
    let name = file.proto.name();
    if let Some((_, path)) =
        WELL_KNOWN.iter().find(|(well_known, _)| file.built_in && *well_known == name)
    {
        let base = path.rsplit('/').next().unwrap_or(path);
        return Package {
            folder: String::new(),
            import_path: format!("google.golang.org/protobuf/{path}"),
            name: base.to_owned(),
        };
    }

    // A second copy of that file would make a program with protovalidate-go panic when it starts.
    if file.is_for_rules && name == bundled::VALIDATE {
        return Package {
            folder: String::new(),
            import_path: VALIDATE.to_owned(),
            name: "validate".to_owned(),
        };
    }

    let (path, stated) = go_package(file);
    let below = path.strip_prefix(module).and_then(|rest| rest.strip_prefix('/'));
    // The option is untrusted input that becomes a folder name and an identifier.
    let below = below.filter(|below| *below != RUNTIME && super::is_import_path(below));
    let base = path.rsplit('/').next().unwrap_or_default();
    let own_folder = || match folder_of(file.proto.package()) {
        folder if is_split && !base.is_empty() => format!("{folder}_{}", names::sanitized(base)),
        folder => folder,
    };
    let folder = below.map_or_else(own_folder, str::to_owned);
    let name = match (stated, base) {
        ("", "") => name_of(file.proto.package()),
        ("", base) => names::sanitized(base),
        (stated, _) if stated.chars().all(|c| c.is_alphanumeric() || c == '_') => stated.to_owned(),
        (stated, _) => names::sanitized(stated),
    };
    if below.is_none() && existing.contains(path) && super::is_import_path(path) {
        let name = names::sanitized(&name);
        return Package { folder: String::new(), import_path: path.to_owned(), name };
    }
    Package { import_path: format!("{module}/{folder}"), folder, name }
}

/// `shop.v1` -> `shop/v1`.
fn folder_of(package: &str) -> String {
    if package.is_empty() {
        return "types".to_owned();
    }
    let part = |part: &str| if is_special(part) { format!("{part}_") } else { part.to_owned() };
    package.split('.').map(part).collect::<Vec<_>>().join("/")
}

fn is_special(part: &str) -> bool {
    SPECIAL_FOLDERS.contains(&part.to_lowercase().as_str()) || is_device(&part.to_lowercase())
}

/// Returns whether Windows reserves the name for a numbered device, such as `com1`.
fn is_device(part: &str) -> bool {
    let number = part.strip_prefix("com").or_else(|| part.strip_prefix("lpt"));
    number.is_some_and(|rest| rest.len() == 1 && rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Maps `shop.v1` to `shopv1`, since `v1` alone would be a meaningless package name.
fn name_of(package: &str) -> String {
    let mut parts = package.rsplit('.');
    let last = parts.next().filter(|last| !last.is_empty()).unwrap_or("types");
    let is_version =
        last.strip_prefix('v').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let name = match parts.next().filter(|_| is_version) {
        Some(before) => format!("{before}{last}"),
        None => last.to_owned(),
    };
    names::sanitized(&name.to_lowercase())
}

/// The file's place below the output folder: unique, and such that Go builds it everywhere.
pub(super) fn output_path(file: &str, package: &Package, taken: &mut BTreeSet<String>) -> PathBuf {
    let stem = file.strip_suffix(".proto").unwrap_or(file);
    let base = stem.rsplit('/').next().unwrap_or(stem);
    let candidates = [base.to_owned(), stem.replace('/', "_")]
        .into_iter()
        .chain((2..).map(|n| format!("{}_{n}", stem.replace('/', "_"))));
    let path = candidates
        .map(|stem| format!("{}/{}.pb.go", package.folder, buildable_stem(&stem, "proto")));
    // Paths must be unique on case-insensitive file systems too.
    let path = path
        .into_iter()
        .find(|path| taken.insert(path.to_lowercase()))
        .expect("the counter is endless");
    PathBuf::from(path)
}

/// Adjusts a file name without its extension so that Go builds the file everywhere. `suffix` is
/// appended to a name that ends in a build constraint, such as `_test` or `_windows`.
pub(super) fn buildable_stem(stem: &str, suffix: &str) -> String {
    let before_dot = stem.split('.').next().unwrap_or(stem);
    let last_word = before_dot.rsplit('_').next().filter(|_| stem.contains('_'));
    let is_constrained =
        last_word.is_some_and(|word| BUILD_SUFFIXES.contains(&format!(" {word} ")));
    let stem = if is_constrained { format!("{stem}_{suffix}") } else { stem.to_owned() };

    // Go ignores files whose names begin with these characters.
    if stem.starts_with(['_', '.']) { format!("x{stem}") } else { stem }
}

/// Merges packages that form an import cycle, which protobuf allows but Go does not.
fn break_cycles(files: &[WholeFile], packages: &mut [Package], diagnostics: &mut Diagnostics) {
    let by_name: BTreeMap<&str, usize> =
        files.iter().enumerate().map(|(at, file)| (file.proto.name(), at)).collect();
    let mut imports: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let paths: Vec<String> = packages.iter().map(|package| package.import_path.clone()).collect();
    for (at, file) in files.iter().enumerate().filter(|(at, _)| packages[*at].is_emitted()) {
        let targets = file
            .proto
            .dependency
            .iter()
            .filter_map(|name| by_name.get(name.as_str()))
            .map(|target| paths[*target].as_str());
        imports
            .entry(&paths[at])
            .or_default()
            .extend(targets.filter(|target| *target != paths[at]));
    }

    let reach = |from: &str| {
        let mut reached = BTreeSet::new();
        let mut open = vec![from.to_owned()];
        while let Some(path) = open.pop() {
            for next in imports.get(path.as_str()).into_iter().flatten() {
                if reached.insert((*next).to_owned()) {
                    open.push((*next).to_owned());
                }
            }
        }
        reached
    };
    let reached: BTreeMap<&str, BTreeSet<String>> =
        imports.keys().map(|path| (*path, reach(path))).collect();
    for path in imports.keys().filter(|path| reached[**path].contains(**path)) {
        let circle: Vec<&str> = imports
            .keys()
            .copied()
            .filter(|other| reached[*path].contains(*other) && reached[other].contains(*path))
            .collect();
        if circle.first() != Some(path) {
            continue;
        }

        let first = packages
            .iter()
            .find(|package| package.import_path == **path)
            .expect("every path is some file's")
            .clone();
        let message = format!(
            "the Go packages {} import each other; all of them are emitted as {}",
            circle.join(", "),
            first.import_path
        );
        diagnostics.push(
            Diagnostic::warning(message)
                .help("to make this explicit, give their files the same go_package option"),
        );
        for (package, _) in
            packages.iter_mut().zip(&paths).filter(|(_, path)| circle.contains(&path.as_str()))
        {
            *package = first.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protobuf_packages_map_to_valid_go_folders_and_names() {
        for (package, folder, name) in [
            ("shop.v1", "shop/v1", "shopv1"),
            ("shop", "shop", "shop"),
            ("v1", "v1", "v1"),
            ("", "types", "types"),
            ("acme.internal.go", "acme/internal_/go", "_go"),
            ("qwerq", "qwerq_", "qwerq"),
            ("Shop.Value", "Shop/Value", "value"),
        ] {
            assert_eq!(
                (folder_of(package).as_str(), name_of(package).as_str()),
                (folder, name),
                "{package}"
            );
        }
    }

    #[test]
    fn file_names_are_unique_and_imply_no_build_constraint() {
        let package =
            Package { folder: "p".to_owned(), import_path: "m/p".to_owned(), name: "p".to_owned() };
        let mut taken = BTreeSet::new();
        let mut path = |file| output_path(file, &package, &mut taken).display().to_string();
        assert_eq!(path("a/order.proto"), "p/order.pb.go");
        assert_eq!(path("b/Order.proto"), "p/b_Order.pb.go");
        assert_eq!(path("a/order_linux.proto"), "p/order_linux_proto.pb.go");
        assert_eq!(path("a/order_test.proto"), "p/order_test_proto.pb.go");
        assert_eq!(path("linux.proto"), "p/linux.pb.go");
        assert_eq!(path("_x.proto"), "p/x_x.pb.go");
    }
}
