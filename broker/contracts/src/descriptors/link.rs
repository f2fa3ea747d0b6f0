//! Links a descriptor set: decodes the files, collects every symbol, and resolves every type name.
//! An error names the file and the symbol.
//!
//! It never panics on any input. `prost-reflect` does, for example on editions, so it is not used
//! for this.

use std::collections::{HashMap, HashSet, hash_map::Entry};

use bytes::Bytes;
use prost::Message as _;

use super::{
    error::SchemaError,
    not_a_set,
    schema::{
        Enum, EnumValue, Field, FieldType, Label, LinkedFile, LinkedFiles, Message, Oneof, Symbol,
        SymbolKind,
    },
};
use crate::descriptor_proto::{EnumDescriptor, FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::editions::{Features, Options, Presence, Syntax};
use crate::raw_fields::{flag, joined};

/// Highest field number of protobuf.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// Links the files of a descriptor set.
pub(crate) fn link(raw_files: &[Bytes]) -> Result<LinkedFiles, SchemaError> {
    let files = raw_files
        .iter()
        .map(|raw| FileDescriptor::decode(raw.clone()).map_err(not_a_set))
        .collect::<Result<Vec<_>, _>>()?;
    check_imports(&files)?;
    let mut linker = Linker::default();
    for (index, file) in files.iter().enumerate() {
        linker.collect_file(to_u32(index), file)?;
    }
    linker.link()
}

fn check_imports(files: &[FileDescriptor]) -> Result<(), SchemaError> {
    let mut names = HashSet::new();
    for file in files {
        if !names.insert(file.name.as_str()) {
            return Err(SchemaError::DuplicateFile { file: file.name.clone() });
        }
    }

    for file in files {
        if let Some(import) = file.dependency.iter().find(|import| !names.contains(import.as_str()))
        {
            return Err(SchemaError::MissingImport {
                file: file.name.clone(),
                import: import.clone(),
            });
        }
    }
    Ok(())
}

/// Collected definitions that wait for their type names to be resolved.
#[derive(Default)]
struct Linker<'a> {
    files: Vec<LinkedFile>,
    symbols: HashMap<String, Symbol>,
    messages: Vec<Collected<'a, MessageDescriptor>>,
    enums: Vec<Collected<'a, EnumDescriptor>>,
    extensions: Vec<Collected<'a, FieldDescriptor>>,
    /// Messages that are entries of maps.
    map_entries: HashSet<u32>,
}

struct Collected<'a, T> {
    descriptor: &'a T,
    /// The definition's full name. For an extension, the scope that declares it.
    full_name: String,
    file: u32,
    features: Features,
    options: Bytes,
}

impl<'a> Linker<'a> {
    fn collect_file(&mut self, index: u32, file: &'a FileDescriptor) -> Result<(), SchemaError> {
        let syntax = syntax_of(file)?;
        let options = joined(&file.options);
        let features = syntax.features().overridden(&options, Options::File);
        self.files.push(LinkedFile {
            name: file.name.clone(),
            package: file.package.clone(),
            syntax,
            options,
        });
        if !file.package.is_empty() {
            let mut scope = String::new();
            for part in file.package.split('.') {
                scope = self.define(index, &scope, part, SymbolKind::Package)?;
            }
        }

        for message in &file.message_type {
            self.collect_message(index, &file.package, features, message)?;
        }
        for enumeration in &file.enum_type {
            self.collect_enum(index, &file.package, features, enumeration)?;
        }

        for extension in &file.extension {
            self.collect_extension(index, &file.package, features, extension)?;
        }
        for service in &file.service {
            self.define(index, &file.package, &service.name, SymbolKind::Service)?;
        }
        Ok(())
    }

    fn collect_message(
        &mut self,
        file: u32,
        scope: &str,
        features: Features,
        message: &'a MessageDescriptor,
    ) -> Result<(), SchemaError> {
        let full_name = self.define(
            file,
            scope,
            &message.name,
            SymbolKind::Message(to_u32(self.messages.len())),
        )?;
        let options = joined(&message.options);
        let features = features.overridden(&options, Options::Message);
        if flag(&options, 7) {
            self.map_entries.insert(to_u32(self.messages.len()));
        }

        self.messages.push(Collected {
            descriptor: message,
            full_name: full_name.clone(),
            file,
            features,
            options,
        });
        for nested in &message.nested_type {
            self.collect_message(file, &full_name, features, nested)?;
        }

        for enumeration in &message.enum_type {
            self.collect_enum(file, &full_name, features, enumeration)?;
        }
        for extension in &message.extension {
            self.collect_extension(file, &full_name, features, extension)?;
        }
        Ok(())
    }

    fn collect_enum(
        &mut self,
        file: u32,
        scope: &str,
        features: Features,
        enumeration: &'a EnumDescriptor,
    ) -> Result<(), SchemaError> {
        let full_name = self.define(
            file,
            scope,
            &enumeration.name,
            SymbolKind::Enum(to_u32(self.enums.len())),
        )?;
        let options = joined(&enumeration.options);
        let features = features.overridden(&options, Options::Enum);
        self.enums.push(Collected { descriptor: enumeration, full_name, file, features, options });
        Ok(())
    }

    fn collect_extension(
        &mut self,
        file: u32,
        scope: &str,
        features: Features,
        extension: &'a FieldDescriptor,
    ) -> Result<(), SchemaError> {
        self.define(file, scope, &extension.name, SymbolKind::Extension)?;
        self.extensions.push(Collected {
            descriptor: extension,
            full_name: scope.to_owned(),
            file,
            features,
            options: joined(&extension.options),
        });
        Ok(())
    }

    /// Adds a definition to the symbol table, and returns its full name.
    fn define(
        &mut self,
        file: u32,
        scope: &str,
        name: &str,
        kind: SymbolKind,
    ) -> Result<String, SchemaError> {
        let full_name = join(scope, name);
        self.check_name(file, &full_name, name)?;
        match self.symbols.entry(full_name.clone()) {
            Entry::Vacant(vacant) => {
                vacant.insert(Symbol { file, kind });
            }
            Entry::Occupied(occupied)
                if kind == SymbolKind::Package && occupied.get().kind == SymbolKind::Package => {}
            Entry::Occupied(occupied) => {
                return Err(SchemaError::DuplicateSymbol {
                    symbol: full_name,
                    first: self.files[occupied.get().file as usize].name.clone(),
                    second: self.files[file as usize].name.clone(),
                });
            }
        }
        Ok(full_name)
    }

    fn link(self) -> Result<LinkedFiles, SchemaError> {
        let enums = self
            .enums
            .iter()
            .map(|collected| self.enumeration(collected))
            .collect::<Result<Vec<_>, _>>()?;
        let mut messages = self
            .messages
            .iter()
            .map(|collected| self.message(collected))
            .collect::<Result<Vec<_>, _>>()?;
        let mut extended = HashMap::new();
        for collected in &self.extensions {
            self.extend(&mut messages, &mut extended, collected)?;
        }

        let schema = LinkedFiles { files: self.files, messages, enums, symbols: self.symbols };
        check_maps(&schema)?;
        Ok(schema)
    }

    fn enumeration(&self, collected: &Collected<'_, EnumDescriptor>) -> Result<Enum, SchemaError> {
        let descriptor = collected.descriptor;
        if descriptor.value.is_empty() {
            return Err(self.invalid(
                collected.file,
                &collected.full_name,
                "an enum must have at least one value",
            ));
        }

        let values = descriptor
            .value
            .iter()
            .map(|value| {
                self.check_name(collected.file, &collected.full_name, &value.name)?;
                Ok(EnumValue {
                    name: value.name.clone(),
                    number: value.number,
                    options: joined(&value.options),
                })
            })
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Enum {
            full_name: collected.full_name.clone(),
            file: collected.file,
            closed: collected.features.closed_enums,
            values,
            reserved_ranges: descriptor.reserved_range.clone(),
            reserved_names: descriptor.reserved_name.clone(),
            options: collected.options.clone(),
        })
    }

    fn message(
        &self,
        collected: &Collected<'_, MessageDescriptor>,
    ) -> Result<Message, SchemaError> {
        let descriptor = collected.descriptor;
        let map_entry = flag(&collected.options, 7);
        let mut message = Message {
            full_name: collected.full_name.clone(),
            file: collected.file,
            fields: Vec::with_capacity(descriptor.field.len()),
            extensions: Vec::new(),
            oneofs: Vec::with_capacity(descriptor.oneof_decl.len()),
            extension_ranges: descriptor.extension_range.clone(),
            reserved_ranges: descriptor.reserved_range.clone(),
            reserved_names: descriptor.reserved_name.clone(),
            map_entry,
            options: collected.options.clone(),
        };
        for oneof in &descriptor.oneof_decl {
            self.check_name(collected.file, &collected.full_name, &oneof.name)?;
            message.oneofs.push(Oneof {
                name: oneof.name.clone(),
                synthetic: false,
                options: joined(&oneof.options),
            });
        }

        let mut names = HashSet::new();
        let mut numbers = HashSet::new();
        for field in &descriptor.field {
            let site = FieldSite {
                file: collected.file,
                scope: &collected.full_name,
                symbol: join(&collected.full_name, &field.name),
                // A oneof's features are not inherited: protoc refuses them, and stored contracts
                // that have some must keep their fingerprint.
                features: collected.features,
                in_map_entry: map_entry,
                number_max: FIELD_NUMBER_MAX,
            };
            let linked = self.field(&site, field, field.name.clone())?;
            if !names.insert(&field.name) {
                return Err(self.invalid(
                    site.file,
                    &site.symbol,
                    "the message has two fields with this name",
                ));
            }

            if !numbers.insert(linked.number) {
                let reason =
                    format!("the message has two fields with the number {}", linked.number);
                return Err(self.invalid(site.file, &site.symbol, &reason));
            }

            if let Some(oneof) = linked.oneof {
                match message.oneofs.get_mut(oneof as usize) {
                    None => {
                        return Err(self.invalid(
                            site.file,
                            &site.symbol,
                            "its oneof does not exist",
                        ));
                    }
                    Some(oneof) => oneof.synthetic |= linked.proto3_optional,
                }
                if linked.label != Label::Optional {
                    return Err(self.invalid(
                        site.file,
                        &site.symbol,
                        "a member of a oneof cannot be required or repeated",
                    ));
                }
            }
            message.fields.push(linked);
        }
        Ok(message)
    }

    fn extend(
        &self,
        messages: &mut [Message],
        extended: &mut HashMap<u32, Extended>,
        collected: &Collected<'_, FieldDescriptor>,
    ) -> Result<(), SchemaError> {
        let field = collected.descriptor;
        let full_name = join(&collected.full_name, &field.name);
        let (index, extendee) = match self.resolve(&collected.full_name, &field.extendee) {
            Some(Symbol { kind: SymbolKind::Message(index), .. }) => {
                (index, &mut messages[index as usize])
            }
            Some(_) => {
                return Err(self.invalid(
                    collected.file,
                    &full_name,
                    "only messages can be extended",
                ));
            }
            None => return Err(self.unknown_type(collected.file, &full_name, &field.extendee)),
        };
        let extended = extended.entry(index).or_insert_with(|| Extended::new(extendee));
        let site = FieldSite {
            file: collected.file,
            scope: &collected.full_name,
            symbol: full_name.clone(),
            features: collected.features,
            in_map_entry: false,
            number_max: if extended.message_set { i32::MAX - 1 } else { FIELD_NUMBER_MAX },
        };
        let linked = self.field(&site, field, full_name)?;
        if !extended.is_open(field.number) {
            let reason = format!(
                "`{}` has no extension range for the number {}",
                extendee.full_name, field.number
            );
            return Err(self.invalid(site.file, &site.symbol, &reason));
        }

        if !extended.numbers.insert(linked.number) {
            let reason = format!(
                "`{}` already has a field with the number {}",
                extendee.full_name, linked.number
            );
            return Err(self.invalid(site.file, &site.symbol, &reason));
        }

        if linked.label == Label::Required || linked.oneof.is_some() {
            return Err(self.invalid(
                site.file,
                &site.symbol,
                "an extension must be optional or repeated",
            ));
        }
        extendee.extensions.push(Field { extension: true, ..linked });
        Ok(())
    }

    fn field(
        &self,
        site: &FieldSite<'_>,
        field: &FieldDescriptor,
        name: String,
    ) -> Result<Field, SchemaError> {
        self.check_name(site.file, &site.symbol, &field.name)?;
        if !(1..=site.number_max).contains(&field.number) {
            let reason =
                format!("the number {} must be between 1 and {}", field.number, site.number_max);
            return Err(self.invalid(site.file, &site.symbol, &reason));
        }

        let options = joined(&field.options);
        let features = site.features.overridden(&options, Options::Field);
        let label = match field.label {
            // Members of oneofs, map entries and extensions are never required, whatever their
            // scope's default is.
            0 | 1
                if features.presence == Presence::Required
                    && !site.in_map_entry
                    && field.oneof_index.is_none()
                    && field.extendee.is_empty() =>
            {
                Label::Required
            }
            0 | 1 => Label::Optional,
            2 => Label::Required,
            3 => Label::Repeated,
            other => {
                return Err(self.invalid(
                    site.file,
                    &site.symbol,
                    &format!("there is no label {other}"),
                ));
            }
        };
        let mut kind = self.kind(site, field)?;
        if let FieldType::Message(target) = kind
            && features.delimited
            && !site.in_map_entry
            && !self.map_entries.contains(&target)
        {
            kind = FieldType::Group(target);
        }

        let oneof =
            match field.oneof_index {
                None => None,
                Some(index) => Some(u32::try_from(index).map_err(|_| {
                    self.invalid(site.file, &site.symbol, "its oneof does not exist")
                })?),
            };
        Ok(Field {
            name,
            number: field.number.unsigned_abs(),
            kind,
            label,
            oneof,
            proto3_optional: field.proto3_optional,
            features,
            default: field.default_value.clone(),
            json_name: field.json_name.clone(),
            options,
            extension: false,
        })
    }

    fn kind(
        &self,
        site: &FieldSite<'_>,
        field: &FieldDescriptor,
    ) -> Result<FieldType, SchemaError> {
        let target = || match self.resolve(site.scope, &field.type_name) {
            Some(Symbol {
                kind: kind @ (SymbolKind::Message(_) | SymbolKind::Enum(_)), ..
            }) => Ok(kind),
            Some(_) => {
                let reason = format!("`{}` is not a message or enum", field.type_name);
                Err(self.invalid(site.file, &site.symbol, &reason))
            }
            None => Err(self.unknown_type(site.file, &site.symbol, &field.type_name)),
        };
        Ok(match field.r#type {
            1 => FieldType::Double,
            2 => FieldType::Float,
            3 => FieldType::Int64,
            4 => FieldType::Uint64,
            5 => FieldType::Int32,
            6 => FieldType::Fixed64,
            7 => FieldType::Fixed32,
            8 => FieldType::Bool,
            9 => FieldType::String,
            12 => FieldType::Bytes,
            13 => FieldType::Uint32,
            15 => FieldType::Sfixed32,
            16 => FieldType::Sfixed64,
            17 => FieldType::Sint32,
            18 => FieldType::Sint64,
            // 0: the compiler did not set the type, so it follows from `type_name`.
            written @ (0 | 10 | 11 | 14) => match (written, target()?) {
                (0 | 11, SymbolKind::Message(index)) => FieldType::Message(index),
                (10, SymbolKind::Message(index)) => FieldType::Group(index),
                (0 | 14, SymbolKind::Enum(index)) => FieldType::Enum(index),
                _ => {
                    let reason = format!(
                        "`{}` does not match the field's declared kind (message or enum)",
                        field.type_name
                    );
                    return Err(self.invalid(site.file, &site.symbol, &reason));
                }
            },
            other => {
                return Err(self.invalid(
                    site.file,
                    &site.symbol,
                    &format!("there is no type {other}"),
                ));
            }
        })
    }

    /// Resolves a fully qualified name such as `.a.b.C` directly, and a relative name from the
    /// innermost scope outwards.
    fn resolve(&self, scope: &str, name: &str) -> Option<Symbol> {
        if let Some(absolute) = name.strip_prefix('.') {
            return self.symbols.get(absolute).copied();
        }
        let mut scope = scope;
        loop {
            if let Some(symbol) = self.symbols.get(&join(scope, name)) {
                return Some(*symbol);
            }
            if scope.is_empty() {
                return None;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }

    fn check_name(&self, file: u32, symbol: &str, name: &str) -> Result<(), SchemaError> {
        if is_identifier(name) {
            return Ok(());
        }
        Err(self.invalid(
            file,
            symbol,
            "a name must start with a letter or `_`, followed by \
            letters, digits and `_`",
        ))
    }

    fn invalid(&self, file: u32, symbol: &str, reason: &str) -> SchemaError {
        SchemaError::Invalid {
            file: self.files[file as usize].name.clone(),
            symbol: symbol.to_owned(),
            reason: reason.to_owned(),
        }
    }

    fn unknown_type(&self, file: u32, symbol: &str, name: &str) -> SchemaError {
        SchemaError::UnknownType {
            file: self.files[file as usize].name.clone(),
            symbol: symbol.to_owned(),
            name: name.trim_start_matches('.').to_owned(),
        }
    }
}

/// An extended message, indexed for checking its extensions.
struct Extended {
    /// It is a MessageSet, whose extension numbers may exceed the usual maximum.
    message_set: bool,
    /// Numbers that have a field.
    numbers: HashSet<u32>,
    /// The extension ranges, sorted and disjoint. The end is exclusive.
    open: Vec<(i32, i32)>,
}

impl Extended {
    fn new(message: &Message) -> Extended {
        let mut ranges: Vec<(i32, i32)> =
            message.extension_ranges.iter().map(|range| (range.start, range.end)).collect();
        ranges.retain(|(start, end)| start < end);
        ranges.sort_unstable();
        let mut open: Vec<(i32, i32)> = Vec::with_capacity(ranges.len());
        for (start, end) in ranges {
            match open.last_mut() {
                Some(last) if start <= last.1 => last.1 = last.1.max(end),
                _ => open.push((start, end)),
            }
        }

        Extended {
            message_set: flag(&message.options, 1),
            numbers: message.fields.iter().map(|field| field.number).collect(),
            open,
        }
    }

    fn is_open(&self, number: i32) -> bool {
        let after = self.open.partition_point(|(start, _)| *start <= number);
        after > 0 && number < self.open[after - 1].1
    }
}

/// Where a field is declared.
struct FieldSite<'a> {
    file: u32,
    scope: &'a str,
    symbol: String,
    features: Features,
    in_map_entry: bool,
    number_max: i32,
}

fn syntax_of(file: &FileDescriptor) -> Result<Syntax, SchemaError> {
    Syntax::of(&file.syntax, file.edition).ok_or_else(|| SchemaError::Unsupported {
        file: file.name.clone(),
        syntax: match file.syntax.as_str() {
            "editions" => format!("the edition of number {}", file.edition),
            syntax => format!("syntax `{}`", syntax.escape_debug()),
        },
    })
}

/// Map entries have a key and a value and nothing else, and only repeated fields use them.
fn check_maps(schema: &LinkedFiles) -> Result<(), SchemaError> {
    let invalid = |message: &Message, symbol: &str, reason: &str| SchemaError::Invalid {
        file: schema.file(message.file).name.clone(),
        symbol: symbol.to_owned(),
        reason: reason.to_owned(),
    };
    for message in &schema.messages {
        if message.map_entry {
            let key_is_scalar = message.field(1).is_some_and(|key| {
                key.label == Label::Optional
                    && !matches!(
                        key.kind,
                        FieldType::Double
                            | FieldType::Float
                            | FieldType::Bytes
                            | FieldType::Enum(_)
                            | FieldType::Message(_)
                            | FieldType::Group(_)
                    )
            });
            let value_is_singular = message.field(2).is_some_and(|value| {
                value.label == Label::Optional
                    && !matches!(value.kind, FieldType::Group(_))
                    && !matches!(value.kind, FieldType::Message(target) if schema.message(target).map_entry)
            });
            if !key_is_scalar || !value_is_singular || message.all_fields().count() != 2 {
                return Err(invalid(
                    message,
                    &message.full_name,
                    "a map entry must have a scalar key and a value",
                ));
            }
        }
        for field in message.all_fields() {
            if let FieldType::Message(target) | FieldType::Group(target) = field.kind
                && schema.message(target).map_entry
                && (field.label != Label::Repeated || matches!(field.kind, FieldType::Group(_)))
            {
                let symbol = format!("{}.{}", message.full_name, field.name);
                return Err(invalid(
                    message,
                    &symbol,
                    "a field of a map entry type must be repeated",
                ));
            }
        }
    }
    Ok(())
}

/// Whether protobuf allows `name` for a definition.
#[must_use]
pub fn is_identifier(name: &str) -> bool {
    let bytes = name.as_bytes();
    !bytes.is_empty()
        && !bytes[0].is_ascii_digit()
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

pub(crate) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Converts an index. Indices count definitions in memory, so they are far below 2^32.
fn to_u32(index: usize) -> u32 {
    u32::try_from(index).expect("a descriptor set holds fewer than 2^32 definitions")
}
