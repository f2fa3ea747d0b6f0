//! Expands `#[qwerq::jobs]` to a handler trait and a router.
//!
//! The trait must have one method for each job that the lock file lists for the router. Each method
//! gets a hidden contract type, so the router works like one from `qwer-q gen`.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Ident, ItemTrait, LitStr, TraitItem};

use crate::arguments::Arguments;
use crate::diagnostics::Diagnostics;
use crate::lock::{Lock, LockedContract};
use crate::outline::Scope;
use crate::own_types::Layout;
use crate::service::method::{Method, Wording};
use crate::{assertion, binding, queue, service, suggestion};

const WORDING: Wording = Wording { kind: "job", context: "Ctx", output: "Result<T, E>" };

/// Job names that the router uses itself, or that cannot be identifiers.
const RESERVED: [&str; 9] =
    ["pause", "resume", "counts", "implement", "queues", "new", "self", "super", "crate"];

/// A method and its contract.
struct Job<'j> {
    method: &'j Method,
    scope: Scope<'j>,
    /// The hidden type that implements `AnyContract`.
    marker: Ident,
}

pub(crate) fn expand(tokens: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let Some(item) =
        errors.item::<ItemTrait>(&item, "`#[qwerq::jobs]` can only be applied to a trait")
    else {
        return quote!(#errors #item);
    };

    let arguments = Arguments::read(tokens, (&["schema"], &[], &[]), &mut errors);
    let name = arguments
        .required_name("missing router name, as in `#[qwerq::jobs(\"photos\")]`", &mut errors);
    let mut methods = methods(&item, &mut errors);
    let disabled: TokenStream = methods.iter_mut().map(require_enabled).collect();
    let lock = errors.keep(Lock::load(Span::call_site(), arguments.text("schema")));
    let jobs = match (name, &lock) {
        (Some(name), Some(lock)) => bind(name, &methods, lock, &mut errors),
        _ => Vec::new(),
    };

    let interface = service::interface(&item, &methods);
    let router = router(&item, &jobs, &mut errors);
    let tracked = lock.as_ref().map(|lock| lock.tracked());
    quote!(#errors #disabled #interface #router #tracked)
}

fn methods(item: &ItemTrait, errors: &mut Diagnostics) -> Vec<Method> {
    if !item.generics.params.is_empty() || item.generics.where_clause.is_some() {
        errors.on(&item.generics, "a router's trait cannot be generic");
    }
    let mut methods = Vec::new();
    for member in &item.items {
        match member {
            TraitItem::Fn(method) => methods.extend(Method::read(method, &WORDING, errors)),
            other => errors.on(other, "a router's trait can only contain methods"),
        }
    }
    methods
}

/// Removes a method's `#[cfg(..)]` attributes, and returns an error that applies if they are false.
/// A router cannot lack a handler, as a service can.
fn require_enabled(method: &mut Method) -> TokenStream {
    let conditions: Vec<_> = method
        .cfgs()
        .into_iter()
        .filter_map(|cfg| cfg.meta.require_list().ok())
        .map(|list| list.tokens.clone())
        .collect();
    let error = syn::Error::new_spanned(
        &method.name,
        "a router needs a handler for every job, but `#[cfg]` removes this one; move the `#[cfg]` \
         into the handler's body, or the job to another router",
    )
    .to_compile_error();
    method.attributes.retain(|attribute| !attribute.path().is_ident("cfg"));
    quote!(#(#[cfg(not(all(#conditions)))] #error)*)
}

/// Pairs the methods with the router's jobs, and reports those without a counterpart.
fn bind<'j>(
    router: &LitStr,
    methods: &'j [Method],
    lock: &'j Lock,
    errors: &mut Diagnostics,
) -> Vec<Job<'j>> {
    let name = router.value();
    let routers = lock.routers();
    let Some(contracts) = routers.get(name.as_str()) else {
        let hint = suggestion::hint(&name, routers.keys().copied());
        let advice = if suggestion::gen_infers() {
            suggestion::GEN
        } else {
            "if it is new, declare it with `jobs` in qwerq.toml and run `qwer-q gen`"
        };
        errors.on(router, format!("no router `{name}` in {}; {hint}\n{advice}", lock.shown()));
        return Vec::new();
    };

    // An invalid method has been reported already, and must not also count as missing.
    let has_all_methods = errors.is_empty();
    let expected: Vec<String> = contracts.iter().copied().map(method_name).collect();

    for method in methods {
        let own = method.name.unraw().to_string();
        if !expected.contains(&own) {
            let hint = suggestion::hint(&own, expected.iter().map(String::as_str));
            errors.on(
                &method.name,
                format!("router `{name}` has no job `{own}`; {hint}{}", gen_hint()),
            );
        }
    }

    let mut jobs = Vec::new();
    for (contract, expected) in contracts.iter().zip(&expected) {
        if let Some(method) = methods.iter().find(|method| method.name.unraw() == expected) {
            let marker = format_ident!("__QwerqJob{}", jobs.len());
            jobs.push(Job { method, scope: Scope { lock, contract }, marker });
        } else if has_all_methods {
            let LockedContract { queue, message_type, result_type, .. } = contract;
            let result = result_type.as_deref().unwrap_or("`()`");
            errors.on(
                router,
                format!(
                    "missing handler for job `{queue}`: add a method `{expected}` that takes \
                     {message_type} and returns {result}{}",
                    gen_hint()
                ),
            );
        }
    }
    jobs
}

/// Returns a line that ends an error about a job, if `gen` updates the router from its trait.
fn gen_hint() -> String {
    if suggestion::gen_infers() { format!("\n{}", suggestion::GEN) } else { String::new() }
}

fn method_name(contract: &LockedContract) -> String {
    let job = contract.queue.rsplit('.').next().unwrap_or_default().replace('-', "_");
    if RESERVED.contains(&job.as_str()) {
        format!("{job}_job")
    } else if job.starts_with(|c: char| c.is_ascii_digit()) {
        format!("job_{job}")
    } else {
        job
    }
}

fn router(item: &ItemTrait, jobs: &[Job<'_>], errors: &mut Diagnostics) -> TokenStream {
    let ItemTrait { vis, ident, .. } = item;
    let router = format_ident!("{}Router", ident.unraw().to_string().trim_end_matches("Handlers"));
    let doc = format!(
        "A typed queue for each job of [`{ident}`]. Cheap to clone. It dereferences to \
         [`::qwerq::Router`], which pauses, resumes and counts all jobs."
    );
    let queues = jobs.iter().map(|job| &job.scope.contract.queue);
    let contracts = jobs.iter().map(|job| job.contract(errors));
    let registrations = jobs.iter().map(|job| job.registration(ident));
    let members = jobs.iter().map(Job::members);

    quote! {
        #[doc = #doc]
        #[derive(Clone, Debug)]
        #[allow(dead_code)]
        #vis struct #router {
            client: ::qwerq::Client,
            all: ::qwerq::Router,
        }

        #[allow(dead_code)]
        const _: () = {
            #(#contracts)*

            impl #router {
                /// Creates a router that uses `client`.
                #[must_use]
                pub fn new(__client: &::qwerq::Client) -> Self {
                    let __all = ::qwerq::Router::new(__client, &[#(#queues),*]);
                    Self { client: ::core::clone::Clone::clone(__client), all: __all }
                }

                /// Creates a worker for each job type. Pass the result to [`::qwerq::App::jobs`].
                #[track_caller]
                pub fn implement(__handlers: impl #ident) -> ::qwerq::Jobs<Self> {
                    ::qwerq::__private::JobsBuilder::new(__handlers) #(#registrations)* .finish()
                }

                #(#members)*
            }

            impl ::core::ops::Deref for #router {
                type Target = ::qwerq::Router;

                fn deref(&self) -> &::qwerq::Router {
                    &self.all
                }
            }
        };
    }
}

impl Job<'_> {
    fn has_result(&self) -> bool {
        self.scope.contract.result_type.is_some()
    }

    /// Generates the contract type, with assertions on the message and result types.
    fn contract(&self, errors: &mut Diagnostics) -> TokenStream {
        let Job { method: Method { request: (_, body), reply, .. }, scope, marker } = self;
        let LockedContract { queue, message_type, .. } = scope.contract;
        let reads = Some(binding::reads_of(body));
        // The marker is hidden, so `AnyContract` is enough even for a prost message.
        let target = queue::Target { ident: marker, body: quote!(#body), layout: Layout::Own };
        let contract = target.contract_impl(queue, Some(*scope), message_type, reads);
        let message = binding::assert_message_type(body, *scope, "holds", message_type);
        let result = if self.has_result() {
            target.result_impl(reply, Some(*scope), errors)
        } else {
            let expectation = format!("job `{queue}` has no result, so its handler returns `()`");
            assertion::is_message(reply, *scope, "google.protobuf.Empty", &expectation)
        };
        quote!(enum #marker {} #contract #message #result)
    }

    /// Generates the `JobsBuilder` call that adds the job's worker.
    fn registration(&self, handlers: &Ident) -> TokenStream {
        let Job { method: Method { name, info, output, .. }, marker, .. } = self;
        let (register, discard) = if self.has_result() {
            (quote!(process), quote!())
        } else {
            (quote!(handle), quote!(.map(|_| ())))
        };
        let ctx = Ident::new("__ctx", Span::mixed_site());

        // Point at the argument's type if it is not `Ctx`.
        let context =
            info.as_ref().map(|(_, of)| Ident::new("__ctx", ctx.span().located_at(of.span())));
        let failure = binding::into_failure(output);
        quote! {
            .#register::<#marker>(|__handlers, __job, #ctx| ::std::boxed::Box::pin(async move {
                #handlers::#name(__handlers, __job, #context).await #discard
                    .map_err(::qwerq::__private::Caught)
                    .map_err(|__error| #failure)
            }))
        }
    }

    /// Generates the job's constant and the accessor of its queue.
    fn members(&self) -> TokenStream {
        let Job { method: Method { name, request: (_, body), reply, .. }, scope, marker } = self;
        let queue = &scope.contract.queue;
        let constant = format_ident!("{}", name.unraw().to_string().to_uppercase());
        let (handle, open) = if self.has_result() {
            (quote!(ResultQueue<#body, #reply>), quote!(result_queue))
        } else {
            (quote!(Queue<#body>), quote!(queue))
        };
        let constant_doc = format!("The job type of queue `{queue}`.");
        let accessor_doc = format!("Returns a typed handle to queue `{queue}`.");
        quote! {
            #[doc = #constant_doc]
            pub const #constant: ::qwerq::Job<Self> = ::qwerq::Job::new(#queue);

            #[doc = #accessor_doc]
            #[must_use]
            pub fn #name(&self) -> ::qwerq::#handle {
                self.client.#open::<#marker>()
            }
        }
    }
}
