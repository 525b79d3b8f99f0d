//! URLs of resources: the path of a namespace, and escaped names.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use recipes::names::Namespace;

/// Characters that are escaped in a segment of a path.
const PATH_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Path of a namespace.
pub(crate) fn of_namespace(namespace: &Namespace) -> String {
    if namespace.is_default() {
        "/v1".to_owned()
    } else {
        format!("/v1/ns/{}", namespace.as_str())
    }
}

/// A name as a segment of a path.
pub(crate) fn escape_in_path(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, PATH_SEGMENT)
}
