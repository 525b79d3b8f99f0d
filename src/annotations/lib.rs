//! Replaces `utoipa` in the program: it accepts the same annotations, but creates no description of
//! the API.
//!
//! Annotations describe the handlers and types of the REST API. Only tests of `rest` build the
//! description, with `utoipa`; members serve it as a finished file. In the program, utoipa's code
//! would be an eighth of the crate with the REST API, and nothing would call it. Here, an
//! annotation generates only the route of its handler.

use proc_macro::TokenStream;

/// Adds a module with the name of the handler. It has the handler's `PATH` and `METHOD`, and
/// whether its parameters include `IfLock`.
///
/// # Panics
///
/// The annotation does not begin with the method and the path.
#[proc_macro_attribute]
pub fn path(annotation: TokenStream, handler: TokenStream) -> TokenStream {
    let takes_if_lock = annotation.to_string().contains("IfLock");
    let mut words = annotation.into_iter().map(|token| token.to_string());
    let method = words
        .next()
        .expect("an annotation has a method")
        .to_uppercase();
    assert_eq!(
        words.nth(1).as_deref(),
        Some("path"),
        "the path follows the method"
    );
    let path: String = words.skip(1).take_while(|word| word != ",").collect();
    let mut function = handler
        .clone()
        .into_iter()
        .skip_while(|token| token.to_string() != "fn");
    let name = function.nth(1).expect("a function has a name");
    let route = format!(
        "pub(crate) mod {name} {{
            pub(crate) const PATH: &str = {path};
            pub(crate) const METHOD: ::axum::routing::MethodFilter = ::axum::routing::MethodFilter::{method};
            pub(crate) const TAKES_IF_LOCK: bool = {takes_if_lock};
        }}"
    );
    let route: TokenStream = route.parse().expect("a module");
    [handler, route].into_iter().collect()
}

/// Generates no code.
#[proc_macro_derive(ToSchema, attributes(schema))]
pub fn to_schema(_: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Generates no code.
#[proc_macro_derive(IntoParams, attributes(into_params, param))]
pub fn into_params(_: TokenStream) -> TokenStream {
    TokenStream::new()
}
