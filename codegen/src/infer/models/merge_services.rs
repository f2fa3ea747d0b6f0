//! Brings the services of a .proto file up to date with a draft.
//!
//! A service that was inferred has a marker, and follows its trait. Any other service only gains
//! rpcs, because a trait may describe just a part of it.

use std::collections::BTreeSet;

use super::draft::{DraftRpc, DraftService, Element};
use super::editor::{Editor, block, comment};
use super::outline::{DeclaredRpc, DeclaredService, INFERRED_MARKER, Outline};
use super::project::Project;
use crate::descriptor::qualified;

/// The parts of a merge that services change.
pub(super) struct ServiceMerge<'m, 'a> {
    pub(super) outline: &'a Outline,
    pub(super) project: &'a Project,
    pub(super) editor: &'m mut Editor<'a>,
    pub(super) imports: &'m mut BTreeSet<String>,
    pub(super) changes: &'m mut Vec<String>,
    pub(super) removed: &'m mut Vec<String>,
}

impl ServiceMerge<'_, '_> {
    /// Edits the existing services, and returns the source of the new ones.
    pub(super) fn merge(&mut self, services: &[DraftService]) -> String {
        let mut source = String::new();
        for service in services {
            match self.outline.services.get(&service.name) {
                Some(declared) => self.update(service, declared),
                None => source += &self.create(service),
            }
        }
        source
    }

    fn create(&mut self, service: &DraftService) -> String {
        self.changes.push(format!("+ service {}", service.name));
        let mut body = String::new();
        for rpc in &service.rpcs {
            body += &self.rpc_source(rpc);
        }

        let source = block("service", &service.name, &body);
        let source = source.replacen('\n', &format!(" // {INFERRED_MARKER}\n"), 1);
        format!("\n{}{source}", comment(&service.doc))
    }

    fn update(&mut self, service: &DraftService, declared: &DeclaredService) {
        let mut lines = String::new();
        for rpc in &service.rpcs {
            match declared.rpcs.iter().find(|old| old.name == rpc.name) {
                Some(old) => self.keep(service, old, rpc),
                None => {
                    self.changes.push(format!("+ rpc {}.{}", service.name, rpc.name));
                    lines += &self.rpc_source(rpc);
                }
            }
        }
        self.editor.append(&declared.span, &lines);
        if !declared.is_inferred {
            return;
        }

        self.editor.document(&declared.span, &service.doc);
        for old in &declared.rpcs {
            // A streaming rpc has no queue, and so no method.
            if !old.is_streaming && service.rpcs.iter().all(|rpc| rpc.name != old.name) {
                let name = qualified(&service.name, &old.name);
                self.changes.push(format!("- rpc {name}"));
                self.removed.push(name);
                self.editor.remove(&old.span);
            }
        }
    }

    fn keep(&mut self, service: &DraftService, old: &DeclaredRpc, rpc: &DraftRpc) {
        self.editor.document(&old.span, &rpc.doc);
        let Some(types) = &rpc.types else { return };
        if old.types.each_ref().map(|written| self.outline.element(written)) != *types {
            self.changes.push(format!("~ rpc {}.{} has other types", service.name, rpc.name));
            let signature = self.signature(&rpc.name, types);
            self.editor.replace(old.signature.clone(), &signature);
        }
    }

    fn rpc_source(&mut self, rpc: &DraftRpc) -> String {
        let types = rpc.types.as_ref().expect("only an existing rpc has unknown types");
        format!("{}{};\n", comment(&rpc.doc), self.signature(&rpc.name, types))
    }

    fn signature(&mut self, name: &str, [request, reply]: &[Element; 2]) -> String {
        format!("rpc {name}({}) returns ({})", self.reference(request), self.reference(reply))
    }

    /// Returns a type's full name, because an rpc hides a message with the same short name.
    fn reference(&mut self, element: &Element) -> String {
        match element {
            Element::Local(path) => format!("{}.{path}", self.outline.package),
            Element::Named(name) => {
                self.imports.extend(self.project.import_for(name));
                name.clone()
            }
        }
    }
}
