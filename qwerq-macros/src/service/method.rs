//! A method of a service or router: its name, its request, its reply. Checks the form of the
//! signature; the types are compared with the contract by the compiler.

use syn::ext::IdentExt;
use syn::{
    Attribute, FnArg, GenericArgument, Ident, Pat, PathArguments, ReceiverKind, ReturnType,
    TraitItemFn, Type,
};

use super::{async_trait, streaming};
use crate::diagnostics::Diagnostics;

/// The terms that error messages use for a kind of method.
pub(crate) struct Wording {
    pub(crate) kind: &'static str,
    /// The type of the optional last argument.
    pub(crate) context: &'static str,
    pub(crate) output: &'static str,
}

pub(crate) struct Method {
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) name: Ident,
    /// The request's pattern and type.
    pub(crate) request: (Pat, Type),
    /// The pattern and type of an argument `CallInfo` or `Ctx`.
    pub(crate) info: Option<(Pat, Type)>,
    pub(crate) reply: Type,
    /// The return type as written.
    pub(crate) output: Type,
}

impl Method {
    /// Parses a method. Reports errors and returns `None` if it is invalid.
    pub(crate) fn read(
        method: &TraitItemFn,
        wording: &Wording,
        errors: &mut Diagnostics,
    ) -> Option<Method> {
        let Wording { kind, context, output: expected } = wording;
        let signature = &method.sig;
        let name = &signature.ident;
        // The checks below would only report the symptoms of these mistakes.
        if async_trait::has_rewritten(signature) {
            errors.on(name, async_trait::REMEDY);
            return None;
        }
        if let Some(stream) = streaming::find(signature) {
            errors.on(&stream, format!("a {kind} method cannot stream; {}", streaming::REMEDY));
            return None;
        }

        let mut found = Diagnostics::default();
        if signature.asyncness.is_none() {
            found.on(&signature.fn_token, format!("a {kind} method must be an `async fn`"));
        }

        if let Some(body) = &method.default {
            found.on(
                body,
                format!(
                    "a {kind} method cannot have a default body; move it to the trait's \
                 implementation"
                ),
            );
        }

        if !signature.generics.params.is_empty() || signature.generics.where_clause.is_some() {
            found.on(
                &signature.generics,
                format!("a {kind} method cannot be generic: its contract has one request type"),
            );
        }

        let mut inputs = signature.inputs.iter();
        let mut arguments = Vec::new();
        match inputs.next() {
            Some(FnArg::Receiver(receiver))
                if matches!(&receiver.kind, ReceiverKind::Reference(_, _, None)) => {}
            Some(FnArg::Receiver(receiver)) => found.on(
                receiver,
                format!(
                    "a {kind} method must take `&self`, because calls are handled \
                    concurrently"
                ),
            ),
            Some(other) => {
                found.on(other, format!("a {kind} method must take `&self` first"));
                arguments.extend(argument(other));
            }
            None => found.on(
                name,
                format!(
                    "a {kind} method must take `&self` and the request: `async fn {name}(&self, \
                     request: ..)`"
                ),
            ),
        }

        arguments.extend(inputs.filter_map(argument));
        if let Some((_, extra)) = arguments.get(2) {
            found.on(
                extra,
                format!(
                    "too many arguments: a {kind} method takes the request and an \
                optional `{context}`"
                ),
            );
        }

        let mut arguments = arguments.into_iter();
        let request = arguments.next();
        let info = arguments.next();
        match &request {
            None if signature.receiver().is_some() => found.on(
                name,
                format!("a {kind} method must take a request message, even an empty one"),
            ),
            Some((_, reference @ Type::Reference(_))) => {
                found.on(reference, "the request must be taken by value")
            }
            _ => {}
        }

        let output = match &signature.output {
            ReturnType::Type(_, output) => Some((**output).clone()),
            ReturnType::Default => None,
        };
        let reply = output.as_ref().and_then(ok_type);
        match (&output, &reply) {
            (None, _) => found.on(name, format!("a {kind} method must return `{expected}`")),
            (Some(output), None) => {
                found.on(output, format!("a {kind} method must return `{expected}`"))
            }
            _ => {}
        }

        let valid = found.is_empty();
        errors.extend(found);
        let request = request.filter(|_| valid)?;
        let reply = reply?;
        let output = output?;
        Some(Method {
            attributes: method.attrs.clone(),
            name: name.clone(),
            request,
            info,
            reply,
            output,
        })
    }

    /// Returns the method's `#[cfg(..)]` attributes.
    pub(crate) fn cfgs(&self) -> Vec<&Attribute> {
        super::cfgs(&self.attributes)
    }

    /// The queue that carries this method's calls.
    pub(crate) fn queue(&self, service: &str) -> String {
        format!("{service}.{}", self.name.unraw())
    }
}

fn argument(input: &FnArg) -> Option<(Pat, Type)> {
    match input {
        FnArg::Typed(argument) => Some(((*argument.pat).clone(), (*argument.ty).clone())),
        FnArg::Receiver(_) => None,
    }
}

/// Returns the `Ok` type, such as `Quote` for `Result<Quote, Status>`.
pub(crate) fn ok_type(output: &Type) -> Option<Type> {
    let Type::Path(path) = output else { return None };
    let PathArguments::AngleBracketed(arguments) = &path.path.segments.last()?.arguments else {
        return None;
    };
    match arguments.args.first()? {
        GenericArgument::Type(reply) => Some(reply.clone()),
        _ => None,
    }
}
