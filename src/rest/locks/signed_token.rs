//! Signed fencing tokens. A system that a lock protects verifies them with the published keys, and compares them with the highest token so far. It
//! never calls this server.

use api::{FENCING_ALGORITHM, PublicKey};
use axum::Json;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use model::{Identity, LeaseId, Revision};
use recipes::names::SessionId;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::documents::Mode;
use crate::state::Rest;

/// Lifetime of a signed token. A client that holds a lock for longer reads its claim again, and gets a new token. Old keys must stay published for
/// the same time.
const LIFE_SECONDS: u64 = 3600;

/// A held claim, for a signed token.
pub(crate) struct HeldClaim {
    /// Name of the lock, set or election for etcd clients, which is unique across namespaces.
    pub(crate) lock: String,
    /// Names of the locks of a set, in the same form.
    pub(crate) locks: Vec<String>,
    pub(crate) mode: Mode,
    pub(crate) token: Revision,
    pub(crate) lease: LeaseId,
}

/// Content of a signed token.
#[derive(Debug, Serialize)]
struct Claims {
    lock: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    locks: Vec<String>,
    mode: Mode,
    token: i64,
    session: String,
    /// History of the store. Tokens are comparable only within one epoch.
    epoch: String,
    /// Seconds since 1970.
    iat: u64,
    exp: u64,
}

/// Public keys of signed tokens.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeySet {
    /// The keys; empty if the members sign no tokens.
    keys: Vec<Jwk>,
}

/// A public key.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = JsonWebKey, example = json!({
    "kty": "EC", "crv": "P-256", "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU", "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
    "alg": "ES256", "use": "sig", "kid": "cn-I_WNMClehiVp51i_0VpOENW1upEerA8sEam5hn-s"
}))]
struct Jwk {
    #[schema(examples("EC"))]
    kty: &'static str,
    #[schema(examples("P-256"))]
    crv: &'static str,
    x: String,
    y: String,
    #[schema(examples("ES256"))]
    alg: &'static str,
    #[schema(examples("sig"))]
    r#use: &'static str,
    /// Id of the key in the header of tokens.
    kid: String,
}

impl From<&PublicKey> for Jwk {
    fn from(key: &PublicKey) -> Self {
        let PublicKey { x, y, id } = key.clone();
        Self { kty: "EC", crv: "P-256", x, y, alg: FENCING_ALGORITHM, r#use: "sig", kid: id }
    }
}

impl Rest {
    /// Signs a token for `caller`, if this member has a key. Only the user who opened the session gets one, because any client with the token can act
    /// as the holder.
    pub(crate) fn signed_token(&self, caller: &Identity, held: HeldClaim) -> Option<String> {
        let keys = self.fencing_keys.as_ref()?;
        let HeldClaim { lock, locks, mode, token, lease } = held;
        self.handle.leases().info(lease).filter(|info| caller.owns(&info.owner))?;
        let (session, epoch) = (SessionId::of(lease).to_string(), self.epoch().to_string());
        let iat = self.handle.wall_clock_ms() / 1000;
        let exp = iat + LIFE_SECONDS;
        keys.sign(&Claims { lock, locks, mode, token: token.get(), session, epoch, iat, exp })
    }
}

/// Lists the public keys of signed fencing tokens, as a JSON Web Key Set. Clients may cache it, and read it again when a token has an unknown key.
#[utoipa::path(
    get,
    path = "/.well-known/jwks.json",
    operation_id = "getFencingKeys",
    tag = "locks",
    responses((status = 200, description = "The keys, beginning with the current one", body = KeySet, content_type = "application/jwk-set+json"))
)]
pub(crate) async fn keys(State(rest): State<Rest>) -> impl IntoResponse {
    let published = rest.fencing_keys.iter().flat_map(|keys| keys.published());
    let keys = published.map(Jwk::from).collect();
    let headers = [(CONTENT_TYPE, "application/jwk-set+json"), (CACHE_CONTROL, "public, max-age=300")];
    (headers, Json(KeySet { keys }))
}
