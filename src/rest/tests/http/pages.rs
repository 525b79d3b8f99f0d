//! Tests the browser pages and the API description.

use std::io::read_to_string;
use std::path::Path;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::Method;
use serde_json::json;
use tokio::task::JoinSet;

use crate::support::RestMember;

/// Returns the console path and contents of every file under `dir`.
fn files(dir: &Path, within: &str) -> Vec<(String, String)> {
    let entries = std::fs::read_dir(dir)
        .expect("a folder")
        .map(|entry| entry.expect("an entry"));
    let found = entries.flat_map(|entry| {
        let name = format!("{within}/{}", entry.file_name().to_str().expect("text"));
        if entry.path().is_dir() {
            return files(&entry.path(), &name);
        }
        vec![(
            name,
            std::fs::read_to_string(entry.path()).expect("a text file"),
        )]
    });
    found.collect()
}

#[test]
fn console_knows_every_recipe_directory() {
    let script = include_str!("../../console/views/keys.js");
    let (_, rest) = script.split_once("const RECIPE_FOLDERS = [").unwrap();
    let (list, _) = rest.split_once(']').unwrap();
    let folders: Vec<_> = list.split('"').skip(1).step_by(2).collect();
    for kind in recipes::ResourceKind::ALL {
        assert!(folders.contains(&kind.folder()), "{kind:?}");
    }
    for folder in folders {
        let key = format!("/shop/{folder}/x");
        assert!(recipes::is_managed(key.as_bytes()), "{key}");
    }
}

#[tokio::test]
async fn console_files_are_served_with_same_origin_csp() {
    let member = RestMember::start().await;
    let client = member.client;
    let kept = files(
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/console")),
        "/console",
    );
    for (path, text) in kept {
        // Only the type checker uses these files.
        if path.ends_with(".d.ts") || path.ends_with("/tsconfig.json") {
            continue;
        }
        let path = path.strip_suffix("/index.html").unwrap_or(&path);
        let file = client.get(path).await;
        assert_eq!(
            (file.status, std::str::from_utf8(&file.body).unwrap()),
            (200, &*text),
            "{path}"
        );
        let media_type = match path.rsplit_once('.') {
            Some((_, "css")) => "text/css",
            Some((_, "js")) => "text/javascript",
            _ => "text/html",
        };
        assert_eq!(
            file.header("content-type"),
            format!("{media_type}; charset=utf-8"),
            "{path}"
        );
        let policy = file.header("content-security-policy");
        assert!(
            policy.starts_with("default-src 'none'; script-src 'self';")
                && !policy.contains("unsafe"),
            "{policy}"
        );
        assert!(
            !text.contains("innerHTML") && !text.contains(" style=\""),
            "{path}"
        );
        let known = [("if-none-match", file.header("etag"))];
        let again = client.send_request(Method::GET, path, &known, "").await;
        assert_eq!((again.status, again.body.len()), (304, 0), "{path}");
    }
    member.stop().await;
}

#[tokio::test]
async fn csp_allows_inline_styles_only_in_api_reference() {
    let member = RestMember::start().await;
    let policy_of = async |path| {
        let page = member.client.get(path).await;
        page.header("content-security-policy").to_owned()
    };
    let strict = policy_of("/console").await;
    assert_eq!(policy_of("/").await, strict);
    assert_eq!(
        policy_of("/docs").await,
        strict.replace("style-src 'self'", "style-src 'unsafe-inline'")
    );
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: compresses the API page's large script"]
async fn pages_are_compressed_for_clients_that_accept_gzip() {
    let member = RestMember::start().await;
    let client = member.client;
    let html = ("accept", "text/html");
    let gzip = ("accept-encoding", "br, gzip");
    for path in [
        "/",
        "/console",
        "/console/main.js",
        "/docs",
        "/docs/scalar.js",
        "/openapi.json",
        "/problems",
        "/problems/lock-held",
    ] {
        let plain = client.call(Method::GET, path, &[html], "").await;
        assert_eq!(
            (plain.status, plain.header("content-encoding")),
            (200, ""),
            "{path}"
        );
        assert_eq!(
            plain.header("content-length"),
            plain.body.len().to_string(),
            "{path}"
        );

        // These responses have no body, so they must not end up in the cache.
        let cached = ("if-none-match", plain.header("etag"));
        client
            .call(Method::GET, path, &[html, gzip, cached], "")
            .await;
        client.call(Method::HEAD, path, &[html, gzip], "").await;

        let compressed = client.call(Method::GET, path, &[html, gzip], "").await;
        assert_eq!(compressed.header("content-encoding"), "gzip", "{path}");
        let vary = compressed.headers.get_all("vary");
        assert!(vary.iter().any(|name| name == "accept-encoding"), "{path}");
        assert!(compressed.body.len() < plain.body.len(), "{path}");
        let text = read_to_string(GzDecoder::new(&compressed.body[..])).unwrap();
        assert!(text == plain.body, "{path}");
    }
    member.stop().await;
}

#[tokio::test]
async fn api_responses_and_streams_are_not_compressed() {
    let member = RestMember::start().await;
    let gzip = [("accept-encoding", "gzip")];
    for (path, status) in [
        ("/v1/cluster", 200),
        ("/v1/watch?prefix=/a", 200),
        ("/problems", 200),
        ("/problems/unknown", 404),
    ] {
        let mut connections = JoinSet::new();
        let response = member
            .client
            .send(&mut connections, Method::GET, path, &gzip, Bytes::new())
            .await;
        assert_eq!(response.status(), status, "{path}");
        assert!(
            !response.headers().contains_key("content-encoding"),
            "{path}"
        );
    }
    member.stop().await;
}

/// A proxy may serve the pages under a path prefix.
#[tokio::test]
async fn pages_link_to_each_other_with_relative_urls() {
    let member = RestMember::start().await;
    let client = member.client;
    for (path, address) in [("/docs/", "../docs"), ("/console/", "../console")] {
        let response = client.get(path).await;
        assert_eq!(
            (response.status, response.header("location")),
            (303, address),
            "{path}"
        );
    }
    for path in ["/", "/console", "/docs", "/problems", "/problems/lock-held"] {
        let page = client
            .send_request(Method::GET, path, &[("accept", "text/html")], "")
            .await;
        let text = String::from_utf8(page.body.to_vec()).unwrap();
        for wrong in [
            "=\"/", "=\"http", "<script>", "<style", " style=", "{origin}",
        ] {
            assert!(!text.contains(wrong), "{path} has {wrong}");
        }
    }
    let landing = client.get("/").await;
    assert!(
        String::from_utf8_lossy(&landing.body).contains(" http://localhost/v1/locks/my-job/claims")
    );
    member.stop().await;
}

#[tokio::test]
async fn served_openapi_document_matches_golden_file() {
    let member = RestMember::start().await;
    let served = member.client.get("/openapi.json").await;
    assert_eq!(served.header("content-type"), "application/json");
    assert!(
        served.body == *crate::support::OPENAPI,
        "run `make openapi`"
    );
    member.stop().await;
}

#[tokio::test]
async fn every_problem_type_url_resolves_to_explanation() {
    let member = RestMember::start().await;
    let index = member
        .client
        .send_request(Method::GET, "/problems", &[("accept", "text/html")], "")
        .await;
    let index = String::from_utf8(index.body.to_vec()).unwrap();
    let kinds = member.client.get("/problems").await.expect(200);
    let kinds = kinds["items"].as_array().unwrap();
    assert!(kinds.len() > 20);
    for kind in kinds {
        let path = kind["type"].as_str().unwrap();
        assert_eq!(member.client.get(path).await.expect(200), *kind);
        let page = member
            .client
            .send_request(Method::GET, path, &[("accept", "text/html,*/*;q=0.8")], "")
            .await;
        assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
        let page = String::from_utf8(page.body.to_vec()).unwrap();
        assert!(
            page.contains(kind["title"].as_str().unwrap()) && !page.contains("{t"),
            "{page}"
        );
        assert!(
            index.contains(&format!("href=\"{}\"", &path[1..])),
            "{path}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn single_member_describes_its_cluster() {
    let member = RestMember::start().await;
    let client = member.client;
    let cluster = client.get("/v1/cluster").await.expect(200);
    let own = &cluster["members"][0];
    assert_eq!(
        (&own["id"], &own["role"], &own["reachable"]),
        (&cluster["served_by"], &"leader".into(), &true.into())
    );
    assert_eq!(
        (&own["votes"], &cluster["waiting"]),
        (&true.into(), &json!([]))
    );
    assert_eq!(
        own["max_cluster_version"],
        model::ClusterVersion::NEWEST.get()
    );
    member.stop().await;
}
