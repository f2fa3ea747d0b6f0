//! Parses and checks the signature of a consumer function. The compiler checks the types later.

use syn::{FnArg, ItemFn, ReturnType, Safety, Type};

use crate::diagnostics::{Diagnostics, code};
use crate::service::ok_type;

/// The maximum number of arguments for which `qwerq` implements `ConsumerFn`.
const ARGUMENTS_MAX: usize = 8;

/// Types that must follow the message argument.
const AFTER_THE_MESSAGE: &[&str] = &["Ctx", "State", "Headers"];

pub(crate) struct Signature {
    /// The type of the first argument: the message, or a batch of them.
    pub(crate) first: Type,
    /// The type of the message.
    pub(crate) message: Type,
    /// The types of the other arguments.
    pub(crate) others: Vec<Type>,
    /// The return type.
    pub(crate) output: Type,
}

impl Signature {
    /// Parses the signature. Reports errors and returns `None` if it is invalid.
    pub(crate) fn read(
        function: &ItemFn,
        takes_batches: bool,
        errors: &mut Diagnostics,
    ) -> Option<Signature> {
        let mut found = Diagnostics::default();
        let signature = &function.sig;
        if signature.asyncness.is_none() {
            found.on(&signature.fn_token, "a consumer must be an `async fn`");
        }

        if let Some(constness) = &signature.constness {
            found.on(constness, "a consumer cannot be const");
        }
        if let Safety::Unsafe(token) = &signature.safety {
            found.on(token, "a consumer cannot be unsafe: a worker calls it");
        }

        if let Some(abi) = &signature.abi {
            found.on(abi, "a consumer cannot be `extern`");
        }
        if !signature.generics.params.is_empty() || signature.generics.where_clause.is_some() {
            found.on(
                &signature.generics,
                "a consumer cannot be generic: the worker that calls it needs one message type",
            );
        }

        if let Some(variadic) = &signature.variadic {
            found.on(variadic, "a consumer cannot be variadic");
        }
        let mut types = Vec::new();
        for input in &signature.inputs {
            match input {
                FnArg::Receiver(receiver) => {
                    found.on(
                        receiver,
                        "a consumer cannot take `self`; pass shared state to `App::state` and \
                         take it as `State<T>`",
                    );
                }
                FnArg::Typed(argument) => match &*argument.ty {
                    Type::Reference(reference) => {
                        let inner = code(&reference.elem);
                        found.on(
                            &argument.ty,
                            format!("a consumer must take its arguments by value: use `{inner}`"),
                        );
                    }
                    Type::ImplTrait(_) => {
                        found.on(&argument.ty, "a consumer cannot be generic: name the type")
                    }
                    argument => types.push(argument.clone()),
                },
            }
        }

        if signature.inputs.is_empty() {
            found.on(&signature.ident, "a consumer must take the message as its first argument");
        }
        if types.len() > ARGUMENTS_MAX {
            let what = format!(
                "a consumer has at most {ARGUMENTS_MAX} arguments; put several into one struct \
                 that implements `FromCtx`"
            );
            found.on(&types[ARGUMENTS_MAX], what);
        }

        if let Some(first) = types.first()
            && let Some(name) =
                last_segment(first).filter(|name| AFTER_THE_MESSAGE.contains(&name.as_str()))
        {
            found.on(first, format!("the message must be the first argument, before `{name}`"));
        }

        let message = types.first().and_then(|first| {
            if takes_batches { batched_type(first, &mut found) } else { Some(first.clone()) }
        });

        let output = match &signature.output {
            ReturnType::Type(_, output) => Some((**output).clone()),
            ReturnType::Default => {
                found.on(&signature.ident, "a consumer must return `Result<(), E>`");
                None
            }
        };
        let valid = found.is_empty();
        let mut types = types.into_iter();
        errors.extend(found);
        let first = types.next().filter(|_| valid)?;
        Some(Signature { first, message: message?, others: types.collect(), output: output? })
    }

    /// Whether the message is `Raw` bytes, which need no contract.
    pub(crate) fn is_raw(&self) -> bool {
        last_segment(&self.message).is_some_and(|name| name == "Raw")
    }

    /// Whether it returns `Result<Raw, E>`.
    pub(crate) fn returns_raw(&self) -> bool {
        ok_type(&self.output)
            .and_then(|result| last_segment(&result))
            .is_some_and(|name| name == "Raw")
    }
}

/// Returns `M` for `Batch<M>`, and reports any other type.
fn batched_type(batch: &Type, errors: &mut Diagnostics) -> Option<Type> {
    let message = ok_type(batch).filter(|_| last_segment(batch).is_some_and(|it| it == "Batch"));
    if message.is_none() {
        let what = "with `batch`, the first argument must be a `qwerq::worker::Batch<Message>`";
        errors.on(batch, what);
    }
    message
}

/// Returns the last path segment, such as `State` for `qwerq::State<Ledger>`.
pub(super) fn last_segment(argument: &Type) -> Option<String> {
    match argument {
        Type::Path(path) => path.path.segments.last().map(|segment| segment.ident.to_string()),
        _ => None,
    }
}
