//! A generation target: a directory of code in one language, configured by flags or by an
//! `[[output]]` table.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use qwerq_codegen::config::{Addition, Config, GoPackages, LanguageName, OutputTable, matches};
use qwerq_codegen::contract::{
    GoOptions, ImportSuffix, Language, ProtoOptions, Runtime, TypeScriptOptions,
};
use qwerq_codegen::output::recorded_option;
use qwerq_codegen::settings::Settings;

use super::go_module::GoModule;
use super::{RunArgs, paths, suffix, typescript_files};
use crate::failure::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Lang {
    Go,
    Java,
    Proto,
    Python,
    Rust,
    #[value(name = "typescript", alias = "ts")]
    TypeScript,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Suffix {
    Js,
    Ts,
    None,
}

impl From<Suffix> for ImportSuffix {
    fn from(suffix: Suffix) -> ImportSuffix {
        match suffix {
            Suffix::Js => ImportSuffix::Js,
            Suffix::Ts => ImportSuffix::Ts,
            Suffix::None => ImportSuffix::None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum RuntimeName {
    Copy,
    Package,
}

impl From<RuntimeName> for Runtime {
    fn from(name: RuntimeName) -> Runtime {
        match name {
            RuntimeName::Copy => Runtime::Copy,
            RuntimeName::Package => Runtime::Package,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum AdditionName {
    Otel,
    Validate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum GoPackagesName {
    Auto,
    Import,
    Copy,
}

impl From<GoPackagesName> for GoPackages {
    fn from(name: GoPackagesName) -> GoPackages {
        match name {
            GoPackagesName::Auto => GoPackages::Auto,
            GoPackagesName::Import => GoPackages::Import,
            GoPackagesName::Copy => GoPackages::Copy,
        }
    }
}

/// A folder of code in one language.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) language: Language,
    pub(super) out: PathBuf,
    /// Patterns of the queues that get a client. If empty, all queues do.
    pub(super) queues: Vec<String>,
    /// The fields that consumers read, by queue.
    pub(super) subset: BTreeMap<String, Vec<String>>,
    /// The compiler settings that do not depend on the contracts or on earlier runs.
    pub(super) settings: Settings,
    pub(super) go_packages: GoPackages,
}

impl Target {
    /// Builds the target from `--lang` and `--out`.
    pub(super) fn of_flags(args: &RunArgs, lang: Lang, out: &Path) -> Result<Target, Failure> {
        let runtime = args.runtime.map(Runtime::from);
        let otel = args.with.contains(&AdditionName::Otel);
        check_runtime(out, language_name(lang), runtime, otel)?;
        check_stubs(out, language_name(lang), "--with", !args.with.is_empty())?;
        let language = match lang {
            Lang::Go => Language::Go(GoOptions {
                runtime: runtime.unwrap_or_default(),
                otel,
                ..GoOptions::of(go_module(
                    args.go_module.as_ref(),
                    out,
                    "give the import path with --go-module",
                )?)
            }),
            Lang::Java => Language::Java(ProtoOptions::default()),
            Lang::Proto => Language::Proto(ProtoOptions {
                java_package: None,
                go_module: known_go_module(args.go_module.as_ref(), out),
            }),
            Lang::Python => Language::Python(runtime.unwrap_or_default()),
            Lang::Rust => Language::Rust,
            Lang::TypeScript => Language::TypeScript(TypeScriptOptions {
                import_suffix: args
                    .import_suffix
                    .map_or_else(|| suffix::default_for(out), ImportSuffix::from),
                erasable_syntax: args.erasable_syntax.unwrap_or_else(|| {
                    recorded_option(out, "erasable_syntax").is_some_and(|value| value == "true")
                }),
                files: BTreeMap::new(),
                runtime: runtime.unwrap_or_default(),
            }),
        };
        let mut settings = Settings::default();
        settings.validates = args.with.contains(&AdditionName::Validate);
        settings.strict = args.strict.unwrap_or(true);
        settings.ts_nocheck = args.ts_nocheck;
        Ok(Target {
            language,
            out: out.to_owned(),
            queues: Vec::new(),
            subset: BTreeMap::new(),
            settings,
            go_packages: args.go_packages.map(GoPackages::from).unwrap_or_default(),
        })
    }

    /// Builds the target from an `[[output]]` table.
    pub(super) fn of_config(config: &Config, table: &OutputTable) -> Result<Target, Failure> {
        let OutputTable { output, settings, .. } = table;
        let out = config.relative(&output.out);
        check_language_keys(&out, table)?;
        if !output.subset.is_empty() && output.lang == LanguageName::Rust {
            let failure = Failure::usage(format!(
                "{}: `subset` does not apply to lang = \"rust\"",
                out.display()
            ));
            return Err(failure.next_step(
                "in Rust, put `subset` on your own type: `#[qwerq::queue(\"orders\", subset)]`",
            ));
        }

        let otel = output.with.contains(&Addition::Otel);
        check_runtime(&out, output.lang, output.runtime, otel)?;
        check_stubs(&out, output.lang, "with", !output.with.is_empty())?;
        check_stubs(&out, output.lang, "files", !output.files.is_empty())?;
        let java_package = table.java_package.clone();
        let language = match output.lang {
            LanguageName::Go => Language::Go(GoOptions {
                files: output.files.clone(),
                runtime: output.runtime.unwrap_or_default(),
                otel,
                ..GoOptions::of(go_module(
                    output.module.as_ref(),
                    &out,
                    "give the import path as `module` in [[output]]",
                )?)
            }),
            LanguageName::Java => Language::Java(ProtoOptions { java_package, go_module: None }),
            LanguageName::Proto => Language::Proto(ProtoOptions {
                java_package,
                go_module: known_go_module(output.module.as_ref(), &out),
            }),
            LanguageName::Python => Language::Python(output.runtime.unwrap_or_default()),
            LanguageName::Rust => Language::Rust,
            LanguageName::TypeScript => Language::TypeScript(TypeScriptOptions {
                import_suffix: output.import_suffix.unwrap_or_else(|| suffix::default_for(&out)),
                erasable_syntax: output.erasable_syntax.unwrap_or_default(),
                files: typescript_files::resolve(config, output),
                runtime: output.runtime.unwrap_or_default(),
            }),
        };
        Ok(Target {
            language,
            out,
            queues: output.queues.clone(),
            subset: output.subset.clone(),
            settings: settings.clone(),
            go_packages: table.go_packages.unwrap_or_default(),
        })
    }

    /// Whether the queue gets a client.
    pub(super) fn wants(&self, queue: &str) -> bool {
        self.queues.is_empty() || self.queues.iter().any(|pattern| matches(pattern, queue))
    }

    /// Returns a queue that the target names without a wildcard, but that is not in `queues`.
    pub(super) fn missing<'a>(&'a self, queues: &[&str]) -> Option<&'a str> {
        self.queues
            .iter()
            .map(String::as_str)
            .find(|pattern| !pattern.contains('*') && !queues.contains(pattern))
    }
}

/// Rejects keys that belong to another language.
fn check_language_keys(out: &Path, table: &OutputTable) -> Result<(), Failure> {
    let OutputTable { output, settings, .. } = table;
    let go = (LanguageName::Go, "go");
    let rust = (LanguageName::Rust, "rust");
    let typescript = (LanguageName::TypeScript, "typescript");
    let java = (LanguageName::Java, "java");
    // A proto output serves every language that protoc generates.
    let is_proto = output.lang == LanguageName::Proto;
    let keys = [
        ("module", output.module.is_some() && !is_proto, go),
        ("java_package", table.java_package.is_some() && !is_proto, java),
        ("go_packages", table.go_packages.is_some(), go),
        ("extern_path", !settings.extern_path.is_empty(), rust),
        ("type_attribute", !settings.type_attributes.is_empty(), rust),
        ("field_attribute", !settings.field_attributes.is_empty(), rust),
        ("router_error_type", settings.router_error_type, rust),
        ("import_suffix", output.import_suffix.is_some(), typescript),
        ("erasable_syntax", output.erasable_syntax.is_some(), typescript),
        ("ts_nocheck", settings.ts_nocheck, typescript),
    ];
    for (key, is_set, (lang, name)) in keys {
        if is_set && lang != output.lang {
            let what = format!("{}: `{key}` applies only to lang = \"{name}\"", out.display());
            return Err(Failure::usage(what).next_step("remove it from this [[output]]"));
        }
    }
    Ok(())
}

/// Rejects a setting that needs code from `gen` where protoc writes it.
fn check_stubs(out: &Path, lang: LanguageName, key: &str, is_set: bool) -> Result<(), Failure> {
    if is_set && matches!(lang, LanguageName::Java | LanguageName::Proto) {
        let what = format!("{}: `{key}` does not apply to Java or proto outputs", out.display());
        return Err(Failure::usage(what).next_step("leave it out"));
    }
    Ok(())
}

fn language_name(lang: Lang) -> LanguageName {
    match lang {
        Lang::Go => LanguageName::Go,
        Lang::Java => LanguageName::Java,
        Lang::Proto => LanguageName::Proto,
        Lang::Python => LanguageName::Python,
        Lang::Rust => LanguageName::Rust,
        Lang::TypeScript => LanguageName::TypeScript,
    }
}

/// Rejects `runtime` and `otel` settings that the language, or the chosen runtime, does not
/// support.
fn check_runtime(
    out: &Path,
    lang: LanguageName,
    runtime: Option<Runtime>,
    otel: bool,
) -> Result<(), Failure> {
    let refuse = |what: &str, next: &str| {
        Err(Failure::usage(format!("{}: {what}", out.display())).next_step(next))
    };
    match lang {
        LanguageName::Rust if runtime.is_some() => refuse(
            "`runtime` applies only to Go, Python and TypeScript",
            "leave it out: in Rust the runtime is the crate `qwerq`",
        ),
        LanguageName::Java | LanguageName::Proto if runtime.is_some() => {
            refuse("`runtime` applies only to Go, Python and TypeScript", "leave it out")
        }
        LanguageName::Python | LanguageName::Rust | LanguageName::TypeScript if otel => {
            refuse("`otel` in `with` applies only to Go", "leave it out")
        }
        LanguageName::Go if otel && runtime.unwrap_or_default() == Runtime::Package => refuse(
            "`otel` in `with` requires a runtime that is copied into the output, but this output \
             uses the runtime package",
            "remove it, and import the OpenTelemetry package next to the runtime package",
        ),
        _ => Ok(()),
    }
}

/// Returns the import path of the output folder: the given one, or else the module path plus the
/// folder's path within the module.
fn known_go_module(given: Option<&String>, out: &Path) -> Option<String> {
    given.cloned().or_else(|| Some(GoModule::containing(out)?.import_path(out)))
}

/// Like [`known_go_module`], but fails with the advice `otherwise` if the path is unknown.
fn go_module(given: Option<&String>, out: &Path, otherwise: &str) -> Result<String, Failure> {
    if let Some(module) = known_go_module(given, out) {
        return Ok(module);
    }
    let out = paths::absolute(out);
    let failure =
        Failure::failed(format!("no go.mod in or above {} defines its import path", out.display()));
    Err(failure.next_step(format!("run `go mod init` first, or {otherwise}")))
}
