//! Merges the descriptor sets of several contracts so that each type is defined once.
//!
//! [`super::reconcile`] has already combined compatible versions of a file. A type can still have
//! several definitions, for example in files of different names. Identical ones are merged, a
//! superset wins with a warning, and any other difference is an error that names both queues.
//! Unreachable types are dropped.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    ops::Deref,
    rc::Rc,
};

use prost::{Message, bytes::Bytes};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::Type,
};
use qwerq_contracts::bundled;

use super::{Locations, ModelFile, comments, editions};
use crate::{
    compile::is_built_in,
    contract::{ContractSource, Language, Request},
    descriptor::{
        decode, qualified,
        raw_files::{FileName, RawFiles, is_same},
    },
    diagnostic::{Diagnostic, Diagnostics},
};

/// The remedy for two contracts that define one name differently.
pub(super) const CONFLICT_HELP: &str = "if they are unrelated, give one of them another `package` in \
    its .proto file; otherwise register both queues from the same source, or leave one of them out \
    of this output";

/// A cache of decoded files and sets, which contracts often share.
#[derive(Default)]
struct Decoded {
    /// Whether to decode source locations too.
    with_comments: bool,
    /// By length.
    files: HashMap<usize, Vec<(Rc<FileDescriptorProto>, Bytes)>>,
    /// By the address and length of their bytes, which the rpcs of a service share.
    by_address: HashMap<*const [u8], Rc<Set>>,
    /// By their files.
    sets: HashMap<Vec<*const FileDescriptorProto>, Rc<Set>>,
}

impl Decoded {
    /// `definitions` selects the file for each type that is defined more than once.
    fn set(
        &mut self,
        descriptor_set: &Bytes,
        definitions: &BTreeMap<String, String>,
    ) -> Result<Rc<Set>, String> {
        let address = std::ptr::from_ref::<[u8]>(descriptor_set);
        if let Some(set) = self.by_address.get(&address).filter(|_| definitions.is_empty()) {
            return Ok(Rc::clone(set));
        }

        let raws = RawFiles::decode(descriptor_set.clone())
            .map_err(|error| format!("the descriptor set does not decode: {error}"))?;
        let files =
            raws.file.into_iter().map(|raw| self.file(raw)).collect::<Result<Vec<_>, _>>()?;
        if !definitions.is_empty() {
            return Ok(Rc::new(Set::new(files, definitions)));
        }
        let key = files.iter().map(|(file, _)| Rc::as_ptr(file)).collect();
        let set = self.sets.entry(key).or_insert_with(|| Rc::new(Set::new(files, definitions)));
        self.by_address.insert(address, Rc::clone(set));
        Ok(Rc::clone(set))
    }

    fn file(&mut self, raw: Bytes) -> Result<(Rc<FileDescriptorProto>, Bytes), String> {
        let known = self.files.entry(raw.len()).or_default();
        if let Some(file) = known.iter().find(|(_, other)| is_same(other, &raw)) {
            return Ok(file.clone());
        }
        // Only its source locations tell a bundled file from a user's copy.
        let needs_locations = self.with_comments
            || FileName::decode(raw.clone()).is_ok_and(|file| bundled::text(&file.name).is_some());
        let decode = if needs_locations { decode::with_comments } else { decode::definitions };
        let mut file =
            decode(&raw).map_err(|error| format!("the descriptor set does not decode: {error}"))?;
        comments::clean(file.source_code_info.as_mut());
        if !is_built_in(file.name()) {
            editions::lower(&mut file, &raw).map_err(|what| format!("{}: {what}", file.name()))?;
        }
        known.push((Rc::new(file), raw));
        Ok(known.last().expect("just added").clone())
    }
}

/// A descriptor set from a contract or a folder.
pub(super) struct Source {
    /// The queue whose contract it is; none for a folder's files.
    pub(super) queue: Option<String>,
    /// The name shown in errors, such as `queue orders (version 3)`.
    pub(super) label: String,
    /// The message, reply and result types of a contract.
    carried: Vec<String>,
    set: Rc<Set>,
}

/// The files of a descriptor set. [`Source`] dereferences to this type.
pub(super) struct Set {
    /// Each file, decoded with editions lowered, and its original bytes.
    pub(super) files: Vec<(Rc<FileDescriptorProto>, Bytes)>,
    /// Positions in `files`.
    pub(super) by_name: HashMap<String, usize>,
    /// Top-level types by full name.
    types: HashMap<String, TypeAt>,
    /// Their full names by file.
    pub(super) by_file: Vec<Vec<String>>,
}

impl Deref for Source {
    type Target = Set;

    fn deref(&self) -> &Set {
        &self.set
    }
}

#[derive(Debug, Clone, Copy)]
struct TypeAt {
    file: usize,
    at: usize,
    message: bool,
}

/// A top-level type.
#[derive(Clone, Copy)]
pub(crate) enum Definition<'a> {
    Message(&'a DescriptorProto),
    Enum(&'a EnumDescriptorProto),
}

/// The merged files, sorted by package and name; errors and warnings go to `diagnostics`.
pub(super) fn merge(request: &Request, diagnostics: &mut Diagnostics) -> Vec<ModelFile> {
    let (sources, roots) = sources(request, diagnostics);
    let mut known: HashMap<(*const Set, &BTreeSet<usize>), Rc<BTreeSet<String>>> = HashMap::new();
    let wanted = sources.iter().zip(&roots).map(|(source, files)| {
        let reachable =
            || {
                Rc::new(source.reachable(
                    files.iter().flat_map(|file| source.by_file[*file].clone()).collect(),
                ))
            };
        Rc::clone(known.entry((Rc::as_ptr(&source.set), files)).or_insert_with(reachable))
    });
    let wanted: Vec<Rc<BTreeSet<String>>> = wanted.collect();
    let chosen = choose(&sources, &wanted, diagnostics);
    collect(&sources, &chosen)
}

/// Returns each contract's descriptor set, sorted by queue, then the folder's, each with its root
/// files.
pub(super) fn sources(
    request: &Request,
    diagnostics: &mut Diagnostics,
) -> (Vec<Source>, Vec<BTreeSet<usize>>) {
    let mut contracts: Vec<&ContractSource> = request.contracts.iter().collect();
    contracts.sort_by(|a, b| a.queue.cmp(&b.queue));
    let mut sources = Vec::new();
    let mut wanted = Vec::new();
    // The other languages emit whole files, which they decode themselves.
    let with_comments = request.language == Language::Rust;
    let mut decoded = Decoded { with_comments, ..Decoded::default() };
    for contract in contracts {
        let label = match contract.version {
            0 => format!("queue {}", contract.queue),
            version => format!("queue {} (version {version})", contract.queue),
        };
        let Some(mut source) = Source::decode(
            label,
            &contract.descriptor_set,
            &BTreeMap::new(),
            &mut decoded,
            diagnostics,
        ) else {
            continue;
        };

        source.queue = Some(contract.queue.clone());
        let mut roots = BTreeSet::new();
        for full_name in [
            Some(&contract.message_type),
            contract.reply_type.as_ref(),
            contract.result_type.as_ref(),
        ]
        .into_iter()
        .flatten()
        {
            match source.file_of_message(full_name) {
                Some(file) => {
                    roots.insert(file);
                    source.carried.push(full_name.clone());
                }
                None => diagnostics.push(
                    Diagnostic::error(format!(
                        "{}: its descriptor set does not define the message {full_name}",
                        source.label
                    ))
                    .help("register the contract again with the file that defines it"),
                ),
            }
        }
        wanted.push(roots);
        sources.push(source);
    }

    if let Some(types) = &request.types
        && let Some(source) = Source::decode(
            "the folder".to_owned(),
            &types.descriptor_set,
            &types.definitions,
            &mut decoded,
            diagnostics,
        )
    {
        let roots: HashSet<&str> = types.roots.iter().map(String::as_str).collect();
        let is_root = |file: &FileDescriptorProto| roots.contains(file.name());
        let roots = source.files.iter().enumerate().filter(|(_, (file, _))| is_root(file));
        wanted.push(roots.map(|(at, _)| at).collect());
        sources.push(source);
    }
    (sources, wanted)
}

impl Source {
    /// `definitions` selects the file for each type that is defined more than once.
    fn decode(
        label: String,
        descriptor_set: &Bytes,
        definitions: &BTreeMap<String, String>,
        decoded: &mut Decoded,
        diagnostics: &mut Diagnostics,
    ) -> Option<Source> {
        match decoded.set(descriptor_set, definitions) {
            Ok(set) => Some(Source { queue: None, label, carried: Vec::new(), set }),
            Err(what) => {
                diagnostics.push(Diagnostic::error(format!("{label}: {what}")));
                None
            }
        }
    }

    /// Returns the top-level types that a contract's fingerprint covers. For a folder, these are
    /// the types that its `roots` define or use.
    pub(super) fn reached(&self, roots: &BTreeSet<usize>) -> BTreeSet<String> {
        let carried = self.carried.iter().filter_map(|name| self.top_level_of(name));
        self.reachable(match self.queue {
            Some(_) => carried.map(str::to_owned).collect(),
            None => roots.iter().flat_map(|file| self.by_file[*file].clone()).collect(),
        })
    }

    /// Describes where a top-level type is defined, for error messages.
    fn place_of(&self, name: &str) -> String {
        format!("{} of {}", self.file_of_type(name).name(), self.label)
    }
}

impl Set {
    fn new(
        files: Vec<(Rc<FileDescriptorProto>, Bytes)>,
        definitions: &BTreeMap<String, String>,
    ) -> Set {
        let mut types = HashMap::new();
        let mut by_file = Vec::new();
        for (file_at, (file, _)) in files.iter().enumerate() {
            let messages = file.message_type.iter().enumerate().map(|(at, m)| (m.name(), at, true));
            let enums = file.enum_type.iter().enumerate().map(|(at, e)| (e.name(), at, false));
            let mut names = Vec::new();
            for (name, at, message) in messages.chain(enums) {
                let full_name = qualified(file.package(), name);
                names.push(full_name.clone());
                let here = TypeAt { file: file_at, at, message };
                if definitions.get(&full_name).is_some_and(|chosen| chosen == file.name()) {
                    types.insert(full_name, here);
                } else {
                    types.entry(full_name).or_insert(here);
                }
            }
            by_file.push(names);
        }

        let by_name =
            files.iter().enumerate().map(|(at, (file, _))| (file.name().to_owned(), at)).collect();
        Set { files, by_name, types, by_file }
    }

    /// The index of the file that defines the message, which may be nested.
    pub(super) fn file_of_message(&self, full_name: &str) -> Option<usize> {
        let top = self.top_level_of(full_name)?;
        let at = self.types[top];
        let Definition::Message(mut message) = self.definition(at) else { return None };
        for part in full_name[top.len()..].split('.').filter(|part| !part.is_empty()) {
            message = message.nested_type.iter().find(|nested| nested.name() == part)?;
        }
        Some(at.file)
    }

    fn definition(&self, at: TypeAt) -> Definition<'_> {
        let file = &self.files[at.file].0;
        if at.message {
            Definition::Message(&file.message_type[at.at])
        } else {
            Definition::Enum(&file.enum_type[at.at])
        }
    }

    fn file_of_type(&self, name: &str) -> &Rc<FileDescriptorProto> {
        &self.files[self.types[name].file].0
    }

    pub(super) fn defines(&self, name: &str) -> bool {
        self.types.contains_key(name)
    }

    pub(super) fn file_and_definition(&self, name: &str) -> (&FileDescriptorProto, Definition<'_>) {
        let at = self.types[name];
        (&self.files[at.file].0, self.definition(at))
    }

    /// The top-level type that holds the type of that full name, or is it.
    fn top_level_of<'a>(&self, full_name: &'a str) -> Option<&'a str> {
        let ends = full_name.match_indices('.').map(|(at, _)| at).chain([full_name.len()]);
        ends.map(|end| &full_name[..end]).find(|name| self.types.contains_key(*name))
    }

    /// The top-level types that `roots` need, themselves included. Well-known types are the
    /// runtime's and stay out.
    pub(super) fn reachable(&self, roots: BTreeSet<String>) -> BTreeSet<String> {
        let mut reached = BTreeSet::new();
        let mut open: Vec<String> = roots.into_iter().collect();
        while let Some(name) = open.pop() {
            let at = self.types[&name];
            if is_built_in(self.files[at.file].0.name()) || !reached.insert(name) {
                continue;
            }
            if let Definition::Message(message) = self.definition(at) {
                let mut references = Vec::new();
                collect_references(message, &mut references);
                open.extend(
                    references.iter().filter_map(|name| self.top_level_of(name)).map(str::to_owned),
                );
            }
        }
        reached
    }
}

fn collect_references<'a>(message: &'a DescriptorProto, references: &mut Vec<&'a str>) {
    references.extend(
        message
            .field
            .iter()
            .filter_map(|f| f.type_name.as_deref())
            .map(|name| name.trim_start_matches('.')),
    );
    for nested in &message.nested_type {
        collect_references(nested, references);
    }
}

/// For each wanted type the source whose definition is emitted.
fn choose(
    sources: &[Source],
    wanted: &[Rc<BTreeSet<String>>],
    diagnostics: &mut Diagnostics,
) -> BTreeMap<String, usize> {
    let mut chosen: BTreeMap<String, usize> = BTreeMap::new();
    for (candidate, names) in wanted.iter().enumerate() {
        for name in names.iter() {
            let Some(&current) = chosen.get(name) else {
                chosen.insert(name.clone(), candidate);
                continue;
            };
            let old = &sources[current];
            let new = &sources[candidate];
            if Rc::ptr_eq(&old.set, &new.set)
                || Rc::ptr_eq(old.file_of_type(name), new.file_of_type(name))
            {
                continue;
            }

            match compare(old.file_and_definition(name), new.file_and_definition(name), name) {
                Difference::None => {}
                Difference::FirstAdds => diagnostics.push(older_text(name, new, old)),
                Difference::SecondAdds => {
                    diagnostics.push(older_text(name, old, new));
                    chosen.insert(name.clone(), candidate);
                }
                Difference::Conflict(what) => diagnostics.push(
                    Diagnostic::error(format!(
                        "{name} is not the same in {} and in {}: {what}",
                        old.place_of(name),
                        new.place_of(name)
                    ))
                    .help(CONFLICT_HELP),
                ),
            }
        }
    }
    chosen
}

pub(super) fn older_text(name: &str, older: &Source, newer: &Source) -> Diagnostic {
    Diagnostic::warning(format!(
        "{} holds an older {name} than {}; the newer one is emitted for both",
        older.label, newer.label
    ))
    .help(format!(
        "register {} again from the current .proto source",
        older.label.split(" (").next().unwrap_or_default()
    ))
}

/// The result of comparing two definitions of a type.
pub(crate) enum Difference {
    None,
    FirstAdds,
    SecondAdds,
    /// Neither is a superset of the other. Contains a description of the conflict.
    Conflict(String),
}

/// Compares two definitions of the type `name`, each paired with its file.
pub(crate) fn compare(
    a: (&FileDescriptorProto, Definition<'_>),
    b: (&FileDescriptorProto, Definition<'_>),
    name: &str,
) -> Difference {
    let (file_a, a) = a;
    let (file_b, b) = b;
    if normal_syntax(file_a) != normal_syntax(file_b) {
        return Difference::Conflict(format!(
            "one is {}, the other {}",
            normal_syntax(file_a),
            normal_syntax(file_b)
        ));
    }

    let missing = |x: Definition<'_>, y: Definition<'_>| match (x, y) {
        (Definition::Message(x), Definition::Message(y)) => first_missing(x, y, name),
        (Definition::Enum(x), Definition::Enum(y)) => first_missing_value(x, y, name),
        _ => Some("one is a message, the other an enum".to_owned()),
    };

    // Find the elements that each definition lacks.
    let missing_in_a = missing(a, b);
    let missing_in_b = missing(b, a);
    match (missing_in_a, missing_in_b) {
        (None, None) => Difference::None,
        (None, Some(_)) => Difference::FirstAdds,
        (Some(_), None) => Difference::SecondAdds,
        (Some(what), Some(_)) => Difference::Conflict(what),
    }
}

fn normal_syntax(file: &FileDescriptorProto) -> &str {
    match file.syntax() {
        "" => "proto2",
        syntax => syntax,
    }
}

/// Returns the first element of `other` that is missing or different in `message`.
pub(super) fn first_missing(
    message: &DescriptorProto,
    other: &DescriptorProto,
    name: &str,
) -> Option<String> {
    let fields: HashMap<i32, &FieldDescriptorProto> =
        message.field.iter().map(|field| (field.number(), field)).collect();
    for field in &other.field {
        let path = format!("{name}.{}", field.name());
        match fields.get(&field.number()).copied() {
            Some(mine) if shape(mine, message) == shape(field, other) => {}
            Some(mine) => {
                return Some(format!("field {path} = {} against {}", field.number(), mine.name()));
            }
            None => return Some(format!("field {path} = {} is missing", field.number())),
        }
    }

    let types: HashMap<&str, &DescriptorProto> =
        message.nested_type.iter().map(|nested| (nested.name(), nested)).collect();
    for nested in &other.nested_type {
        let path = format!("{name}.{}", nested.name());
        match types.get(nested.name()).copied() {
            Some(mine) => {
                if let Some(missing) = first_missing(mine, nested, &path) {
                    return Some(missing);
                }
            }
            None => return Some(format!("message {path} is missing")),
        }
    }

    let enums: HashMap<&str, &EnumDescriptorProto> =
        message.enum_type.iter().map(|nested| (nested.name(), nested)).collect();
    for enumeration in &other.enum_type {
        let path = format!("{name}.{}", enumeration.name());
        match enums.get(enumeration.name()).copied() {
            Some(mine) => {
                if let Some(missing) = first_missing_value(mine, enumeration, &path) {
                    return Some(missing);
                }
            }
            None => return Some(format!("enum {path} is missing")),
        }
    }
    None
}

pub(super) fn first_missing_value(
    enumeration: &EnumDescriptorProto,
    other: &EnumDescriptorProto,
    name: &str,
) -> Option<String> {
    let values: HashSet<(&str, i32)> =
        enumeration.value.iter().map(|value| (value.name(), value.number())).collect();
    other
        .value
        .iter()
        .find(|value| !values.contains(&(value.name(), value.number())))
        .map(|v| format!("value {name}.{} = {} is missing", v.name(), v.number()))
}

/// All of a field that generated code depends on. Options that no output reads, and json_name,
/// which compilers fill in, are left out.
fn shape<'a>(
    field: &'a FieldDescriptorProto,
    message: &'a DescriptorProto,
) -> impl PartialEq + use<'a> {
    let oneof = field
        .oneof_index
        .and_then(|at| usize::try_from(at).ok())
        .and_then(|at| message.oneof_decl.get(at));
    let packed = field.options.as_ref().and_then(|options| options.packed);
    let kind = if field.r#type() == Type::Group { Type::Message } else { field.r#type() };
    (
        (field.name(), field.label(), kind, field.type_name.as_deref()),
        (
            field.default_value.as_deref(),
            oneof.map(|o| o.name().to_owned()),
            field.proto3_optional(),
            packed,
        ),
    )
}

/// Cuts each source's files down to the chosen types.
fn collect(sources: &[Source], chosen: &BTreeMap<String, usize>) -> Vec<ModelFile> {
    // The chosen types, by source and file.
    let mut by_file: BTreeMap<(usize, usize), HashSet<(bool, usize)>> = BTreeMap::new();
    for (name, source) in chosen {
        let at = sources[*source].types[name];
        by_file.entry((*source, at.file)).or_default().insert((at.message, at.at));
    }

    let mut files = Vec::new();
    for ((source, file), keep) in by_file {
        let (proto, raw) = &sources[source].files[file];
        let mut proto = FileDescriptorProto::clone(proto);
        Locations::retain(
            &mut proto,
            |at| keep.contains(&(true, at)),
            |at| keep.contains(&(false, at)),
        );
        files.push(ModelFile { proto, raw: raw.clone() });
    }

    files.sort_by(|a, b| {
        (a.proto.package(), a.proto.name()).cmp(&(b.proto.package(), b.proto.name()))
    });
    files
}
