//! Cost of authentication: compares a mix of gets and puts by a user with a role to the same load
//! without users.
//!
//! Both loads alternate on one server, and each is first once, so that the growth of the server
//! affects both equally.

use bytes::Bytes;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
};

use super::kv::{Shape, run_over};
use super::plan::Plan;
use super::preload;
use crate::connection::Connections;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

/// Concurrent clients.
const CLIENTS: usize = 64;
/// Names of the administrator and of the measured user.
pub(super) const USERS: [&str; 2] = ["root", "bench"];
/// Password of both users.
const PASSWORD: &str = "bench";
/// Whether authentication is on, for each part of the trial.
const ITERATIONS: [bool; 4] = [false, true, true, false];

/// Measures the load with authentication, and its throughput in % of that without.
pub(super) async fn cost(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    preload::load(server, plan, &plan.keys).await?;
    let connections = plan.connect(server, CLIENTS).await?;
    add_users(&connections).await?;
    let mut with = Vec::new();
    let mut without = Vec::new();
    for has_users in ITERATIONS {
        if !has_users {
            without.push(run_over(&connections, server, plan, CLIENTS, Shape::Mixed).await?);
            continue;
        }
        connections
            .auth(0)
            .auth_enable(AuthEnableRequest {})
            .await?;
        let [root, user] = [
            log_in(&connections, USERS[0]).await?,
            log_in(&connections, USERS[1]).await?,
        ];
        with.push(run_over(&user, server, plan, CLIENTS, Shape::Mixed).await?);
        root.auth(0).auth_disable(AuthDisableRequest {}).await?;
    }
    let throughput = |samples: &[Sample]| {
        samples
            .iter()
            .map(|sample| sample.figures[&Metric::Throughput])
            .sum::<f64>()
    };
    let kept = throughput(&with) / throughput(&without) * 100.0;
    let mut sample = Sample::median_of(&with.iter().collect::<Vec<_>>());
    sample.set(Metric::Kept, kept);
    Ok(sample)
}

/// Adds the administrator, and a user who may read and write all keys from `/` on. No other
/// client sends requests meanwhile.
pub(super) async fn add_users(connections: &Connections) -> Result<(), Failure> {
    let mut auth = connections.auth(0);
    for name in USERS.map(str::to_owned) {
        auth.role_add(AuthRoleAddRequest { name: name.clone() })
            .await?;
        let user = AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        auth.user_add(user).await?;
        auth.user_grant_role(AuthUserGrantRoleRequest {
            user: name.clone(),
            role: name,
        })
        .await?;
    }
    let perm = Permission {
        perm_type: permission::Type::Readwrite.into(),
        key: Bytes::from_static(b"/"),
        range_end: Bytes::from_static(&[0]),
    };
    auth.role_grant_permission(AuthRoleGrantPermissionRequest {
        name: USERS[1].to_owned(),
        perm: Some(perm),
    })
    .await?;
    Ok(())
}

/// Logs a user in, and returns connections with its token.
pub(super) async fn log_in(connections: &Connections, name: &str) -> Result<Connections, Failure> {
    connections.with_token(&token_of(connections, name).await?)
}

/// Logs a user in, and returns its token.
pub(super) async fn token_of(connections: &Connections, name: &str) -> Result<String, Failure> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: PASSWORD.to_owned(),
    };
    let response = connections.auth(0).authenticate(request).await?;
    Ok(response.into_inner().token)
}
