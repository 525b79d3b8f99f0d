//! Tests that a page costs what it returns, by counting the keys that every paged route reads.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::join_all;
use http::Method;
use model::{Identity, KeyRange, PutRequest, Rejection};
use node::{Error, Totals};
use serde_json::json;

use crate::operations;
use crate::support::{Client, KEEP, RestMember, secured};

const SET: &str = "/v1/configs/shop/prod";

const LIMIT: usize = 2;

/// Adds one entry to every list. The lists inside a resource are under the name `long`.
async fn add_entry(client: Client, number: usize) {
    let session = client.session().await;
    let lost = client.session().await;
    // These names sort in a different order than they're created in.
    let name = format!("{:016x}", number.reverse_bits());
    let claim = format!("{session}.{name}");
    let report = json!({"session": session, "version": 1, "status": "applied"}).to_string();
    let release = json!({"changes": {"name": name}}).to_string();
    for (method, path, body) in [
        (Method::PUT, format!("/v1/locks/{name}/claims/{claim}"), ""),
        (Method::PUT, format!("/v1/locks/long/claims/{claim}"), KEEP),
        (
            Method::PUT,
            format!("/v1/locks/lost-{name}/claims/{lost}.{name}"),
            "",
        ),
        (Method::DELETE, format!("/v1/sessions/{lost}?lost=true"), ""),
        (
            Method::PUT,
            format!("/v1/rw-locks/{name}/claims/{claim}"),
            "",
        ),
        (
            Method::PUT,
            format!("/v1/rw-locks/long/claims/{claim}"),
            KEEP,
        ),
        (
            Method::PUT,
            format!("/v1/semaphores/{name}"),
            r#"{"limit":1}"#,
        ),
        (
            Method::PUT,
            format!("/v1/semaphores/long/claims/{claim}"),
            KEEP,
        ),
        (
            Method::PUT,
            format!("/v1/elections/{name}/candidates/{claim}"),
            r#"{"value":"v"}"#,
        ),
        (
            Method::PUT,
            format!("/v1/barriers/{name}/parties/a"),
            r#"{"count":2}"#,
        ),
        (
            Method::PUT,
            format!("/v1/counters/{name}"),
            r#"{"value":1}"#,
        ),
        (
            Method::PUT,
            format!("/v1/groups/{name}/members/{session}"),
            r#"{"value":"v"}"#,
        ),
        (Method::POST, format!("/v1/queues/{name}/messages"), "1"),
        (
            Method::PUT,
            format!("/v1/schedules/{name}"),
            r#"{"cron":"0 0 1 1 *"}"#,
        ),
        (
            Method::POST,
            format!("/v1/configs/{name}/prod/releases"),
            &release,
        ),
        (Method::POST, format!("{SET}/releases"), &release),
        (Method::PUT, format!("{SET}/clients/{name}"), &report),
        (Method::PUT, format!("/v1/kv/%2F{name}/kv/a"), "1"),
    ] {
        let headers = [("content-type", "application/json")];
        let response = client.call(method, &path, &headers, body.to_owned()).await;
        assert!(response.status < 300, "{path}: {response:?}");
    }
}

/// Reads every page of `url`, and returns the number of pages and the number of keys read.
async fn read_all(member: &RestMember, url: &str) -> (usize, u64) {
    let handle = member.handle();
    let (mut pages, mut keys) = (0, 0);
    let mut next = Some(url.to_owned());
    while let Some(path) = next {
        let before = handle.keys_read();
        let page = member.client.get(&path).await.expect(200);
        keys += handle.keys_read() - before;
        pages += 1;
        let token = page["next_page_token"].as_str();
        next = token.map(|token| format!("{url}&page_token={token}"));
        // On a busy cluster, every page but the first is read at an old revision.
        let put = PutRequest {
            key: "busy".into(),
            ..PutRequest::default()
        };
        handle.put(Identity::default(), put).await.expect("a write");
    }
    (pages, keys)
}

/// Adds the entries with these `numbers`, and returns the number of keys that each paged route then
/// reads.
async fn keys_read(member: &RestMember, numbers: Range<usize>) -> BTreeMap<String, u64> {
    let (client, size) = (member.client, numbers.end);
    for numbers in Vec::from_iter(numbers).chunks(4) {
        join_all(numbers.iter().map(|number| add_entry(client, *number))).await;
    }
    let mut costs = BTreeMap::new();
    for operation in operations::all(client).await {
        let parameters = operation.spec["parameters"].as_array();
        let mut parameters = parameters.into_iter().flatten();
        if !parameters.any(|parameter| parameter["name"] == "page_token") {
            continue;
        }
        let path = operation.path.replace("{name}", "long");
        let path = path.replace("/v1/configs/{app}/{env}", SET);
        let queries: &[&str] = match &*path {
            "/v1/kv" => &["&prefix=/default/counters/", "&prefix=/&delimiter=/"],
            "/v1/resources" => &["&kind=locks,configs,sessions"],
            _ => &[""],
        };
        for query in queries {
            let url = format!("{path}?limit={LIMIT}{query}");
            let (pages, keys) = read_all(member, &url).await;
            assert!(pages >= size / LIMIT, "`add_entry` must extend {url}");
            costs.insert(url, keys);
        }
    }
    costs
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_all_pages_takes_linear_time_on_every_paged_route() {
    // Any page may read a block or two, so we shrink the blocks along with the lists.
    let small_blocks = |config: &mut node::Config| config.tuning.state.block_keys_max = 4;
    let member = RestMember::start_with_config(small_blocks).await;
    let client = member.client;
    let semaphore = client.put("/v1/semaphores/long", r#"{"limit":3}"#).await;
    semaphore.expect(201);
    let releases = format!("{SET}/releases");
    client
        .post(&releases, r#"{"changes":{}}"#)
        .await
        .expect(201);
    let small = keys_read(&member, 0..8).await;
    let large = keys_read(&member, 8..32).await;
    member.stop().await;
    assert!(small.contains_key("/v1/locks/long?limit=2"), "{small:?}");
    // Four times the entries cost about 4 times as much if paging is linear, and up to 16 times as
    // much if it's quadratic.
    let costs = small.iter().map(|(url, keys)| (url, *keys, large[url]));
    let (linear, slow): (Vec<_>, Vec<_>) = costs.partition(|(_, small, large)| *large <= 6 * small);
    assert!(
        slow.is_empty(),
        "too many keys read: {slow:#?}\nothers: {linear:?}"
    );
}

#[tokio::test]
async fn cached_totals_are_only_shared_with_callers_who_may_read_the_whole_range() {
    let member = secured(None).await;
    let handle = member.handle();
    let (range, revision) = (KeyRange::prefix("/default/".into()), handle.revision());
    let totals = async |user: &'static str| {
        let identity = Identity {
            user: user.to_owned(),
            // This keeps the identity current however often the roles have changed.
            auth_revision: u64::MAX - 1,
            ..Identity::default()
        };
        let compute = std::future::ready(Ok(Totals {
            value: user,
            keys: 1000,
            bytes: 0,
        }));
        let totals = handle.page_totals(&identity, &range, revision, compute, |error| error);
        totals.await.map(|totals| *totals)
    };
    assert_eq!(totals("svc").await.unwrap(), "svc");
    assert_eq!(totals("reader").await.unwrap(), "svc");
    let denied = totals("alice").await;
    assert!(
        matches!(denied, Err(Error::Rejected(Rejection::PermissionDenied))),
        "{denied:?}"
    );
    member.stop().await;
}
