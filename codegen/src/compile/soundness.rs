//! Checks that a descriptor set is well formed: names and field numbers are valid, and references
//! resolve.
//!
//! The compiler checks source files and the registry checks a broker's contracts, but a descriptor
//! file can contain anything. Later stages rely on these checks. Options are not checked.

use std::collections::{HashMap, HashSet};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use crate::descriptor::qualified;

/// The highest number of a field.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The definition that a full name refers to.
#[derive(Clone, Copy)]
enum Named<'a> {
    Package,
    Message(&'a DescriptorProto),
    Enum(&'a EnumDescriptorProto),
    /// A field, a oneof, a value, a service, a method, an extension.
    Other,
}

/// # Errors
/// Describes the first problem, naming the file and element.
pub(super) fn check(files: &[FileDescriptorProto]) -> Result<(), String> {
    let mut names = Names::default();
    let mut known = HashSet::new();
    for file in files {
        if !known.insert(file.name()) {
            return Err(format!("two files are called '{}'", file.name()));
        }
        file_name(file.name())?;
        names.file(file).map_err(|what| format!("{}: {what}", file.name()))?;
    }
    for file in files {
        names.references(file).map_err(|what| format!("{}: {what}", file.name()))?;
    }
    acyclic(files)
}

/// Validates an untrusted file name, which will be used as an output path.
fn file_name(name: &str) -> Result<(), String> {
    let is_bad = |part: &str| {
        matches!(part, "" | "." | "..")
            || part.contains(|c: char| c.is_control() || "\\:*?\"<>|".contains(c))
    };
    if name.split('/').any(is_bad) {
        Err(format!("{name:?} is not a file name relative to a folder"))
    } else {
        Ok(())
    }
}

fn identifier(name: &str) -> Result<(), String> {
    let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_name { Ok(()) } else { Err(format!("{name:?} is not a valid identifier")) }
}

/// Checks for import cycles.
fn acyclic(files: &[FileDescriptorProto]) -> Result<(), String> {
    let by_name: HashMap<&str, &FileDescriptorProto> =
        files.iter().map(|file| (file.name(), file)).collect();
    let mut done = HashSet::new();
    let mut above = HashSet::new();
    for root in files {
        // The traversal stack: each file, with the number of its imports already visited.
        let mut stack: Vec<(&str, usize)> = vec![(root.name(), 0)];
        above.insert(root.name());
        while let Some((name, at)) = stack.last_mut() {
            let next = by_name
                .get(name)
                .filter(|_| !done.contains(*name))
                .and_then(|file| file.dependency.get(*at));
            *at += 1;
            match next {
                None => {
                    done.insert(*name);
                    above.remove(*name);
                    stack.pop();
                }
                Some(next) if !above.insert(next) => return Err(format!("{next} imports itself")),
                Some(next) => stack.push((next, 0)),
            }
        }
    }
    Ok(())
}

/// All full names of a set.
#[derive(Default)]
struct Names<'a>(HashMap<String, Named<'a>>);

impl<'a> Names<'a> {
    fn enter(&mut self, scope: &str, name: &str, what: Named<'a>) -> Result<String, String> {
        identifier(name)?;
        let full_name = qualified(scope, name);
        match self.0.insert(full_name.clone(), what) {
            None => Ok(full_name),
            Some(_) => Err(format!("{full_name} is defined twice")),
        }
    }

    fn file(&mut self, file: &'a FileDescriptorProto) -> Result<(), String> {
        let mut package = String::new();
        for part in file.package().split('.').filter(|_| !file.package().is_empty()) {
            identifier(part)?;
            package = qualified(&package, part);
            if !matches!(
                self.0.insert(package.clone(), Named::Package),
                None | Some(Named::Package)
            ) {
                return Err(format!(
                    "{package} is both a package name and the name of a definition"
                ));
            }
        }

        let imports = i32::try_from(file.dependency.len()).unwrap_or(i32::MAX);
        if file
            .public_dependency
            .iter()
            .chain(&file.weak_dependency)
            .any(|at| !(0..imports).contains(at))
        {
            return Err("a public or weak import index is out of range".to_owned());
        }

        for message in &file.message_type {
            self.message(file.package(), message, true)?;
        }
        for enumeration in &file.enum_type {
            self.enumeration(file.package(), enumeration)?;
        }

        for extension in &file.extension {
            self.enter(file.package(), extension.name(), Named::Other)?;
        }
        for service in &file.service {
            let name = self.enter(file.package(), service.name(), Named::Other)?;
            for method in &service.method {
                self.enter(&name, method.name(), Named::Other)?;
            }
        }
        Ok(())
    }

    fn message(
        &mut self,
        scope: &str,
        message: &'a DescriptorProto,
        top: bool,
    ) -> Result<(), String> {
        let name = self.enter(scope, message.name(), Named::Message(message))?;
        let mut numbers = HashSet::new();
        for field in &message.field {
            self.enter(&name, field.name(), Named::Other)?;
            if !numbers.insert(field.number()) {
                return Err(format!("{name} has two fields with number {}", field.number()));
            }
        }

        for oneof in &message.oneof_decl {
            self.enter(&name, oneof.name(), Named::Other)?;
        }
        let members = members(message);
        for (at, oneof) in (0..).zip(&message.oneof_decl) {
            if !members.contains_key(&at) {
                return Err(format!("{name}.{} is a oneof without fields", oneof.name()));
            }
        }

        for extension in &message.extension {
            self.enter(&name, extension.name(), Named::Other)?;
        }
        for nested in &message.nested_type {
            self.message(&name, nested, false)?;
        }

        for enumeration in &message.enum_type {
            self.enumeration(&name, enumeration)?;
        }
        if is_map_entry(message) && (top || !is_entry_shaped(message)) {
            return Err(format!("{name} is marked as a map entry, but is not a valid one"));
        }
        Ok(())
    }

    fn enumeration(
        &mut self,
        scope: &str,
        enumeration: &'a EnumDescriptorProto,
    ) -> Result<(), String> {
        let name = self.enter(scope, enumeration.name(), Named::Enum(enumeration))?;
        let mut numbers = HashSet::new();
        let aliases = enumeration.options.as_ref().is_some_and(|options| options.allow_alias());
        if enumeration.value.is_empty() {
            return Err(format!("{name} is an enum without values"));
        }
        for value in &enumeration.value {
            // Enum values are siblings of their enum, not children.
            self.enter(scope, value.name(), Named::Other)?;
            if !numbers.insert(value.number()) && !aliases {
                return Err(format!("{name} has two values with number {}", value.number()));
            }
        }
        Ok(())
    }

    fn references(&self, file: &FileDescriptorProto) -> Result<(), String> {
        for message in &file.message_type {
            self.references_of(file.package(), message)?;
        }
        for extension in &file.extension {
            self.extension(file.package(), extension)?;
        }
        for service in &file.service {
            self.service(file.package(), service)?;
        }
        Ok(())
    }

    fn references_of(&self, scope: &str, message: &DescriptorProto) -> Result<(), String> {
        let name = qualified(scope, message.name());
        let oneofs = i32::try_from(message.oneof_decl.len()).unwrap_or(i32::MAX);
        let members = members(message);
        let nested: HashSet<*const DescriptorProto> =
            message.nested_type.iter().map(std::ptr::from_ref).collect();
        for field in &message.field {
            let path = qualified(&name, field.name());
            if field.extendee.is_some()
                || field.oneof_index.is_some_and(|at| !(0..oneofs).contains(&at))
            {
                return Err(format!(
                    "{path} has an invalid oneof index, or is an extension listed as a regular \
                     field"
                ));
            }

            if field.oneof_index.is_some() && field.label() != Label::Optional {
                return Err(format!("{path} is in a oneof, so it cannot be repeated or required"));
            }
            if field.proto3_optional()
                && field.oneof_index.is_none_or(|oneof| members.get(&oneof) != Some(&1))
            {
                return Err(format!(
                    "{path} is a proto3 optional field without its synthetic oneof"
                ));
            }

            if !(1..=FIELD_NUMBER_MAX).contains(&field.number()) {
                return Err(format!("{path} has the invalid field number {}", field.number()));
            }
            if let Some(Named::Message(entry)) = self.field(&path, field)?
                && is_map_entry(entry)
                && (field.label() != Label::Repeated
                    || !nested.contains(&std::ptr::from_ref(entry)))
            {
                return Err(format!("{path} uses the entry type of another map field"));
            }
        }

        for extension in &message.extension {
            self.extension(&name, extension)?;
        }
        for nested in &message.nested_type {
            self.references_of(&name, nested)?;
        }
        Ok(())
    }

    fn extension(&self, scope: &str, extension: &FieldDescriptorProto) -> Result<(), String> {
        let path = qualified(scope, extension.name());
        // No upper bound, because message sets allow any positive number.
        if extension.oneof_index.is_some()
            || extension.number() < 1
            || extension.label() == Label::Required
        {
            return Err(format!("{path} cannot be an extension"));
        }
        match self.get(extension.extendee()) {
            Some(Named::Message(_)) => self.field(&path, extension).map(|_| ()),
            _ => Err(format!(
                "{path} extends '{}', which is not a message in the descriptor set",
                extension.extendee()
            )),
        }
    }

    /// The type that a field is of, if it is not a scalar.
    fn field(&self, path: &str, field: &FieldDescriptorProto) -> Result<Option<Named<'a>>, String> {
        let (Ok(kind), Ok(_)) = (
            Type::try_from(field.r#type.unwrap_or_default()),
            Label::try_from(field.label.unwrap_or_default()),
        ) else {
            return Err(format!("{path} has a missing or unknown type"));
        };

        let named = self.get(field.type_name());
        let fits = match kind {
            Type::Message | Type::Group => {
                matches!(named, Some(Named::Message(_))) && field.default_value.is_none()
            }
            Type::Enum => match (named, &field.default_value) {
                (Some(Named::Enum(enumeration)), Some(default)) => {
                    enumeration.value.iter().any(|value| value.name() == default)
                }
                (named, _) => matches!(named, Some(Named::Enum(_))),
            },
            scalar => {
                field.type_name.is_none()
                    && field
                        .default_value
                        .as_ref()
                        .is_none_or(|default| is_value_of(scalar, default))
            }
        };
        if fits {
            Ok(named)
        } else {
            Err(format!(
                "{path} has an invalid type '{}' or default value {:?}",
                field.type_name(),
                field.default_value()
            ))
        }
    }

    fn service(&self, package: &str, service: &ServiceDescriptorProto) -> Result<(), String> {
        for method in &service.method {
            for name in [method.input_type(), method.output_type()] {
                if !matches!(self.get(name), Some(Named::Message(_))) {
                    return Err(format!(
                        "{}.{}: '{name}' is not a message in the descriptor set",
                        qualified(package, service.name()),
                        method.name()
                    ));
                }
            }
        }
        Ok(())
    }

    /// Looks up a fully qualified name with a leading dot.
    fn get(&self, name: &str) -> Option<Named<'a>> {
        self.0.get(name.strip_prefix('.')?).copied()
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn is_entry_shaped(entry: &DescriptorProto) -> bool {
    let is = |field: &FieldDescriptorProto, name: &str, number: i32| {
        field.name() == name
            && field.number() == number
            && field.label() == Label::Optional
            && field.oneof_index.is_none()
    };
    let no_key = [Type::Double, Type::Float, Type::Group, Type::Message, Type::Bytes, Type::Enum];
    let [key, value] = entry.field.as_slice() else { return false };
    is(key, "key", 1)
        && is(value, "value", 2)
        && !no_key.contains(&key.r#type())
        && value.r#type() != Type::Group
        && entry.extension.is_empty()
}

/// How many fields each oneof has, by its place.
fn members(message: &DescriptorProto) -> HashMap<i32, usize> {
    let mut members = HashMap::new();
    for oneof in message.field.iter().filter_map(|field| field.oneof_index) {
        *members.entry(oneof).or_default() += 1;
    }
    members
}

/// Whether text is a default value of that type, as descriptors hold them.
fn is_value_of(scalar: Type, text: &str) -> bool {
    match scalar {
        Type::Double | Type::Float => {
            matches!(text, "inf" | "-inf" | "nan" | "-nan") || is_number(text)
        }
        Type::Int32 | Type::Sint32 | Type::Sfixed32 => text.parse::<i32>().is_ok(),
        Type::Int64 | Type::Sint64 | Type::Sfixed64 => text.parse::<i64>().is_ok(),
        Type::Uint32 | Type::Fixed32 => text.parse::<u32>().is_ok(),
        Type::Uint64 | Type::Fixed64 => text.parse::<u64>().is_ok(),
        Type::Bool => matches!(text, "true" | "false"),
        Type::Bytes => is_escaped(text),
        Type::String => true,
        Type::Enum | Type::Group | Type::Message => false,
    }
}

/// Returns whether `text` is a decimal number, excluding Rust's spellings of infinity and NaN.
fn is_number(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok()
}

/// C escapes as protoc writes them: a letter, or three octal digits of a byte.
fn is_escaped(text: &str) -> bool {
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let fits = match byte {
            b'\\' => match rest.next() {
                Some(
                    b'n' | b'r' | b't' | b'"' | b'\'' | b'\\' | b'a' | b'b' | b'f' | b'v' | b'?',
                ) => true,
                Some(b'0'..=b'3') => {
                    (0..2).all(|_| rest.next().is_some_and(|digit| (b'0'..=b'7').contains(&digit)))
                }
                Some(b'x' | b'X') => {
                    (0..2).all(|_| rest.next().is_some_and(|digit| digit.is_ascii_hexdigit()))
                }
                _ => false,
            },
            byte => byte.is_ascii(),
        };
        if !fits {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOUND: &str = r#"
        syntax = "proto2";
        package shop.v1;
        message Order {
            required string id = 1;
            map<string, Line> lines = 2;
            oneof way { bool pickup = 3; Address address = 4; }
            repeated group Note = 5 { optional bytes text = 1 [default = "\001\n\"x"]; }
            optional Status status = 6 [default = PAID];
            optional double weight = 7 [default = -inf];
            extensions 100 to max;
        }
        message Line { optional int32 count = 1 [default = -1]; }
        message Address { message Place { optional Address of = 1; } }
        enum Status { option allow_alias = true; OPEN = 0; PAID = 1; SETTLED = 1; }
        extend Order { repeated Line more = 100; }
        service Desk { rpc Take (Order) returns (Line); }
    "#;

    fn sound() -> FileDescriptorProto {
        let files = [("shop/order.proto".to_owned(), SOUND.to_owned())].into();
        let set = crate::compile::compile_texts("shop/order.proto", &files)
            .expect("it compiles")
            .descriptor_set;
        let set = <prost_types::FileDescriptorSet as prost::Message>::decode(set.as_slice())
            .expect("a set");
        set.file.into_iter().next_back().expect("one file")
    }

    /// Returns the outcome of checking the file after `edit`.
    fn report(edit: fn(&mut FileDescriptorProto)) -> String {
        let mut file = sound();
        edit(&mut file);
        check(&[file]).expect_err("it is no longer sound")
    }

    #[test]
    fn compiler_output_passes_the_soundness_check() {
        assert_eq!(check(&[sound()]), Ok(()));
    }

    #[test]
    fn invalid_file_names_and_identifiers_are_reported() {
        assert_eq!(
            report(|file| file.name = Some("../order.proto".to_owned())),
            "\"../order.proto\" is not a file name relative to a folder"
        );
        assert_eq!(
            report(|file| file.package = Some("shop.v 1".to_owned())),
            "shop/order.proto: \"v 1\" is not a valid identifier"
        );
        assert_eq!(
            report(|file| file.message_type[0].field[0].name = None),
            "shop/order.proto: \"\" is not a valid identifier"
        );
        assert_eq!(
            report(|file| file.enum_type[0].value[0].name = Some("A;".to_owned())),
            "shop/order.proto: \"A;\" is not a valid identifier"
        );
        assert_eq!(
            report(|file| file.enum_type[0].value[0].name = Some("Line".to_owned())),
            "shop/order.proto: shop.v1.Line is defined twice"
        );
        assert_eq!(
            check(&[sound(), sound()]),
            Err("two files are called 'shop/order.proto'".to_owned())
        );
    }

    #[test]
    fn unresolved_types_and_invalid_defaults_are_reported() {
        let line = "shop/order.proto: shop.v1.Line.count has an invalid type '' or default value \
            \"x\"";
        assert_eq!(
            report(|file| file.message_type[1].field[0].default_value = Some("x".to_owned())),
            line
        );

        let status = "shop/order.proto: shop.v1.Order.status has an invalid type \
            '.shop.v1.Status' or default value \"GONE\"";
        assert_eq!(
            report(|file| file.message_type[0].field[5].default_value = Some("GONE".to_owned())),
            status
        );

        let address = "shop/order.proto: shop.v1.Order.address has an invalid type \
            '.shop.v1.Gone' or default value \"\"";
        assert_eq!(
            report(
                |file| file.message_type[0].field[3].type_name = Some(".shop.v1.Gone".to_owned())
            ),
            address
        );

        let method = "shop/order.proto: shop.v1.Desk.Take: '.shop.v1.Status' is not a message in \
            the descriptor set";
        assert_eq!(
            report(|file| file.service[0].method[0].input_type = Some(".shop.v1.Status".to_owned())),
            method
        );

        let extended = "shop/order.proto: shop.v1.more extends 'Order', which is not a message in \
            the descriptor set";
        assert_eq!(report(|file| file.extension[0].extendee = Some("Order".to_owned())), extended);
        assert_eq!(
            report(|file| file.dependency = vec!["shop/order.proto".to_owned()]),
            "shop/order.proto imports itself"
        );
    }

    #[test]
    fn invalid_field_numbers_oneofs_and_map_entries_are_reported() {
        assert_eq!(
            report(|file| file.message_type[0].field[0].number = Some(0)),
            "shop/order.proto: shop.v1.Order.id has the invalid field number 0"
        );
        let twice = "shop/order.proto: shop.v1.Order has two fields with number 2";
        assert_eq!(report(|file| file.message_type[0].field[0].number = Some(2)), twice);

        let oneof = "shop/order.proto: shop.v1.Order.id has an invalid oneof index, or is an \
            extension listed as a regular field";
        assert_eq!(report(|file| file.message_type[0].field[0].oneof_index = Some(9)), oneof);
        let entry = "shop/order.proto: shop.v1.Order.LinesEntry is marked as a map entry, but is \
            not a valid one";
        assert_eq!(report(|file| drop(file.message_type[0].nested_type[0].field.pop())), entry);

        let value = "shop/order.proto: shop.v1.Status has two values with number 1";
        assert_eq!(report(|file| file.enum_type[0].options = None), value);
        assert_eq!(
            report(|file| file.enum_type[0].value.clear()),
            "shop/order.proto: shop.v1.Status is an enum without values"
        );
    }
}
