//! Parses a consumer's group and checks it against the groups declared in the lock file.
//!
//! If the queue has no declared groups, any name is accepted. A `Raw` consumer needs no lock file,
//! and is checked only if there is one.

use proc_macro2::{Literal, Span, TokenStream};
use quote::{ToTokens, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{LitStr, Path};

use crate::arguments::Arguments;
use crate::diagnostics::Diagnostics;
use crate::lock::Lock;
use crate::{name, suggestion};

/// The value of the `group` option.
pub(crate) enum Group {
    /// `"billing"`
    Text(LitStr),
    /// `queues::groups::orders::BILLING`
    Constant(Path),
}

impl Group {
    /// Returns `None` if the option is absent or invalid.
    pub(crate) fn read(arguments: &Arguments, errors: &mut Diagnostics) -> Option<Group> {
        if let Some(text) = arguments.text("group") {
            return errors.keep(name::check(text)).map(|()| Group::Text(text.clone()));
        }
        let path = arguments.path("group")?;
        if let Some(word) =
            path.get_ident().filter(|word| word.to_string().starts_with(char::is_lowercase))
        {
            errors
                .on(word, format!("`group` must be a string or a constant: `group = \"{word}\"`"));
            return None;
        }
        Some(Group::Constant(path.clone()))
    }

    /// Checks a string literal immediately. Returns items that make the compiler check a constant,
    /// and expand the macro again when the lock file changes.
    pub(crate) fn check(
        &self,
        queue: &str,
        schema: Option<&LitStr>,
        errors: &mut Diagnostics,
    ) -> TokenStream {
        // If the consumer needs the lock file, this error has already been reported.
        let Ok(lock) = Lock::load(Span::call_site(), schema) else { return TokenStream::new() };
        let declared = lock.groups(queue);
        let tracked = lock.tracked();
        match self {
            _ if declared.is_empty() => tracked,
            Group::Text(text) => {
                let group = text.value();
                if !declared.contains(&&*group) {
                    let hint = suggestion::hint(&group, declared.iter().copied());
                    let new = "if the group is new, add its `[[queue.group]]` to qwerq.toml, and \
                        run `qwer-q apply` and `qwer-q gen`";
                    errors.on(
                        text,
                        format!(
                            "no group `{group}` of queue `{queue}` in {}; {hint}\n{new}",
                            lock.shown()
                        ),
                    );
                }
                tracked
            }
            Group::Constant(path) => {
                let names = declared.iter().map(|group| Literal::byte_string(group.as_bytes()));
                let what = format!(
                    "unknown group for queue `{queue}`; declared groups: `{}`",
                    declared.join("`, `")
                );
                let assertion = quote_spanned! {path.span()=>
                    const _: () = ::core::assert!(::core::matches!(str::as_bytes(#path), #(#names)|*), "{}", #what);
                };
                quote!(#tracked #assertion)
            }
        }
    }
}

impl ToTokens for Group {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        match self {
            Group::Text(text) => text.to_tokens(tokens),
            Group::Constant(path) => path.to_tokens(tokens),
        }
    }
}
