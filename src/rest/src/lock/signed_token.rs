//! Signed fencing tokens. A system that a lock protects verifies them with the published keys, and
//! compares them with the highest token so far. It never calls this server.

use api::{FENCING_ALGORITHM, PublicKey};
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use model::Identity;
use node::Claim;
use recipes::names::SessionId;
use recipes::{ClaimTarget, ResourceKind};
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::documents::Mode;
use crate::request::reply::json_response;
use crate::request::resource::Resource;
use crate::state::Rest;

/// Lifetime of a signed token. A client that holds a lock for longer reads its claim again, and
/// gets a new token. Old keys must stay published for the same time.
const LIFETIME_SECONDS: u64 = 3600;

/// The resources of a claim, by names that are unique across namespaces. Locks and elections have
/// their names for etcd clients.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Held {
    One {
        lock: String,
    },
    ReadWrite {
        rw_lock: String,
    },
    Permits {
        semaphore: String,
    },
    Set {
        lock_set: String,
        locks: Vec<String>,
    },
}

/// Content of a signed token.
#[derive(Debug, Serialize)]
struct Claims {
    #[serde(flatten)]
    held: Held,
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
    "kty": "EC",
    "crv": "P-256",
    "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
    "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
    "alg": "ES256",
    "use": "sig",
    "kid": "cn-I_WNMClehiVp51i_0VpOENW1upEerA8sEam5hn-s"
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
        Self {
            kty: "EC",
            crv: "P-256",
            x,
            y,
            alg: FENCING_ALGORITHM,
            r#use: "sig",
            kid: id,
        }
    }
}

impl Held {
    /// The locks of a set come from the targets of the claim, because clients can rewrite its
    /// record.
    fn of(resource: &Resource, claim: &Claim) -> Self {
        let name = |target: &ClaimTarget| {
            Some(String::from_utf8_lossy(target.wait_queue().strip_suffix(b"/")?).into_owned())
        };
        match resource.kind {
            ResourceKind::RwLocks => Self::ReadWrite {
                rw_lock: resource.etcd_name(),
            },
            ResourceKind::Semaphores => Self::Permits {
                semaphore: resource.etcd_name(),
            },
            ResourceKind::LockSets => Self::Set {
                lock_set: resource.etcd_name(),
                locks: claim.targets.iter().filter_map(name).collect(),
            },
            _ => Self::One {
                lock: resource.etcd_name(),
            },
        }
    }
}

impl Rest {
    /// Signs a token for a claim that holds, if this member has a key. Only the user who opened the
    /// session gets one, and only with the rights to the keys of the claim, because any client with
    /// the token can act as the holder.
    pub(crate) fn signed_token(
        &self,
        caller: &Identity,
        resource: &Resource,
        claim: &Claim,
        mode: Mode,
    ) -> Option<String> {
        let keys = self.fencing_keys.as_ref().filter(|_| claim.is_held())?;
        self.handle
            .leases()
            .info(claim.lease)
            .filter(|info| caller.owns(&info.owner))?;
        self.handle.locks().permit_claim(caller, claim).ok()?;
        let session = SessionId::of(claim.lease).to_string();
        let epoch = self.epoch().to_string();
        let iat = self.handle.wall_clock_ms() / 1000;
        let exp = iat + LIFETIME_SECONDS;
        keys.sign(&Claims {
            held: Held::of(resource, claim),
            mode,
            token: claim.token.get(),
            session,
            epoch,
            iat,
            exp,
        })
    }
}

/// Lists the public keys of signed fencing tokens, as a JSON Web Key Set. Clients may cache it, and
/// read it again when a token has an unknown key.
#[utoipa::path(
    get,
    path = "/.well-known/jwks.json",
    operation_id = "getFencingKeys",
    tag = "locks",
    responses((
        status = 200,
        description = "The keys, beginning with the current one",
        body = KeySet,
        content_type = "application/jwk-set+json"
    ))
)]
pub(crate) async fn keys(State(rest): State<Rest>) -> impl IntoResponse {
    let published = rest.fencing_keys.iter().flat_map(|keys| keys.published());
    let keys = published.map(Jwk::from).collect();
    let headers = [
        (CONTENT_TYPE, "application/jwk-set+json"),
        (CACHE_CONTROL, "public, max-age=300"),
    ];
    (headers, json_response(&KeySet { keys }))
}
