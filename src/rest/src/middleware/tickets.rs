//! Valid tickets of this member, each for one stream.

use std::collections::HashMap;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Uri};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use crate::problem::{Kind, Problem};

/// Lifetime of a ticket.
pub(crate) const LIFETIME: Duration = Duration::from_secs(30);

/// Maximum number of valid tickets. One user may have half of them. At the limit, a new ticket
/// replaces the oldest of the tenant with the most tickets.
const OUT_MAX: usize = 10_000;

/// Valid tickets.
#[derive(Debug, Default)]
pub(crate) struct Tickets(Mutex<HashMap<String, Ticket>>);

#[derive(Debug)]
struct Ticket {
    /// The tenant of the client that got the ticket.
    tenant: String,
    user: String,
    stream: String,
    /// Token of the request that asked for the ticket.
    authorization: Option<HeaderValue>,
    until: Instant,
}

impl Tickets {
    pub(crate) fn issue(
        &self,
        (tenant, user): (&str, &str),
        stream: String,
        authorization: Option<HeaderValue>,
    ) -> Result<String, Problem> {
        let mut random = [0; 24];
        let filled = SystemRandom::new().fill(&mut random);
        filled.map_err(|_| Problem::new(Kind::Internal, "the system has no random numbers"))?;
        let name = URL_SAFE_NO_PAD.encode(random);
        let now = Instant::now();
        let mut out = self.0.lock();
        out.retain(|_, ticket| ticket.until > now);
        let of_user = out.values().filter(|ticket| ticket.user == user).count();
        if of_user >= OUT_MAX / 2 {
            return Err(
                Problem::new(Kind::TooManyRequests, "too many unused tickets")
                    .retry_after(LIFETIME),
            );
        }
        if out.len() >= OUT_MAX
            && let Some(oldest) = oldest_of_largest_tenant(&out)
        {
            out.remove(&oldest);
        }
        out.insert(
            name.clone(),
            Ticket {
                tenant: tenant.to_owned(),
                user: user.to_owned(),
                stream,
                authorization,
                until: now + LIFETIME,
            },
        );
        Ok(name)
    }

    /// Replaces the ticket in a request for a stream by its token. The ticket is then used up, even
    /// if the request fails.
    ///
    /// # Errors
    ///
    /// The ticket is invalid or for another stream.
    pub(crate) fn redeem(&self, request: &mut Request) -> Result<(), Problem> {
        let Some((stream, name)) = ticketed(request.uri()) else {
            return Ok(());
        };
        let ticket = self
            .0
            .lock()
            .remove(name)
            .filter(|ticket| ticket.until > Instant::now() && ticket.stream == stream);
        let detail =
            "the ticket was used, has expired, is for another stream, or is from another member";
        let ticket = ticket.ok_or_else(|| Problem::new(Kind::Unauthenticated, detail))?;
        *request.uri_mut() = ticket
            .stream
            .parse()
            .map_err(|_| Problem::invalid("the URL of the stream is invalid"))?;
        let headers = request.headers_mut();
        headers.remove(AUTHORIZATION);
        headers.extend(
            ticket
                .authorization
                .map(|authorization| (AUTHORIZATION, authorization)),
        );
        Ok(())
    }
}

/// The name of the ticket that a new one replaces.
fn oldest_of_largest_tenant(tickets: &HashMap<String, Ticket>) -> Option<String> {
    let mut tenants: HashMap<&str, (usize, (Instant, &String))> = HashMap::new();
    for (name, ticket) in tickets {
        let (count, oldest) = tenants
            .entry(&ticket.tenant)
            .or_insert((0, (ticket.until, name)));
        (*count, *oldest) = (*count + 1, (ticket.until, name).min(*oldest));
    }
    tenants
        .into_values()
        .max_by_key(|(count, _)| *count)
        .map(|(_, (_, name))| name.clone())
}

/// The URL of the stream, and the ticket at its end.
fn ticketed(uri: &Uri) -> Option<(&str, &str)> {
    // Most requests have no query, and need no search.
    uri.query()?;
    let (stream, name) = uri.path_and_query()?.as_str().rsplit_once("ticket=")?;
    Some((stream.strip_suffix(['?', '&'])?, name))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    const TOKEN: HeaderValue = HeaderValue::from_static("Bearer t");

    /// URL and token of a request after this layer.
    fn redeemed(tickets: &Tickets, uri: &str) -> Result<(String, Option<HeaderValue>), Kind> {
        let mut request = Request::builder().uri(uri).body(Body::empty()).unwrap();
        tickets
            .redeem(&mut request)
            .map_err(|problem| problem.kind())?;
        Ok((
            request.uri().to_string(),
            request.headers().get(AUTHORIZATION).cloned(),
        ))
    }

    #[tokio::test(start_paused = true)]
    async fn a_ticket_opens_its_stream_once_and_soon() {
        let tickets = Tickets::default();
        let issue = |stream: &str| {
            tickets
                .issue(("alice", "alice"), stream.to_owned(), Some(TOKEN))
                .unwrap()
        };
        let redeem = |uri: &str| redeemed(&tickets, uri);
        let refused = Err(Kind::Unauthenticated);

        let watch = format!("/v1/watch?prefix=a&ticket={}", issue("/v1/watch?prefix=a"));
        assert_eq!(
            redeem(&watch),
            Ok(("/v1/watch?prefix=a".to_owned(), Some(TOKEN)))
        );
        assert_eq!(redeem(&watch), refused, "once");
        assert_eq!(
            redeem(&format!(
                "/v1/watch?prefix=b&ticket={}",
                issue("/v1/watch?prefix=a")
            )),
            refused
        );
        let events = format!(
            "/v1/elections/a/events?ticket={}",
            issue("/v1/elections/a/events")
        );
        assert_eq!(
            redeem(&events),
            Ok(("/v1/elections/a/events".to_owned(), Some(TOKEN)))
        );

        let late = issue("/v1/watch?prefix=a");
        tokio::time::advance(LIFETIME).await;
        assert_eq!(
            redeem(&format!("/v1/watch?prefix=a&ticket={late}")),
            refused
        );
        assert_eq!(
            redeem("/v1/watch?prefix=a"),
            Ok(("/v1/watch?prefix=a".to_owned(), None))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn tickets_are_bounded_and_other_users_still_get_one() {
        let tickets = Tickets::default();
        let issue = |user: &str| {
            tickets.issue(
                (user.split('#').next().unwrap(), user),
                "/v1/watch".to_owned(),
                None,
            )
        };
        assert!(issue("carol").is_ok());
        tokio::time::advance(LIFETIME / 4).await;
        assert!((0..OUT_MAX / 2).all(|_| issue("alice").is_ok()));
        assert_eq!(issue("alice").unwrap_err().kind(), Kind::TooManyRequests);
        tokio::time::advance(LIFETIME / 4).await;
        assert!((0..OUT_MAX / 2 + 10).all(|subject| issue(&format!("shop#{subject}")).is_ok()));
        let of = |tenant: &str| {
            tickets
                .0
                .lock()
                .values()
                .filter(|ticket| ticket.tenant == tenant)
                .count()
        };
        assert_eq!((of("carol"), of("alice") + of("shop")), (1, OUT_MAX - 1));
        assert!(
            of("alice").abs_diff(of("shop")) <= 1,
            "the largest tenants lose tickets"
        );
        tokio::time::advance(LIFETIME).await;
        assert!(issue("alice").is_ok());
    }
}
