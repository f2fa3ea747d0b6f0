//! An output that has been generated in memory, with what the checks across outputs need.

use std::cell::OnceCell;

use qwerq_codegen::contract::Request;
use qwerq_codegen::output::Output;
use qwerq_codegen::settings::Settings;
use qwerq_codegen::type_set::TypeSet;

use super::target::Target;

pub(super) struct Compiled<'a> {
    pub(super) target: &'a Target,
    pub(super) generated: Output,
    request: Request,
    settings: Settings,
    types: OnceCell<TypeSet>,
}

impl<'a> Compiled<'a> {
    pub(super) fn new(
        target: &'a Target,
        request: Request,
        settings: Settings,
        generated: Output,
    ) -> Compiled<'a> {
        Compiled { target, generated, request, settings, types: OnceCell::new() }
    }

    /// Returns the types of its contracts. They are decoded on first use, which most runs avoid.
    pub(super) fn types(&self) -> &TypeSet {
        self.types.get_or_init(|| TypeSet::of(&self.request, &self.settings))
    }
}
