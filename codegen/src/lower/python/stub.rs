//! `..._pb2.pyi`: the types of a file's messages. protobuf makes the classes when the program
//! starts, so type checkers and editors see this.
//!
//! Names that Python cannot express, such as a field `from`, are omitted. Use `getattr` and
//! `setattr` for them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto,
    field_descriptor_proto::{Label, Type as Kind},
};
use qwerq_sdk_templates::python::{EnumStub, MessageStub, StubFile, ValueStub};

use super::{
    docs::Comments,
    fields::{field_methods, is_map_entry, is_message, is_required, map_entry, scalar},
    files::{self, File, Files},
    names::is_keyword,
    types::{MESSAGE_MEMBERS, Type, Types},
};
use crate::descriptor::qualified;
use crate::ir::locations;

/// FileDescriptorProto.extension, DescriptorProto.extension, and where comments on the file stand.
const FILE_EXTENSION: i32 = 7;
const MESSAGE_EXTENSION: i32 = 6;
const FILE_SYNTAX: i32 = 12;

/// The built-in attributes of an enum class.
const ENUM_MEMBERS: [&str; 8] =
    ["DESCRIPTOR", "Name", "Value", "ValueType", "items", "keys", "mro", "values"];

/// Import statements, each with the text whose presence in the stub requires it.
const IMPORTS: [(&str, &str); 10] = [
    ("_builtins.", "import builtins as _builtins"),
    ("_abc.", "import collections.abc as _abc"),
    ("_datetime.", "import datetime as _datetime"),
    ("_typing.", "import typing as _typing"),
    ("_uuid.UUID", "import uuid as _uuid"),
    ("", "from google.protobuf import descriptor as _descriptor"),
    ("_message.", "from google.protobuf import message as _message"),
    ("_containers.", "from google.protobuf.internal import containers as _containers"),
    (
        "_enum_type_wrapper.",
        "from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper",
    ),
    ("_extension_dict.", "from google.protobuf.internal import extension_dict as _extension_dict"),
];

/// A builder for one file's stub.
struct Stub<'a> {
    files: &'a Files,
    types: &'a Types,
    at: usize,
    /// Whether constructors require the fields that are not optional.
    strict: bool,
    comments: Comments<'a>,
    /// All names declared in the file.
    names: HashSet<&'a str>,
    /// The names declared inside messages and enums.
    members: HashSet<&'a str>,
    /// The modules that it needs: the alias and the statement.
    modules: BTreeMap<String, String>,
    /// Types that need an alias because a message member shadows them.
    renamed: BTreeSet<String>,
    /// Declarations of nested types that were moved to module level.
    hoisted: Vec<String>,
}

/// A message or the file around an element.
struct Scope<'p> {
    full_name: &'p str,
    /// The path of its element; empty for the file.
    path: &'p [i32],
    /// The message itself, if it is one.
    message: Option<&'p Type>,
}

/// The stub of a file.
pub(super) fn view(files: &Files, types: &Types, at: usize, strict: bool) -> StubFile {
    let proto = &files.all[at].proto;
    let mut stub = Stub {
        files,
        types,
        at,
        strict,
        comments: Comments::of(proto),
        names: names(&files.all[at], true),
        members: names(&files.all[at], false),
        modules: BTreeMap::new(),
        renamed: BTreeSet::new(),
        hoisted: Vec::new(),
    };
    let scope = Scope { full_name: proto.package(), path: &[], message: None };
    let mut items = stub.types_of(&scope, &proto.message_type, &proto.enum_type);
    let extensions = stub.extensions(&scope, &proto.extension, FILE_EXTENSION);
    items.extend((!extensions.is_empty()).then(|| extensions.join("\n")));
    items.append(&mut stub.hoisted);
    items.extend(
        stub.renamed.iter().map(|name| format!("_here_{name}: _typing.TypeAlias = {name}")),
    );
    let text = items.join("\n");
    let to_root = files.all[at].module.to_root();
    let imports = IMPORTS
        .iter()
        .filter(|(used, _)| text.contains(used))
        .map(|(_, statement)| (*statement).to_owned());
    let public =
        files.all[at].public.iter().flat_map(|public| exported(files, types, *public, &to_root));
    let imports = imports.chain(stub.modules.into_values()).chain(public).collect();
    let has_descriptor =
        !files::top_level_names(proto).contains(&qualified(proto.package(), "DESCRIPTOR"));
    StubFile { doc: stub.comments.docstring(&[FILE_SYNTAX], ""), imports, has_descriptor, items }
}

/// Returns statements that re-export a file's names and those of its public imports.
fn exported(files: &Files, types: &Types, at: usize, to_root: &str) -> Vec<String> {
    let File { proto, module, public, .. } = &files.all[at];
    let class = |name: &str| types.get(&qualified(proto.package(), name)).map(|of| of.path.clone());
    let mut names: Vec<String> =
        proto.message_type.iter().filter_map(|message| class(message.name())).collect();
    for enumeration in &proto.enum_type {
        names.extend(class(enumeration.name()));
        names.extend(
            enumeration
                .value
                .iter()
                .map(|value| value.name().to_owned())
                .filter(|name| !is_keyword(name)),
        );
    }

    for extension in
        proto.extension.iter().map(|extension| extension.name()).filter(|name| !is_keyword(name))
    {
        names.extend([extension.to_owned(), format!("{}_FIELD_NUMBER", extension.to_uppercase())]);
    }
    let own = names.iter().map(|name| module.import_name(to_root, name));
    own.chain(public.iter().flat_map(|public| exported(files, types, *public, to_root))).collect()
}

/// Returns the names declared inside messages and enums, plus top-level names if `all` is set.
fn names(file: &File, all: bool) -> HashSet<&str> {
    let mut names = HashSet::new();
    let mut enums: Vec<&EnumDescriptorProto> = file.proto.enum_type.iter().collect();
    let mut open: Vec<&DescriptorProto> = file.proto.message_type.iter().collect();
    if all {
        names.extend(file.proto.extension.iter().map(|extension| extension.name()));
        names.extend(enums.iter().map(|enumeration| enumeration.name()));
        names.extend(open.iter().map(|message| message.name()));
    }

    while let Some(message) = open.pop() {
        names.extend(message.field.iter().chain(&message.extension).map(|field| field.name()));
        names.extend(message.enum_type.iter().map(|inner| inner.name()));
        names.extend(message.nested_type.iter().map(|inner| inner.name()));
        enums.extend(&message.enum_type);
        open.extend(&message.nested_type);
    }
    names.extend(enums.iter().flat_map(|enumeration| &enumeration.value).map(|value| value.name()));
    names
}

impl<'a> Stub<'a> {
    fn file(&self) -> &'a File {
        &self.files.all[self.at]
    }

    /// Returns a reference to a builtin, qualified if the file shadows it.
    fn builtin(&self, name: &str) -> String {
        if self.names.contains(name) { format!("_builtins.{name}") } else { name.to_owned() }
    }

    /// Returns the expression that refers to a message or enum class.
    fn reference(&mut self, of: &Type) -> String {
        if of.file != self.at {
            let module = &self.files.all[of.file].module;
            let to_root = self.file().module.to_root();
            let alias = module.alias();
            self.modules.entry(alias.clone()).or_insert_with(|| module.import_as(&to_root, &alias));
            return format!("{alias}.{}", of.path);
        }
        let (first, rest) = of.path.split_at(of.path.find('.').unwrap_or(of.path.len()));
        // Message members shadow module-level names.
        if !self.members.contains(first) {
            return of.path.clone();
        }
        self.renamed.insert(first.to_owned());
        format!("_here_{first}{rest}")
    }

    /// Renders the enums and messages of one scope.
    fn types_of(
        &mut self,
        scope: &Scope<'_>,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) -> Vec<String> {
        let (message_field, enum_field) = match scope.message {
            None => (locations::FILE_MESSAGE, locations::FILE_ENUM),
            Some(_) => (locations::MESSAGE_NESTED, locations::MESSAGE_ENUM),
        };
        let mut items = Vec::new();
        for (at, enumeration) in enums.iter().enumerate() {
            let path = [scope.path, &[enum_field, locations::index(at)]].concat();
            let text = self.enumeration(scope, &path, enumeration);
            self.put(scope, enumeration.name(), text, &mut items);
        }

        for (at, message) in
            messages.iter().enumerate().filter(|(_, message)| !is_map_entry(message))
        {
            let path = [scope.path, &[message_field, locations::index(at)]].concat();
            let text = self.message(scope, &path, message);
            self.put(scope, message.name(), text, &mut items);
        }
        items
    }

    fn put(&mut self, scope: &Scope<'_>, name: &str, text: String, items: &mut Vec<String>) {
        let is_hoisted =
            self.types.get(&qualified(scope.full_name, name)).is_some_and(|of| of.lookup.is_some());
        match scope.message {
            Some(_) if is_hoisted => self.hoisted.push(text),
            Some(_) => items.push(indented(&text)),
            None => items.push(text),
        }
    }

    fn enumeration(
        &mut self,
        scope: &Scope<'_>,
        path: &[i32],
        enumeration: &EnumDescriptorProto,
    ) -> String {
        let of = self
            .types
            .get(&qualified(scope.full_name, enumeration.name()))
            .expect("every type was entered");
        let (outer, name) = of
            .path
            .rsplit_once('.')
            .map_or((None, of.path.as_str()), |(outer, name)| (Some(outer), name));
        let scope_text = match (outer, scope.message) {
            (Some(_), Some(message)) => format!("{}.", self.reference(message)),
            _ => String::new(),
        };
        let values: Vec<(usize, &str)> = enumeration
            .value
            .iter()
            .map(|value| value.name())
            .enumerate()
            .filter(|(_, name)| !is_keyword(name))
            .collect();

        // Enum values stay in the enclosing message even if the enum is hoisted.
        let is_free = |name: &str| {
            scope.message.is_none() || (of.lookup.is_none() && !MESSAGE_MEMBERS.contains(&name))
        };
        let value = |(at, name): &(usize, &str)| ValueStub {
            name: (*name).to_owned(),
            doc: self
                .comments
                .docstring(&[path, &[locations::ENUM_VALUE, locations::index(*at)]].concat(), ""),
        };
        EnumStub {
            name: name.to_owned(),
            scope: scope_text,
            doc: self.comments.docstring(path, "    "),
            values: values.iter().filter(|(_, name)| is_free(name)).map(value).collect(),
            members: values
                .iter()
                .filter(|(_, name)| !ENUM_MEMBERS.contains(name))
                .map(|(_, name)| (*name).to_owned())
                .collect(),
            int: self.builtin("int"),
            metaclass: self.builtin("type"),
        }
        .text()
    }

    fn message(&mut self, scope: &Scope<'_>, path: &[i32], message: &DescriptorProto) -> String {
        let full_name = qualified(scope.full_name, message.name());
        let of = self.types.get(&full_name).expect("every type was entered");
        let inner = Scope { full_name: &full_name, path, message: Some(of) };
        let nested = self.types_of(&inner, &message.nested_type, &message.enum_type);
        let int = self.builtin("int");
        let property = self.builtin("property");
        let constants: BTreeSet<String> = message
            .field
            .iter()
            .map(|field| field.name().to_uppercase() + "_FIELD_NUMBER")
            .collect();
        let mut fields: Vec<String> =
            constants.into_iter().map(|name| format!("    {name}: {int}")).collect();
        let mut parameters = Vec::new();
        for (at, field) in
            message.field.iter().enumerate().filter(|(_, field)| !is_keyword(field.name()))
        {
            let types = self.field_types(message, field);
            let name = field.name();
            let suffix = match self.strict && is_required(&self.file().proto, field) {
                // A recursive message has to end somewhere.
                true if is_message(field) => " | None",
                true => "",
                false => " | None = ...",
            };
            parameters.push(format!("{name}: {}{suffix}", types.given));
            if MESSAGE_MEMBERS.contains(&name) {
                continue;
            }

            let path = [path, &[locations::MESSAGE_FIELD, locations::index(at)]].concat();
            if types.can_be_set {
                fields.push(format!("    {name}: {}", types.held));
                fields.extend(self.comments.docstring(&path, "    "));
                continue;
            }

            let doc = self.comments.docstring(&path, "        ");
            fields.push(format!("    @{property}"));
            fields.push(format!(
                "    def {name}(self) -> {}:{}",
                types.held,
                if doc.is_empty() { " ..." } else { "" }
            ));
            fields.extend(doc);
            if let Some(plain) = types.plain {
                fields.push(format!("    @{name}.setter"));
                fields.push(format!("    def {name}(self, value: {plain}) -> None: ..."));
            }
        }

        fields.extend(
            self.extensions(&inner, &message.extension, MESSAGE_EXTENSION)
                .into_iter()
                .map(|line| indented(&line)),
        );
        MessageStub {
            name: of.path.rsplit('.').next().unwrap_or_default().to_owned(),
            doc: self.comments.docstring(path, "    "),
            nested,
            fields,
            receiver: if message.field.iter().any(|field| field.name() == "self") {
                "_self"
            } else {
                "self"
            },
            parameters,
            methods: field_methods(
                &self.file().proto,
                message,
                &message.field,
                &self.builtin("bool"),
            ),
        }
        .text()
    }

    /// Renders the extension handles and their field number constants.
    fn extensions(
        &mut self,
        scope: &Scope<'_>,
        extensions: &[FieldDescriptorProto],
        field: i32,
    ) -> Vec<String> {
        let int = self.builtin("int");
        let mut lines = Vec::new();
        for (at, extension) in
            extensions.iter().enumerate().filter(|(_, extension)| !is_keyword(extension.name()))
        {
            let Some(extended) = self.types.get(extension.extendee()) else { continue };
            let extended = self.reference(extended);
            let held = self.field_types(&DescriptorProto::default(), extension).held;
            lines.push(format!("{}_FIELD_NUMBER: {int}", extension.name().to_uppercase()));
            lines.push(format!(
                "{}: _extension_dict._ExtensionFieldDescriptor[{extended}, {held}]",
                extension.name()
            ));
            lines.extend(
                self.comments.docstring(&[scope.path, &[field, locations::index(at)]].concat(), ""),
            );
        }
        lines
    }

    fn field_types(
        &mut self,
        message: &DescriptorProto,
        field: &FieldDescriptorProto,
    ) -> FieldTypes {
        if let Some((key, value)) = map_entry(message, field) {
            let map = if is_message(value) { "MessageMap" } else { "ScalarMap" };
            let key = self.element(key);
            let held = format!("_containers.{map}[{key}, {}]", self.element(value));
            let given = format!("_abc.Mapping[{key}, {}]", self.accepted(value));
            return FieldTypes { held, given, can_be_set: false, plain: None };
        }

        let element = self.element(field);
        let given = self.accepted(field);
        if field.label() == Label::Repeated {
            let container = if is_message(field) {
                "RepeatedCompositeFieldContainer"
            } else {
                "RepeatedScalarFieldContainer"
            };
            let held = format!("_containers.{container}[{element}]");
            let given = if self.accepts_uuid(field) {
                // mypy refuses `filter(str.isalpha, names)` for an iterable of a union.
                format!("_abc.Iterable[{element}] | _abc.Iterable[_uuid.UUID]")
            } else {
                format!("_abc.Iterable[{given}]")
            };
            return FieldTypes { held, given, can_be_set: false, plain: None };
        }
        let plain = time_type(field);
        FieldTypes { held: element, given, can_be_set: !is_message(field), plain }
    }

    /// The types that a constructor accepts for one value, including Python's own.
    fn accepted(&mut self, field: &FieldDescriptorProto) -> String {
        let [text, number, list] = ["str", "float", "list"].map(|name| self.builtin(name));
        let object = format!("_abc.Mapping[{text}, _typing.Any]");
        let array = format!("{list}[_typing.Any]");
        let native = match field.type_name() {
            ".google.protobuf.Struct" => Some(object),
            ".google.protobuf.ListValue" => Some(array),
            ".google.protobuf.Value" => Some(format!("{object} | {array} | {text} | {number}")),
            _ if self.accepts_uuid(field) => Some("_uuid.UUID".to_owned()),
            _ => time_type(field).map(str::to_owned),
        };
        let element = self.element(field);
        native.map_or_else(|| element.clone(), |native| format!("{element} | {native}"))
    }

    /// Whether the stub offers `UUID` for a field. A field named `_uuid` would shadow the import.
    fn accepts_uuid(&self, field: &FieldDescriptorProto) -> bool {
        field.r#type() == Kind::String && !self.names.contains("_uuid")
    }

    /// The type of one value.
    fn element(&mut self, field: &FieldDescriptorProto) -> String {
        if !is_message(field) && field.r#type() != Kind::Enum {
            return self.builtin(scalar(field));
        }
        match self.types.get(field.type_name()) {
            Some(of) if is_message(field) => self.reference(of),
            // The stubs of protoc and of mypy-protobuf disagree about the type of an enum value.
            Some(of) if !self.types.is_mapped(self.files, field.type_name()) => {
                self.reference(of) + ".ValueType"
            }
            _ => "_typing.Any".to_owned(),
        }
    }
}

/// A field's attribute type and constructor parameter type.
struct FieldTypes {
    held: String,
    given: String,
    /// Messages and lists are changed in place.
    can_be_set: bool,
    /// The equivalent native Python type, which can also be assigned.
    plain: Option<&'static str>,
}

/// Returns Python's own type for a Timestamp or a Duration.
fn time_type(field: &FieldDescriptorProto) -> Option<&'static str> {
    match field.type_name() {
        ".google.protobuf.Timestamp" => Some("_datetime.datetime"),
        ".google.protobuf.Duration" => Some("_datetime.timedelta"),
        _ => None,
    }
}

fn indented(text: &str) -> String {
    text.lines()
        .map(|line| if line.is_empty() { String::new() } else { format!("    {line}") })
        .collect::<Vec<_>>()
        .join("\n")
}
