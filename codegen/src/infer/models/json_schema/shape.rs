//! Reduces one level of a JSON Schema to the kinds of value that it allows.

use std::mem;

use percent_encoding::percent_decode_str;
use qwerq_contracts::json::Json;
use qwerq_proto::excerpt;

use super::keywords::Keywords;
use crate::diagnostic::Diagnostic;

/// The maximum nesting depth of schemas, counting references.
const DEPTH_MAX: usize = 64;

/// The maximum number of schemas to visit. References can multiply a small file exponentially.
const VISITS_MAX: usize = 20_000;

/// The schema that allows any value.
static ANY: Json = Json::Bool(true);

/// The values that a schema allows.
#[derive(Default)]
pub(super) struct Shape<'a> {
    pub(super) kind: Kind<'a>,
    pub(super) is_nullable: bool,
    /// The last component of the reference that led here.
    pub(super) definition: Option<&'a str>,
    pub(super) keywords: Keywords<'a>,
}

/// The values other than `null`.
#[derive(Default)]
pub(super) enum Kind<'a> {
    Never,
    #[default]
    Any,
    /// Values of several kinds.
    Union,
    Scalar(&'static str),
    /// One of a fixed set of strings.
    Choice,
    DateTime,
    /// An array with the schema of its items.
    List(&'a Json),
    Tuple,
    /// An object with any keys, and the schema of its values.
    Map(&'a Json),
    /// An object with the properties of all these schemas.
    Record(Vec<&'a Json>),
    /// An object that allows other keys besides its properties.
    OpenRecord,
}

/// Follows the references of one document, within the limits.
pub(super) struct Reader<'a> {
    document: &'a Json,
    visits: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(document: &'a Json) -> Reader<'a> {
        Reader { document, visits: 0 }
    }

    pub(super) fn shape(
        &mut self,
        schema: &'a Json,
        depth: usize,
    ) -> Result<Shape<'a>, Diagnostic> {
        self.visits += 1;
        if depth > DEPTH_MAX {
            return Err(too_large(&format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        if self.visits > VISITS_MAX {
            return Err(too_large(&format!("has more than {VISITS_MAX} subschemas")));
        }

        let mut shape = Shape { keywords: Keywords::of(schema), ..own_shape(schema)? };
        if let Some(reference) = text(schema, "$ref") {
            let mut target = self.shape(self.follow(reference)?, depth + 1)?;
            // zod numbers its unnamed definitions, so their names are not stable.
            let name =
                reference.strip_prefix("#/$defs/").or(reference.strip_prefix("#/definitions/"));
            target.definition = name.filter(|name| !name.starts_with("__") && !name.contains('/'));
            shape = shape.and(target);
        }
        for part in list(schema, "allOf") {
            shape = shape.and(self.shape(part, depth + 1)?);
        }
        for keyword in ["anyOf", "oneOf"] {
            if get(schema, keyword).is_some() {
                let mut union = Shape::new(Kind::Never);
                for alternative in list(schema, keyword) {
                    union = union.or(self.shape(alternative, depth + 1)?);
                }
                shape = shape.and(union);
            }
        }

        shape.is_nullable |= get(schema, "nullable") == Some(&Json::Bool(true));
        Ok(shape)
    }

    fn follow(&self, reference: &str) -> Result<&'a Json, Diagnostic> {
        let error = |reason: &str| {
            Diagnostic::error(format!("the reference `{}` {reason}", excerpt(reference)))
                .help("put the definition in this file, and refer to it as `#/$defs/Name`")
        };
        let mut steps = reference.split('/');
        if steps.next() != Some("#") {
            return Err(error("is not local"));
        }

        let mut schema = self.document;
        for step in steps {
            let next = match schema {
                Json::Array(items) => step.parse().ok().and_then(|at: usize| items.get(at)),
                _ => get(schema, &unescape(step)),
            };
            schema = next.ok_or_else(|| error("has no target"))?;
        }
        Ok(schema)
    }
}

impl<'a> Shape<'a> {
    fn new(kind: Kind<'a>) -> Shape<'a> {
        Shape { kind, ..Shape::default() }
    }

    fn null() -> Shape<'a> {
        Shape { is_nullable: true, ..Shape::new(Kind::Never) }
    }

    /// Returns a shape that allows the values of either.
    fn or(self, other: Shape<'a>) -> Shape<'a> {
        use Kind::{Choice, DateTime, Scalar};

        let kind = match (self.kind, other.kind) {
            (Kind::Never, kind) | (kind, Kind::Never) => kind,
            (Kind::Any, _) | (_, Kind::Any) => Kind::Any,
            (Choice, Choice) => Choice,
            (Choice | DateTime | Scalar("string"), Choice | DateTime | Scalar("string")) => {
                Scalar("string")
            }
            (Scalar(one), Scalar(other)) if one == other => Scalar(one),
            (Scalar("int32" | "int64"), Scalar("int32" | "int64")) => Scalar("int64"),
            (Scalar("int32" | "int64" | "double"), Scalar("int32" | "int64" | "double")) => {
                Scalar("double")
            }
            _ => Kind::Union,
        };
        Shape {
            kind,
            is_nullable: self.is_nullable || other.is_nullable,
            definition: self.definition.or(other.definition),
            keywords: self.keywords.merge(other.keywords),
        }
    }

    /// Returns a shape that allows at least the values that both allow.
    pub(super) fn and(mut self, mut other: Shape<'a>) -> Shape<'a> {
        let keywords = mem::take(&mut self.keywords).merge(mem::take(&mut other.keywords));
        Shape { keywords, ..self.intersect(other) }
    }

    fn intersect(self, other: Shape<'a>) -> Shape<'a> {
        let kind = match (&self.kind, &other.kind) {
            (Kind::Any, _) => return other,
            (Kind::Map(values), Kind::Record(_)) if std::ptr::eq(*values, &ANY) => return other,
            (_, Kind::Any) => return self,
            (Kind::Record(one), Kind::Record(other)) => Kind::Record([&one[..], other].concat()),
            (Kind::Record(_), _) | (Kind::Map(_), Kind::Record(_)) => Kind::OpenRecord,
            _ => return self,
        };
        Shape { is_nullable: self.is_nullable && other.is_nullable, ..Shape::new(kind) }
    }
}

/// Returns the shape that a schema has without its references and combinators.
fn own_shape(schema: &Json) -> Result<Shape<'_>, Diagnostic> {
    let mut shape = Shape::new(Kind::Never);
    // zod writes `undefined` and `never` as `{"not": {}}`.
    if get(schema, "not") == Some(&Json::Object(Vec::new())) {
        return Ok(shape);
    }

    let constants = get(schema, "const").map_or(list(schema, "enum"), std::slice::from_ref);
    let types = list(schema, "type");
    if !constants.is_empty() {
        for constant in constants {
            shape = shape.or(constant_shape(constant));
        }
        shape.is_nullable |= types.contains(&Json::String("null".to_owned()));
    } else if !types.is_empty() {
        for name in types {
            shape = shape.or(type_shape(schema, name)?);
        }
    } else if get(schema, "properties").is_some() {
        shape.kind = object_kind(schema);
    } else {
        shape.kind = Kind::Any;
    }
    Ok(shape)
}

fn constant_shape(constant: &Json) -> Shape<'_> {
    Shape::new(match constant {
        Json::Null => return Shape::null(),
        Json::Bool(_) => Kind::Scalar("bool"),
        Json::String(_) => Kind::Choice,
        Json::Number(number) => Kind::Scalar(match number.as_i64().map(i32::try_from) {
            Some(Ok(_)) => "int32",
            Some(Err(_)) => "int64",
            None => "double",
        }),
        Json::Digits(_) => Kind::Scalar("double"),
        Json::Array(_) | Json::Object(_) => Kind::Union,
    })
}

fn type_shape<'a>(schema: &'a Json, name: &Json) -> Result<Shape<'a>, Diagnostic> {
    let word = if let Json::String(word) = name { word.as_str() } else { "" };
    Ok(Shape::new(match word {
        "null" => return Ok(Shape::null()),
        "boolean" => Kind::Scalar("bool"),
        "number" => Kind::Scalar("double"),
        "integer" => Kind::Scalar(integer_type(schema)),
        "string" if text(schema, "format") == Some("date-time") => Kind::DateTime,
        "string" => Kind::Scalar("string"),
        "array" => match (get(schema, "prefixItems"), get(schema, "items")) {
            (Some(_), _) | (_, Some(Json::Array(_))) => Kind::Tuple,
            (None, items) => Kind::List(items.unwrap_or(&ANY)),
        },
        "object" => object_kind(schema),
        _ => {
            let message = format!("{} is not a JSON Schema type", excerpt(&name.to_string()));
            return Err(Diagnostic::error(message));
        }
    }))
}

/// Chooses 64 bits even for a small range, because a bound may be raised but a type must stay.
fn integer_type(schema: &Json) -> &'static str {
    match get(schema, "maximum").or(get(schema, "exclusiveMaximum")) {
        Some(bound) if bound.as_f64() > Some(2_f64.powi(63)) => "uint64",
        _ => "int64",
    }
}

fn object_kind(schema: &Json) -> Kind<'_> {
    let additional = get(schema, "additionalProperties");
    let is_closed = additional == Some(&Json::Bool(false));
    let properties = entries(schema, "properties");
    match (entries(schema, "patternProperties"), additional.filter(|_| !is_closed)) {
        ([], None) if is_closed || get(schema, "properties").is_some() => {
            Kind::Record(vec![schema])
        }
        ([], values) if properties.is_empty() => Kind::Map(values.unwrap_or(&ANY)),
        ([(_, values)], None) if properties.is_empty() => Kind::Map(values),
        _ => Kind::OpenRecord,
    }
}

pub(super) fn too_large(reason: &str) -> Diagnostic {
    Diagnostic::error(format!("the schema {reason}")).help("export a smaller part of the model")
}

/// Decodes one step of a JSON Pointer in a URI fragment.
fn unescape(step: &str) -> String {
    percent_decode_str(step).decode_utf8_lossy().replace("~1", "/").replace("~0", "~")
}

pub(super) fn get<'a>(schema: &'a Json, keyword: &str) -> Option<&'a Json> {
    let Json::Object(entries) = schema else { return None };
    entries.iter().find(|(key, _)| key == keyword).map(|(_, value)| value)
}

pub(super) fn text<'a>(schema: &'a Json, keyword: &str) -> Option<&'a str> {
    if let Json::String(text) = get(schema, keyword)? { Some(text) } else { None }
}

/// Returns the items of a keyword's array. Any other value counts as a single item.
pub(super) fn list<'a>(schema: &'a Json, keyword: &str) -> &'a [Json] {
    match get(schema, keyword) {
        Some(Json::Array(items)) => items,
        Some(item) => std::slice::from_ref(item),
        None => &[],
    }
}

pub(super) fn entries<'a>(schema: &'a Json, keyword: &str) -> &'a [(String, Json)] {
    if let Some(Json::Object(entries)) = get(schema, keyword) { entries } else { &[] }
}
