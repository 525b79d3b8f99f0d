//! Tests JWTs with every algorithm, and checks that invalid tokens are rejected.

use std::panic::AssertUnwindSafe;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};
use testkit::Edits;

use super::*;
use crate::auth::auth_config::TokenKind;

const NOW_MS: u64 = 4_000_000_000_000;

fn load(
    directory: &Path,
    method: &str,
    public: Option<&str>,
    private: Option<&str>,
) -> Result<Jwt, JwtKeyError> {
    let mut options = format!("jwt,sign-method={method},ttl=5m");
    for (name, text) in [("pub-key", public), ("priv-key", private)] {
        if let Some(text) = text {
            let path = directory.join(name);
            std::fs::write(&path, text).unwrap();
            options += &format!(",{name}={}", path.display());
        }
    }
    match options.parse().unwrap() {
        TokenKind::Jwt(config) => Jwt::load(&config),
        TokenKind::Simple => unreachable!("the text begins with jwt"),
    }
}

fn pair(algorithm: &'static rcgen::SignatureAlgorithm) -> (String, String) {
    let pair = KeyPair::generate_for(algorithm).unwrap();
    (pair.public_key_pem(), pair.serialize_pem())
}

#[test]
fn signed_token_verifies_with_matching_key() {
    let directory = tempfile::tempdir().unwrap();
    let pairs = [
        ("ES256", &PKCS_ECDSA_P256_SHA256),
        ("ES384", &PKCS_ECDSA_P384_SHA384),
        ("EdDSA", &PKCS_ED25519),
    ];
    for (method, algorithm) in pairs {
        let (public, private) = pair(algorithm);
        let jwt = load(directory.path(), method, Some(&public), Some(&private)).unwrap();
        let token = jwt.token("u", 7, NOW_MS).unwrap();
        let verifier = load(directory.path(), method, Some(&public), None).unwrap();
        let identity = Identity::from_user("u".to_owned(), 7);
        assert_eq!(verifier.identity(&token), Some(identity), "{method}");
        assert_eq!(verifier.token("u", 7, NOW_MS), None, "it only checks");
        let (other, _) = pair(algorithm);
        assert_eq!(
            load(directory.path(), method, Some(&other), None)
                .unwrap()
                .identity(&token),
            None
        );
        assert!(matches!(
            load(directory.path(), method, Some(&other), Some(&private)),
            Err(JwtKeyError::Pair)
        ));
    }
}

#[test]
fn byte_order_mark_is_dropped_from_pem_keys_but_not_from_hmac_keys() {
    let directory = tempfile::tempdir().unwrap();
    let (_, private) = pair(&PKCS_ED25519);
    for (method, key, is_same) in [("EdDSA", &*private, true), ("HS256", "a secret", false)] {
        let load = |key: &str| load(directory.path(), method, None, Some(key)).unwrap();
        let token = load(key).token("u", 7, NOW_MS).unwrap();
        let marked = load(&format!("\u{feff}{key}"));
        assert_eq!(marked.identity(&token).is_some(), is_same, "{method}");
    }
}

/// The most popular Helm chart only gives etcd a private key, in the format that `openssl genrsa`
/// produces.
#[test]
fn private_key_alone_signs_and_verifies() {
    let directory = tempfile::tempdir().unwrap();
    let rsa = testkit::RSA_KEY;
    let older = STANDARD.encode(
        EncodingKey::from_rsa_pem(rsa.as_bytes())
            .unwrap()
            .as_bytes(),
    );
    let older =
        format!("-----BEGIN RSA PRIVATE KEY-----\n{older}\n-----END RSA PRIVATE KEY-----\n");
    let (_, ec) = pair(&PKCS_ECDSA_P384_SHA384);
    let (_, ed) = pair(&PKCS_ED25519);
    for (method, private) in [
        ("RS256", rsa),
        ("PS512", &older),
        ("ES384", &ec),
        ("EdDSA", &ed),
    ] {
        let jwt = load(directory.path(), method, None, Some(private)).expect(method);
        let token = jwt.token("u", 7, NOW_MS).unwrap();
        assert_eq!(
            jwt.identity(&token),
            Some(Identity::from_user("u".to_owned(), 7)),
            "{method}"
        );
    }
}

#[test]
fn shared_secret_signs_and_verifies() {
    let directory = tempfile::tempdir().unwrap();
    for method in ["HS256", "HS384", "HS512"] {
        let jwt = load(directory.path(), method, None, Some("a secret")).unwrap();
        let token = jwt.token("u", 7, NOW_MS).unwrap();
        assert_eq!(jwt.identity(&token).unwrap().auth_revision, 7);
        assert!(
            load(directory.path(), method, None, Some("another"))
                .unwrap()
                .identity(&token)
                .is_none()
        );
    }
}

/// An attacker can forge a token that names a different algorithm from the one we've configured.
#[test]
fn forged_token_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let (public, private) = pair(&PKCS_ECDSA_P256_SHA256);
    let jwt = load(directory.path(), "ES256", Some(&public), Some(&private)).unwrap();
    let token = jwt.token("u", 7, NOW_MS).unwrap();
    let [header, claims, signature]: [&str; 3] =
        token.split('.').collect::<Vec<_>>().try_into().unwrap();
    let encode = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let root = encode(r#"{"username":"root","revision":7,"exp":4294967295}"#);
    let by_public_key = load(directory.path(), "HS256", None, Some(&public))
        .unwrap()
        .token("root", 7, NOW_MS)
        .unwrap();
    let mut tampered = signature.to_owned();
    tampered.replace_range(..1, if tampered.starts_with('A') { "B" } else { "A" });
    for forged in [
        format!("{}.{claims}.", encode(r#"{"alg":"none","typ":"JWT"}"#)),
        format!("{header}.{root}.{signature}"),
        format!("{header}.{claims}."),
        format!("{header}.{claims}.{tampered}"),
        format!("{header}.{claims}"),
        by_public_key,
        String::new(),
    ] {
        assert_eq!(jwt.identity(&forged), None, "{forged}");
    }
    assert!(jwt.identity(&token).is_some());
}

/// We don't allow any leeway for clock skew, so a token is never valid past its expiration time.
#[test]
fn token_expires_on_time_and_requires_all_claims() {
    let directory = tempfile::tempdir().unwrap();
    let jwt = load(directory.path(), "HS256", None, Some("a secret")).unwrap();
    assert_eq!(
        jwt.identity(&jwt.token("u", 7, 0).unwrap()),
        None,
        "it ended in 1970"
    );
    let now = jwt::get_current_timestamp();
    assert_eq!(
        jwt.identity(&jwt.sign("u", 7, now - 1).unwrap()),
        None,
        "it has just ended"
    );
    assert!(jwt.identity(&jwt.sign("u", 7, now + 60).unwrap()).is_some());
    let sign = |claims: serde_json::Value| {
        jwt::encode(
            &Header::new(Algorithm::HS256),
            &claims,
            jwt.signing.as_ref().unwrap(),
        )
        .unwrap()
    };
    assert!(
        jwt.identity(&sign(
            serde_json::json!({"username": "u", "revision": 7, "exp": 4_294_967_295_u64})
        ))
        .is_some()
    );
    for claims in [
        serde_json::json!({"username": "u", "revision": 7}),
        serde_json::json!({"username": "u", "exp": 4_294_967_295_u64}),
        serde_json::json!({"revision": 7, "exp": 4_294_967_295_u64}),
        serde_json::json!({"username": 7, "revision": 7, "exp": 4_294_967_295_u64}),
        serde_json::json!({"username": "u", "revision": -1, "exp": 4_294_967_295_u64}),
    ] {
        assert_eq!(jwt.identity(&sign(claims.clone())), None, "{claims}");
    }
}

#[test]
fn invalid_or_missing_key_files_fail_to_load() {
    let directory = tempfile::tempdir().unwrap();
    let (public, _) = pair(&PKCS_ED25519);
    for method in ["RS256", "PS256", "ES256"] {
        assert!(
            matches!(
                load(directory.path(), method, Some("no key"), None),
                Err(JwtKeyError::Key { .. })
            ),
            "{method}"
        );
    }
    assert!(matches!(
        load(directory.path(), "EdDSA", Some(&public), Some("no key")),
        Err(JwtKeyError::Key { .. })
    ));
    let TokenKind::Jwt(config) = "jwt,sign-method=RS256,pub-key=/no/such/file"
        .parse()
        .unwrap()
    else {
        unreachable!()
    };
    assert!(matches!(Jwt::load(&config), Err(JwtKeyError::File { .. })));
}

/// We decode the header and claims before checking the signature, and decode the claims again if
/// the signature is valid. Whatever the input, only the genuine token may yield an identity.
#[test]
fn tokens_fuzzed() {
    let directory = tempfile::tempdir().unwrap();
    let jwt = load(directory.path(), "HS256", None, Some("a secret")).unwrap();
    let token = jwt.token("u", 7, NOW_MS).unwrap();
    let jwt = AssertUnwindSafe(jwt);
    bolero::check!()
        .with_generator(Edits::new([token.as_str()]))
        .for_each(|input| {
            if let Ok(text) = std::str::from_utf8(input)
                && jwt::decode::<Claims>(text, &jwt.verifying, &jwt.validation).is_ok()
            {
                assert_eq!(text, token, "a token that nobody signed");
            }
        });
}

#[test]
fn token_claims_fuzzed() {
    let directory = tempfile::tempdir().unwrap();
    let jwt = load(directory.path(), "HS256", None, Some("a secret")).unwrap();
    let token = jwt.token("u", 7, NOW_MS).unwrap();
    let (header, _) = token.split_once('.').unwrap();
    let claims = br#"{"username":"u","revision":7,"exp":4294967295}"#.to_vec();
    let jwt = AssertUnwindSafe(jwt);
    bolero::check!()
        .with_generator(Edits::new([claims]))
        .for_each(|input| {
            let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(&input[..]));
            let key = jwt.signing.as_ref().unwrap();
            let signature = jwt::sign(signed.as_bytes(), key, Algorithm::HS256).unwrap();
            let _ = jwt.identity(&format!("{signed}.{signature}"));
        });
}
