//! Tests that the file Spring would prefer wins, or that the error says which files to pass.

use serde_json::Value;

use super::merged;

/// Merges YAML files that each set `from` to their own name, and returns the name that wins. The
/// first file also contains `head`.
fn winner(stems: &str, head: &str, profiles: &str) -> Result<Value, String> {
    let file = |(index, stem): (usize, &str)| {
        let head = if index == 0 { head } else { "" };
        (format!("{stem}.yml"), format!("from: {stem}\n{head}"))
    };
    let files: Vec<_> = stems.split(' ').enumerate().map(file).collect();
    let files = files.iter().map(|(name, text)| (&**name, text.as_bytes()));
    merged(&files.collect::<Vec<_>>(), profiles).map(|mut values| values["from"].take())
}

#[test]
fn files_must_be_in_order_of_precedence() {
    let expected = "order: -f application.yml -f application-prod.yml -f application-eu.yml";
    for (head, profiles) in [
        ("", "prod eu"),
        ("spring.profiles.active: prod,eu", ""),
        ("spring.profiles.include: prod", "eu"),
        ("spring.profiles.group.prod: eu", "prod"),
        ("spring.profiles.group.live: [prod, eu]", "live"),
    ] {
        for stems in [
            "application-eu application-prod application",
            "application application-eu application-prod",
        ] {
            let error = winner(stems, head, profiles).unwrap_err();
            assert!(error.ends_with(expected), "{head}: {error}");
        }
        let stems = "application application-prod application-eu";
        assert_eq!(winner(stems, head, profiles).unwrap(), "application-eu");
    }
    let error = winner("my-shop-prod my-shop", "", "prod").unwrap_err();
    let expected = "my-shop.yml would override my-shop-prod.yml";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn file_of_another_profile_is_rejected_however_the_profile_was_activated() {
    for stems in [
        "application application-prod application-dev",
        "shop-prod shop-dev",
        "shop application-prod shop-dev",
    ] {
        for (head, profiles) in [("", "prod"), ("spring.profiles.active: prod", "")] {
            let error = winner(stems, head, profiles).unwrap_err();
            let expected = "-dev.yml: profile \"dev\" isn't active (active profiles: prod)";
            assert!(error.contains(expected), "{stems}: {error}");
        }
    }
    let head = "spring.profiles.active: ${PROFILE}";
    let error = winner("application application-dev", head, "").unwrap_err();
    assert!(error.contains("placeholders"), "{error}");
}

#[test]
fn last_file_wins_unless_spring_would_disagree() {
    for (stems, head, profiles) in [
        ("application vets application-eu vets-eu", "", "eu"),
        ("shop shop-api shop-eu shop-api-eu", "", "eu"),
        ("application application-eu my-overrides", "", "eu"),
        ("base prod", "", "prod"),
        ("application-prod application-dev application", "", ""),
        ("application", "spring.profiles.active: beans", ""),
        ("application extra", "spring.profiles.active: ${A}", ""),
    ] {
        let last = stems.rsplit(' ').next().unwrap();
        assert_eq!(winner(stems, head, profiles).unwrap(), last);
    }
}
