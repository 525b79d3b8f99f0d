//! Logs in with a password, using the first member that can answer.
//!
//! A member without a leader rejects the login immediately. If a member doesn't respond, we hedge
//! by leaving its request open while we try the next member too. Local logins are tried last, so
//! that an up-to-date member gets to answer first.

use std::collections::VecDeque;
use std::time::Duration;

use dial::Credentials;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::etcdserverpb::AuthenticateRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use crate::backoff::Backoff;
use crate::balance::{Balance, Chosen};
use crate::error::Failure;
use crate::{Config, Error};

/// How long we wait for a response before starting the next attempt in parallel. This is about ten
/// times as long as a password check takes.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The result of a successful login.
#[derive(Clone)]
pub struct Login {
    /// The member that accepted the password. Send the token to this member, because other members
    /// won't recognize a token from a local login.
    pub endpoint: String,
    /// The access token, which works for both gRPC and REST, or `None` if authentication is
    /// disabled.
    pub token: Option<String>,
}

struct Candidate {
    member: Chosen,
    /// The metadata key that selects the kind of login.
    metadata: &'static str,
    /// This is `None` until the first attempt.
    backoff: Option<Backoff>,
}

/// Tries to log in until some member accepts or rejects the password.
///
/// The next request is routed to the member that accepted the password, since other members won't
/// recognize a token from a local login.
pub(crate) async fn log_in(
    config: &Config,
    balance: &Balance,
    user: &Credentials,
) -> Result<Login, Error> {
    let members = balance.ranked();
    let candidates = |metadata| {
        members.iter().map(move |member| Candidate {
            member: member.clone(),
            metadata,
            backoff: None,
        })
    };
    let mut waiting: VecDeque<_> = candidates("hasleader").collect();
    if config.allow_local_login {
        waiting.extend(candidates(proto::LOCAL_LOGIN));
    }
    let mut running = FuturesUnordered::new();
    loop {
        if let Some(candidate) = waiting.pop_front() {
            running.push(candidate.attempt(user));
        }
        let Ok(Some((candidate, result))) = timeout(HEDGE_DELAY, running.next()).await else {
            continue;
        };
        *balance.login_failure.lock() = result.as_ref().err().map(Failure::reason);
        match result {
            Ok(token) => {
                balance.prefer(&candidate.member);
                let endpoint = config.endpoints[candidate.member.number].clone();
                return Ok(Login { endpoint, token });
            }
            Err(failure) if failure.is_transient() => {
                balance.avoid(&candidate.member);
                waiting.push_back(candidate);
            }
            Err(failure) => return Err(failure.into_error()),
        }
    }
}

impl Candidate {
    async fn attempt(mut self, user: &Credentials) -> (Self, Result<Option<String>, Failure>) {
        match &mut self.backoff {
            Some(backoff) => backoff.wait().await,
            None => self.backoff = Some(Backoff::new()),
        }
        let mut request = Request::new(AuthenticateRequest {
            name: user.name.clone(),
            password: user.password.clone(),
        });
        request
            .metadata_mut()
            .insert(self.metadata, MetadataValue::from_static("true"));
        let mut client = AuthClient::new(self.member.channel.clone());
        let result = match client.authenticate(request).await {
            Ok(response) => Ok(Some(response.into_inner().token)),
            Err(status) if is_switched_off(&status) => Ok(None),
            Err(status) => Err(Failure::from_status(status)),
        };
        (self, result)
    }
}

fn is_switched_off(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition
        && status.message() == "etcdserver: authentication is not enabled"
}
