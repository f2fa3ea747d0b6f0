//! Generates outlines: tables of the fields of a type and of all types that it contains. The
//! compiler uses them to compare a type from another crate with this crate's lock file.
//!
//! `qwerq::__private::Outline` defines the format.

use proc_macro2::{Literal, TokenStream};
use quote::quote;

use crate::lock::schema::{Cardinality, Field, FieldType};
use crate::lock::{Lock, LockedContract};

/// The number, name and type of a field or enum value.
type Member<'l> = (i64, &'l str, String);

/// The contract in which type names are resolved.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'l> {
    pub(crate) lock: &'l Lock,
    pub(crate) contract: &'l LockedContract,
}

impl<'l> Scope<'l> {
    /// Generates the `OUTLINE` constant of a Rust type that has the selected fields of `root`.
    pub(crate) fn declared(self, root: &'l str, has: impl Fn(&Field) -> bool) -> TokenStream {
        let types = self
            .reachable(root, &has)
            .into_iter()
            .map(|name| entry(name, &self.members(name, |field| name != root || has(field))));
        quote!(const OUTLINE: ::qwerq::__private::Outline = &[#(#types),*];)
    }

    /// Generates the outline that a Rust type for `root` is compared with.
    ///
    /// Contracts may have different versions of a shared type, for which `gen` emits one struct. So
    /// this contract's members are followed by those that only other contracts have.
    pub(crate) fn expected(self, root: &'l str) -> TokenStream {
        let types = self.reachable(root, |_| true).into_iter().map(|name| {
            let mut members = self.members(name, |_| true);
            for contract in self.lock.contracts() {
                let mut others = Scope { contract, ..self }.members(name, |_| true);
                others.retain(|member| !members.contains(member));
                members.extend(others);
            }
            entry(name, &members)
        });
        quote!(&[#(#types),*])
    }

    /// Whether the type `outer` is or contains the type `inner`, at any depth.
    pub(crate) fn contains(self, outer: &'l str, inner: &str) -> bool {
        self.reachable(outer, |_| true).contains(&inner)
    }

    /// Returns `root` and the types that its selected fields contain, at any depth.
    fn reachable(self, root: &'l str, has: impl Fn(&Field) -> bool) -> Vec<&'l str> {
        let mut names = vec![root];
        let mut next = 0;
        while let Some(&name) = names.get(next) {
            let fields = self.fields(name).iter().filter(|field| name != root || has(field));
            for nested in fields.filter_map(|field| field.kind.type_name()) {
                if !names.contains(&nested) && !nested.starts_with("google.protobuf.") {
                    names.push(nested);
                }
            }
            next += 1;
        }
        names
    }

    fn fields(self, name: &str) -> &'l [Field] {
        self.lock.message(self.contract, name).map_or(&[], |message| &message.fields)
    }

    fn members(self, name: &str, has: impl Fn(&Field) -> bool) -> Vec<Member<'l>> {
        if let Some(enumeration) = self.lock.enumeration(self.contract, name) {
            let values = enumeration.values.iter();
            return values
                .map(|(name, number)| ((*number).into(), &**name, String::new()))
                .collect();
        }

        let member = |field: &'l Field| {
            let is_list = field.cardinality == Cardinality::Repeated
                && !matches!(field.kind, FieldType::Map(..));
            let label = if is_list { "repeated " } else { "" };
            (field.number.into(), &*field.name, format!("{label}{}", field.kind))
        };
        self.fields(name).iter().filter(|field| has(field)).map(member).collect()
    }
}

fn entry(name: &str, members: &[Member<'_>]) -> TokenStream {
    let members = members.iter().map(|(number, name, field_type)| {
        let number = Literal::i64_unsuffixed(*number);
        quote!((#number, #name, #field_type))
    });
    quote!((#name, &[#(#members),*]))
}
