//! The attribute with which a test says what it needs. CONTRIBUTING.md explains the words.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Error, Ident, ItemFn, Token, parse_macro_input};

/// `./test` and `.config/nextest.toml` select tests by these words.
const NEEDS: [&str; 7] = ["tools", "time", "server", "smoke", "etcd_3_4", "all_cores", "full_run"];

/// Goes above `#[test]`. With the feature `all-tests`, `#[needs(server, time)]` turns the test
/// `restores` into `restores::needs::server_and_time`. Without it, the function is no test.
#[proc_macro_attribute]
pub fn needs(words: TokenStream, test: TokenStream) -> TokenStream {
    let words =
        parse_macro_input!(words with Punctuated::<Ident, Token![,]>::parse_separated_nonempty);
    let test = parse_macro_input!(test as ItemFn);
    expand(&Vec::from_iter(words), test).unwrap_or_else(|error| error.into_compile_error().into())
}

fn expand(words: &[Ident], mut function: ItemFn) -> syn::Result<TokenStream> {
    let is_known = |word: &Ident| NEEDS.iter().any(|need| word == need);
    if let Some(word) = words.iter().find(|word| !is_known(word)) {
        let message = format!("unknown need; use one of: {}", NEEDS.join(", "));
        return Err(Error::new(word.span(), message));
    }
    let for_runner: Vec<_> = function.attrs.extract_if(.., |a| is_for_runner(a)).collect();
    let name = &function.sig.ident;
    if for_runner.is_empty() {
        return Err(Error::new(name.span(), "put `needs` above `#[test]`"));
    }
    if !cfg!(feature = "all-tests") {
        // The function is still checked, and its helpers still count as used.
        return Ok(quote!(#[allow(dead_code)] #function).into());
    }
    let words: Vec<_> = words.iter().map(Ident::to_string).collect();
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
