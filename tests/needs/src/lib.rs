//! The attribute with which a test says what it needs. CONTRIBUTING.md explains the words.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Error, Ident, ItemFn, Meta, MetaNameValue, Token, parse_macro_input};

/// `./test` and `.config/nextest.toml` select tests by these words.
const NEEDS: [&str; 8] =
    ["tools", "time", "server", "smoke", "etcd_3_4", "root", "all_cores", "full_run"];

/// Why a test may stay outside the gate. Its time alone is no reason.
const REASONS: [&str; 2] = ["same_rule_as", "only_checks"];

/// Goes above `#[test]`. With the feature `all-tests`, `#[needs(server, time)]` turns the test
/// `restores` into `restores::needs::server_and_time`. Without it, the function is no test.
#[proc_macro_attribute]
pub fn needs(needs: TokenStream, test: TokenStream) -> TokenStream {
    let needs =
        parse_macro_input!(needs with Punctuated::<Meta, Token![,]>::parse_separated_nonempty);
    let test = parse_macro_input!(test as ItemFn);
    let words: syn::Result<Vec<_>> = needs.iter().map(word_of).collect();
    let expanded = words.and_then(|words| expand(&words, test));
    expanded.unwrap_or_else(|error| error.into_compile_error().into())
}

/// Checks a need, and returns its part of the test's name.
fn word_of(need: &Meta) -> syn::Result<&Ident> {
    let word = need.path().require_ident()?;
    if !NEEDS.iter().any(|known| word == known) {
        let message = format!("unknown need; use one of: {}", NEEDS.join(", "));
        return Err(Error::new(word.span(), message));
    }
    if word != "full_run" {
        need.require_path_only()?;
    } else if !has_reason(need) {
        let message = "say why the gate can do without this test: \
            `full_run(same_rule_as = \"TEST\")`, or `full_run(only_checks = \"WHAT\")` if it \
            guards neither data, quorum nor secrets";
        return Err(Error::new(word.span(), message));
    }
    Ok(word)
}

fn has_reason(need: &Meta) -> bool {
    let reason = need.require_list().and_then(|list| list.parse_args::<MetaNameValue>());
    reason.is_ok_and(|reason| REASONS.iter().any(|known| reason.path.is_ident(known)))
}

fn expand(words: &[&Ident], mut function: ItemFn) -> syn::Result<TokenStream> {
    let for_runner: Vec<_> = function.attrs.extract_if(.., |a| is_for_runner(a)).collect();
    let name = &function.sig.ident;
    if for_runner.is_empty() {
        return Err(Error::new(name.span(), "put `needs` above `#[test]`"));
    }
    if !cfg!(feature = "all-tests") {
        // The function is still checked, and its helpers still count as used.
        return Ok(quote!(#[allow(dead_code)] #function).into());
    }
    let words: Vec<_> = words.iter().map(ToString::to_string).collect();
    let mut signature = function.sig.clone();
    signature.ident = format_ident!("{}", words.join("_and_"));
    let wait = signature.asyncness.map(|_| quote!(.await));
    // The function stays where it is, because insta names snapshots after its path.
    let expanded = quote! {
        #function
        mod #name {
            mod needs {
                #(#for_runner)*
                #signature { super::super::#name() #wait }
            }
        }
    };
    Ok(expanded.into())
}

fn is_for_runner(attribute: &Attribute) -> bool {
    let name = attribute.path().segments.last();
    name.is_some_and(|name| name.ident == "test" || name.ident == "should_panic")
}
