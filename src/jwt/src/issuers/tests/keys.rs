//! Tests how we load an issuer's keys: on the first fetch, when it publishes new keys, and while
//! it's unreachable.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::Algorithm;
use bytes::Bytes;
use http::header::ACCEPT;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::json;
use testkit::{Edits, Poller};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::issuer::{
    Key, NAME, claims, claims_with, document, settings, trusting, verifier, verify,
};
use crate::issuers::key_set::KeySet;
use crate::issuers::{AccessToken, Issuers, Settings, TokenRejection};

const KUBERNETES_KEYS: &str = "/openid/v1/jwks";

/// An issuer's web server, listening on a free port. It serves pages by path and records which
/// paths are requested.
struct Web {
    url: String,
    pages: Arc<Mutex<Vec<(String, String)>>>,
    requests: Arc<Mutex<Vec<String>>>,
    _serving: JoinSet<()>,
}

impl Web {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let pages = Arc::<Mutex<Vec<(String, String)>>>::default();
        let request = Arc::<Mutex<Vec<String>>>::default();
        let known = Arc::clone(&pages);
        let recorded = Arc::clone(&request);
        let response = move |request: Request<Incoming>| {
            let path = request.uri().path().to_owned();
            recorded.lock().push(path.clone());
            let page = known
                .lock()
                .iter()
                .find(|(at, _)| *at == path)
                .map(|(_, text)| text.clone());
            // Kubernetes rejects a request that doesn't accept this media type.
            let is_acceptable = path != KUBERNETES_KEYS
                || request.headers().get(ACCEPT).is_none_or(|accepted| {
                    let accepted = accepted.to_str().unwrap();
                    accepted.contains("*/*") || accepted.contains("application/jwk-set+json")
                });
            let status = if !is_acceptable {
                StatusCode::NOT_ACCEPTABLE
            } else if page.is_some() {
                StatusCode::OK
            } else {
                StatusCode::NOT_FOUND
            };
            let response = Response::builder()
                .status(status)
                .body(Full::new(Bytes::from(page.unwrap_or_default())));
            std::future::ready(response)
        };
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let served = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service_fn(response.clone()));
                // The issuer doesn't care about connection errors.
                let _ = served.await;
            }
        });
        Self {
            url,
            pages,
            requests: request,
            _serving: serving,
        }
    }

    fn show(&self, path: &str, text: String) {
        let mut pages = self.pages.lock();
        pages.retain(|(at, _)| at != path);
        pages.push((path.to_owned(), text));
    }

    fn requests(&self) -> usize {
        self.requests.lock().len()
    }
}

/// Advances the clock and then resumes it. If we left the clock paused, it would advance
/// automatically whenever a task waited on the network.
async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

fn at(url: String) -> Settings {
    Settings {
        jwks_file: None,
        jwks_url: Some(url),
        ..settings("unused".into())
    }
}

#[tokio::test]
async fn issuer_keys_are_fetched_through_discovery() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    let issuer = format!("{}/tenant", web.url);
    let discovery = json!({"issuer": issuer, "jwks_uri": format!("{}/keys", web.url)});
    web.show(
        "/tenant/.well-known/openid-configuration",
        discovery.to_string(),
    );
    web.show("/keys", document(&[&key]));
    let settings = Settings {
        issuer: issuer.clone(),
        jwks_file: None,
        ..settings("unused".into())
    };
    let issuers = trusting(settings.clone());
    let token = key.sign(&claims_with(&json!({"iss": issuer})));
    assert!(verify(&issuers, &token).await.is_ok());
    let imposed =
        json!({"issuer": "https://other.example", "jwks_uri": format!("{}/keys", web.url)});
    web.show(
        "/tenant/.well-known/openid-configuration",
        imposed.to_string(),
    );
    assert_eq!(
        verify(&trusting(settings), &token).await,
        Err(TokenRejection::KeysUnavailable),
        "the document is another issuer's"
    );
}

#[tokio::test]
async fn keys_are_fetched_from_kubernetes_api_server() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::RS256);
    web.show(KUBERNETES_KEYS, document(&[&key]));
    let issuers = trusting(at(format!("{}{KUBERNETES_KEYS}", web.url)));
    let token = verify(&issuers, &key.sign(&claims())).await;
    assert_eq!(token.unwrap().subject, "billing");
}

#[tokio::test]
async fn spiffe_bundle_verifies_tokens_only_with_its_jwt_keys() {
    let web = Web::start().await;
    let keys = ["jwt-svid", "x509-svid"].map(|usage| Key::new(usage, Algorithm::ES256));
    let published = keys.each_ref().map(|key| {
        let mut jwk = key.jwk();
        jwk["use"] = key.id.into();
        jwk.as_object_mut().unwrap().remove("alg");
        jwk
    });
    let bundle = json!({"keys": published, "spiffe_sequence": 1, "spiffe_refresh_hint": 300});
    web.show("/bundle", bundle.to_string());
    let issuers = trusting(at(format!("{}/bundle", web.url)));
    let workload = "spiffe://example.org/billing";
    let claims = claims_with(&json!({"sub": workload, "aud": ["quorate"]}));
    let [by_jwt_key, by_x509_key] = keys.map(|key| key.sign(&claims));
    assert_eq!(
        verify(&issuers, &by_jwt_key).await.unwrap().subject,
        workload
    );
    assert_eq!(
        verify(&issuers, &by_x509_key).await,
        Err(TokenRejection::UnknownKey)
    );
}

/// A new key should be fetched the first time it's used, but made-up key IDs must not make us flood
/// the issuer.
#[tokio::test]
async fn refetches_triggered_by_unknown_key_ids_are_limited() {
    let web = Web::start().await;
    let old = Key::new("old", Algorithm::ES256);
    let new = Key::new("new", Algorithm::ES256);
    web.show("/keys", document(&[&old]));
    let issuers = trusting(at(format!("{}/keys", web.url)));
    let begun = tokio::time::Instant::now();
    assert!(verify(&issuers, &old.sign(&claims())).await.is_ok());
    for _ in 0..20 {
        assert_eq!(
            verify(&issuers, &new.sign(&claims())).await,
            Err(TokenRejection::UnknownKey)
        );
    }
    assert!(
        web.requests() as u64 <= 1 + begun.elapsed().as_secs(),
        "at most one request each second"
    );
    web.show("/keys", document(&[&old, &new]));
    pass(Duration::from_secs(1)).await;
    assert!(
        verify(&issuers, &new.sign(&claims())).await.is_ok(),
        "forged tokens delay a new key for at most a second"
    );
}

#[tokio::test]
async fn issuer_can_withdraw_its_last_key() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    let issuers = trusting(at(format!("{}/keys", web.url)));
    web.show("/keys", document(&[&key]));
    assert!(verify(&issuers, &key.sign(&claims())).await.is_ok());
    web.show("/keys", document(&[]));
    pass(Duration::from_secs(31)).await;
    // The first token uses an unknown key, so verifying it waits for the keys to be fetched again.
    for key in [Key::new("b", Algorithm::ES256), key] {
        assert_eq!(
            verify(&issuers, &key.sign(&claims())).await,
            Err(TokenRejection::KeysUnavailable)
        );
    }
    assert_eq!(issuers.without_keys(), [NAME]);
}

#[tokio::test]
async fn keys_are_fetched_proactively_at_startup_and_after_failure() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    let issuers = trusting(at(format!("{}/keys", web.url)));
    issuers.fetch_keys();
    let poller = Poller::start();
    while issuers.without_keys() != [NAME] {
        poller.wait("the failed read is not reported").await;
    }
    web.show("/keys", document(&[&key]));
    pass(Duration::from_secs(5)).await;
    while !issuers.without_keys().is_empty() {
        poller.wait("the keys are not read again").await;
    }
    drop(web);
    assert!(verify(&issuers, &key.sign(&claims())).await.is_ok());
}

/// The issuer may have published the key, and another member may already have it.
#[tokio::test]
async fn new_key_is_not_reported_unknown_while_issuer_is_unreachable() {
    let web = Web::start().await;
    let [old, new] = ["old", "new"].map(|id| Key::new(id, Algorithm::ES256));
    web.show("/keys", document(&[&old]));
    let issuers = trusting(at(format!("{}/keys", web.url)));
    assert!(verify(&issuers, &old.sign(&claims())).await.is_ok());
    web.show("/keys", "no document".to_owned());
    pass(Duration::from_secs(1)).await;
    assert_eq!(
        verify(&issuers, &new.sign(&claims())).await,
        Err(TokenRejection::KeysUnavailable)
    );
    assert!(issuers.without_keys().is_empty());
}

#[tokio::test]
async fn verification_fails_fast_after_failed_key_fetch() {
    let web = Web::start().await;
    let token = Key::new("a", Algorithm::ES256).sign(&claims());
    let issuers = trusting(at(format!("{}/keys", web.url)));
    assert!(verify(&issuers, &token).await.is_err());
    // Wait long enough that the next token triggers a fetch.
    pass(Duration::from_secs(1)).await;
    let first_poll = pin!(verify(&issuers, &token)).poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(
        first_poll,
        Poll::Ready(Err(TokenRejection::KeysUnavailable))
    );
}

#[tokio::test]
async fn keys_are_refreshed_in_background() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    let issuers = trusting(at(format!("{}/keys", web.url)));
    web.show("/keys", document(&[&key]));
    assert!(verify(&issuers, &key.sign(&claims())).await.is_ok());
    pass(Duration::from_secs(301)).await;
    let read_again = async {
        while web.requests() < 2 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), read_again)
        .await
        .expect("a second read");
}

#[tokio::test]
async fn keys_stay_valid_while_issuer_is_unreachable() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    let issuers = trusting(at(format!("{}/keys", web.url)));
    assert_eq!(
        verify(&issuers, &key.sign(&claims())).await,
        Err(TokenRejection::KeysUnavailable),
        "no keys, no token"
    );
    web.show("/keys", document(&[&key]));
    pass(Duration::from_secs(31)).await;
    let poller = Poller::start();
    while verify(&issuers, &key.sign(&claims())).await.is_err() {
        poller.wait("the keys are not read again").await;
    }
    for broken in ["no document", "{}", &"x".repeat(300 * 1024)] {
        web.show("/keys", broken.to_owned());
        let before = web.requests();
        pass(Duration::from_secs(301)).await;
        assert!(
            verify(&issuers, &key.sign(&claims_with(&json!({"jti": before}))))
                .await
                .is_ok()
        );
        while web.requests() == before {
            tokio::task::yield_now().await;
        }
    }
    drop(web);
    pass(Duration::from_secs(301)).await;
    assert!(verify(&issuers, &key.sign(&claims())).await.is_ok());
}

/// Waits until the token is accepted if `counts` is true, or rejected if it's false. The cache
/// rereads key files every second.
async fn until(issuers: &Issuers<AccessToken>, token: &str, counts: bool) {
    while verify(issuers, token).await.is_ok() != counts {
        pass(Duration::from_millis(1100)).await;
        tokio::task::yield_now().await;
    }
}

/// Tokens signed with a withdrawn key must be rejected, even if we accepted them earlier.
#[tokio::test]
async fn key_file_is_reloaded_on_change() {
    let directory = tempfile::tempdir().unwrap();
    let old = Key::new("old", Algorithm::ES256);
    let new = Key::new("new", Algorithm::EdDSA);
    let kept = Key::new("kept", Algorithm::ES256);
    let issuers = verifier(directory.path(), &[&old, &kept]);
    let of_old = old.sign(&claims());
    let of_new = new.sign(&claims());
    assert!(verify(&issuers, &of_new).await.is_err());
    let withdrawn = [
        verify(&issuers, &of_old).await,
        verify(&issuers, &kept.sign(&claims())).await,
    ]
    .map(|token| token.unwrap().withdrawal.clone().flag());
    std::fs::write(directory.path().join("jwks.json"), document(&[&kept, &new])).unwrap();
    until(&issuers, &of_new, true).await;
    until(&issuers, &of_old, false).await;
    assert_eq!(
        withdrawn.map(|flag| flag.load(Ordering::Relaxed)),
        [true, false],
        "streams of the old key end"
    );
    std::fs::remove_file(directory.path().join("jwks.json")).unwrap();
    pass(Duration::from_secs(2)).await;
    assert!(
        verify(&issuers, &of_new).await.is_ok(),
        "the last good keys stay"
    );
}

/// Returns a JWKS document padded with spaces to a length of `bytes`.
fn padded(key: &Key, bytes: usize) -> String {
    let document = document(&[key]);
    let spaces = " ".repeat(bytes - document.len());
    document + &spaces
}

#[tokio::test]
async fn fetched_document_is_limited_to_256_kib() {
    let web = Web::start().await;
    let key = Key::new("a", Algorithm::ES256);
    for (bytes, expected) in [
        (256 * 1024, Ok(())),
        (256 * 1024 + 1, Err(TokenRejection::KeysUnavailable)),
    ] {
        web.show("/keys", padded(&key, bytes));
        let issuers = trusting(at(format!("{}/keys", web.url)));
        let result = verify(&issuers, &key.sign(&claims())).await;
        assert_eq!(result.map(drop), expected, "{bytes}");
    }
}

#[tokio::test]
async fn key_file_is_limited_to_256_kib() {
    let directory = tempfile::tempdir().unwrap();
    let key = Key::new("a", Algorithm::ES256);
    for (bytes, expected) in [
        (256 * 1024, Ok(())),
        (256 * 1024 + 1, Err(TokenRejection::KeysUnavailable)),
    ] {
        let path = directory.path().join(format!("{bytes}.json"));
        std::fs::write(&path, padded(&key, bytes)).unwrap();
        let result = verify(&trusting(settings(path)), &key.sign(&claims())).await;
        assert_eq!(result.map(drop), expected, "{bytes}");
    }
}

#[tokio::test]
async fn es384_requires_matching_curve_and_issuer_opt_in() {
    let directory = tempfile::tempdir().unwrap();
    let key = Key::new("a", Algorithm::ES384);
    let other_curve = Key::new("a", Algorithm::ES256);
    let token = key.sign(&claims());
    assert_eq!(
        verify(&verifier(directory.path(), &[&key]), &token).await,
        Err(TokenRejection::Algorithm)
    );
    let issuers = trusting(Settings {
        algorithms: vec![Algorithm::ES256, Algorithm::ES384],
        ..settings(directory.path().join("jwks.json"))
    });
    assert_eq!(verify(&issuers, &token).await.unwrap().subject, "billing");
    assert_eq!(
        verify(&issuers, &other_curve.sign(&claims())).await,
        Err(TokenRejection::UnknownKey)
    );
    let forged = Key::new("a", Algorithm::ES384).sign(&claims());
    assert_eq!(
        verify(&issuers, &forged).await,
        Err(TokenRejection::Signature)
    );
}

#[test]
fn only_public_signing_keys_are_loaded() {
    let ec = Key::new("ec", Algorithm::ES256);
    let rsa = Key::new("rsa", Algorithm::RS256);
    let with = |key: &Key, name: &str, value: serde_json::Value| {
        let mut jwk = key.jwk();
        jwk[name] = value;
        jwk
    };
    let short = with(&rsa, "n", "AQAB".into());
    let secret = json!({"kty": "oct", "k": "c2VjcmV0", "kid": "s", "alg": "HS256"});
    for useless in [
        with(&ec, "use", "enc".into()),
        with(&ec, "key_ops", json!(["sign"])),
        with(&ec, "alg", "RS256".into()),
        with(&ec, "crv", "P-521".into()),
        short,
        secret,
        json!({"kty": "unknown"}),
        json!(7),
    ] {
        let document = json!({"keys": [useless]}).to_string();
        assert!(
            KeySet::parse(document.into()).unwrap().is_empty(),
            "{useless}"
        );
        let document = json!({"keys": [useless, ec.jwk()]}).to_string();
        assert!(
            KeySet::parse(document.into())
                .unwrap()
                .find(Some("ec"), Algorithm::ES256)
                .is_some()
        );
    }
    let mut plain = rsa.jwk();
    plain.as_object_mut().unwrap().remove("alg");
    let keys = KeySet::parse(json!({"keys": [plain]}).to_string().into()).unwrap();
    assert!(
        keys.find(Some("rsa"), Algorithm::PS256).is_some()
            && keys.find(Some("rsa"), Algorithm::ES256).is_none()
    );
    let many = json!({"keys": vec![ec.jwk(); 101]}).to_string();
    assert!(KeySet::parse(many.into()).is_err());
}

#[test]
fn key_sets_fuzzed() {
    let ec = Key::new("ec", Algorithm::ES256);
    let rsa = Key::new("rsa", Algorithm::RS256);
    bolero::check!()
        .with_generator(Edits::new([document(&[&ec, &rsa])]))
        .for_each(|input| {
            let _ = KeySet::parse(Bytes::copy_from_slice(input));
        });
}
