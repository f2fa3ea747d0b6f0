//! Expands `#[qwerq::service]` to a trait, a client and a server.
//!
//! Each method has its own contract, on the queue `<service>.<method>`. The RPC runtime is in the
//! `qwerq` crate.

mod async_trait;
pub(crate) mod method;
mod streaming;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, ItemTrait, LitStr, TraitItem, Type};

use crate::arguments::Arguments;
use crate::binding;
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::name;
use crate::outline::Scope;

pub(crate) use method::ok_type;
use method::{Method, Wording};

const WORDING: Wording =
    Wording { kind: "service", context: "CallInfo", output: "Result<Reply, Status>" };

pub(crate) fn expand(tokens: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Diagnostics::default();
    let Some(service) =
        errors.item::<ItemTrait>(&item, "`#[qwerq::service]` can only be applied to a trait")
    else {
        return quote!(#errors #item);
    };

    let arguments = Arguments::read(tokens, (&["schema"], &[], &[]), &mut errors);
    let methods = methods(&service, &mut errors);
    let name = arguments
        .required_name("missing service name, as in `#[qwerq::service(\"pricing\")]`", &mut errors);
    let name = name.filter(|name| errors.keep(name::check(name)).is_some());

    // Without a service name, every method would report a redundant error about its queue.
    let lock =
        name.and_then(|_| errors.keep(Lock::load(Span::call_site(), arguments.text("schema"))));
    let name = name.map(LitStr::value).unwrap_or_default();
    let mut rpcs = Vec::new();
    let mut checks = TokenStream::new();
    for method in methods {
        let mut own_errors = Diagnostics::default();
        let rpc = Rpc::bind(method, &name, lock.as_deref(), &mut own_errors);
        let (cfgs, assertions) = (rpc.method.cfgs(), &rpc.assertions);
        if cfgs.is_empty() {
            errors.extend(own_errors);
            checks.extend(quote!(#assertions));
        } else {
            // A method that is configured out needs neither its contract nor its types.
            checks.extend(quote!(#(#cfgs)* const _: () = { #own_errors #assertions };));
        }
        rpcs.push(rpc);
    }

    let tracked = lock.map(|lock| lock.tracked());
    let interface = interface(&service, rpcs.iter().map(|rpc| &rpc.method));
    let client = client(&service, &name, &rpcs);
    let server = server(&service, &name, &rpcs);
    quote!(#errors #interface #client #server #tracked #checks)
}

fn methods(service: &ItemTrait, errors: &mut Diagnostics) -> Vec<Method> {
    if !service.generics.params.is_empty() || service.generics.where_clause.is_some() {
        errors
            .on(&service.generics, "a service cannot be generic: its contracts have one type each");
    }
    if service.items.is_empty() {
        errors.on(
            &service.ident,
            "a service needs at least one method, such as `async fn quote(&self, request: \
             QuoteRequest) -> Result<Quote, Status>;`",
        );
    }

    let mut methods = Vec::new();
    for item in &service.items {
        match item {
            TraitItem::Fn(method) => methods.extend(Method::read(method, &WORDING, errors)),
            other => errors.on(other, "a service trait can only contain methods"),
        }
    }
    methods
}

/// A method and its contract.
struct Rpc {
    method: Method,
    /// `ContractInfo`
    info: TokenStream,
    reply_type: String,
    /// Assertions that the request and reply types match the contract.
    assertions: TokenStream,
}

impl Rpc {
    fn bind(method: Method, service: &str, lock: Option<&Lock>, errors: &mut Diagnostics) -> Rpc {
        let queue = method.queue(service);
        let unbound = |method| Rpc {
            method,
            info: binding::no_contract_info(&queue),
            reply_type: String::new(),
            assertions: TokenStream::new(),
        };
        let Some(lock) = lock else { return unbound(method) };
        let Some(contract) = errors.keep(lock.contract(&LitStr::new(&queue, method.name.span())))
        else {
            return unbound(method);
        };

        let Some(reply_type) = &contract.reply_type else {
            let what = format!(
                "the contract of queue `{queue}` has no reply type; register it with `--service` \
                 or `--reply`"
            );
            errors.on(&method.name, what);
            return unbound(method);
        };

        let scope = Scope { lock, contract };
        let request = binding::assert_message_type(
            &method.request.1,
            scope,
            "is called with",
            &contract.message_type,
        );
        let reply = binding::assert_message_type(&method.reply, scope, "replies with", reply_type);
        Rpc {
            info: binding::described_info(scope),
            reply_type: reply_type.clone(),
            assertions: quote!(#request #reply),
            method,
        }
    }
}

/// Generates the trait, with methods that return `Send` futures.
pub(crate) fn interface<'m>(
    service: &ItemTrait,
    methods: impl IntoIterator<Item = &'m Method>,
) -> TokenStream {
    let ItemTrait { attrs, vis, ident, supertraits, .. } = service;
    let supertraits = supertraits.iter();
    let methods = methods.into_iter().map(|method| {
        let Method { attributes, name, request: (pattern, request), info, output, .. } = method;
        let info = info.iter().map(|(pattern, info)| quote!(#pattern: #info));
        quote! {
            #(#attributes)*
            fn #name(&self, #pattern: #request, #(#info)*) -> impl ::core::future::Future<Output = #output> + ::core::marker::Send;
        }
    });
    let warning = async_trait::warning(attrs);
    quote! {
        #warning
        #(#attrs)*
        #vis trait #ident: #(#supertraits +)* ::core::marker::Send + ::core::marker::Sync + 'static {
            #(#methods)*
        }
    }
}

fn client(service: &ItemTrait, name: &str, rpcs: &[Rpc]) -> TokenStream {
    let vis = &service.vis;
    let cfgs = cfgs(&service.attrs);
    let client = format_ident!("{}Client", service.ident);
    let methods = rpcs.iter().map(|Rpc { method, info, reply_type, .. }| {
        let Method { name, request: (_, request), reply, attributes, .. } = method;
        let attributes = attributes.iter().filter(|attribute| is_shared(attribute));
        let errors = "# Errors\nSee [`Service::call`](::qwerq::Service::call).";
        let timed = "Waits for the reply for up to 30 seconds, or the timeout set with \
            [`Self::within`].";
        quote! {
            #(#attributes)*
            #[doc = ""]
            #[doc = #timed]
            #[doc = ""]
            #[doc = #errors]
            pub async fn #name(&self, __request: #request) -> ::core::result::Result<#reply, ::qwerq::Error> {
                const CONTRACT: ::qwerq::ContractInfo = #info;
                ::qwerq::__private::require_whole(<#request as ::qwerq::MessageType>::omitted_field(&__request))?;
                self.queues.apply(::qwerq::Service::<#request, #reply>::of(&self.client, CONTRACT, #reply_type)).with_headers(&self.headers).call_within(self.timeout, &__request).await
            }
        }
    });
    // The trait may have a method of this name, which the client must keep.
    let with_header = rpcs.iter().all(|rpc| rpc.method.name != "with_header").then(|| {
        quote! {
            /// Returns a copy of this client that adds a header to each call.
            #[must_use]
            pub fn with_header(&self, __name: &str, __value: &str) -> Self {
                let mut __copy = ::core::clone::Clone::clone(self);
                __copy.headers.push(__name, __value);
                __copy
            }
        }
    });
    let queues = rpcs.iter().map(|Rpc { method, .. }| {
        let (cfgs, queue) = (method.cfgs(), method.queue(name));
        quote!(#(#cfgs)* #queue)
    });
    let doc = format!("A client for the `{name}` service. Cheap to clone.");
    quote! {
        #(#cfgs)*
        #[doc = #doc]
        #[derive(Clone)]
        #[allow(dead_code)]
        #vis struct #client {
            client: ::qwerq::Client,
            timeout: ::core::time::Duration,
            headers: ::qwerq::Headers,
            queues: ::qwerq::__private::MethodQueues,
        }

        #(#cfgs)*
        #[automatically_derived]
        impl ::qwerq::named_calls::NamedClient for #client {
            const __QUEUES: &'static [&'static str] = &[#(#queues),*];

            fn __client(&self) -> &::qwerq::Client {
                &self.client
            }

            fn __method_queues(&mut self) -> &mut ::qwerq::__private::MethodQueues {
                &mut self.queues
            }
        }

        // The headers are left out, because they may be credentials.
        #(#cfgs)*
        #[automatically_derived]
        impl ::core::fmt::Debug for #client {
            fn fmt(&self, __formatter: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                __formatter.debug_struct(::core::stringify!(#client)).field("client", &self.client).field("timeout", &self.timeout).finish()
            }
        }

        #(#cfgs)*
        #[allow(dead_code)]
        impl #client {
            /// Creates a service client that uses `client`. Calls time out after 30 seconds.
            #[must_use]
            pub fn new(__client: &::qwerq::Client) -> Self {
                Self { client: ::core::clone::Clone::clone(__client), timeout: ::core::time::Duration::from_secs(30), headers: ::qwerq::Headers::new(), queues: ::core::default::Default::default() }
            }

            /// Returns a copy of this client whose calls time out after `timeout`.
            #[must_use]
            pub fn within(&self, __timeout: ::core::time::Duration) -> Self {
                Self { timeout: __timeout, ..::core::clone::Clone::clone(self) }
            }

            #with_header

            #(#methods)*
        }
    }
}

fn server(service: &ItemTrait, name: &str, rpcs: &[Rpc]) -> TokenStream {
    let vis = &service.vis;
    let ident = &service.ident;
    let cfgs = cfgs(&service.attrs);
    let server = format_ident!("{}Server", ident);
    let methods = rpcs.iter().map(|Rpc { method, info, .. }| {
        let Method { name: method_name, request: (_, request), info: wants_info, output, reply, .. } = method;
        let info_argument = wants_info.iter().map(|_| quote!(__info));
        let call = quote_spanned!(output.span()=> #ident::#method_name(&*__service, __request, #(#info_argument)*).await);
        let call_error = into_call_error(output);
        let cfgs = method.cfgs();
        quote! { #(#cfgs)* {
            let __service = ::std::sync::Arc::clone(&__service);
            ::qwerq::Method::new::<#request, #reply, _, _>(#name, #info, move |__request: #request, __info: ::qwerq::CallInfo| {
                let _ = &__info;
                let __service = ::std::sync::Arc::clone(&__service);
                async move { ::qwerq::__private::whole_reply(#call.map_err(::qwerq::__private::Caught).map_err(|__error| #call_error), <#reply as ::qwerq::MessageType>::omitted_field) }
            })
        }}
    });
    let doc = format!("A server for the `{name}` service. Pass it to `App::service`.");
    quote! {
        #(#cfgs)*
        #[doc = #doc]
        #[derive(Clone, Debug)]
        #[allow(dead_code)]
        #vis struct #server<S> {
            service: S,
        }

        #(#cfgs)*
        #[allow(dead_code)]
        impl<S: #ident> #server<S> {
            /// Creates a server that handles calls with `service`.
            #[must_use]
            pub fn new(__service: S) -> Self {
                Self { service: __service }
            }
        }

        #(#cfgs)*
        #[automatically_derived]
        impl<S: #ident> ::qwerq::Serve for #server<S> {
            fn methods(self) -> ::std::vec::Vec<::qwerq::Method> {
                let __service = ::std::sync::Arc::new(self.service);
                let _ = &__service;
                ::std::vec::Vec::from([#(#methods),*])
            }
        }
    }
}

/// Generates an expression that converts the `Caught` in the variable `__error` to a `CallError`. If
/// that is not possible, the compiler points at the method's return type `output`.
fn into_call_error(output: &Type) -> TokenStream {
    let kind = quote_spanned!(output.span()=> (&__error.0).call_error_kind());
    quote! {{
        use ::qwerq::__private::call_errors::{ByInto as _, ByIntoCallError as _, ByText as _};
        #kind.call_error(__error)
    }}
}

fn cfgs(attributes: &[Attribute]) -> Vec<&Attribute> {
    attributes.iter().filter(|attribute| attribute.path().is_ident("cfg")).collect()
}

/// Whether a trait method's attribute is also copied to the client's method.
fn is_shared(attribute: &Attribute) -> bool {
    ["doc", "cfg", "deprecated"].iter().any(|name| attribute.path().is_ident(name))
}
