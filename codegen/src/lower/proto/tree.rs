//! The contracts' files as one tree that protoc can compile: each file and each type is there once.

use std::collections::{BTreeMap, HashMap, HashSet};

use prost::{Message, bytes::Bytes};
use prost_types::{DescriptorProto, FileDescriptorProto, FileOptions};
use qwerq_contracts::editions::{FileFeatures, Syntax};
use qwerq_contracts::{bundled, proto_text};

use crate::{
    compile::is_output_path,
    contract::Request,
    descriptor::raw_files::{OptionImports, RawFiles},
    diagnostic::{Diagnostic, Diagnostics},
    file_paths,
    ir::{
        Model,
        linked::{self, Linked},
        whole::{self, WholeFile},
    },
    output::OutputFile,
};

/// The files of an output, well-known ones included.
pub(crate) struct Tree {
    /// Each file and its encoded descriptor, by name.
    files: BTreeMap<String, (WholeFile, Bytes)>,
    /// The name of the file that defines each type, by full name.
    defined_in: HashMap<String, String>,
}

impl Tree {
    /// Finds the files that a request needs. `more_options` returns options to add to a file.
    ///
    /// # Errors
    /// Returns `None` after reporting an error to `diagnostics`.
    pub(super) fn resolve(
        request: &Request,
        schema: &Model,
        more_options: impl Fn(&FileDescriptorProto) -> Option<FileOptions>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Tree> {
        let linked = Linked::resolve(request, schema, diagnostics)?;
        let mut open: Vec<String> = linked.files.iter().map(|file| file.name.clone()).collect();
        // protoc also needs the files that only options use, which `Linked` leaves out.
        let mut known: HashMap<String, Bytes> = HashMap::new();
        let chosen = linked.files.into_iter().map(|file| (file.name, file.raw));
        for (name, raw) in
            chosen.chain(file_paths::files(request).map(|(key, raw)| (key.name, raw)))
        {
            known.entry(name).or_insert(raw);
        }

        let mut files = BTreeMap::new();
        while let Some(name) = open.pop() {
            let Some(raw) = known.remove(&name) else { continue };
            let file = whole::read(&raw, diagnostics)?;
            if !is_output_path(&name) {
                let what = format!("{name:?} cannot be a path in the output folder");
                diagnostics.push(Diagnostic::error(what));
                return None;
            }
            open.extend(imports(&file, &raw));
            files.insert(name, (file, raw));
        }

        let mut tree = Tree { files, defined_in: HashMap::new() };
        tree.forward_copies(diagnostics)?;
        tree.add_options(more_options, diagnostics)?;
        for (name, (file, _)) in &tree.files {
            whole::for_each_type(&file.proto, |full_name| {
                tree.defined_in.insert(format!(".{full_name}"), name.clone());
            });
        }
        Some(tree)
    }

    /// Returns the file that defines a type, whose name starts with a dot.
    pub(crate) fn file_of(&self, full_name: &str) -> Option<&WholeFile> {
        Some(&self.files[self.defined_in.get(full_name)?].0)
    }

    /// Returns the encoded descriptor of a file of the tree.
    pub(crate) fn encoded(&self, file: &WholeFile) -> Bytes {
        self.files[file.proto.name()].1.clone()
    }

    /// Whether a file of the tree is in edition 2024 or a later one.
    pub(crate) fn is_since_2024(&self, file: &WholeFile) -> bool {
        let features = || FileFeatures::read(self.encoded(file));
        file.edition
            && features()
                .is_ok_and(|it| Syntax::of("editions", it.edition) != Some(Syntax::Edition2023))
    }

    /// Returns a message, whose name starts with a dot, and its file.
    pub(super) fn message(&self, full_name: &str) -> Option<(&WholeFile, &DescriptorProto)> {
        let file = self.file_of(full_name)?;
        let inside = full_name[1..].strip_prefix(file.proto.package())?.trim_start_matches('.');
        let mut messages = &file.proto.message_type;
        let mut found = None;
        for name in inside.split('.') {
            let message = messages.iter().find(|message| message.name() == name)?;
            messages = &message.nested_type;
            found = Some(message);
        }
        Some((file, found?))
    }

    /// Prints the files, except those that protoc brings itself.
    pub(super) fn print(&self, diagnostics: &mut Diagnostics) -> Option<Vec<OutputFile>> {
        if self.files.is_empty() {
            return Some(Vec::new());
        }
        let printed = proto_text::print_with_comments(&self.descriptor_set()).map_err(|why| {
            let what = format!("the contracts cannot be written as one tree of files: {why}");
            diagnostics.push(Diagnostic::error(what).help("choose among them with `queues`"));
        });
        let mut texts: BTreeMap<String, String> =
            printed.ok()?.into_iter().map(|file| (file.path, file.text)).collect();

        let validate = bundled::text(bundled::VALIDATE);
        if let Some(text) = validate.filter(|_| self.files.contains_key(bundled::VALIDATE)) {
            texts.entry(bundled::VALIDATE.to_owned()).or_insert_with(|| text.to_owned());
        }
        Some(texts.into_iter().map(|(path, text)| OutputFile { path: path.into(), text }).collect())
    }

    /// Replaces each file whose types another file also defines, such as an older copy at another
    /// path, with a public import of that file.
    fn forward_copies(&mut self, diagnostics: &mut Diagnostics) -> Option<()> {
        for name in Vec::from_iter(self.files.keys().cloned()) {
            let copy = &self.files[&name].0.proto;
            let has_types = !copy.message_type.is_empty() || !copy.enum_type.is_empty();
            let replaces = |other: &&FileDescriptorProto| {
                other.package() == copy.package()
                    && other.name() != name
                    && other.extension.len() >= copy.extension.len()
                    && linked::holds(other, copy)
            };
            let original = self.files.values().map(|(file, _)| &file.proto).find(replaces);
            let Some(original) = original.filter(|_| has_types) else { continue };

            let forward = FileDescriptorProto {
                name: Some(name.clone()),
                package: copy.package.clone(),
                dependency: vec![original.name().to_owned()],
                public_dependency: vec![0],
                syntax: Some("proto3".to_owned()),
                ..FileDescriptorProto::default()
            };
            let raw = Bytes::from(forward.encode_to_vec());
            self.files.insert(name, (whole::read(&raw, diagnostics)?, raw));
        }
        Some(())
    }

    fn add_options(
        &mut self,
        more_options: impl Fn(&FileDescriptorProto) -> Option<FileOptions>,
        diagnostics: &mut Diagnostics,
    ) -> Option<()> {
        for (file, raw) in self.files.values_mut().filter(|(file, _)| !file.built_in) {
            let Some(options) = more_options(&file.proto) else { continue };
            // Protobuf merges a message that follows another, which keeps the custom options.
            let more = FileDescriptorProto { options: Some(options), ..Default::default() };
            *raw = [raw.as_ref(), &more.encode_to_vec()].concat().into();
            *file = whole::read(raw, diagnostics)?;
        }
        Some(())
    }

    /// Encodes the files, each after its imports.
    fn descriptor_set(&self) -> Vec<u8> {
        let needs_newer =
            |file: &WholeFile| file.edition || bundled::needs_newer_descriptor(&file.proto);
        let has_editions = self.files.values().any(|(file, _)| needs_newer(file));

        let mut set = RawFiles::default();
        let mut seen = HashSet::new();
        let mut open: Vec<(String, bool)> =
            self.files.keys().map(|name| (name.clone(), false)).collect();
        while let Some((name, has_imports)) = open.pop() {
            let Some((file, raw)) = self.files.get(&name) else { continue };
            if has_imports && has_editions && name == bundled::DESCRIPTOR {
                set.file.push(bundled::newer_descriptor());
            } else if has_imports {
                set.file.push(raw.clone());
            } else if seen.insert(name.clone()) {
                open.push((name, true));
                open.extend(imports(file, raw).into_iter().map(|import| (import, false)));
            }
        }
        set.encode_to_vec()
    }
}

fn imports(file: &WholeFile, raw: &Bytes) -> Vec<String> {
    let for_options = OptionImports::decode(raw.clone()).unwrap_or_default().names;
    [file.proto.dependency.clone(), for_options].concat()
}
