//! Reads the Go packages that buf's managed mode assigns, from `buf.gen.yaml` (v1 and v2).
//!
//! Managed mode sets `go_package` while buf generates code, so the .proto files do not show it.

use std::fs;
use std::path::{Path, PathBuf};

use yaml_rust2::{Yaml, YamlLoader};

use crate::saved_text;

/// The `go_package` rules of one `buf.gen.yaml`.
#[derive(Debug)]
pub struct ManagedGo {
    /// The file that has the rules.
    pub path: PathBuf,
    /// Later rules override earlier ones.
    rules: Vec<Rule>,
    /// The files and folders that managed mode leaves alone. An empty path covers all.
    disabled: Vec<String>,
    /// The modules that have rules of their own, which [`ManagedGo::mapping`] does not apply.
    modules: Vec<String>,
    /// The entries of `inputs`. Empty if buf may generate any file.
    inputs: Vec<Yaml>,
}

#[derive(Debug)]
struct Rule {
    /// The import path of the file or folder that the rule applies to; empty for all.
    path: String,
    /// Whether the value is a `go_package_prefix` rather than a whole `go_package`.
    is_prefix: bool,
    value: String,
}

impl ManagedGo {
    /// Reads the first template in `folder` that enables managed mode for Go: `buf.gen.yaml`, or a
    /// variant such as `buf.gen.go.yaml`. Files that are not valid YAML are buf's to report.
    #[must_use]
    pub fn find(folder: &Path) -> Option<ManagedGo> {
        let is_template = |name: &str| name.starts_with("buf.gen.") && name.ends_with(".yaml");
        let entries = fs::read_dir(folder).ok()?.flatten();
        let templates = entries.filter(|entry| is_template(&entry.file_name().to_string_lossy()));
        let mut paths: Vec<PathBuf> = templates.map(|entry| entry.path()).collect();
        paths.sort_by_key(|path| (path.as_os_str().len(), path.clone()));

        paths.into_iter().find_map(|path| {
            let text = saved_text::plain(&fs::read(&path).ok()?);
            ManagedGo::parse(path, &text)
        })
    }

    fn parse(path: PathBuf, text: &str) -> Option<ManagedGo> {
        let documents = YamlLoader::load_from_str(text).ok()?;
        let document = documents.first()?;
        let managed = &document["managed"];
        if managed["enabled"].as_bool() != Some(true) {
            return None;
        }

        let mut rules = v1_rules(managed);
        rules.extend(items(&managed["override"]).filter_map(v2_rule));
        let disabled = items(&managed["disable"]).filter_map(disabled_path).collect();
        let inputs = limiting_inputs(&path, document);
        let mut modules = overridden_modules(managed);
        if rules.is_empty() && modules.is_empty() {
            return None;
        }
        modules.extend(disabled_modules(managed));
        Some(ManagedGo { path, rules, disabled, modules, inputs })
    }

    /// Returns a module that the `buf.yaml` in `folder` defines, and that has rules of its own.
    /// [`ManagedGo::mapping`] may then be wrong. Rules for dependencies do not matter.
    #[must_use]
    pub fn module_with_rules(&self, folder: &Path) -> Option<&str> {
        let text = saved_text::plain(&fs::read(folder.join("buf.yaml")).ok()?);
        let documents = YamlLoader::load_from_str(&text).ok()?;
        let document = documents.first()?;
        let defined = items(&document["modules"]).chain([document]);
        let names: Vec<&str> = defined.filter_map(|module| module["name"].as_str()).collect();
        self.modules.iter().map(String::as_str).find(|module| names.contains(module))
    }

    /// Returns whether `source` is an existing file that the template's `inputs` select.
    #[must_use]
    pub fn generates(&self, source: &Path) -> bool {
        let Ok(source) = source.canonicalize() else { return false };
        let covers = |path: &Yaml| {
            let path = path.as_str().map(|path| self.path.with_file_name(path).canonicalize());
            matches!(path, Some(Ok(path)) if source.starts_with(&path))
        };
        let selects = |input: &Yaml| {
            (covers(&input["directory"]) || covers(&input["proto_file"]))
                && (items(&input["paths"]).next().is_none() || items(&input["paths"]).any(covers))
                && !items(&input["exclude_paths"]).any(covers)
        };
        self.inputs.is_empty() || self.inputs.iter().any(selects)
    }

    /// Returns the key and value for an output's `files` table that map `file` to buf's package.
    #[must_use]
    pub fn mapping(&self, file: &str) -> Option<(String, String)> {
        let covers = |path: &String| Path::new(file).starts_with(path);
        if self.disabled.iter().any(covers) {
            return None;
        }
        let rule = self.rules.iter().rev().find(|rule| covers(&rule.path))?;
        if !rule.is_prefix {
            return Some((file.to_owned(), rule.value.clone()));
        }

        // A prefix key stands for a whole tree, and its value is the root of the generated code.
        let tree = match Path::new(file).parent().filter(|it| it.starts_with(&rule.path)) {
            Some(_) if !rule.path.is_empty() => Some(rule.path.trim_end_matches('/')),
            Some(_) => file.split_once('/').map(|(top, _)| top),
            None => file.rsplit_once('/').map(|(folder, _)| folder),
        };
        let key = tree.map_or_else(|| file.to_owned(), |tree| format!("{tree}/"));
        Some((key, rule.value.clone()))
    }
}

/// Returns the template's `inputs`, or none if they do not determine which files buf generates.
fn limiting_inputs(template: &Path, document: &Yaml) -> Vec<Yaml> {
    let any_sets =
        |list: &str, flag: &str| items(&document[list]).any(|it| it[flag].as_bool() == Some(true));
    let inputs = || items(&document["inputs"]);

    // With `--template`, the paths may be relative to another folder.
    let runs_elsewhere = inputs()
        .filter_map(|input| input["directory"].as_str().or(input["proto_file"].as_str()))
        .any(|path| !template.with_file_name(path).exists());
    let adds_files =
        any_sets("plugins", "include_imports") || any_sets("inputs", "include_package_files");
    if runs_elsewhere || adds_files { Vec::new() } else { inputs().cloned().collect() }
}

fn v1_rules(managed: &Yaml) -> Vec<Rule> {
    let rule = |path: &str, is_prefix, value: &Yaml| {
        Some(Rule { path: path.to_owned(), is_prefix, value: value.as_str()?.to_owned() })
    };
    let default = rule("", true, &managed["go_package_prefix"]["default"]);
    let by_file = managed["override"]["GO_PACKAGE"].as_hash().into_iter().flatten();
    let by_file = by_file.filter_map(|(file, package)| rule(file.as_str()?, false, package));
    default.into_iter().chain(by_file).collect()
}

/// Returns `None` for other options, and for rules that select a module.
fn v2_rule(entry: &Yaml) -> Option<Rule> {
    let is_prefix = match entry["file_option"].as_str()? {
        "go_package_prefix" => true,
        "go_package" => false,
        _ => return None,
    };
    let path = entry["path"].as_str().unwrap_or_default().to_owned();
    let value = entry["value"].as_str()?.to_owned();
    entry["module"].is_badvalue().then_some(Rule { path, is_prefix, value })
}

/// Returns the path for which an entry of `disable` turns off the Go options.
fn disabled_path(entry: &Yaml) -> Option<String> {
    let applies = affects_go(entry) && entry["module"].is_badvalue();
    applies.then(|| entry["path"].as_str().unwrap_or_default().to_owned())
}

fn overridden_modules(managed: &Yaml) -> Vec<String> {
    let v1 = managed["go_package_prefix"]["override"].as_hash().into_iter().flatten();
    let names = v1.map(|(name, _)| name).chain(selected_modules(&managed["override"]));
    names.filter_map(Yaml::as_str).map(str::to_owned).collect()
}

fn disabled_modules(managed: &Yaml) -> Vec<String> {
    let v1 = items(&managed["go_package_prefix"]["except"]);
    let names = v1.chain(selected_modules(&managed["disable"]));
    names.filter_map(Yaml::as_str).map(str::to_owned).collect()
}

fn selected_modules(rules: &Yaml) -> impl Iterator<Item = &Yaml> {
    items(rules).filter(|entry| affects_go(entry)).map(|entry| &entry["module"])
}

fn affects_go(entry: &Yaml) -> bool {
    entry["file_option"].as_str().is_none_or(|name| name.starts_with("go_package"))
        && entry["field_option"].is_badvalue()
}

fn items(list: &Yaml) -> impl Iterator<Item = &Yaml> {
    list.as_vec().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "
managed:
  enabled: true
  go_package_prefix: { default: a.com/gen }
  override: { GO_PACKAGE: { shop/odd.proto: a.com/odd } }";

    const V2: &str = "
managed:
  enabled: true
  disable: [{ path: plain }, { module: buf.build/googleapis/googleapis }]
  override:
    - { file_option: go_package_prefix, value: a.com/gen }
    - { file_option: java_package_prefix, value: com }
    - { file_option: go_package_prefix, path: acme/money, value: a.com/money }";

    #[test]
    fn inputs_select_the_files_that_buf_generates() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("proto/shop/order.proto");
        fs::create_dir_all(folder.path().join("proto/shop")).unwrap();
        fs::create_dir_all(folder.path().join("proto/jobs")).unwrap();
        fs::write(&source, "").unwrap();

        for (inputs, expected) in [
            ("", true),
            ("{ directory: . }", true),
            ("{ directory: proto/jobs }", false),
            ("{ directory: proto/jobs }, { directory: ./proto/shop/ }", true),
            ("{ directory: proto, paths: [proto/shop] }", true),
            ("{ directory: proto, paths: [proto/jobs] }", false),
            ("{ directory: proto, exclude_paths: [proto/shop] }", false),
            ("{ proto_file: proto/shop/order.proto }", true),
            ("{ module: buf.build/acme/shop }", false),
            ("{ directory: elsewhere }", true),
            ("{ directory: proto/jobs }]\nplugins: [{ include_imports: true }", true),
        ] {
            let text = format!("{V2}\ninputs: [{inputs}]");
            let managed = ManagedGo::parse(folder.path().join("buf.gen.yaml"), &text).unwrap();
            assert_eq!(managed.generates(&source), expected, "{inputs}");
        }
    }

    #[test]
    fn each_file_maps_to_the_package_of_its_last_rule() {
        for (text, file, expected) in [
            (V1, "shop/v1/order.proto", Some(("shop/", "a.com/gen"))),
            (V1, "shop/odd.proto", Some(("shop/odd.proto", "a.com/odd"))),
            (V2, "order.proto", Some(("order.proto", "a.com/gen"))),
            (V2, "acme/money/v1/money.proto", Some(("acme/money/", "a.com/money"))),
            (V2, "plain/note.proto", None),
            (&V2.replace("true", "false"), "order.proto", None),
        ] {
            let mapping = ManagedGo::parse(PathBuf::new(), text).and_then(|it| it.mapping(file));
            let mapping = mapping.as_ref().map(|(key, value)| (key.as_str(), value.as_str()));
            assert_eq!(mapping, expected, "{file}");
        }
    }
}
