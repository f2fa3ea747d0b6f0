//! Warns about a strict TypeScript output whose project compiles without `strictNullChecks`.

use qwerq_codegen::contract::Language;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};

use super::paths;
use super::target::Target;
use super::tsconfig::Tsconfig;

pub(super) fn warnings(target: &Target) -> Diagnostics {
    let mut warnings = Diagnostics::default();
    if !target.settings.strict || !matches!(target.language, Language::TypeScript(_)) {
        return warnings;
    }

    if let Some(config) = Tsconfig::nearest(&target.out).filter(Tsconfig::lacks_null_checks) {
        let what = format!(
            "`strictNullChecks` is off, so the strict types in {} do not catch missing fields",
            target.out.display()
        );
        let advice = r#"set `"strictNullChecks": true` in `compilerOptions`"#;
        warnings.push(Diagnostic::warning(what).at(paths::shown(&config.path), None).help(advice));
    }
    warnings
}
