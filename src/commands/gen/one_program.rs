//! Detects outputs that cannot be linked into one program. Go's protobuf library panics at startup
//! if a .proto file or type is registered twice.

use std::path::{Path, PathBuf};

use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::output::Output;

use super::go_module::GoModule;

/// Returns a warning for each pair of Go outputs that share a file or a type. Outputs in different
/// modules are assumed to be in different programs.
pub(super) fn clashes(outputs: &[(PathBuf, Output)]) -> Diagnostics {
    let go: Vec<_> =
        outputs.iter().filter(|(_, output)| !output.registered.files.is_empty()).collect();
    let mut found = Diagnostics::default();
    for (at, (first, one)) in go.iter().enumerate() {
        for (second, other) in
            go[at + 1..].iter().filter(|(second, _)| module_folder(first) == module_folder(second))
        {
            let first = first.display();
            let second = second.display();
            let files: Vec<_> = one
                .registered
                .files
                .iter()
                .filter(|(file, _)| other.registered.files.contains_key(*file))
                .collect();
            let warning = if let Some((file, package)) = files.first() {
                let more = if files.len() == 1 {
                    String::new()
                } else {
                    format!(" and {} more", files.len() - 1)
                };
                Diagnostic::warning(format!(
                    "a Go program with both {first} and {second} panics \
                    when it starts: both have {file}{more}"
                ))
                .help(format!(
                    "use them in different programs, or have {second} import what {first} \
                         has: `files = {{ {file:?} = {package:?} }}` in its [[output]]"
                ))
            } else if let Some(name) =
                one.registered.types.intersection(&other.registered.types).next()
            {
                Diagnostic::warning(format!(
                    "a Go program with both {first} and {second} panics \
                    when it starts: both define {name}"
                ))
                .help(
                    "use them in different programs, or define it in one file that both \
                        import",
                )
            } else {
                continue;
            };
            found.push(warning);
        }
    }
    found
}

/// The folder of the go.mod that an output belongs to.
fn module_folder(out: &Path) -> Option<PathBuf> {
    GoModule::containing(out).map(|module| module.folder)
}
