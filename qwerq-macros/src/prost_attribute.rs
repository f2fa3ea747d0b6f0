//! Parses `#[prost(..)]` as prost-derive does, keeping the span of each argument.
//!
//! Most invalid arguments are left for prost to report.

use std::fmt;

use proc_macro2::Span;
use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{Attribute, Expr, ExprLit, Lit, LitStr, Meta, Path, Token};

use crate::diagnostics::{Diagnostics, code};
use crate::lock::schema::{Cardinality, FieldType, Scalar};

/// The arguments of a member's `#[prost(..)]` attributes.
#[derive(Default)]
pub(crate) struct ProstAttribute {
    /// The span of the first attribute.
    pub(crate) span: Option<Span>,
    pub(crate) kind: Option<(Span, ProstType)>,
    pub(crate) label: Option<(Span, Cardinality)>,
    /// `tag = "3"`, or `tags = "3, 4"` of a oneof.
    pub(crate) tags: Option<(Span, Vec<u32>)>,
    pub(crate) packed: Option<(Span, bool)>,
    pub(crate) default: Option<(Span, String)>,
    pub(crate) boxed: bool,
}

/// The field type declared in the attribute.
#[derive(Clone)]
pub(crate) enum ProstType {
    Scalar(Scalar),
    Message,
    Group,
    /// The Rust enum.
    Enumeration(Path),
    Map(Scalar, Box<ProstType>),
    /// The Rust enum.
    Oneof(Path),
}

impl ProstAttribute {
    /// Reads all `#[prost(..)]` of a field.
    pub(crate) fn read(attributes: &[Attribute], errors: &mut Diagnostics) -> ProstAttribute {
        let mut read = ProstAttribute::default();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("prost")) {
            read.span.get_or_insert(attribute.span());
            let parts = attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated);
            for part in errors.keep(parts).into_iter().flatten() {
                read.part(&part, errors);
            }
        }
        read
    }

    fn part(&mut self, part: &Meta, errors: &mut Diagnostics) {
        let span = part.span();
        let Some(name) = part.path().get_ident().map(ToString::to_string) else { return };
        let value = value_of(part);
        let text = value.as_ref().map(|value| value.value());
        match (&*name, text) {
            ("optional", _) => self.label = Some((span, Cardinality::Optional)),
            ("required", _) => self.label = Some((span, Cardinality::Required)),
            ("repeated", _) => self.label = Some((span, Cardinality::Repeated)),
            ("boxed", _) => self.boxed = true,
            ("packed", text) => self.packed = Some((span, text.is_none_or(|text| text == "true"))),
            ("default", Some(text)) => self.default = Some((span, text)),
            ("tag" | "tags", Some(text)) => {
                let tags: Result<Vec<u32>, _> =
                    text.split(',').map(|tag| tag.trim().parse()).collect();
                match tags {
                    Ok(tags) => self.tags = Some((span, tags)),
                    Err(_) => errors.at(span, format!("invalid field number `{text}`")),
                }
            }
            ("message", None) => self.kind = Some((span, ProstType::Message)),
            ("group", None) => self.kind = Some((span, ProstType::Group)),
            ("enumeration" | "oneof", Some(text)) => {
                let literal = LitStr::new(&text, value.map_or(span, |value| value.span()));
                if let Some(path) = errors.keep(literal.parse::<Path>()) {
                    let written = if name == "oneof" {
                        ProstType::Oneof(path)
                    } else {
                        ProstType::Enumeration(path)
                    };
                    self.kind = Some((span, written));
                }
            }
            ("map" | "hash_map" | "btree_map", Some(text)) => {
                let literal = LitStr::new(&text, value.map_or(span, |value| value.span()));
                match map(&literal) {
                    Some(map) => self.kind = Some((span, map)),
                    None => errors.at(
                        span,
                        format!(
                            "invalid map type `{text}`; expected a key and a \
                            value, as in `map = \"string, int32\"`"
                        ),
                    ),
                }
            }
            (scalar, _) => {
                if let Some(scalar) = Scalar::named(scalar) {
                    self.kind = Some((span, ProstType::Scalar(scalar)));
                }
            }
        }
    }

    /// Whether the attribute has a tag. If so, it is treated as complete and nothing is inferred.
    pub(crate) fn is_numbered(&self) -> bool {
        self.tags.is_some()
    }

    /// The Rust enum of the field or of its map values, if the attribute names one.
    pub(crate) fn enumeration(&self) -> Option<&Path> {
        let (_, kind) = self.kind.as_ref()?;
        let value = match kind {
            ProstType::Map(_, value) => value,
            kind => kind,
        };
        match value {
            ProstType::Enumeration(path) => Some(path),
            _ => None,
        }
    }

    /// The explicit label, or else the one that prost implies.
    pub(crate) fn cardinality(&self) -> Cardinality {
        match (&self.label, &self.kind) {
            (Some((_, label)), _) => *label,
            (None, Some((_, ProstType::Map(..)))) => Cardinality::Repeated,
            (None, Some((_, ProstType::Message | ProstType::Group | ProstType::Oneof(_)))) => {
                Cardinality::Optional
            }
            (None, _) => Cardinality::Implicit,
        }
    }

    /// Whether prost packs the elements.
    pub(crate) fn is_packed(&self) -> bool {
        let can_be = match &self.kind {
            Some((_, ProstType::Scalar(scalar))) => scalar.is_numeric(),
            Some((_, ProstType::Enumeration(_))) => true,
            _ => false,
        };
        self.cardinality() == Cardinality::Repeated
            && self.packed.map_or(can_be, |(_, packed)| packed)
    }
}

impl ProstType {
    /// Whether this matches `kind`, ignoring the names of messages and enums.
    pub(crate) fn is(&self, kind: &FieldType) -> bool {
        match (self, kind) {
            (ProstType::Scalar(own), FieldType::Scalar(kind)) => own == kind,
            (ProstType::Map(own_key, own), FieldType::Map(key, value)) => {
                own_key == key && own.is(value)
            }
            (ProstType::Message, FieldType::Message(_))
            | (ProstType::Group, FieldType::Group(_))
            | (ProstType::Enumeration(_), FieldType::Enum(_)) => true,
            _ => false,
        }
    }
}

impl fmt::Display for ProstType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProstType::Scalar(scalar) => scalar.fmt(f),
            ProstType::Message => f.write_str("message"),
            ProstType::Group => f.write_str("group"),
            ProstType::Enumeration(path) => write!(f, "enum {}", code(path)),
            ProstType::Map(key, value) => write!(f, "map<{key}, {value}>"),
            ProstType::Oneof(path) => write!(f, "oneof {}", code(path)),
        }
    }
}

/// Formats the label and type for error messages.
impl fmt::Display for ProstAttribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match &self.label {
            Some((_, Cardinality::Optional)) => "optional ",
            Some((_, Cardinality::Required)) => "required ",
            Some((_, Cardinality::Repeated)) => "repeated ",
            _ => "",
        };
        match &self.kind {
            Some((_, kind)) => write!(f, "{label}{kind}"),
            None => write!(f, "{label}no type"),
        }
    }
}

/// The value of `key = "value"`, `key = 3` or `key(value)` as text.
fn value_of(part: &Meta) -> Option<LitStr> {
    match part {
        Meta::Path(_) => None,
        Meta::NameValue(pair) => match &pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.clone()),
            other => Some(LitStr::new(&other.to_token_stream().to_string(), other.span())),
        },
        Meta::List(list) => Some(LitStr::new(&list.tokens.to_string(), list.tokens.span())),
    }
}

/// `"string, enumeration(Status)"`
fn map(literal: &LitStr) -> Option<ProstType> {
    let text = literal.value();
    let (key, value) = text.split_once(',')?;
    let key = Scalar::named(key.trim())?;
    let value = value.trim();
    let enumeration = || {
        let inner = value.strip_prefix("enumeration")?.trim();
        let inner = inner.strip_prefix(['(', '<'])?.strip_suffix([')', '>'])?;
        LitStr::new(inner.trim(), literal.span()).parse::<Path>().ok().map(ProstType::Enumeration)
    };
    let value = match value {
        "message" => ProstType::Message,
        scalar => Scalar::named(scalar).map(ProstType::Scalar).or_else(enumeration)?,
    };
    Some(ProstType::Map(key, Box::new(value)))
}
