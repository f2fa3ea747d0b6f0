//! Names the parameters of a consumer's wrapper function, which rustdoc and editors show.

use proc_macro2::Span;
use syn::ext::IdentExt;
use syn::{FnArg, Ident, ItemFn, Pat, PatType};

use super::signature::last_segment;
use crate::casing;

/// Returns a distinct name for each parameter of `function`.
///
/// The names are hygienic, so they hide nothing that the function's body refers to. A name that
/// the user has not bound starts with `__`, because it could be a unit struct in scope.
pub(super) fn names(function: &ItemFn) -> Vec<Ident> {
    let mut names: Vec<String> = Vec::new();
    for (index, input) in function.sig.inputs.iter().enumerate() {
        let FnArg::Typed(parameter) = input else { continue };
        let mut name = preferred_name(parameter).unwrap_or_else(|| "argument".to_owned());
        if binding(&parameter.pat).as_ref() != Some(&name) {
            name.insert_str(0, "__");
        }
        while names.contains(&name) {
            name = format!("{name}_{index}");
        }
        names.push(name);
    }

    // The user's name may be a keyword.
    names.iter().map(|name| Ident::new_raw(name, Span::mixed_site())).collect()
}

/// Returns the name that the pattern binds, or else the name of the type in snake case.
fn preferred_name(parameter: &PatType) -> Option<String> {
    let candidates = [binding(&parameter.pat), last_segment(&parameter.ty)];
    candidates.into_iter().flatten().map(|name| casing::snake(name.trim_start_matches("r#"))).find(
        |name| {
            name.starts_with(char::is_alphabetic)
                && !["self", "super", "crate"].contains(&name.as_str())
        },
    )
}

/// Returns the variable of a pattern such as `order` or `State(ledger)`.
fn binding(pattern: &Pat) -> Option<String> {
    match pattern {
        Pat::Ident(variable) => Some(variable.ident.unraw().to_string()),
        Pat::TupleStruct(wrapper) if wrapper.elems.len() == 1 => binding(&wrapper.elems[0]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(function: &ItemFn, expected: &[&str]) {
        let names: Vec<String> =
            names(function).iter().map(|name| name.unraw().to_string()).collect();
        assert_eq!(names, expected);
    }

    #[test]
    fn parameters_keep_the_names_that_their_patterns_bind() {
        let function = syn::parse_quote! {
            async fn bill(mut order: Order, _ctx: Ctx, State(ledger): State<Ledger>) {}
        };
        check(&function, &["order", "__ctx", "ledger"]);
    }

    #[test]
    fn parameters_without_a_name_are_named_after_their_type() {
        let function = syn::parse_quote! {
            async fn bill(NewOrder { id, .. }: NewOrder, _: State<A>, _: State<B>, _: Crate, _: Type) {}
        };
        check(&function, &["__new_order", "__state", "__state_2", "__argument", "__type"]);
    }
}
