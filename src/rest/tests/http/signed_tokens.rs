//! Signed fencing tokens: a third party verifies them with the published keys.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Method;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use serde_json::{Value, json};

use crate::support::{Client, EPOCH, Issuer, KEEP, RestMember, secured};
use crate::tenants::User;

/// The claims of a token, if a published key has signed it.
async fn verified(client: Client, token: &Value) -> Value {
    let part = |text: &str| URL_SAFE_NO_PAD.decode(text).expect("base64url");
    let (signed, signature) = token
        .as_str()
        .expect("a token")
        .rsplit_once('.')
        .expect("three parts");
    let (header, claims) = signed.split_once('.').expect("three parts");
    let header: Value = serde_json::from_slice(&part(header)).expect("a document");
    let keys = client.get("/.well-known/jwks.json").await.expect(200)["keys"].clone();
    let key = keys
        .as_array()
        .expect("as a key set has it")
        .iter()
        .find(|key| key["kid"] == header["kid"])
        .expect("a published key");
    let point = [
        vec![4],
        part(key["x"].as_str().expect("as a key set has it")),
        part(key["y"].as_str().expect("as a key set has it")),
    ]
    .concat();
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point);
    key.verify(signed.as_bytes(), &part(signature))
        .expect("a signature by that key");
    serde_json::from_slice(&part(claims)).expect("a document")
}

#[tokio::test]
async fn every_grant_comes_with_a_token_that_can_be_checked_without_asking() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    let second = client.session().await;
    let claim = |session: &str| format!("/v1/locks/orders/claims/{session}");
    let held = client.put(&claim(&first), "").await.expect(201);
    let claims = verified(client, &held["token_jws"]).await;
    let begun = claims["iat"].as_u64().unwrap();
    let ends = claims["exp"].as_u64().unwrap();
    assert!(ends > begun);
    assert_eq!(
        claims,
        json!({
            "lock": "/default/locks/orders",
            "mode": "exclusive",
            "token": held["token"],
            "session": first,
            "epoch": EPOCH,
            "iat": begun,
            "exp": ends
        })
    );

    let queued = client.put(&claim(&second), KEEP).await.expect(202);
    assert!(
        queued.get("token_jws").is_none(),
        "a waiting claim has no signed token"
    );
    client.delete(&claim(&first)).await.expect(204);
    let granted = client
        .get(&format!("{}?wait=1m", claim(&second)))
        .await
        .expect(200);
    assert_eq!(
        verified(client, &granted["token_jws"]).await["token"],
        granted["token"]
    );

    let set = client
        .post(
            "/v1/lock-sets/both/claims",
            r#"{"ttl":"1m","locks":["a","b"]}"#,
        )
        .await
        .expect(201);
    let locks = verified(client, &set["token_jws"]).await["locks"].clone();
    assert_eq!(locks, json!(["/default/locks/a", "/default/locks/b"]));
    let reader = client
        .post(
            "/v1/rw-locks/catalog/claims",
            r#"{"ttl":"1m","mode":"shared"}"#,
        )
        .await
        .expect(201);
    assert_eq!(
        verified(client, &reader["token_jws"]).await["mode"],
        "shared"
    );
    let leader = client
        .post("/v1/elections/shards/candidates", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    let claims = verified(client, &leader["token_jws"]).await;
    assert_eq!(
        (&claims["lock"], &claims["token"]),
        (&"/default/elections/shards".into(), &leader["token"])
    );
    member.stop().await;
}

#[tokio::test]
async fn the_token_of_a_set_is_no_token_of_a_lock_with_its_name() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = "/v1/ns/n/lock-sets/job/claims";
    let set = client
        .post(path, r#"{"ttl":"1m","locks":["a","b"]}"#)
        .await
        .expect(201);
    let claims = verified(client, &set["token_jws"]).await;
    assert_eq!(
        (claims.get("lock"), &claims["locks"]),
        (None, &json!(["/n/locks/a", "/n/locks/b"]))
    );
    assert!(
        claims["lock_set"]
            .as_str()
            .unwrap()
            .starts_with("/n/lock-sets/"),
        "{claims}"
    );
    member.stop().await;
}

#[tokio::test]
async fn the_owner_of_a_claim_gets_no_signed_token_without_the_rights_to_its_keys() {
    let issuer = Issuer::of("pay");
    let member = secured(issuer.access_tokens()).await;
    let [holder, reader] =
        ["locks:acquire", "locks:read"].map(|scope| User::with(&member, issuer.token("a", scope)));
    let held = holder
        .call(Method::POST, "/v1/locks/l/claims", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    let path = format!("/v1/locks/l/claims/{}", held["session"].as_str().unwrap());
    assert!(holder.call(Method::GET, &path, "").await.expect(200)["token_jws"].is_string());
    assert_eq!(
        reader
            .call(Method::GET, &path, "")
            .await
            .expect(200)
            .get("token_jws"),
        None
    );
    member.stop().await;
}

#[tokio::test]
async fn readers_and_holders_of_permits_get_no_token_of_a_lock_with_the_same_name() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .post("/v1/ns/n/locks/job/claims", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    client
        .put("/v1/ns/n/semaphores/job", r#"{"limit":1}"#)
        .await
        .expect(201);
    for (kind, request, field, name) in [
        (
            "semaphores",
            r#"{"ttl":"1m"}"#,
            "semaphore",
            "/n/semaphores/job",
        ),
        (
            "rw-locks",
            r#"{"ttl":"1m","mode":"shared"}"#,
            "rw_lock",
            "/n/rw-locks/job",
        ),
    ] {
        let held = client
            .post(&format!("/v1/ns/n/{kind}/job/claims"), request)
            .await
            .expect(201);
        let claims = verified(client, &held["token_jws"]).await;
        assert_eq!((claims.get("lock"), &claims[field]), (None, &json!(name)));
    }
    member.stop().await;
}
