//! The fields that the documents of all named resources share.

use recipes::Resource;
use serde::Serialize;
use utoipa::ToSchema;

/// First fields of the document of every named resource.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Named {
    /// Its name.
    #[schema(examples("nightly"))]
    pub(crate) name: String,
    /// Its namespace.
    #[schema(examples("default"))]
    pub(crate) namespace: String,
    /// Its path.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
}

impl Named {
    pub(crate) fn new(resource: &Resource) -> Self {
        Self {
            resource: resource.url(),
            namespace: resource.namespace.as_str().to_owned(),
            name: resource.name.clone(),
        }
    }
}
