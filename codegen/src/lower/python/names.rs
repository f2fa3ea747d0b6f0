//! Python identifiers and protoc-compatible module names.

/// Python's keywords.
const KEYWORDS: [&str; 35] = [
    "False", "None", "True", "and", "as", "assert", "async", "await", "break", "class", "continue",
    "def", "del", "elif", "else", "except", "finally", "for", "from", "global", "if", "import",
    "in", "is", "lambda", "nonlocal", "not", "or", "pass", "raise", "return", "try", "while",
    "with", "yield",
];

/// Folder names reserved by the generated package.
const TAKEN_FOLDERS: [&str; 3] = ["connect", "qwerq", "sync"];

pub(super) fn is_keyword(name: &str) -> bool {
    KEYWORDS.contains(&name)
}

/// Converts a name to a valid identifier, escaping keywords and leading digits.
pub(super) fn identifier(name: &str) -> String {
    match name {
        name if is_keyword(name) => format!("{name}_"),
        name if name.starts_with(|c: char| c.is_ascii_digit()) => format!("_{name}"),
        name => name.to_owned(),
    }
}

/// Returns whether `name` is a valid protobuf identifier.
pub(super) fn is_protobuf_name(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Returns whether `name` is a dotted package name, or empty for the top level.
pub(super) fn is_package(name: &str) -> bool {
    name.is_empty() || name.split('.').all(|part| is_protobuf_name(part) && !is_keyword(part))
}

/// The module of a .proto file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Module {
    /// Its folders and its name: `shop`, `v1`, `order_pb2`.
    parts: Vec<String>,
    /// Whether the module is outside the output, so that its imports are absolute.
    is_external: bool,
}

impl Module {
    /// Returns protoc's module name for a file, adjusted to be importable. `path` omits `.proto`.
    pub(super) fn of(path: &str, is_external: bool) -> Module {
        let mut parts: Vec<String> = format!("{path}_pb2").split(['/', '.']).map(part).collect();
        let is_taken =
            !is_external && parts.len() > 1 && TAKEN_FOLDERS.contains(&parts[0].as_str());
        if is_taken {
            parts[0].push('_');
        }
        Module { parts, is_external }
    }

    /// Returns the existing module of a .proto file below the package `root`, which may be empty.
    pub(super) fn mapped(root: &str, file: &str) -> Module {
        let path = format!("{root}/{}", file.strip_suffix(".proto").unwrap_or(file));
        Module::of(path.trim_start_matches('/'), true)
    }

    /// Adds a numeric suffix to resolve a module name collision.
    pub(super) fn numbered(&self, number: usize) -> Module {
        let mut other = self.clone();
        if let Some(last) = other.parts.last_mut() {
            *last = format!("{}_{number}_pb2", last.strip_suffix("_pb2").unwrap_or(last));
        }
        other
    }

    /// Returns the output path without an extension.
    pub(super) fn path(&self) -> String {
        self.parts.join("/")
    }

    /// Its folders, from the outermost to its own.
    pub(super) fn folders(&self) -> impl Iterator<Item = String> {
        (1..self.parts.len()).map(|end| self.parts[..end].join("/"))
    }

    /// The relative import prefix of the output root, such as `..`.
    pub(super) fn to_root(&self) -> String {
        ".".repeat(self.parts.len())
    }

    /// Returns the import alias that protoc uses.
    pub(super) fn alias(&self) -> String {
        self.parts.iter().map(|part| part.replace('_', "__")).collect::<Vec<_>>().join("_dot_")
    }

    /// Returns a statement that imports the module as `alias`. `to_root` is the importer's relative
    /// prefix for the output root.
    pub(super) fn import_as(&self, to_root: &str, alias: &str) -> String {
        let (name, folders) = self.parts.split_last().expect("a module has a name");
        if self.is_external && folders.is_empty() {
            return format!("import {name} as {alias}");
        }
        format!("from {} import {name} as {alias}", self.package(to_root, folders))
    }

    /// Returns a statement that re-exports one of the module's names.
    pub(super) fn import_name(&self, to_root: &str, name: &str) -> String {
        format!("from {} import {name} as {name}", self.package(to_root, &self.parts))
    }

    /// Returns a wildcard import of the module.
    pub(super) fn import_all(&self, to_root: &str) -> String {
        format!("from {} import *", self.package(to_root, &self.parts))
    }

    fn package(&self, to_root: &str, parts: &[String]) -> String {
        let dots = if self.is_external { "" } else { to_root };
        format!("{dots}{}", parts.join("."))
    }
}

/// A folder or a file's name as an identifier.
fn part(text: &str) -> String {
    let plain: String =
        text.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    if plain.is_empty() { "_".to_owned() } else { identifier(&plain) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gets_protocs_module_where_that_can_be_imported() {
        for (path, expected) in [
            ("shop/v1/order", "shop/v1/order_pb2"),
            ("shop-api/order-item", "shop_api/order_item_pb2"),
            ("k8s.min", "k8s/min_pb2"),
            ("import", "import_pb2"),
            ("class/1st", "class_/_1st_pb2"),
            ("sync/order", "sync_/order_pb2"),
            ("sync", "sync_pb2"),
        ] {
            assert_eq!(Module::of(path, false).path(), expected, "{path}");
        }
    }

    #[test]
    fn modules_are_imported_from_where_they_are() {
        let order = Module::of("shop/v1/order_item", false);
        assert_eq!(order.alias(), "shop_dot_v1_dot_order__item__pb2");
        assert_eq!(order.import_as("...", "a"), "from ...shop.v1 import order_item_pb2 as a");
        assert_eq!(order.import_all("."), "from .shop.v1.order_item_pb2 import *");
        assert_eq!(
            Module::of("money", false).import_as("..", "a"),
            "from .. import money_pb2 as a"
        );
        assert_eq!(
            Module::of("google/protobuf/any", true).import_as("..", "a"),
            "from google.protobuf import any_pb2 as a"
        );
    }
}
