//! Tests which permissions result from a token's scopes and key scopes.

use std::time::SystemTime;

use model::Rejection;

use super::*;

fn issuer(namespaces: &[&str]) -> Settings {
    Settings {
        issuer: "https://a".to_owned(),
        audiences: vec!["quorate".to_owned()],
        algorithms: Vec::new(),
        jwks_file: None,
        jwks_url: None,
        ca_file: None,
        plain_jwt: false,
        raw_keys: true,
        cluster_admin: true,
        rules: None,
        namespaces: namespaces.iter().map(ToString::to_string).collect(),
    }
}

fn token(scope: &str, coord: Option<&str>) -> AccessToken {
    AccessToken {
        issuer: "https://a".to_owned(),
        subject: "billing".to_owned(),
        scopes: scope.split(' ').map(str::to_owned).collect(),
        key_scopes: coord.map(|coord| serde_json::from_str(coord).expect("key scopes")),
        from_rules: None,
        expires_at: SystemTime::now() + Duration::from_secs(60),
        withdrawal: Withdrawal::default(),
    }
}

fn token_grant(scope: &str, coord: &str) -> TokenGrant {
    TokenGrant::new(token(scope, Some(coord)), &issuer(&[])).expect("a grant")
}

fn may(token_grant: &TokenGrant, permission_kind: PermissionKind, key: &str) -> bool {
    let grant = token_grant.identity.grant.as_ref().expect("a grant");
    match grant
        .permissions()
        .may_with_key(permission_kind, key.as_bytes())
    {
        Ok(()) => true,
        Err(rejection) => {
            assert_eq!(rejection, Rejection::PermissionDenied);
            false
        }
    }
}

#[test]
fn scopes_restrict_the_allowed_verbs_and_prefixes_restrict_the_allowed_keys() {
    let token_grant = token_grant(
        "locks:acquire elections:read openid",
        r#"[{"ns": "pay", "kinds": ["locks"], "prefix": "orders/"}, {"ns": "shop", "verbs": ["read"]}]"#,
    );
    assert_eq!(token_grant.identity.user, "https://a#billing");
    for key in [
        "/pay/locks/orders%2F7/1f",
        "/pay/rw-locks/orders%2F7/read/1f",
        "/pay/_sessions/1f",
    ] {
        assert!(
            may(&token_grant, PermissionKind::Participate, key)
                && may(&token_grant, PermissionKind::Read, key),
            "{key}"
        );
        assert!(!may(&token_grant, PermissionKind::Write, key), "{key}");
    }
    for key in [
        "/shop/locks/a/1f",
        "/shop/elections/a/1f",
        "/shop/_sessions/1f",
    ] {
        assert!(
            may(&token_grant, PermissionKind::Read, key)
                && !may(&token_grant, PermissionKind::Participate, key),
            "{key}"
        );
    }
    for key in [
        "/pay/locks/other/1f",
        "/pay/elections/orders%2F/1f",
        "/pay/kv/a",
        "/shop/kv/a",
        "/default/locks/a/1f",
        "a",
    ] {
        assert!(!may(&token_grant, PermissionKind::Read, key), "{key}");
    }
}

#[test]
fn each_verb_maps_to_expected_permissions() {
    let all = [
        PermissionKind::Read,
        PermissionKind::Write,
        PermissionKind::Participate,
        PermissionKind::Acknowledge,
        PermissionKind::Schema,
        PermissionKind::Publish,
    ];
    for (scope, key, permissions) in [
        (
            "sync:acquire",
            "/a/queues/x/1",
            &[PermissionKind::Read, PermissionKind::Participate][..],
        ),
        (
            "sync:acquire",
            "/a/_meta/queues/x/holds/1",
            &[PermissionKind::Read, PermissionKind::Participate],
        ),
        (
            "sync:acquire",
            "/a/semaphores/x/claims/1f",
            &[PermissionKind::Read, PermissionKind::Participate],
        ),
        (
            "locks:admin",
            "/a/locks/x/1f",
            &[
                PermissionKind::Read,
                PermissionKind::Write,
                PermissionKind::Participate,
            ],
        ),
        (
            "locks:admin",
            "/a/_sessions/1f",
            &[
                PermissionKind::Read,
                PermissionKind::Write,
                PermissionKind::Participate,
            ],
        ),
        (
            "config:read",
            "/a/config/x/y/latest",
            &[PermissionKind::Read, PermissionKind::Acknowledge],
        ),
        (
            "config:read",
            "/a/_sessions/1f",
            &[PermissionKind::Read, PermissionKind::Participate],
        ),
        (
            "config:schema",
            "/a/config/x/y/live",
            &[
                PermissionKind::Read,
                PermissionKind::Acknowledge,
                PermissionKind::Schema,
            ],
        ),
        (
            "config:publish",
            "/a/config/x/y/live",
            &[
                PermissionKind::Read,
                PermissionKind::Acknowledge,
                PermissionKind::Publish,
            ],
        ),
        (
            "config:admin",
            "/a/_sessions/1f",
            &[PermissionKind::Read, PermissionKind::Participate],
        ),
        ("locks:admin", "/a/_notices/1f", &[]),
        (
            "kv:write",
            "/a/kv/x",
            &[PermissionKind::Read, PermissionKind::Write],
        ),
        (
            "kv:write",
            "/a/_sessions/1f",
            &[PermissionKind::Read, PermissionKind::Participate],
        ),
        ("kv:write", "/a/_notices/1f", &[]),
        ("kv:read", "/a/kv/x", &[PermissionKind::Read]),
        (
            "kv:acquire locks:write cluster:read LOCKS:read",
            "/a/locks/x/1f",
            &[],
        ),
    ] {
        let token_grant = token_grant(scope, r#"[{"ns": "a"}]"#);
        let found: Vec<PermissionKind> = all
            .into_iter()
            .filter(|permission_kind| may(&token_grant, *permission_kind, key))
            .collect();
        assert_eq!(found, permissions, "{scope} {key}");
    }
}

#[test]
fn admin_scope_is_limited_to_granted_prefixes() {
    let unbounded = TokenGrant::new(token("cluster:admin", None), &issuer(&[])).expect("a grant");
    assert!(
        unbounded
            .identity
            .grant
            .expect("a grant")
            .permissions()
            .is_all()
    );
    let token_grant = token_grant(
        "cluster:admin",
        r#"[{"ns": "pay"}, {"ns": "shop", "kinds": ["locks", "kv"]}]"#,
    );
    for permission_kind in [
        PermissionKind::Read,
        PermissionKind::Write,
        PermissionKind::Participate,
        PermissionKind::Publish,
    ] {
        assert!(
            may(&token_grant, permission_kind, "/pay/anything")
                && may(&token_grant, permission_kind, "/pay/_sessions/1f")
        );
        assert!(
            !may(&token_grant, permission_kind, "/secret/x")
                && !may(&token_grant, permission_kind, "/shop/config/a/b/latest")
        );
    }
    assert!(
        may(&token_grant, PermissionKind::Write, "/shop/locks/a/1f")
            && may(&token_grant, PermissionKind::Write, "/shop/kv/a")
    );
    assert!(
        !token_grant
            .identity
            .grant
            .expect("a grant")
            .permissions()
            .is_all()
    );
}

#[test]
fn issuer_grants_permissions_only_in_its_namespaces() {
    let of = |scope, coord, namespaces: &[&str]| {
        TokenGrant::new(token(scope, coord), &issuer(namespaces)).expect("a grant")
    };
    let plain = of("locks:acquire", None, &[]);
    assert!(
        plain.namespaces == [Namespace::default()]
            && may(&plain, PermissionKind::Participate, "/default/locks/a/1f")
    );
    let bounded = of("locks:acquire cluster:admin", None, &["pay", "shop"]);
    assert!(
        may(&bounded, PermissionKind::Participate, "/pay/locks/a/1f")
            && !may(&bounded, PermissionKind::Read, "/shop/locks/a/1f")
    );
    let other = of(
        "locks:acquire",
        Some(r#"[{"ns": "bank"}, {"ns": "shop"}]"#),
        &["pay", "shop"],
    );
    assert!(
        !may(&other, PermissionKind::Read, "/bank/locks/a/1f")
            && may(&other, PermissionKind::Read, "/shop/locks/a/1f")
    );
}

#[test]
fn oidc_token_never_sets_default_namespace() {
    let pay = Some(r#"[{"ns": "pay"}, {"ns": "pay", "prefix": "a"}]"#);
    let shop = Some(r#"[{"ns": "shop"}]"#);
    let both = Some(r#"[{"ns": "shop"}, {"ns": "pay"}]"#);
    for listed in [&[][..], &["pay"], &["pay", "shop"]] {
        for coord in [None, pay, shop, both] {
            let grant = TokenGrant::new(token("kv:read", coord), &issuer(listed)).expect("a grant");
            assert_eq!(grant.home, None, "{listed:?} {coord:?}");
        }
    }
}

#[test]
fn raw_prefix_grants_access_to_matching_keys_but_an_empty_prefix_does_not() {
    let raw = token_grant("locks:acquire kv:write", r#"[{"keys": "/my/app/"}]"#);
    assert!(
        may(&raw, PermissionKind::Participate, "/my/app/lock/1f")
            && may(&raw, PermissionKind::Write, "/my/app/x")
    );
    assert!(!may(&raw, PermissionKind::Read, "/my/"));
    assert!(!may(
        &token_grant("kv:write", r#"[{"keys": ""}]"#),
        PermissionKind::Read,
        "/my/app/x"
    ));
}

#[test]
fn raw_prefix_is_ignored_unless_issuer_allows_raw_keys() {
    for namespaces in [&[][..], &["pay"]] {
        for raw_keys in [false, true] {
            let issuer = Settings {
                raw_keys,
                ..issuer(namespaces)
            };
            let token = token(
                "cluster:admin",
                Some(r#"[{"keys": "/shop"}, {"ns": "pay"}]"#),
            );
            let grant = TokenGrant::new(token, &issuer).expect("a grant");
            assert_eq!(may(&grant, PermissionKind::Write, "/shop/kv/a"), raw_keys);
            assert!(!may(&grant, PermissionKind::Read, "/bank/kv/a"));
        }
    }
}

#[test]
fn raw_prefix_is_narrowed_by_scopes_kinds_and_verbs() {
    for (scope, coord) in [
        ("locks:read config:admin", r#"[{"keys": "a"}]"#),
        (
            "locks:read kv:write",
            r#"[{"keys": "a", "kinds": ["locks"]}]"#,
        ),
        ("locks:admin", r#"[{"keys": "a", "verbs": ["read"]}]"#),
    ] {
        let grant = token_grant(scope, coord);
        assert!(may(&grant, PermissionKind::Read, "a/1"), "{coord}");
        for permission_kind in [
            PermissionKind::Write,
            PermissionKind::Participate,
            PermissionKind::Schema,
        ] {
            assert!(
                !may(&grant, permission_kind, "a/1"),
                "{coord} {permission_kind:?}"
            );
        }
    }
}

#[test]
fn grant_rejects_dash_as_namespace() {
    let token = token("kv:read", Some(r#"[{"ns": "-", "prefix": "a"}]"#));
    assert_eq!(
        TokenGrant::new(token, &issuer(&[])).err(),
        Some(TokenRejection::Claim("coord".to_owned()))
    );
}

#[test]
fn raw_prefix_grants_no_access_to_sessions_or_notices() {
    let raw = token_grant("locks:admin", r#"[{"keys": "/my/app/"}]"#);
    for permission_kind in [
        PermissionKind::Read,
        PermissionKind::Write,
        PermissionKind::Participate,
    ] {
        assert!(
            !may(&raw, permission_kind, "/default/_sessions/1f")
                && !may(&raw, permission_kind, "/default/_notices/1f"),
            "{permission_kind:?}"
        );
    }
}

#[test]
fn invalid_or_oversized_grant_is_rejected() {
    assert!(TokenGrant::new(token("kv:read", Some(r#"[{"ns": "a/b"}]"#)), &issuer(&[])).is_err());
    let key_scopes: Vec<String> = (0..200)
        .map(|key_scope| {
            format!("{{\"ns\": \"{key_scope:060}\", \"prefix\": \"{key_scope:0100}\"}}")
        })
        .collect();
    assert!(
        TokenGrant::new(
            token("sync:read", Some(&format!("[{}]", key_scopes.join(",")))),
            &issuer(&[])
        )
        .is_err()
    );
}

#[test]
fn subjects_with_same_issuer_and_namespaces_share_tenant() {
    let tenant = |issued_by: &str, subject: &str, coord: &str| {
        let token = AccessToken {
            issuer: issued_by.into(),
            subject: subject.into(),
            ..token("kv:read", Some(coord))
        };
        TokenGrant::new(token, &issuer(&[]))
            .expect("a grant")
            .identity
            .tenant()
            .to_owned()
    };
    let shop = tenant("a", "one", r#"[{"ns": "shop"}]"#);
    assert_eq!(
        shop,
        tenant(
            "a",
            "two",
            r#"[{"ns": "shop", "prefix": "x"}, {"ns": "shop", "prefix": "y"}]"#
        )
    );
    let both = |first, second| {
        tenant(
            "a",
            "one",
            &format!(r#"[{{"ns": "{first}"}}, {{"ns": "{second}"}}]"#),
        )
    };
    assert_ne!(both("shared", "shop"), both("shared", "other"));
    assert_eq!(both("shared", "shop"), both("shop", "shared"));
    assert_ne!(shop, tenant("b", "one", r#"[{"ns": "shop"}]"#));
    assert_ne!(shop, tenant("a", "one", r#"[{"ns": "other"}]"#));
    assert_eq!(
        shop,
        tenant(
            "a",
            "one",
            r#"[{"ns": "other", "verbs": []}, {"ns": "shop"}]"#
        )
    );
    let raw = [r#"[{"keys": "x"}]"#, r#"[{"keys": "y"}]"#];
    assert_ne!(tenant("a", "one", raw[0]), tenant("a", "one", raw[1]));
}

#[test]
fn config_prefix_splits_application_and_environment_at_slashes() {
    let deploy = token_grant("config:read", r#"[{"ns": "a", "prefix": "shop/staging/"}]"#);
    assert!(may(
        &deploy,
        PermissionKind::Read,
        "/a/config/shop/staging/latest"
    ));
    assert!(!may(
        &deploy,
        PermissionKind::Read,
        "/a/config/shop/staging2/latest"
    ));
    assert!(!may(
        &deploy,
        PermissionKind::Read,
        "/a/config/shop/prod/latest"
    ));
}

/// A lease's owner is stored, so a token must keep producing the one that it did in release 0.1.
#[test]
fn lease_owner_for_namespaces_and_raw_keys_matches_release_0_1() {
    let token_grant = token_grant(
        "locks:acquire kv:read kv:write",
        r#"[{"ns": "pay"}, {"ns": "shop"}, {"keys": "/services/"}, {"keys": "a\"\\\té"}]"#,
    );
    assert_eq!(token_grant.keys.len(), 2);
    assert_eq!(
        token_grant.identity.lease_owner(),
        "\0https://a#billing8d47370f69a6b6acbb494979835fdf34"
    );
}

fn shop_prod() -> Bytes {
    Bytes::from_static(b"/a/config/shop/prod/")
}

#[test]
fn reports_count_only_with_a_config_verb_above_read() {
    let namespace = r#"[{"ns": "a"}]"#;
    for (scope, coord, expected) in [
        ("config:read", namespace, false),
        (
            "config:read config:bogus locks:admin kv:write",
            namespace,
            false,
        ),
        ("config:report", namespace, true),
        ("config:secrets", namespace, true),
        ("config:schema", namespace, true),
        ("config:publish", namespace, true),
        ("config:admin", namespace, true),
        ("cluster:admin", namespace, true),
        ("config:read kv:write", r#"[{"keys": "/a/"}]"#, true),
        (
            "config:read",
            r#"[{"ns": "a", "verbs": ["report"]}]"#,
            false,
        ),
        ("config:admin", r#"[{"ns": "a", "verbs": ["read"]}]"#, false),
        (
            "config:admin",
            r#"[{"ns": "a", "verbs": ["report"]}]"#,
            true,
        ),
        ("config:report", r#"[{"ns": "a", "kinds": ["kv"]}]"#, false),
        ("config:report", r#"[{"ns": "a", "prefix": "shop/"}]"#, true),
        (
            "config:report",
            r#"[{"ns": "a", "prefix": "web/"}, {"ns": "b"}]"#,
            false,
        ),
    ] {
        let can_report = token_grant(scope, coord).can_report(&shop_prod());
        assert_eq!(can_report, expected, "{scope} {coord}");
    }
}

/// Returns the permissions that release 0.1 stores for a service token. `place` is a namespace with
/// an optional `:PREFIX`, a raw key prefix that starts with a slash, or empty.
fn stored_by_0_1(place: &str, scopes: &str) -> TokenPermissions {
    let (namespace, prefix) = place.split_once(':').unwrap_or((place, ""));
    let is_raw = place.starts_with('/');
    let text = |text: &str| (!is_raw && !text.is_empty()).then(|| text.to_owned());
    TokenPermissions {
        namespace: text(namespace),
        prefix: text(prefix),
        keys: is_raw.then(|| vec![place.to_owned()]),
        scopes: Some(scopes.split(' ').map(str::to_owned).collect()),
    }
}

fn stored(place: &str, scopes: &str) -> TokenPermissions {
    let mut permissions = stored_by_0_1(place, scopes);
    permissions.end_implied_report();
    permissions
}

#[test]
fn token_from_before_version_2_still_reports_and_its_successors_keep_its_leases() {
    let compile = |stored| TokenGrant::from_stored("web", &stored, None).expect("a grant");
    let defaults = "config:read elections:acquire kv:write locks:acquire sync:acquire";
    for (before, after, reports) in [
        (defaults, "default", true),
        ("config:read", "config:report", true),
        ("config:read", "config:read", false),
    ] {
        let (old, new) = (stored_by_0_1("a", before), stored("a", after));
        assert!(!TokenGrant::widens(&new, &old), "{after}");
        let (old, new) = (compile(old), compile(new));
        assert!(old.can_report(&shop_prod()));
        assert_eq!(new.can_report(&shop_prod()), reports, "{after}");
        assert_eq!(old.identity.lease_owner(), new.identity.lease_owner());
    }
}

#[test]
fn token_widens_if_it_gains_any_permission() {
    for (narrow, wide) in [
        (("a", "config:read"), ("a", "config:report")),
        (("a", "config:report"), ("a", "config:publish")),
        (("a", "config:read"), ("a", "default")),
        (("a", "locks:acquire"), ("a", "locks:admin")),
        (("a:shop/prod/", "default"), ("a:shop/prod", "default")),
        (("a:shop/", "default"), ("a", "default")),
        (("a", "default"), ("a", "cluster:admin")),
        (("a", "cluster:admin"), ("", "cluster:admin")),
        (("/x/y/", "kv:write"), ("/x/", "kv:write")),
        (("/x/", "kv:read"), ("/x/", "kv:write")),
    ] {
        let (narrow, wide) = (stored(narrow.0, narrow.1), stored(wide.0, wide.1));
        assert!(TokenGrant::widens(&wide, &narrow), "{wide:?}");
        assert!(!TokenGrant::widens(&narrow, &wide), "{narrow:?}");
        assert!(!TokenGrant::widens(&wide, &wide), "{wide:?}");
    }
    let elsewhere = stored("b", "locks:read");
    assert!(TokenGrant::widens(&elsewhere, &stored("a", "default")));
}
