//! Reduces syn's syntax trees to the facts that decide a contract.

use quote::ToTokens;
use syn::ext::IdentExt;
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Expr, FnArg, GenericArgument, Lit, Meta, PathArguments, ReturnType, Token,
    TraitItem, Type,
};

/// A named item.
pub(super) struct Item {
    pub(super) name: String,
    /// The index of its module in the sources.
    pub(super) module: usize,
    pub(super) attributes: Attributes,
    pub(super) body: Body,
}

pub(super) enum Body {
    Struct(Vec<Field>),
    Enum(Vec<Variant>),
    Alias(RustType),
    Trait(Vec<Method>),
}

/// A trait's method that takes a request, and returns a reply in a `Result`.
pub(super) struct Method {
    pub(super) name: String,
    pub(super) doc: String,
    pub(super) request: RustType,
    pub(super) reply: RustType,
}

pub(super) struct Field {
    /// `None` in a tuple.
    pub(super) name: Option<String>,
    pub(super) attributes: Attributes,
    pub(super) ty: RustType,
}

pub(super) struct Variant {
    pub(super) name: String,
    pub(super) attributes: Attributes,
    pub(super) fields: Vec<Field>,
    pub(super) discriminant: Option<i64>,
}

/// A type as it is written.
#[derive(Clone)]
pub(super) struct RustType {
    /// A path such as `chrono::DateTime`, [`SLICE`], [`ARRAY`], or the source of any other type.
    pub(super) path: String,
    pub(super) arguments: Vec<RustType>,
}

pub(super) const SLICE: &str = "[T]";
pub(super) const ARRAY: &str = "[T; N]";

/// The attributes of an item, field or variant, including those inside `cfg_attr`.
#[derive(Default, Clone)]
pub(super) struct Attributes {
    pub(super) doc: String,
    /// One entry per argument, and one with an empty key for the attribute itself.
    pub(super) arguments: Vec<Argument>,
}

/// An argument such as `name = "id"` or `skip`. A leading string has the key [`NAME`].
#[derive(Clone)]
pub(super) struct Argument {
    /// The attribute's path, such as `qwerq::queue`.
    pub(super) attribute: String,
    pub(super) key: String,
    value: String,
}

/// The key of an attribute's unnamed string.
pub(super) const NAME: &str = "0";

impl Field {
    pub(super) fn read_all(fields: &syn::Fields) -> Vec<Field> {
        let mut all = Vec::new();
        for field in fields {
            all.push(Field {
                name: field.ident.as_ref().map(plain_name),
                attributes: Attributes::read(&field.attrs),
                ty: RustType::read(&field.ty),
            });
        }
        all
    }
}

impl Method {
    /// Returns `None` for an item of another form, which the macros report.
    pub(super) fn read(item: &TraitItem) -> Option<Method> {
        let TraitItem::Fn(function) = item else { return None };
        let FnArg::Typed(request) = function.sig.inputs.iter().nth(1)? else { return None };
        let ReturnType::Type(_, output) = &function.sig.output else { return None };
        Some(Method {
            name: plain_name(&function.sig.ident),
            doc: Attributes::read(&function.attrs).doc,
            request: RustType::read(&request.ty),
            reply: RustType::read(output).arguments.into_iter().next()?,
        })
    }
}

impl Variant {
    pub(super) fn read(variant: &syn::Variant) -> Variant {
        Variant {
            name: plain_name(&variant.ident),
            attributes: Attributes::read(&variant.attrs),
            fields: Field::read_all(&variant.fields),
            discriminant: variant.discriminant.as_ref().and_then(|(_, value)| integer(value)),
        }
    }
}

impl RustType {
    /// Returns the type that a path in an attribute names.
    pub(super) fn named(path: &str) -> RustType {
        RustType { path: path.trim_start_matches("::").to_owned(), arguments: Vec::new() }
    }

    pub(super) fn read(ty: &Type) -> RustType {
        let (path, element) = match ty {
            Type::Path(ty) if ty.qself.is_none() => return RustType::read_path(&ty.path),
            Type::Paren(ty) => return RustType::read(&ty.elem),
            Type::Slice(slice) => (SLICE, &slice.elem),
            Type::Array(array) => (ARRAY, &array.elem),
            _ => return RustType::named(&ty.to_token_stream().to_string()),
        };
        RustType { path: path.to_owned(), arguments: vec![RustType::read(element)] }
    }

    pub(super) fn read_path(path: &syn::Path) -> RustType {
        let names: Vec<String> = path.segments.iter().map(|part| plain_name(&part.ident)).collect();
        let mut ty = RustType::named(&names.join("::"));
        if let Some(last) = path.segments.last()
            && let PathArguments::AngleBracketed(arguments) = &last.arguments
        {
            for argument in &arguments.args {
                if let GenericArgument::Type(argument) = argument {
                    ty.arguments.push(RustType::read(argument));
                }
            }
        }
        ty
    }
}

impl Attributes {
    pub(super) fn read(attributes: &[Attribute]) -> Attributes {
        let mut read = Attributes::default();
        for attribute in attributes {
            read.add(&attribute.meta);
        }
        read
    }

    /// Returns the value of an argument, which is empty for a flag.
    pub(super) fn get(&self, attribute: &str, key: &str) -> Option<&str> {
        let mut arguments = self.arguments.iter();
        Some(&arguments.find(|one| one.attribute == attribute && one.key == key)?.value)
    }

    pub(super) fn has(&self, attribute: &str, key: &str) -> bool {
        self.get(attribute, key).is_some()
    }

    pub(super) fn is_test_only(&self) -> bool {
        self.has("cfg", "test") || self.has("test", "") || self.has("tokio::test", "")
    }

    fn add(&mut self, meta: &Meta) {
        let attribute = RustType::read_path(meta.path()).path;
        match meta {
            Meta::NameValue(pair) if attribute == "doc" => {
                if let Expr::Lit(literal) = &pair.value {
                    let line = literal_text(&literal.lit);
                    self.doc += line.strip_prefix(' ').unwrap_or(&line);
                    self.doc.push('\n');
                }
            }
            Meta::List(list) if attribute == "cfg_attr" => {
                // An item with a conditional `cfg` exists whenever the condition is false.
                let inner = list.parse_args_with(conditional_attributes).unwrap_or_default();
                for inner in inner.iter().filter(|inner| !inner.path().is_ident("cfg")) {
                    self.add(inner);
                }
            }
            Meta::List(list) => {
                // Other crates' attributes have any syntax, and the macros report errors in ours.
                let _ =
                    list.parse_args_with(|input: ParseStream<'_>| self.parse(&attribute, input));
            }
            Meta::NameValue(pair) => {
                if let Expr::Lit(literal) = &pair.value {
                    let (attribute, key) = (attribute.clone(), NAME.to_owned());
                    let value = literal_text(&literal.lit);
                    self.arguments.push(Argument { attribute, key, value });
                }
            }
            Meta::Path(_) => {}
        }
        self.arguments.push(Argument { attribute, key: String::new(), value: String::new() });
    }

    fn parse(&mut self, attribute: &str, input: ParseStream<'_>) -> syn::Result<()> {
        while !input.is_empty() {
            let key = if input.peek(Lit) {
                NAME.to_owned()
            } else if input.peek(syn::Ident) && input.peek2(syn::token::Paren) {
                // A nested list, as in serde's `rename(serialize = "..")`.
                let name = plain_name(&input.parse()?);
                input.parse::<proc_macro2::Group>()?;
                name
            } else {
                parse_value(input)?
            };
            let has_value = key == NAME || input.parse::<Option<Token![=]>>()?.is_some();
            let value = if has_value { parse_value(input)? } else { String::new() };
            self.arguments.push(Argument { attribute: attribute.to_owned(), key, value });
            input.parse::<Option<Token![,]>>()?;
        }
        Ok(())
    }
}

/// Parses the arguments of `cfg_attr`. As in the macros, the condition is ignored, because a contract
/// is the same in every build.
fn conditional_attributes(input: ParseStream<'_>) -> syn::Result<Punctuated<Meta, Token![,]>> {
    while input.parse::<Option<Token![,]>>()?.is_none() {
        input.parse::<proc_macro2::TokenTree>()?;
    }
    Punctuated::parse_terminated(input)
}

pub(super) fn plain_name(ident: &syn::Ident) -> String {
    ident.unraw().to_string()
}

/// Returns the last segment of a Rust path.
pub(super) fn last_segment(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

fn parse_value(input: ParseStream<'_>) -> syn::Result<String> {
    if input.peek(Lit) {
        return Ok(literal_text(&input.parse()?));
    }
    Ok(RustType::read(&input.parse()?).path)
}

fn literal_text(literal: &Lit) -> String {
    match literal {
        Lit::Str(text) => text.value(),
        Lit::Int(number) => number.base10_digits().to_owned(),
        _ => String::new(),
    }
}

fn integer(expression: &Expr) -> Option<i64> {
    match expression {
        Expr::Lit(literal) => literal_text(&literal.lit).parse::<u32>().ok().map(i64::from),
        Expr::Unary(unary) if matches!(unary.op, syn::UnOp::Neg(_)) => Some(-integer(&unary.expr)?),
        _ => None,
    }
}
