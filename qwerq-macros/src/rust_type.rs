//! Splits a field's Rust type into its container and value type.
//!
//! Macros cannot resolve type aliases, so those are left to const assertions.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{GenericArgument, PathArguments, Type};

use crate::lock::schema::Scalar;

/// The container around a field's value type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wrapper {
    Plain,
    Option,
    /// A list or set.
    Vec,
    Map,
}

/// A smart pointer, which has no effect on the encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pointer {
    Box,
    Arc,
}

impl ToTokens for Pointer {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(match self {
            Pointer::Box => quote!(::std::boxed::Box),
            Pointer::Arc => quote!(::std::sync::Arc),
        });
    }
}

/// The components of a field's type.
pub(crate) struct RustType<'t> {
    /// The pointer around a list or map.
    pub(crate) outer_pointer: Option<Pointer>,
    /// The type without `outer_pointer`.
    container: &'t Type,
    pub(crate) wrapper: Wrapper,
    /// The keys of a map.
    pub(crate) key: Option<&'t Type>,
    /// The pointer around each value.
    pub(crate) pointer: Option<Pointer>,
    /// The type of the value, without `pointer`.
    pub(crate) inner: &'t Type,
}

impl<'t> RustType<'t> {
    /// Splits a type. `Vec<u8>` counts as bytes, not as a repeated field.
    pub(crate) fn of(ty: &'t Type) -> RustType<'t> {
        let (outer_pointer, container) = match split_pointer(ty) {
            (pointer, target)
                if matches!(split_container(target).0, Wrapper::Vec | Wrapper::Map) =>
            {
                (pointer, target)
            }
            _ => (None, ty),
        };
        let (wrapper, key, value) = split_container(container);
        let (pointer, inner) = split_pointer(value);
        RustType { outer_pointer, container, wrapper, key, pointer, inner }
    }

    /// Reads the type as one value, even if it is named like a container.
    pub(crate) fn single(ty: &'t Type) -> RustType<'t> {
        let (pointer, inner) = split_pointer(ty);
        RustType {
            outer_pointer: None,
            container: ty,
            wrapper: Wrapper::Plain,
            key: None,
            pointer,
            inner,
        }
    }

    /// Makes the pointer around each value part of the value's type.
    pub(crate) fn keep_pointer(&mut self) {
        self.pointer = None;
        self.inner = match self.wrapper {
            Wrapper::Plain => self.container,
            _ => split_container(self.container).2,
        };
    }

    /// Whether prost can encode the container, if there is one.
    pub(crate) fn has_prost_container(&self) -> bool {
        let (name, arguments) = generic(self.container).unwrap_or_default();
        match self.wrapper {
            _ if self.outer_pointer.is_some() => false,
            Wrapper::Plain | Wrapper::Option => true,
            Wrapper::Vec => name == "Vec",
            Wrapper::Map => name == "HashMap" && arguments.len() == 2,
        }
    }

    /// Generates a reference to the list or map at `place`, which a `for` loop accepts. A call of
    /// `iter` could resolve to a trait that the application has imported.
    pub(crate) fn borrow_container(&self, place: &TokenStream) -> TokenStream {
        let is_slice = matches!(last_name(self.container).as_deref(), Some("Arc" | "Box"));
        let outer = self.outer_pointer.map(|_| quote!(*));
        let inner = is_slice.then(|| quote!(*));
        quote!(&#inner #outer #place)
    }

    pub(crate) fn is_hash_set(&self) -> bool {
        last_name(self.container).as_deref() == Some("HashSet")
    }
}

/// Returns a type's container, key type and value type.
fn split_container(ty: &Type) -> (Wrapper, Option<&Type>, &Type) {
    let (name, arguments) = generic(ty).unwrap_or_default();
    match (&*name, &*arguments) {
        ("Option", [value]) => (Wrapper::Option, None, value),
        ("Vec", [value]) if !is_byte(value) => (Wrapper::Vec, None, value),
        ("Arc" | "Box", [Type::Slice(slice)]) if !is_byte(&slice.elem) => {
            (Wrapper::Vec, None, &slice.elem)
        }
        ("BTreeSet" | "HashSet" | "VecDeque", [value, ..]) => (Wrapper::Vec, None, value),
        ("BTreeMap" | "HashMap", [key, value, ..]) => (Wrapper::Map, Some(key), value),
        _ => (Wrapper::Plain, None, ty),
    }
}

/// Returns the `T` of an `Option<T>`.
pub(crate) fn option_content(ty: &Type) -> Option<&Type> {
    let (wrapper, _, content) = split_container(ty);
    (wrapper == Wrapper::Option).then_some(content)
}

/// Removes a pointer from a type, unless its target is unsized.
fn split_pointer(ty: &Type) -> (Option<Pointer>, &Type) {
    let (name, arguments) = generic(ty).unwrap_or_default();
    match (&*name, &*arguments) {
        (_, [Type::Slice(_)]) => (None, ty),
        (_, [target]) if name_of(target).as_deref() == Some("str") => (None, ty),
        ("Box", [target]) => (Some(Pointer::Box), target),
        ("Arc", [target]) => (Some(Pointer::Arc), target),
        _ => (None, ty),
    }
}

fn is_byte(ty: &Type) -> bool {
    name_of(ty).as_deref() == Some("u8")
}

/// Returns the name of prost's Rust type for a scalar.
pub(crate) fn scalar_name(scalar: Scalar) -> &'static str {
    match scalar {
        Scalar::Double => "f64",
        Scalar::Float => "f32",
        Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32 => "i32",
        Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64 => "i64",
        Scalar::Uint32 | Scalar::Fixed32 => "u32",
        Scalar::Uint64 | Scalar::Fixed64 => "u64",
        Scalar::Bool => "bool",
        Scalar::String => "String",
        Scalar::Bytes => "Vec<u8>",
    }
}

/// Returns prost's Rust type for a scalar, as a path that the user's names cannot shadow.
pub(crate) fn scalar_type(scalar: Scalar) -> TokenStream {
    match scalar {
        Scalar::String => quote!(::std::string::String),
        Scalar::Bytes => quote!(::std::vec::Vec<u8>),
        _ => {
            let name = Ident::new(scalar_name(scalar), Span::call_site());
            quote!(#name)
        }
    }
}

/// Replaces `Self` in the fields' types with the struct's name, so that they can be used outside
/// it.
pub(crate) fn name_self(fields: &mut syn::Fields, name: &Ident) {
    let is_self = |token: &TokenTree| matches!(token, TokenTree::Ident(ident) if ident == "Self");
    for field in fields {
        let tokens: Vec<TokenTree> = field.ty.to_token_stream().into_iter().collect();
        if tokens.iter().any(is_self) {
            let named =
                |token: TokenTree| if is_self(&token) { name.clone().into() } else { token };
            field.ty = syn::parse2(tokens.into_iter().map(named).collect())
                .expect("a name can stand where `Self` can");
        }
    }
}

/// The last name of a path without generics, such as `i64` or `String`.
pub(crate) fn name_of(ty: &Type) -> Option<String> {
    let Type::Path(path) = ungrouped(ty) else { return None };
    let last = path.path.segments.last()?;
    matches!(last.arguments, PathArguments::None).then(|| last.ident.to_string())
}

/// Whether it is `Vec<u8>`.
fn is_byte_vec(ty: &Type) -> bool {
    generic(ty).is_some_and(|(name, arguments)| {
        name == "Vec" && arguments.len() == 1 && is_byte(arguments[0])
    })
}

/// The last name of a path, without its generics.
pub(crate) fn last_name(ty: &Type) -> Option<String> {
    name_of(ty).or_else(|| generic(ty).map(|(name, _)| name))
}

/// Whether it is one of prost's two types for `bytes`.
pub(crate) fn is_bytes(ty: &Type) -> bool {
    is_byte_vec(ty) || name_of(ty).as_deref() == Some("Bytes")
}

/// Whether it is an integer type that protobuf lacks, and that converts with a range check.
pub(crate) fn is_range_checked(ty: &Type) -> bool {
    matches!(name_of(ty).as_deref(), Some("i8" | "i16" | "isize" | "u8" | "u16" | "usize"))
}

/// Whether the type is a primitive, standard or generic type, and so is assumed not to be an alias.
pub(crate) fn is_builtin(ty: &Type) -> bool {
    name_of(ty).is_none() || is_primitive(ty)
}

/// Whether the type is a simple type of the language or the standard library.
pub(crate) fn is_primitive(ty: &Type) -> bool {
    const BUILTIN: [&str; 20] = [
        "bool",
        "char",
        "f32",
        "f64",
        "i8",
        "i16",
        "i32",
        "i64",
        "i128",
        "isize",
        "u8",
        "u16",
        "u32",
        "u64",
        "u128",
        "usize",
        "str",
        "String",
        "Duration",
        "SystemTime",
    ];
    match ungrouped(ty) {
        Type::Path(_) => name_of(ty).is_some_and(|name| BUILTIN.contains(&&*name)),
        Type::Array(_) => false,
        _ => true,
    }
}

/// The last name of a path and its type arguments.
fn generic(ty: &Type) -> Option<(String, Vec<&Type>)> {
    let Type::Path(path) = ungrouped(ty) else { return None };
    let last = path.path.segments.last()?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    let types = arguments.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    Some((last.ident.to_string(), types.collect()))
}

/// Types that come out of `macro_rules!` are wrapped in invisible groups.
fn ungrouped(mut ty: &Type) -> &Type {
    while let Type::Group(group) = ty {
        ty = &group.elem;
    }
    ty
}
