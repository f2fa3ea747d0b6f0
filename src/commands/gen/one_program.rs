//! Detects outputs that cannot be linked into one program. Go's protobuf library panics at startup
//! if a .proto file or type is registered twice.

use std::path::PathBuf;

use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::type_set::TypeFile;

use super::compiled::Compiled;
use super::go_module::GoModule;

/// Returns a warning for each pair of Go outputs that share a file or a type. Outputs in different
/// modules are assumed to be in different programs.
pub(super) fn clashes(outputs: &[Compiled<'_>]) -> Diagnostics {
    let go: Vec<_> =
        outputs.iter().filter(|it| !it.generated.registered.files.is_empty()).collect();
    let mut found = Diagnostics::default();
    for (at, first) in go.iter().enumerate() {
        for second in &go[at + 1..] {
            if module_folder(first) == module_folder(second)
                && let Some(warning) = clash(first, second)
            {
                found.push(warning);
            }
        }
    }
    found
}

fn clash(first: &Compiled<'_>, second: &Compiled<'_>) -> Option<Diagnostic> {
    let [one, other] = [first, second].map(|output| &output.generated.registered);
    let files: Vec<&String> = one.files.keys().filter(|it| other.files.contains_key(*it)).collect();
    let shared_type = one.types.intersection(&other.types).next();
    let cause = match (files.as_slice(), shared_type) {
        ([], None) => return None,
        ([], Some(name)) => format!("both define {name}"),
        ([file], _) => format!("both have {file}"),
        ([file, more @ ..], _) => format!("both have {file} and {} more", more.len()),
    };

    let import =
        import_advice(second, first, &files).or_else(|| import_advice(first, second, &files));
    let remedy = match (import, shared_type) {
        (Some(import), _) => import,
        (None, None) => "list the queues of both in one [[output]]".to_owned(),
        (None, Some(_)) if files.is_empty() => "define it in one file that both import; if the \
            types are unrelated, give one of them another `package`"
            .to_owned(),
        (None, Some(_)) => "list the queues of both in one [[output]]; their types differ, so if \
            they are unrelated, first give one of them another `package`"
            .to_owned(),
    };
    let warning = Diagnostic::warning(format!(
        "a Go program with both {} and {} panics when it starts: {cause}",
        first.target.out.display(),
        second.target.out.display()
    ));
    Some(warning.help(format!("use them in different programs, or {remedy}")))
}

/// Returns the advice to import the first of the shared `files`, if all of them have the types that
/// the importer needs.
fn import_advice(
    importer: &Compiled<'_>,
    provider: &Compiled<'_>,
    files: &[&String],
) -> Option<String> {
    let file = *files.first()?;
    for ours in importer.types().files().iter().filter(|it| files.contains(&&it.name)) {
        let is_same =
            |theirs: &&TypeFile| theirs.name == ours.name && theirs.package == ours.package;
        let theirs = provider.types().files().iter().find(is_same)?;
        if importer.types().mismatch(&ours.used, provider.types(), &[theirs]).is_some() {
            return None;
        }
    }

    Some(format!(
        "have {} import what {} has: `files = {{ {file:?} = {:?} }}` in its [[output]]",
        importer.target.out.display(),
        provider.target.out.display(),
        provider.generated.registered.files[file]
    ))
}

/// The folder of the go.mod that an output belongs to.
fn module_folder(output: &Compiled<'_>) -> Option<PathBuf> {
    GoModule::containing(&output.target.out).map(|module| module.folder)
}
