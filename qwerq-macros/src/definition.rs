//! Looks up the protobuf type that an item is checked against, by queue or by type name.

use syn::ext::IdentExt;
use syn::{Ident, LitStr};

use crate::arguments::Arguments;
use crate::casing;
use crate::lock::schema::{Enum, Field, Message};
use crate::lock::{Lock, LockedContract};
use crate::outline::Scope;
use crate::suggestion::{self, remedy};

/// A message or an enum of a contract.
#[derive(Debug)]
pub(crate) struct Definition<'l, T> {
    pub(crate) lock: &'l Lock,
    pub(crate) contract: &'l LockedContract,
    pub(crate) of: &'l T,
    /// The name to use in errors, such as `shop.v1.Order v4`.
    pub(crate) shown: String,
}

/// A protobuf type that can be looked up by name.
pub(crate) trait Named: PartialEq + Sized + 'static {
    /// The term for this kind of type in errors.
    const WHAT: &'static str;

    /// Returns all types of this kind in a contract.
    fn all<'l>(
        lock: &'l Lock,
        contract: &'l LockedContract,
    ) -> impl Iterator<Item = &'l Self> + Clone;

    /// Its full name.
    fn name(&self) -> &str;
}

impl Named for Message {
    const WHAT: &'static str = "message type";

    fn all<'l>(
        lock: &'l Lock,
        contract: &'l LockedContract,
    ) -> impl Iterator<Item = &'l Message> + Clone {
        lock.messages(contract)
    }

    fn name(&self) -> &str {
        &self.name
    }
}

impl Named for Enum {
    const WHAT: &'static str = "enum";

    fn all<'l>(
        lock: &'l Lock,
        contract: &'l LockedContract,
    ) -> impl Iterator<Item = &'l Enum> + Clone {
        lock.enums(contract)
    }

    fn name(&self) -> &str {
        &self.name
    }
}

impl<'l> Definition<'l, Message> {
    /// Looks up a queue's message type.
    ///
    /// # Errors
    /// Fails if the attribute's `message` option names a different type.
    pub(crate) fn of_queue(
        lock: &'l Lock,
        contract: &'l LockedContract,
        message: Option<&LitStr>,
    ) -> syn::Result<Definition<'l, Message>> {
        let shown = contract.versioned(&contract.message_type);
        if let Some(message) = message
            && message.value() != contract.message_type
        {
            let what = format!(
                "queue `{}` carries {shown}; the attribute says {}",
                contract.queue,
                message.value()
            );
            return Err(syn::Error::new(message.span(), what));
        }
        match lock.message(contract, &contract.message_type) {
            Some(of) => Ok(Definition { lock, contract, of, shown }),
            None => {
                let what = format!(
                    "{} refers to {shown} but does not define it; regenerate it with `qwer-q gen`",
                    lock.shown()
                );
                Err(syn::Error::new(proc_macro2::Span::call_site(), what))
            }
        }
    }

    /// Looks up the message that one of this message's fields holds.
    pub(crate) fn nested(&self, name: &str) -> Option<Definition<'l, Message>> {
        let Definition { lock, contract, .. } = *self;
        let of = lock.message(contract, name)?;
        Some(Definition { lock, contract, of, shown: name.to_owned() })
    }

    /// Whether one of this message's fields has proto3's label `optional`.
    pub(crate) fn declares_optional(&self, field: &Field) -> bool {
        self.lock.declares_optional(self.contract, &format!("{}.{}", self.of.name, field.name))
    }
}

impl<'l, T: Named> Definition<'l, T> {
    /// The contract in which the type was found.
    pub(crate) fn scope(&self) -> Scope<'l> {
        Scope { lock: self.lock, contract: self.contract }
    }

    /// Looks up the type that an attribute names, or else the one that is named like its item.
    ///
    /// # Errors
    /// Fails like [`Self::named`], or if several types have the item's name.
    pub(crate) fn for_item(
        lock: &'l Lock,
        ident: &Ident,
        arguments: &Arguments,
    ) -> syn::Result<Definition<'l, T>> {
        let queue = arguments.text("queue");
        if let Some(name) = &arguments.name {
            return Definition::named(lock, name, queue);
        }

        let own = ident.unraw().to_string();
        let name = match namesakes::<T>(lock, &searched(lock, queue)?, &own)[..] {
            [] => &own,
            [name] => name,
            [one, other, ..] => {
                let what = format!(
                    "`{own}` could be {one} or {other}; add the full name to the attribute, as in \
                     `(\"{one}\")`"
                );
                return Err(syn::Error::new(ident.span(), what));
            }
        };
        Definition::named(lock, &LitStr::new(name, ident.span()), queue)
    }

    /// Looks up a type by name in the contract of `queue`, or in all contracts if `queue` is
    /// `None`.
    ///
    /// # Errors
    /// Fails if the type is not found, two contracts define it differently, or `queue` has no
    /// contract.
    pub(crate) fn named(
        lock: &'l Lock,
        name: &LitStr,
        queue: Option<&LitStr>,
    ) -> syn::Result<Definition<'l, T>> {
        let full = name.value();
        let contracts = searched(lock, queue)?;
        let all = contracts
            .iter()
            .flat_map(|contract| T::all(lock, contract).map(move |of| (*contract, of)));
        let mut found: Vec<(&LockedContract, &T)> = Vec::new();
        for (contract, of) in all.clone().filter(|(_, of)| of.name() == full) {
            if !found.iter().any(|(_, other)| *other == of) {
                found.push((contract, of));
            }
        }

        match &*found {
            [(contract, of)] => {
                let shown = if queue.is_some() { contract.versioned(&full) } else { full };
                Ok(Definition { lock, contract, of, shown })
            }
            [] => {
                let names: Vec<&str> = all.map(|(_, of)| of.name()).collect();
                let hint = suggestion::hint(&full, names.iter().copied());
                Err(syn::Error::new(
                    name.span(),
                    format!("no {} `{full}` in {}; {hint}\n{}", T::WHAT, lock.shown(), remedy()),
                ))
            }
            [(one, _), (other, _), ..] => {
                let what = format!(
                    "the contracts of `{}` and `{}` have different definitions of {full}",
                    one.queue, other.queue
                );
                Err(syn::Error::new(
                    name.span(),
                    format!("{what}; choose one with `queue = \"{}\"`", one.queue),
                ))
            }
        }
    }
}

/// Returns the contract of `queue`, or else all contracts.
fn searched<'l>(lock: &'l Lock, queue: Option<&LitStr>) -> syn::Result<Vec<&'l LockedContract>> {
    match queue {
        Some(queue) => Ok(vec![lock.contract(queue)?]),
        None => Ok(lock.contracts().iter().collect()),
    }
}

/// Returns the full names of the types whose last name is `own`. Top-level types hide nested ones,
/// because the message of a variant `Import::User` is often named like a struct `User`.
fn namesakes<'l, T: Named>(
    lock: &'l Lock,
    contracts: &[&'l LockedContract],
    own: &str,
) -> Vec<&'l str> {
    let own = casing::camel(own);
    let mut top_level = Vec::new();
    let mut nested = Vec::new();
    for contract in contracts {
        for name in T::all(lock, contract).map(T::name) {
            let (parent, last) = name.rsplit_once('.').unwrap_or(("", name));
            let is_imported =
                name.starts_with("google.protobuf.") || name.starts_with("buf.validate.");
            if is_imported || casing::camel(last) != own {
                continue;
            }
            match lock.message(contract, parent) {
                Some(_) => nested.push(name),
                None => top_level.push(name),
            }
        }
    }

    let mut names = if top_level.is_empty() { nested } else { top_level };
    names.sort_unstable();
    names.dedup();
    names
}
