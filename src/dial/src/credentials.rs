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

impl Credentials {
    /// Drops any trailing newline from `password`, since files and Kubernetes Secrets often have
    /// one.
    #[must_use]
    pub fn new(name: &str, password: &str) -> Self {
        Self {
            name: name.to_owned(),
            password: password.trim_end_matches(['\r', '\n']).to_owned(),
        }
    }
}

impl Token {
    /// Makes a source from a function. The client calls it before the first request, and again each
    /// time a member refuses the last token.
    pub fn new<F>(source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        Self(Source::Function(Arc::new(move || Box::pin(source()))))
    }

    /// Validates a fixed token. A function's tokens are validated as they're fetched.
    ///
    /// # Errors
    ///
    /// The token is empty or can't go in an HTTP header. The message never quotes it.
    pub fn check(&self) -> Result<(), &'static str> {
        match &self.0 {
            Source::Fixed(token) => trimmed(token).map(drop),
            Source::Function(_) => Ok(()),
        }
    }

    /// Gets a token from the source, without the newline that a file or Secret may add.
    ///
    /// # Errors
    ///
    /// The source's function failed, or the token is empty or malformed. Don't go on without one,
    /// since the request could then get the permissions of the client's certificate.
    pub async fn fetch(&self) -> Result<String, BoxError> {
        let token = match &self.0 {
            Source::Fixed(token) => token.clone(),
            Source::Function(function) => function().await?,
        };
        Ok(trimmed(&token)?.to_owned())
    }
}

fn trimmed(token: &str) -> Result<&str, &'static str> {
    match token.trim() {
        "" => Err("the token is empty"),
        token if token.bytes().all(|byte| matches!(byte, b' '..=b'~')) => Ok(token),
        _ => Err("the token must be a single line of printable ASCII"),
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
