//! Drafts a message whose JSON mapping accepts the documents that a JSON Schema allows.
//!
//! The messages of inner objects are nested in the root message, so that several schemas can share
//! a file even if their definitions have the same names.

mod further_keys;
mod keywords;
mod presence;
mod shape;

use std::collections::BTreeMap;

use qwerq_contracts::default_json_name;
use qwerq_contracts::json::Json;

use self::further_keys::FurtherKeys;
use self::keywords::Keywords;
use self::presence::Presence;
use self::shape::{Kind, Reader, Shape, entries, get, list, text, too_large};
use super::draft::{Draft, DraftType, Element, FieldType, Label, Member, split_name};
use super::history::{Fields, History};
use super::outline::{DeclaredMember, Outline};
use crate::descriptor::qualified;
use crate::diagnostic::Diagnostic;
use crate::infer::names::{self, Messages, message_name};
use crate::infer::types::{LIST, STRUCT, VALUE, quoted};

/// The maximum number of properties of one object.
const PROPERTIES_MAX: usize = 1_000;

const UNION: &str = "protobuf has no such union, so it is a Value, which accepts any JSON";
const TUPLE: &str = "protobuf has no tuples, so its items are Values, which accept any JSON";
const NESTED: &str = "protobuf cannot nest lists and maps, so its items are Values";
const NULL_ITEM: &str = "its items may be null, so they are Values, which accept any JSON";
const OPEN: &str = "the object allows further keys, so it is a Struct, which accepts any object";
const CHOICE: &str =
    "it is a string, so that its JSON stays the same; add a value rule to limit it";
const DATE_TIME: &str = "it is a string; write google.protobuf.Timestamp if it always has a zone";

pub(super) fn parse(text: &str) -> Result<Json, Diagnostic> {
    let schema = Json::parse(text.as_bytes()).map_err(|error| Diagnostic::error(error.message))?;
    let keywords = ["$schema", "$ref", "type", "properties", "allOf", "anyOf", "oneOf"];
    if keywords.iter().all(|keyword| get(&schema, keyword).is_none()) {
        let error =
            Diagnostic::error("this is not a JSON Schema: it has no `type` or `properties`");
        return Err(error.help("for sample messages, pass the file without --json-schema"));
    }
    Ok(schema)
}

/// Returns the model's name. The root of a recursive model is a reference to its definition.
pub(super) fn title(schema: &Json) -> Option<&str> {
    text(schema, "title").or_else(|| text(schema, "$ref")?.rsplit('/').next())
}

/// Drafts the message at the path `root`. Also returns the contract's type, which is a well-known
/// type if the schema does not describe an object with fixed keys.
pub(super) fn draft(
    schema: &Json,
    root: &str,
    history: History<'_>,
) -> Result<(Draft, Element), Diagnostic> {
    let outline = history.outline;
    let mut drafter = Drafter {
        reader: Reader::new(schema),
        root,
        outline,
        history,
        hides_defaults: presence::hides_defaults(schema),
        further_keys: FurtherKeys::new(schema),
        names: Messages::default(),
        records: BTreeMap::new(),
        draft: Draft::default(),
    };
    drafter.names.take(split_name(root).1);
    for path in outline.types.keys().filter(|path| split_name(path).0 == root) {
        drafter.names.take(split_name(path).1);
    }

    let shape = drafter.reader.shape(schema, 0)?;
    let well_known = match shape.kind {
        _ if shape.is_nullable => VALUE,
        Kind::Record(parts) => {
            drafter.message(root, parts, &shape.keywords, 0)?;
            drafter.further_keys.report(&mut drafter.draft);
            return Ok((drafter.draft, Element::Local(root.to_owned())));
        }
        Kind::Map(_) | Kind::OpenRecord => STRUCT,
        Kind::List(_) | Kind::Tuple => LIST,
        _ => VALUE,
    };
    let warning = Diagnostic::warning(format!(
        "the model is not an object with fixed keys, so its type is {well_known}"
    ));
    let help =
        "for typed fields, forbid further keys, and give each member of a union its own queue";
    drafter.draft.findings.push(warning.help(help));
    Ok((drafter.draft, Element::Named(well_known.to_owned())))
}

struct Drafter<'a> {
    reader: Reader<'a>,
    root: &'a str,
    outline: &'a Outline,
    history: History<'a>,
    hides_defaults: bool,
    further_keys: FurtherKeys<'a>,
    names: Messages,
    /// The schemas of each drafted message, by its path.
    records: BTreeMap<String, Vec<&'a Json>>,
    draft: Draft,
}

/// The field whose type is being chosen.
struct Field<'a> {
    message: &'a str,
    name: &'a str,
    /// Its element type in the existing file.
    written: Option<Element>,
    /// The fields of its message before this run, unless the message is new.
    earlier: Option<&'a Fields>,
    depth: usize,
    findings: Vec<&'static str>,
    is_secret: bool,
}

impl<'a> Drafter<'a> {
    fn message(
        &mut self,
        path: &str,
        parts: Vec<&'a Json>,
        keywords: &Keywords<'a>,
        depth: usize,
    ) -> Result<(), Diagnostic> {
        let at = self.draft.types.len();
        let doc = description(parts[0]);
        self.draft.types.push(DraftType { path: path.to_owned(), doc, ..DraftType::default() });
        self.records.insert(path.to_owned(), parts.clone());

        let mut keys: Vec<&str> = Vec::new();
        let mut schemas: Vec<Vec<&'a Json>> = Vec::new();
        for (key, schema) in parts.iter().flat_map(|part| entries(part, "properties")) {
            if let Some(known) = keys.iter().position(|known| known == key) {
                schemas[known].push(schema);
            } else if keys.len() == PROPERTIES_MAX {
                return Err(too_large(&format!("has an object with over {PROPERTIES_MAX} keys")));
            } else {
                keys.push(key);
                schemas.push(vec![schema]);
            }
        }

        let earlier = self.history.fields(path);
        if earlier.is_none() {
            self.further_keys.check_open(path, keywords);
        }
        self.further_keys.check_conditional(path, &parts, keywords, &keys);

        let declared = self.outline.members(path);
        for (index, name) in field_names(&keys, declared).into_iter().enumerate() {
            let key = keys[index];
            let wanted = Json::String(key.to_owned());
            let is_required = parts.iter().any(|part| list(part, "required").contains(&wanted));
            let old = declared.iter().find(|old| old.name == name);
            let written = old.and_then(|old| self.outline.field_type(path, old));
            let mut field = Field {
                message: path,
                name: &name,
                written: written.map(|ty| ty.element),
                earlier: earlier.as_ref(),
                depth: depth + 1,
                findings: Vec::new(),
                is_secret: false,
            };
            let mut ty = self.property(&mut field, &schemas[index], is_required)?;
            if old.is_some_and(|old| json_literal(old) != quoted(key)) {
                self.draft.findings.push(other_json_name(path, &name, key));
            }

            // The user may have grouped optional fields into a oneof, where labels are not allowed.
            let oneof = old.and_then(|old| old.oneof.clone());
            if oneof.is_some() {
                ty.label = Label::Plain;
            }
            self.draft.types[at].members.push(Member {
                doc: description(schemas[index][0]),
                ty: Some(ty),
                number: None,
                oneof,
                json_name: (default_json_name(&name) != key).then(|| key.to_owned()),
                findings: field.findings,
                is_secret: field.is_secret,
                name,
            });
        }
        Ok(())
    }

    /// Chooses the type of a property, which has several schemas if it is in an intersection.
    fn property(
        &mut self,
        field: &mut Field<'_>,
        schemas: &[&'a Json],
        is_required: bool,
    ) -> Result<FieldType, Diagnostic> {
        let mut shape = Shape::default();
        for schema in schemas {
            shape = shape.and(self.reader.shape(schema, field.depth)?);
        }
        field.is_secret |= shape.keywords.is_secret;
        let presence = Presence {
            is_required,
            is_nullable: shape.is_nullable,
            default: shape.keywords.default,
            hides_defaults: self.hides_defaults,
            refuses_zero: shape.keywords.refuses_zero,
            earlier: field.earlier.and_then(|fields| fields.get(field.name)),
            has_older_messages: field.earlier.is_some(),
        };

        let mut ty = match presence.free_form_type(&shape, &mut field.findings) {
            Some(ty) => ty,
            None => self.field_type(field, shape)?,
        };
        if ty.element.name() == VALUE {
            // Libraries disagree on what `null` means for a repeated Value.
            ty = match ty.label {
                Label::Map(_) => FieldType::named(STRUCT),
                Label::Repeated if presence.is_nullable || !is_required => FieldType::named(LIST),
                _ => ty,
            };
        }

        field.findings.extend(presence.refused_absence(&ty));
        if let Some(warning) = presence.unfilled(&ty) {
            self.draft.required.insert(format!("{}.{}", field.message, field.name), warning);
        }
        Ok(presence.label(ty))
    }

    fn field_type(
        &mut self,
        field: &mut Field<'_>,
        shape: Shape<'a>,
    ) -> Result<FieldType, Diagnostic> {
        Ok(match shape.kind {
            Kind::Never | Kind::Any => FieldType::named(VALUE),
            Kind::Union => field.fall_back(VALUE, UNION),
            Kind::Scalar(name) => FieldType::named(name),
            Kind::Choice => field.fall_back("string", CHOICE),
            // pydantic also writes times without a zone, which a Timestamp refuses.
            Kind::DateTime => field.fall_back("string", DATE_TIME),
            Kind::List(items) => self.item_type(field, items)?.with_label(Label::Repeated),
            Kind::Tuple => field.fall_back(VALUE, TUPLE).with_label(Label::Repeated),
            Kind::Map(values) => {
                self.item_type(field, values)?.with_label(Label::Map("string".to_owned()))
            }
            Kind::Record(parts) => self.record(field, parts, shape.definition, &shape.keywords)?,
            Kind::OpenRecord => field.fall_back(STRUCT, OPEN),
        })
    }

    fn item_type(
        &mut self,
        field: &mut Field<'_>,
        schema: &'a Json,
    ) -> Result<FieldType, Diagnostic> {
        field.depth += 1;
        let shape = self.reader.shape(schema, field.depth)?;
        field.is_secret |= shape.keywords.is_secret;
        match shape.kind {
            Kind::List(_) | Kind::Tuple | Kind::Map(_) => Ok(field.fall_back(VALUE, NESTED)),
            _ if shape.is_nullable => Ok(field.fall_back(VALUE, NULL_ITEM)),
            _ => self.field_type(field, shape),
        }
    }

    /// Returns the message for an object. An existing field keeps its message, whatever its name.
    fn record(
        &mut self,
        field: &Field<'_>,
        parts: Vec<&'a Json>,
        definition: Option<&str>,
        keywords: &Keywords<'a>,
    ) -> Result<FieldType, Diagnostic> {
        let path = match &field.written {
            Some(Element::Local(path)) => path.clone(),
            Some(Element::Named(_)) => return Ok(FieldType::local(&message_name(field.name))),
            None => self.record_path(field, &parts, definition),
        };

        match self.records.get(&path) {
            None => self.message(&path, parts, keywords, field.depth)?,
            Some(drafted) if have_same_properties(drafted, &parts) => {}
            Some(_) => {
                let error = Diagnostic::error(format!(
                    "`{}.{}` shares the message `{path}` with a different object",
                    field.message, field.name
                ));
                return Err(error.help("give the field a copy of that message in the .proto file"));
            }
        }
        Ok(FieldType::local(&path))
    }

    /// Names the message of a new field. Fields that refer to one definition share its message.
    fn record_path(
        &mut self,
        field: &Field<'_>,
        parts: &[&Json],
        definition: Option<&str>,
    ) -> String {
        for (path, drafted) in &self.records {
            if drafted.len() == parts.len()
                && drafted.iter().zip(parts).all(|(one, other)| std::ptr::eq(*one, *other))
            {
                return path.clone();
            }
        }

        let preferred = message_name(definition.unwrap_or(field.name));
        let path = qualified(self.root, &preferred);
        let is_unclaimed =
            self.outline.types.contains_key(&path) && !self.records.contains_key(&path);
        if definition.is_some() && is_unclaimed {
            return path;
        }
        qualified(self.root, &self.names.of_field(split_name(field.message).1, &preferred))
    }
}

impl Field<'_> {
    /// Returns a type that allows more than the schema does, and records why.
    fn fall_back(&mut self, name: &str, finding: &'static str) -> FieldType {
        self.findings.push(finding);
        FieldType::named(name)
    }
}

/// Names the field for each key. A key that an existing field accepts stays with that field.
fn field_names(keys: &[&str], declared: &[DeclaredMember]) -> Vec<String> {
    let mut by_key = BTreeMap::new();
    for old in declared {
        by_key.entry(quoted(&old.name)).or_insert_with(|| old.name.clone());
        by_key.insert(json_literal(old), old.name.clone());
    }

    // Existing names come first and are dropped again, so that no new field takes one of them.
    let mut wanted: Vec<&str> = declared.iter().map(|old| old.name.as_str()).collect();
    wanted.extend(keys.iter().filter(|key| !by_key.contains_key(&quoted(key))));
    let mut fresh = names::fields(&wanted).into_iter().skip(declared.len());
    keys.iter().filter_map(|key| by_key.remove(&quoted(key)).or_else(|| fresh.next())).collect()
}

/// Returns a field's JSON key as a string literal.
fn json_literal(field: &DeclaredMember) -> String {
    match &field.json_name {
        Some(literal) if literal.starts_with('\'') => quoted(literal.trim_matches('\'')),
        Some(literal) => literal.clone(),
        None => quoted(&default_json_name(&field.name)),
    }
}

fn other_json_name(path: &str, name: &str, key: &str) -> Diagnostic {
    Diagnostic::warning(format!("`{path}.{name}` has another JSON key than the model"))
        .help(format!("set `[json_name = {}]` on the field", quoted(key)))
}

fn have_same_properties(one: &[&Json], other: &[&Json]) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|(one, other)| {
            std::ptr::eq(*one, *other) || get(one, "properties") == get(other, "properties")
        })
}

fn description(schema: &Json) -> String {
    text(schema, "description").unwrap_or_default().to_owned()
}
