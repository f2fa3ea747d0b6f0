//! Determines which files are visible through `import public`, and which imports are used.
//!
//! `prost-reflect` follows public imports in exponential time, and loops forever on a cycle. So
//! they are removed before it sees a file, and replaced by direct imports of the files that are
//! needed.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use prost::Message as _;

use super::{error::SchemaError, link::join, not_a_set};
use crate::descriptor_proto::{
    FieldDescriptor, FileDescriptor, MessageDescriptor, ServiceWithMethods,
};
use crate::raw_fields::{RawFields, RawValue, flag};

/// Number of `public_dependency` in a file.
const PUBLIC_DEPENDENCY: u32 = 10;

/// The number of `uninterpreted_option` in every options message.
pub(crate) const UNINTERPRETED_OPTION: u32 = 999;

/// A file with the fields that only this module decodes. The linker skips them, because stored
/// contracts may have them malformed.
struct File {
    descriptor: FileDescriptor,
    public_dependency: Vec<i32>,
    service: Vec<ServiceWithMethods>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Rest {
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceWithMethods>,
    #[prost(int32, repeated, tag = "10")]
    public_dependency: Vec<i32>,
}

impl File {
    fn read(raw: &Bytes) -> Result<File, SchemaError> {
        let Rest { service, public_dependency } = Rest::decode(raw.clone()).map_err(not_a_set)?;
        Ok(File {
            descriptor: FileDescriptor::decode(raw.clone()).map_err(not_a_set)?,
            public_dependency,
            service,
        })
    }
}

/// Returns, for each raw file, the files that it needs but does not import directly, or `None` if
/// no file has a public import.
///
/// # Errors
/// Fails on a cycle of public imports, or if a file does not decode.
pub fn needed_imports(raw_files: &[Bytes]) -> Result<Option<Vec<Vec<String>>>, SchemaError> {
    if !raw_files
        .iter()
        .any(|raw| RawFields::new(raw).any(|field| field.number == PUBLIC_DEPENDENCY))
    {
        return Ok(None);
    }
    let files = raw_files.iter().map(File::read).collect::<Result<Vec<_>, _>>()?;
    let needed = needed(&files)?.into_iter();
    Ok(Some(
        needed
            .map(|needed| {
                needed.into_iter().map(|file| files[file].descriptor.name.clone()).collect()
            })
            .collect(),
    ))
}

fn needed(files: &[File]) -> Result<Vec<Vec<usize>>, SchemaError> {
    let indices: HashMap<&str, usize> =
        files.iter().enumerate().map(|(at, file)| (file.descriptor.name.as_str(), at)).collect();
    let public = files.iter().map(|file| public_imports(file, &indices)).collect::<Vec<_>>();
    let reexports = reexports(files, &public)?;
    let definitions = definitions(files);
    let needed = files.iter().enumerate().map(|(at, file)| {
        let imports: BTreeSet<usize> = file
            .descriptor
            .dependency
            .iter()
            .filter_map(|name| indices.get(name.as_str()).copied())
            .collect();
        let mut far = BTreeSet::new();
        let mut seen: Option<Set> = None;
        References {
            file,
            each: &mut |scope: &str, name: &str| {
                for_each_candidate(scope, name, |meaning| {
                    let Some(&definer) = definitions.get(meaning) else { return };
                    if definer == at || imports.contains(&definer) || far.contains(&definer) {
                        return;
                    }
                    let seen = seen.get_or_insert_with(|| {
                        let mut seen = Set::new(files.len());
                        imports
                            .iter()
                            .filter_map(|import| reexports[*import].as_ref())
                            .for_each(|more| seen.add_all(more));
                        seen
                    });
                    if seen.has(definer) {
                        far.insert(definer);
                    }
                });
            },
        }
        .visit();
        far.into_iter().collect()
    });
    Ok(needed.collect())
}

fn public_imports(file: &File, indices: &HashMap<&str, usize>) -> Vec<usize> {
    let names = file
        .public_dependency
        .iter()
        .filter_map(|at| file.descriptor.dependency.get(usize::try_from(*at).ok()?));
    names.filter_map(|name| indices.get(name.as_str()).copied()).collect()
}

/// A bit set of file indices.
struct Set(Vec<u64>);

impl Set {
    fn new(files: usize) -> Set {
        Set(vec![0; files.div_ceil(64)])
    }

    fn add(&mut self, file: usize) {
        self.0[file / 64] |= 1 << (file % 64);
    }

    fn add_all(&mut self, other: &Set) {
        self.0.iter_mut().zip(&other.0).for_each(|(mine, other)| *mine |= other);
    }

    fn has(&self, file: usize) -> bool {
        self.0[file / 64] & 1 << (file % 64) != 0
    }
}

/// Returns, for each file, the files that it re-exports transitively through `import public`, or
/// `None` if it has no public import.
fn reexports(files: &[File], public: &[Vec<usize>]) -> Result<Vec<Option<Set>>, SchemaError> {
    let mut reexports: Vec<Option<Set>> = files.iter().map(|_| None).collect();
    let mut state = vec![State::New; files.len()];
    for root in 0..files.len() {
        // The depth-first stack: each file, and how many of its imports are done.
        let mut stack = vec![(root, 0)];
        while let Some((file, next)) = stack.last_mut() {
            let file = *file;
            let import = public[file].get(*next).copied();
            *next += 1;
            match import {
                _ if state[file] == State::Done => {
                    stack.pop();
                }
                Some(import) => {
                    state[file] = State::Open;
                    match state[import] {
                        State::New => stack.push((import, 0)),
                        State::Open => {
                            return Err(SchemaError::ImportCycle {
                                file: files[file].descriptor.name.clone(),
                            });
                        }
                        State::Done => {}
                    }
                }
                None => {
                    if !public[file].is_empty() {
                        let mut all = Set::new(files.len());
                        for &import in &public[file] {
                            all.add(import);
                            if let Some(more) = &reexports[import] {
                                all.add_all(more);
                            }
                        }
                        reexports[file] = Some(all);
                    }
                    state[file] = State::Done;
                    stack.pop();
                }
            }
        }
    }
    Ok(reexports)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Open,
    Done,
}

/// Messages, enums and extensions by full name, with the file that defines each.
fn definitions(files: &[File]) -> HashMap<String, usize> {
    fn nested(
        names: &mut HashMap<String, usize>,
        at: usize,
        scope: &str,
        message: &MessageDescriptor,
    ) {
        let name = join(scope, &message.name);
        for inner in &message.nested_type {
            nested(names, at, &name, inner);
        }
        let others = message
            .enum_type
            .iter()
            .map(|inner| &inner.name)
            .chain(message.extension.iter().map(|inner| &inner.name));
        names.extend(others.map(|inner| (join(&name, inner), at)));
        names.insert(name, at);
    }
    let mut names = HashMap::new();
    for (at, file) in files.iter().map(|file| &file.descriptor).enumerate() {
        for message in &file.message_type {
            nested(&mut names, at, &file.package, message);
        }
        let others = file
            .enum_type
            .iter()
            .map(|inner| &inner.name)
            .chain(file.extension.iter().map(|inner| &inner.name));
        names.extend(others.map(|inner| (join(&file.package, inner), at)));
    }
    names
}

/// Calls `each` with every full name that `name` can resolve to, from the innermost scope outwards.
pub fn for_each_candidate(scope: &str, name: &str, mut each: impl FnMut(&str)) {
    if let Some(full_name) = name.strip_prefix('.') {
        return each(full_name);
    }
    let mut scope = scope;
    while !scope.is_empty() {
        each(&join(scope, name));
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
    each(name);
}

/// A walk over all names that a file refers to, each with its enclosing scope.
struct References<'a, F> {
    file: &'a File,
    each: &'a mut F,
}

impl<F: FnMut(&str, &str)> References<'_, F> {
    fn visit(mut self) {
        let File { descriptor: file, service, .. } = self.file;
        self.options(&file.package, &file.options);
        for message in &file.message_type {
            self.message(&file.package, message);
        }
        for extension in &file.extension {
            self.field(&file.package, extension);
        }
        for enumeration in &file.enum_type {
            self.options(&file.package, &enumeration.options);
            for value in &enumeration.value {
                self.options(&file.package, &value.options);
            }
        }

        for service in service {
            self.options(&file.package, &service.options);
            for method in &service.method {
                (self.each)(&file.package, &method.input_type);
                (self.each)(&file.package, &method.output_type);
                self.options(&file.package, &method.options);
            }
        }
    }

    fn message(&mut self, scope: &str, message: &MessageDescriptor) {
        let name = join(scope, &message.name);
        self.options(&name, &message.options);
        message.field.iter().chain(&message.extension).for_each(|field| self.field(&name, field));
        for oneof in &message.oneof_decl {
            self.options(&name, &oneof.options);
        }
        for range in &message.extension_range {
            self.options(&name, &range.options);
        }
        for enumeration in &message.enum_type {
            self.options(&name, &enumeration.options);
            for value in &enumeration.value {
                self.options(&name, &value.options);
            }
        }
        for nested in &message.nested_type {
            self.message(&name, nested);
        }
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptor) {
        for name in [&field.type_name, &field.extendee].into_iter().filter(|name| !name.is_empty())
        {
            (self.each)(scope, name);
        }
        self.options(scope, &field.options);
    }

    /// Visits the extension names in uninterpreted options.
    fn options(&mut self, scope: &str, parts: &[Bytes]) {
        for option in parts.iter().flat_map(|part| uninterpreted(part)) {
            for part in RawFields::new(option) {
                // NamePart: the name, and whether it is an extension's.
                if let (2, RawValue::Bytes(part)) = (part.number, part.value)
                    && flag(part, 2)
                    && let Some(name) =
                        RawFields::new(part).find_map(|field| match (field.number, field.value) {
                            (1, RawValue::Bytes(name)) => std::str::from_utf8(name).ok(),
                            _ => None,
                        })
                {
                    (self.each)(scope, name);
                }
            }
        }
    }
}

/// The `uninterpreted_option` entries of an options message.
pub(crate) fn uninterpreted(options: &[u8]) -> impl Iterator<Item = &[u8]> {
    RawFields::new(options).filter_map(|field| match field.value {
        RawValue::Bytes(option) if field.number == UNINTERPRETED_OPTION => Some(option),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, imports: &[&str], public_dependency: &[i32], refers_to: &str) -> File {
        let stem = name.trim_end_matches(".proto").to_owned();
        let field = FieldDescriptor {
            name: "f".to_owned(),
            type_name: refers_to.to_owned(),
            ..FieldDescriptor::default()
        };
        let message =
            MessageDescriptor { name: stem, field: vec![field], ..MessageDescriptor::default() };
        let descriptor = FileDescriptor {
            name: name.to_owned(),
            package: "p".to_owned(),
            dependency: imports.iter().map(|import| (*import).to_owned()).collect(),
            message_type: vec![message],
            ..FileDescriptor::default()
        };
        File { descriptor, public_dependency: public_dependency.to_vec(), service: Vec::new() }
    }

    #[test]
    fn types_from_public_imports_add_a_needed_import() {
        let files = [
            file("D.proto", &[], &[], ""),
            file("C.proto", &["D.proto"], &[0], "D"),
            file("B.proto", &["C.proto"], &[0], "p.C"),
            file("A.proto", &["B.proto"], &[], ".p.D"),
            // B re-exports C, but E does not import B.
            file("E.proto", &["D.proto"], &[], "C"),
        ];
        assert_eq!(needed(&files), Ok(vec![vec![], vec![], vec![], vec![0], vec![]]));
    }

    #[test]
    fn public_import_cycle_is_refused() {
        let ring =
            [file("A.proto", &["B.proto"], &[0], "B"), file("B.proto", &["A.proto"], &[0], "A")];
        assert!(matches!(needed(&ring), Err(SchemaError::ImportCycle { .. })));
        let own = [file("A.proto", &["A.proto"], &[0], "A")];
        assert!(matches!(needed(&own), Err(SchemaError::ImportCycle { .. })));
    }
}
