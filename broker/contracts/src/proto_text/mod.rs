//! Prints descriptors as .proto text, for contracts that came without source. protoc compiles the
//! text to the same descriptors.
//!
//! The text uses fully qualified type names. Options are read with `prost-reflect`, which gets files
//! in editions in lowered form. The structure is read from the original descriptors.

mod comments;
mod constant;
mod features;
mod nested;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, ExtensionDescriptor};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};
use qwerq_proto::wire::SourceFile;

use self::comments::Comments;
use self::constant::Constants;
pub use self::constant::quoted;
use self::features::SourceFeatures;
use self::nested::Nested;
use crate::bundled::{self, is_bundled, needs_newer_descriptor};
use crate::canonical::default_json_name;
use crate::descriptor_pool;
use crate::descriptor_proto::{FileDescriptor, Range};
use crate::descriptors::{
    edition_files::EditionFiles, link::is_identifier, rules::editions, split,
};
use crate::editions::{Additions, Options, RETAIN_OPTIONS, Syntax, Visibility};
use crate::raw_fields::joined;

/// The highest field number, which .proto text calls `max`.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// Prints the files of a descriptor set, except the standard protobuf files and the bundled ones.
///
/// # Errors
/// Fails if the set does not link, or has something that .proto text cannot express.
pub fn print(descriptor_set: &[u8]) -> Result<Vec<SourceFile>, String> {
    print_files(descriptor_set, false)
}

/// Like [`print()`], but keeps the comments of declarations.
///
/// # Errors
/// As [`print()`].
pub fn print_with_comments(descriptor_set: &[u8]) -> Result<Vec<SourceFile>, String> {
    print_files(descriptor_set, true)
}

fn print_files(descriptor_set: &[u8], has_comments: bool) -> Result<Vec<SourceFile>, String> {
    let raw_files = split(Bytes::copy_from_slice(descriptor_set)).map_err(text)?;
    let files = raw_files
        .iter()
        .map(|raw| FileDescriptorProto::decode(raw.clone()))
        .collect::<Result<Vec<_>, _>>()
        .map_err(text)?;
    let has_editions = files.iter().any(needs_newer_descriptor);
    let editions =
        has_editions.then(|| EditionFiles::link(&raw_files)).transpose().map_err(text)?;
    let report = editions.as_ref().map(editions::check).transpose().map_err(text)?;
    let pool = descriptor_pool(&crate::descriptor_set(
        editions.as_ref().map_or(&raw_files, |all| &all.raw_files),
    ))
    .map_err(text)?;
    let extensions = pool
        .all_extensions()
        .map(|extension| (extension.full_name().to_owned(), extension))
        .collect();
    let in_editions = files
        .iter()
        .filter(|file| file.syntax() == "editions")
        .map(FileDescriptorProto::name)
        .collect();
    let mut texts = Vec::new();
    for (at, (file, raw)) in files.iter().zip(&raw_files).enumerate() {
        if is_of_protobuf(file.name()) || is_bundled(file) {
            continue;
        }
        // prost's own type has no edition, and no custom options of ranges.
        let whole = FileDescriptor::decode(raw.clone()).map_err(text)?;
        let syntax = syntax(&whole)?;
        let options = pool.get_file_by_name(file.name()).ok_or("a file was lost")?.options();
        let mut writer = Writer {
            pool: &pool,
            extensions: &extensions,
            constants: Constants { in_editions: &in_editions },
            comments: has_comments.then(|| Comments::of(file)),
            out: String::new(),
            depth: 0,
            syntax,
            additions: if syntax == Syntax::Edition2024 {
                Additions::read(raw).map_err(text)?
            } else {
                Additions::default()
            },
            ranges: ranges(&whole),
            source_features: editions
                .as_ref()
                .zip(report.as_ref())
                .map(|(all, report)| SourceFeatures::new(all, report, at))
                .unwrap_or_default(),
            unwritable: None,
        };
        writer.file(file, &options);
        match writer.unwritable {
            None => texts.push(SourceFile { path: file.name().to_owned(), text: writer.out }),
            Some(why) => return Err(why),
        }
    }
    Ok(texts)
}

/// Whether this is a standard file that every protobuf compiler provides.
fn is_of_protobuf(name: &str) -> bool {
    name.starts_with("google/protobuf/")
        && (bundled::text(name).is_some()
            || DescriptorPool::global().get_file_by_name(name).is_some())
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The file's syntax or edition, if .proto text can express it.
fn syntax(file: &FileDescriptor) -> Result<Syntax, String> {
    match Syntax::of(&file.syntax, file.edition) {
        Some(syntax) if syntax.is_edition() == (file.syntax == "editions") => Ok(syntax),
        _ => Err(format!("`{}` is in the edition of number {}", file.name, file.edition)),
    }
}

/// The ranges of extensions, by the full name of their message.
fn ranges(file: &FileDescriptor) -> HashMap<String, &[Range]> {
    let mut ranges = HashMap::new();
    let mut stack: Vec<_> = file
        .message_type
        .iter()
        .map(|message| (join(&file.package, &message.name), message))
        .collect();
    while let Some((name, message)) = stack.pop() {
        stack.extend(message.nested_type.iter().map(|nested| (join(&name, &nested.name), nested)));
        ranges.insert(name, message.extension_range.as_slice());
    }
    ranges
}

struct Writer<'a> {
    pool: &'a DescriptorPool,
    /// By full name.
    extensions: &'a HashMap<String, ExtensionDescriptor>,
    constants: Constants<'a>,
    comments: Option<Comments<'a>>,
    out: String,
    depth: usize,
    syntax: Syntax,
    additions: Additions,
    ranges: HashMap<String, &'a [Range]>,
    source_features: SourceFeatures,
    /// Why the file cannot be expressed as .proto text.
    unwritable: Option<String>,
}

impl Writer<'_> {
    fn line(&mut self, text: &str) {
        self.out.push_str(&"  ".repeat(self.depth));
        self.out.push_str(text);
        self.out.push('\n');
    }

    /// Prints the comments of a declaration. With comments, top-level ones get a blank line too.
    fn comment(&mut self, full_name: &str) {
        let Some(comments) = &self.comments else { return };
        let lines = comments.lines(full_name);
        if self.depth == 0 && !self.out.is_empty() {
            self.out.push('\n');
        }
        for line in lines {
            if line.is_empty() { self.out.push('\n') } else { self.line(&line) }
        }
    }

    /// `head {`, the body, `}`.
    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn file(&mut self, file: &FileDescriptorProto, options: &DynamicMessage) {
        if self.source_features.is_retained {
            self.line(RETAIN_OPTIONS);
        }
        self.comment(comments::SYNTAX);
        self.line(match self.syntax {
            Syntax::Proto2 => "syntax = \"proto2\";",
            Syntax::Proto3 => "syntax = \"proto3\";",
            Syntax::Edition2023 => "edition = \"2023\";",
            Syntax::Edition2024 => "edition = \"2024\";",
        });
        if !file.package().is_empty() {
            self.comment(comments::PACKAGE);
            self.line(&format!("package {};", file.package()));
        }

        let numbers = |numbers: &[i32]| numbers.iter().copied().collect::<BTreeSet<i32>>();
        let public = numbers(&file.public_dependency);
        let weak = numbers(&file.weak_dependency);
        for (number, import) in (0..).zip(&file.dependency) {
            let kind = match (public.contains(&number), weak.contains(&number)) {
                (true, _) => "public ",
                (_, true) => "weak ",
                _ => "",
            };
            self.line(&format!("import {kind}{};", quoted(import.as_bytes())));
        }

        for import in std::mem::take(&mut self.additions.option_imports) {
            self.line(&format!("import option {};", quoted(import.as_bytes())));
        }
        self.options(options, &[]);
        let groups = groups(&file.extension);
        let mut nested = Nested::new(file.package(), &file.message_type);
        self.extensions(file.package(), &file.extension, &mut nested, &groups);
        nested.rest().for_each(|message| self.message(file.package(), message));
        for enumeration in &file.enum_type {
            self.enumeration(file.package(), enumeration);
        }
        for service in &file.service {
            let name = join(file.package(), service.name());
            let Some(descriptor) = self.pool.get_service_by_name(&name) else { continue };
            self.comment(&name);
            self.block(&format!("service {}", service.name()), |writer| {
                writer.options(&descriptor.options(), &[]);
                for method in descriptor.methods() {
                    // The pool checks all other names.
                    if method.name().is_empty()
                        || !method
                            .name()
                            .bytes()
                            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
                    {
                        writer.unwritable = Some(format!(
                            "a method of `{name}` has the name {:?}, which is not an identifier",
                            method.name()
                        ));
                    }

                    let stream = |streams| if streams { "stream " } else { "" };
                    let head = format!(
                        "rpc {}({}.{}) returns ({}.{})",
                        method.name(),
                        stream(method.is_client_streaming()),
                        method.input().full_name(),
                        stream(method.is_server_streaming()),
                        method.output().full_name(),
                    );
                    writer.comment(&join(&name, method.name()));
                    writer.block(&head, |writer| writer.options(&method.options(), &[]));
                }
            });
        }
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) {
        let name = join(scope, message.name());
        self.comment(&name);
        self.block(&format!("{}message {}", self.visibility(&name), message.name()), |writer| {
            writer.body(&name, message)
        });
    }

    /// The visibility keyword of a type, with a trailing space.
    fn visibility(&self, full_name: &str) -> &'static str {
        match self.additions.visibility.get(full_name) {
            Some(Visibility::Local) => "local ",
            Some(Visibility::Export) => "export ",
            None => "",
        }
    }

    fn extension_range(&mut self, range: &Range) {
        let name = Options::ExtensionRange.full_name();
        let kind = self
            .pool
            .get_message_by_name(name)
            .or_else(|| DescriptorPool::global().get_message_by_name(name));
        match DynamicMessage::decode(
            kind.expect("prost-reflect carries descriptor.proto"),
            joined(&range.options),
        ) {
            Ok(options) => {
                let options = in_brackets(&self.settings(&options));
                self.line(&format!(
                    "extensions {}{options};",
                    span(range.start, range.end.saturating_sub(1), FIELD_NUMBER_MAX)
                ));
            }
            Err(error) => {
                self.unwritable =
                    Some(format!("the options of a range of extensions cannot be read: {error}"))
            }
        }
    }

    fn body(&mut self, name: &str, message: &DescriptorProto) {
        let descriptor =
            self.pool.get_message_by_name(name).expect("the pool holds the messages of its files");
        self.options(&descriptor.options(), &["map_entry"]);
        let mut nested = Nested::new(name, &message.nested_type);
        let options = |field: &FieldDescriptorProto| {
            descriptor
                .get_field(u32::try_from(field.number()).expect("a field number"))
                .map(|field| field.options())
        };
        let mut members: BTreeMap<i32, Vec<&FieldDescriptorProto>> = BTreeMap::new();
        for field in &message.field {
            members.entry(field.oneof_index.unwrap_or(-1)).or_default().push(field);
        }

        let oneofs: Vec<_> = descriptor.oneofs().collect();
        for field in &message.field {
            match field.oneof_index.filter(|_| !field.proto3_optional()) {
                None => self.field(name, field, options(field), &mut nested, false),
                Some(index) => {
                    // The whole oneof is printed at the position of its first member.
                    let Some(members) = members.remove(&index) else { continue };
                    let oneof = &oneofs[usize::try_from(index).expect("an index")];
                    // Nested types that precede a member's group type must be printed before the
                    // oneof.
                    for member in &members {
                        self.before_own_type(name, member, &mut nested);
                    }
                    self.comment(&join(name, oneof.name()));
                    self.block(&format!("oneof {}", oneof.name()), |writer| {
                        writer.options(&oneof.options(), &[]);
                        for member in &members {
                            writer.field(name, member, options(member), &mut nested, true);
                        }
                    });
                }
            }
        }

        let groups = groups(&message.extension);
        self.extensions(name, &message.extension, &mut nested, &groups);
        nested.rest().for_each(|nested| self.message(name, nested));
        for enumeration in &message.enum_type {
            self.enumeration(name, enumeration);
        }
        for range in self.ranges.get(name).copied().unwrap_or_default() {
            self.extension_range(range);
        }
        let ranges: Vec<_> = message
            .reserved_range
            .iter()
            .map(|range| span(range.start(), range.end() - 1, FIELD_NUMBER_MAX))
            .collect();
        self.reserved(&ranges, &message.reserved_name);
    }

    fn reserved(&mut self, ranges: &[String], names: &[String]) {
        if !ranges.is_empty() {
            self.line(&format!("reserved {};", ranges.join(", ")));
        }
        if !names.is_empty() {
            if let Some(name) =
                names.iter().find(|name| self.syntax.is_edition() && !is_identifier(name))
            {
                self.unwritable = Some(format!("the reserved name {name:?} is not an identifier"));
            }
            // Editions write reserved names as identifiers, not as strings.
            let written = |name: &String| {
                if self.syntax.is_edition() { name.clone() } else { quoted(name.as_bytes()) }
            };
            let names: Vec<_> = names.iter().map(written).collect();
            self.line(&format!("reserved {};", names.join(", ")));
        }
    }

    fn before_own_type(
        &mut self,
        scope: &str,
        field: &FieldDescriptorProto,
        nested: &mut Nested<'_>,
    ) {
        for nested in nested.take_before_own_type(field) {
            self.message(scope, nested);
        }
    }

    fn field(
        &mut self,
        scope: &str,
        field: &FieldDescriptorProto,
        options: Option<DynamicMessage>,
        nested: &mut Nested<'_>,
        in_oneof: bool,
    ) {
        if !in_oneof {
            self.before_own_type(scope, field, nested);
        }
        let own = nested.take_own_type(field);
        let map = own.filter(|own| is_entry(own));
        let label = match field.label() {
            _ if map.is_some() || in_oneof => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.syntax.is_edition() => "",
            Label::Optional if self.syntax == Syntax::Proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let options = options.map(|options| self.settings(&options)).unwrap_or_default();
        let brackets = brackets(field, options);
        self.comment(&join(scope, field.name()));
        match (map, own) {
            (Some(entry), _) => {
                let key = type_name(&entry.field[0]);
                let value = type_name(&entry.field[1]);
                self.line(&format!(
                    "map<{key}, {value}> {} = {}{brackets};",
                    field.name(),
                    field.number()
                ));
            }
            (None, Some(group)) if field.r#type() == Type::Group => {
                let head = format!("{label}group {} = {}{brackets}", group.name(), field.number());
                self.comment(&join(scope, group.name()));
                self.block(&head, |writer| writer.body(&join(scope, group.name()), group));
            }
            _ => self.line(&format!(
                "{label}{} {} = {}{brackets};",
                type_name(field),
                field.name(),
                field.number()
            )),
        }
    }

    fn extensions(
        &mut self,
        scope: &str,
        extensions: &[FieldDescriptorProto],
        nested: &mut Nested<'_>,
        groups: &BTreeSet<String>,
    ) {
        for extension in extensions {
            if groups.contains(extension.type_name()) {
                self.before_own_type(scope, extension, nested);
            }
            let name = join(scope, extension.name());
            let options = self.extensions.get(&name).map(|known| known.options());
            self.block(&format!("extend {}", extension.extendee()), |writer| {
                writer.field(scope, extension, options, nested, false)
            });
        }
    }

    fn enumeration(&mut self, scope: &str, enumeration: &EnumDescriptorProto) {
        let descriptor = self
            .pool
            .get_enum_by_name(&join(scope, enumeration.name()))
            .expect("the pool holds the enums of its files");
        self.comment(descriptor.full_name());
        self.block(
            &format!("{}enum {}", self.visibility(descriptor.full_name()), enumeration.name()),
            |writer| {
                writer.options(&descriptor.options(), &[]);
                // Aliases share a number, so values are matched by name.
                let by_name: HashMap<String, _> =
                    descriptor.values().map(|known| (known.name().to_owned(), known)).collect();
                for (value, known) in enumeration.value.iter().zip(descriptor.values()) {
                    let known = by_name.get(value.name()).cloned().unwrap_or(known);
                    let options = writer.settings(&known.options());
                    writer.comment(&join(descriptor.full_name(), value.name()));
                    writer.line(&format!(
                        "{} = {}{};",
                        value.name(),
                        value.number(),
                        in_brackets(&options)
                    ));
                }

                let ranges: Vec<_> = enumeration
                    .reserved_range
                    .iter()
                    .map(|range| span(range.start(), range.end(), i32::MAX))
                    .collect();
                writer.reserved(&ranges, &enumeration.reserved_name);
            },
        );
    }

    /// Every option that is set, features among them.
    fn settings(&mut self, options: &DynamicMessage) -> Vec<(String, String)> {
        if !self.syntax.is_edition() {
            return self.constants.settings(options);
        }
        let completed =
            self.source_features.completed(options).map_err(|why| self.unwritable = Some(why));
        let mut settings = self.constants.settings(completed.as_ref().unwrap_or(options));
        // Lowering added `packed`. Editions use a feature for it.
        settings.retain(|(name, _)| name != "packed");
        settings
    }

    fn options(&mut self, options: &DynamicMessage, left_out: &[&str]) {
        for (name, value) in self.settings(options) {
            if !left_out.contains(&name.as_str()) {
                self.line(&format!("option {name} = {value};"));
            }
        }
    }
}

fn is_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn groups(extensions: &[FieldDescriptorProto]) -> BTreeSet<String> {
    extensions
        .iter()
        .filter(|extension| extension.r#type() == Type::Group)
        .map(|extension| extension.type_name().to_owned())
        .collect()
}

fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

fn span(first: i32, last: i32, max: i32) -> String {
    // In a message set `max` is higher.
    let is_max = last == max || max == FIELD_NUMBER_MAX && last == i32::MAX - 1;
    match (first == last, is_max) {
        (true, false) => first.to_string(),
        (_, true) => format!("{first} to max"),
        (false, false) => format!("{first} to {last}"),
    }
}

/// Returns the type of a field as its declaration has it, such as `int64` or `.shop.v1.Order`.
#[must_use]
pub fn type_name(field: &FieldDescriptorProto) -> String {
    match field.r#type() {
        Type::Message | Type::Enum | Type::Group => field.type_name().to_owned(),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}

/// Formats a field's default, JSON name and options in brackets. Returns an empty string if it has
/// none.
#[must_use]
pub fn brackets(field: &FieldDescriptorProto, options: Vec<(String, String)>) -> String {
    let mut all = Vec::new();
    if let Some(default) = &field.default_value {
        all.push((
            "default".to_owned(),
            match field.r#type() {
                Type::String => quoted(default.as_bytes()),
                // It is escaped in the descriptor already.
                Type::Bytes => format!("\"{default}\""),
                _ => default.clone(),
            },
        ));
    }

    if let Some(json_name) = field
        .json_name
        .as_deref()
        .filter(|name| field.extendee.is_none() && *name != default_json_name(field.name()))
    {
        all.push(("json_name".to_owned(), quoted(json_name.as_bytes())));
    }
    all.extend(options);
    in_brackets(&all)
}

fn in_brackets(settings: &[(String, String)]) -> String {
    match settings.is_empty() {
        true => String::new(),
        false => format!(
            " [{}]",
            settings
                .iter()
                .map(|(name, value)| format!("{name} = {value}"))
                .collect::<Vec<_>>()
                .join(", ")
        ),
    }
}
