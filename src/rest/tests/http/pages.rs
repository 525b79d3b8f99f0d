//! The pages for browsers, and the description of the API.

use std::path::Path;

use http::Method;
use serde_json::json;

use crate::support::Member;

/// Maximum size of all files of the console together, in bytes. The console has to load fast over a
/// slow connection.
const BYTES_MAX: usize = 150_000;

/// The files below `folder`, with their paths in the console.
fn files(folder: &Path, within: &str) -> Vec<(String, String)> {
    let entries = std::fs::read_dir(folder)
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

#[tokio::test]
async fn the_console_is_served_whole_and_asks_its_member_alone() {
    let member = Member::start().await;
    let client = member.client;
    let kept = files(
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/console")),
        "/console",
    );
    assert!(kept.iter().map(|(_, text)| text.len()).sum::<usize>() <= BYTES_MAX);
    for (path, text) in kept {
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
        let again = client.ask(Method::GET, path, &known, "").await;
        assert_eq!((again.status, again.body.len()), (304, 0), "{path}");
    }
    member.stop().await;
}

/// A proxy may add a path before all of them.
#[tokio::test]
async fn pages_lead_to_each_other_by_relative_addresses() {
    let member = Member::start().await;
    let client = member.client;
    for (path, address) in [
        ("/docs", "console#//reference"),
        ("/docs/", "../console#//reference"),
        ("/console/", "../console"),
    ] {
        let answer = client.get(path).await;
        assert_eq!(
            (answer.status, answer.header("location")),
            (303, address),
            "{path}"
        );
    }
    for path in ["/", "/console", "/problems", "/problems/lock-held"] {
        let page = client
            .ask(Method::GET, path, &[("accept", "text/html")], "")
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
        String::from_utf8_lossy(&landing.body).contains(" http://member/v1/locks/my-job/claims")
    );
    member.stop().await;
}

#[tokio::test]
async fn the_description_is_served_as_it_is_kept() {
    let member = Member::start().await;
    let served = member.client.get("/openapi.json").await;
    assert_eq!(served.header("content-type"), "application/json");
    let kept = std::fs::read(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../openapi/openapi.json"
    ))
    .unwrap();
    assert_eq!(served.body, kept);
    member.stop().await;
}

#[tokio::test]
async fn the_type_of_every_problem_leads_to_its_explanation() {
    let member = Member::start().await;
    let index = member
        .client
        .ask(Method::GET, "/problems", &[("accept", "text/html")], "")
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
            .ask(Method::GET, path, &[("accept", "text/html,*/*;q=0.8")], "")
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
async fn a_member_alone_describes_its_cluster() {
    let member = Member::start().await;
    let client = member.client;
    let cluster = client.get("/v1/cluster").await.expect(200);
    let own = &cluster["members"][0];
    assert_eq!(
        (&own["id"], &own["role"], &own["answers"]),
        (&cluster["answered_by"], &"leader".into(), &true.into())
    );
    assert_eq!(
        (&own["votes"], &cluster["waiting"]),
        (&true.into(), &json!([]))
    );
    assert_eq!(own["newest_level"], model::Level::NEWEST.get());
    member.stop().await;
}
