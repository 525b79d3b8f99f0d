//! Passwords and access tokens. Debug output shows neither.

use std::pin::Pin;
use std::sync::Arc;

/// Name and password of a user of the cluster.
#[derive(Clone)]
pub struct Credentials {
    /// Name of the user.
    pub name: String,
    /// Password in plain text. The client sends it to get a token. Debug output does not show it.
    pub password: String,
}

/// Source of the tokens in requests: a fixed text, or an async function. The function is called
/// again when a member refuses the last token.
#[derive(Clone)]
pub struct Token(Source);

#[derive(Clone)]
enum Source {
    Fixed(String),
    Function(Arc<dyn Fn() -> NewToken + Send + Sync>),
}

type NewToken = Pin<Box<dyn Future<Output = Result<String, BoxError>> + Send>>;

/// Error of a function that a client calls.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl Token {
    /// Makes a source from a function. The client calls it before the first request, and again each
    /// time a member refuses the last token.
    pub fn new<F>(source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        Self(Source::Function(Arc::new(move || Box::pin(source()))))
    }

    /// Whether the token is a fixed text that is empty or blank.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(&self.0, Source::Fixed(token) if token.trim().is_empty())
    }

    /// Gets a token from the source.
    ///
    /// # Errors
    ///
    /// The source's function failed, or the token is empty. A request without a token could get
    /// other rights, such as those of the client's certificate.
    pub async fn fetch(&self) -> Result<String, BoxError> {
        let token = match &self.0 {
            Source::Fixed(token) => token.clone(),
            Source::Function(function) => function().await?,
        };
        if token.trim().is_empty() {
            return Err("the token is empty".into());
        }
        Ok(token)
    }
}

impl From<String> for Token {
    fn from(token: String) -> Self {
        Self(Source::Fixed(token))
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").finish_non_exhaustive()
    }
}
