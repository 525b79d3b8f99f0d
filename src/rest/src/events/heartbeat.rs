//! Decides when a stream sends a heartbeat and when it closes.
//!
//! A silent stream is guaranteed to be up to date. Every stream does its waiting via a
//! [`Heartbeat`], which closes the stream with `goaway` when the member becomes stale.

use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use model::{EffectivePermissions, Identity, KeyRange, PermissionKind, Rejection};
use node::{Handle, PermissionWatch};
use rest_model::ApiDuration;
use serde::Serialize;
use server::{Draining, end_of};
use tokio::sync::watch as latest;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use utoipa::ToSchema;

use crate::events::framing::Frame;
use crate::problem::{Kind, Problem};
use crate::state::Rest;

/// The header in which a client asks for slower heartbeats.
pub(crate) const HEARTBEAT: &str = "Quorate-Heartbeat";

/// The longest gap between frames, unless the client asks for more. By default, some HTTP clients
/// (such as httpx) time out after 5 seconds of silence.
const BEAT_INTERVAL: Duration = Duration::from_secs(4);

/// The longest gap that a client can ask for. Many proxies close a connection after a minute of
/// silence.
const BEAT_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Sent before the stream closes because your access token expired or you no longer have permission
/// to read the resource. Your sessions and claims aren't affected. Reconnect with a new access
/// token.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuthExpired {
    /// A human-readable explanation.
    reason: &'static str,
}

pub(crate) enum Awaited<T> {
    Ready(T),
    /// Nothing happened for a whole heartbeat interval.
    Idle,
    /// The stream should send a [closing event](Heartbeat::closing_event) and close, because the
    /// member is shutting down or stale, or the client has lost access.
    End,
}

/// Decides when a stream sends heartbeats and when it closes.
pub(crate) struct Heartbeat {
    draining: Draining,
    is_stale: latest::Receiver<bool>,
    /// When the access token that opened the stream expires.
    expires_at: Option<Instant>,
    /// The client's permissions, the range being streamed, and the permission check to run on that
    /// range.
    permission: Option<(PermissionWatch, KeyRange, PermissionCheck)>,
    /// The heartbeat interval that the client asked for.
    requested: Duration,
    beats: Interval,
}

impl FromRequestParts<Rest> for Heartbeat {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        Ok(Self::new(
            rest.draining.clone(),
            rest.handle().cluster().staleness(),
            rest.call().caller().expires_at(rest.handle()),
            requested_interval(&parts.headers).map_err(Problem::invalid)?,
        ))
    }
}

fn requested_interval(headers: &HeaderMap) -> Result<Duration, String> {
    let Some(value) = headers.get(HEARTBEAT) else {
        return Ok(BEAT_INTERVAL);
    };
    ApiDuration::parse(&String::from_utf8_lossy(value.as_bytes()))
        .map_err(|reason| format!("{HEARTBEAT}: {reason}"))?
        .within(HEARTBEAT, BEAT_INTERVAL, BEAT_INTERVAL_MAX)
}

type PermissionCheck = fn(&EffectivePermissions, &KeyRange) -> Result<(), Rejection>;

impl Heartbeat {
    /// Creates a heartbeat that closes the stream when the member shuts down or becomes stale, or
    /// at `expires_at`.
    fn new(
        draining: Draining,
        is_stale: latest::Receiver<bool>,
        expires_at: Option<Instant>,
        requested: Duration,
    ) -> Self {
        Self {
            draining,
            is_stale,
            expires_at,
            permission: None,
            requested,
            beats: beats(requested),
        }
    }

    /// Shortens the heartbeat interval to `interval`, unless the requested one is shorter.
    pub(crate) fn limit_heartbeat_interval(&mut self, interval: Duration) {
        self.beats = beats(interval.min(self.requested));
    }

    /// Makes the stream also close if the client loses permission to read `range`.
    pub(crate) fn while_readable(
        self,
        handle: &Handle,
        identity: &Identity,
        range: KeyRange,
    ) -> Self {
        self.while_permitted(handle, identity, range, |permissions, range| {
            permissions.may(PermissionKind::Read, range)
        })
    }

    /// Makes the stream also close if the client no longer passes the permission check `needed` on
    /// `range`.
    pub(crate) fn while_permitted(
        self,
        handle: &Handle,
        identity: &Identity,
        range: KeyRange,
        needed: PermissionCheck,
    ) -> Self {
        Self {
            permission: Some((handle.auth().watch_permission(identity), range, needed)),
            ..self
        }
    }

    fn is_denied(&mut self) -> bool {
        let Some((permission, range, needed)) = &mut self.permission else {
            return false;
        };
        permission
            .check(|permissions| needed(permissions, range))
            .is_err()
    }

    /// Waits until `something` completes, a heartbeat is due, or the stream has to close.
    /// `something` must be cancel safe.
    pub(crate) async fn wait_for<T>(&mut self, something: impl Future<Output = T>) -> Awaited<T> {
        let beat = tokio::select! {
            biased;
            () = self.draining.begun() => Awaited::End,
            () = stale(&mut self.is_stale) => Awaited::End,
            () = end_of(self.expires_at) => Awaited::End,
            () = denied(&mut self.permission) => Awaited::End,
            // This doesn't reset the heartbeat timer, because the stream may decide that the change
            // is irrelevant to its client and send nothing.
            came = something => Awaited::Ready(came),
            _ = self.beats.tick() => Awaited::Idle,
        };
        if self.is_denied() { Awaited::End } else { beat }
    }

    /// Returns the final event, which tells the client why the stream is closing.
    pub(crate) fn closing_event(&mut self) -> Frame {
        if self.is_denied() {
            return Frame::event(
                "auth-expired",
                &AuthExpired {
                    reason: "you no longer have permission to read this stream",
                },
            );
        }
        if self.expires_at.is_some_and(|end| end <= Instant::now()) {
            return Frame::event(
                "auth-expired",
                &AuthExpired {
                    reason: "the access token has expired",
                },
            );
        }
        Frame::goaway(if *self.is_stale.borrow() {
            Kind::NoQuorum
        } else {
            Kind::NotReady
        })
    }
}

/// Waits until the member is stale.
async fn stale(is_stale: &mut latest::Receiver<bool>) {
    if is_stale.wait_for(|is_stale| *is_stale).await.is_err() {
        // The member has stopped, so something else will close the stream.
        std::future::pending::<()>().await;
    }
}

/// Waits until the client loses permission to read the stream.
async fn denied(permission: &mut Option<(PermissionWatch, KeyRange, PermissionCheck)>) {
    match permission {
        Some((permission, range, needed)) => {
            _ = permission
                .lost(|permissions| needed(permissions, range))
                .await
        }
        None => std::future::pending().await,
    }
}

/// Returns an interval that first ticks after `every` instead of immediately.
fn beats(every: Duration) -> Interval {
    let mut beats = interval(every);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    beats.reset();
    beats
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::framing::Framing;

    fn never_stale() -> latest::Receiver<bool> {
        latest::channel(false).1
    }

    #[tokio::test]
    async fn reconnect_delay_varies_between_clients() {
        let (_stop, stopping) = tokio::sync::watch::channel(true);
        let mut heartbeat =
            Heartbeat::new(Draining::new(stopping), never_stale(), None, BEAT_INTERVAL);
        let delays: std::collections::BTreeSet<Duration> = (0..100)
            .map(|_| match heartbeat.closing_event() {
                Frame::Goaway(Kind::NotReady, delay) => delay,
                other => unreachable!("{other:?} is no goaway"),
            })
            .collect();
        assert!(
            delays.len() > 50 && delays.iter().all(|delay| delay.as_secs() < 3),
            "{delays:?}"
        );
        let goaway = Frame::Goaway(Kind::NoQuorum, Duration::from_millis(7));
        let text = Framing::EventStream.encode(&goaway);
        let data = r#"{"code":"no-quorum","reason":"No leader","retry_after":"0.007s"}"#;
        assert_eq!(text, format!("retry: 7\nevent: goaway\ndata: {data}\n\n"));
    }

    #[tokio::test]
    async fn shutdown_takes_priority_over_ready_event() {
        let (stop, stopping) = tokio::sync::watch::channel(false);
        let mut heartbeat =
            Heartbeat::new(Draining::new(stopping), never_stale(), None, BEAT_INTERVAL);
        assert!(matches!(
            heartbeat.wait_for(std::future::ready(7)).await,
            Awaited::Ready(7)
        ));
        stop.send_replace(true);
        assert!(matches!(
            heartbeat.wait_for(std::future::ready(7)).await,
            Awaited::End
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn stale_member_closes_stream_before_next_heartbeat() {
        let (_stop, stopping) = latest::channel(false);
        let (staleness, is_stale) = latest::channel(false);
        let mut heartbeat = Heartbeat::new(Draining::new(stopping), is_stale, None, BEAT_INTERVAL);
        let start = Instant::now();
        let cut_off = async {
            staleness.send_replace(true);
            std::future::pending::<()>().await;
        };
        assert!(matches!(heartbeat.wait_for(cut_off).await, Awaited::End));
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert!(matches!(
            heartbeat.closing_event(),
            Frame::Goaway(Kind::NoQuorum, _)
        ));
    }

    /// A claim outlives the access token that was used to make it, but a stream doesn't.
    #[tokio::test(start_paused = true)]
    async fn stream_closes_when_access_token_expires() {
        let (_stop, stopping) = tokio::sync::watch::channel(false);
        let end = Instant::now() + BEAT_INTERVAL / 2;
        let mut heartbeat = Heartbeat::new(
            Draining::new(stopping),
            never_stale(),
            Some(end),
            BEAT_INTERVAL,
        );
        assert!(matches!(
            heartbeat.wait_for(std::future::pending::<()>()).await,
            Awaited::End
        ));
        assert!(matches!(
            heartbeat.closing_event(),
            Frame::Event {
                name: "auth-expired",
                ..
            }
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn idle_stream_sends_heartbeats() {
        let (_stop, stopping) = tokio::sync::watch::channel(false);
        let mut heartbeat =
            Heartbeat::new(Draining::new(stopping), never_stale(), None, BEAT_INTERVAL);
        let start = Instant::now();
        assert!(matches!(
            heartbeat.wait_for(std::future::pending::<()>()).await,
            Awaited::Idle
        ));
        assert_eq!(start.elapsed(), Duration::from_secs(4));
    }

    #[tokio::test(start_paused = true)]
    async fn client_can_slow_heartbeats_down_but_not_past_the_sessions_limit() {
        let (_stop, stopping) = tokio::sync::watch::channel(false);
        let headers = [(HEARTBEAT.parse().unwrap(), "10s".parse().unwrap())];
        let requested = requested_interval(&headers.into_iter().collect()).unwrap();
        let mut heartbeat = Heartbeat::new(Draining::new(stopping), never_stale(), None, requested);
        for (limit, gap) in [(60, 10), (7, 7), (20, 10)] {
            heartbeat.limit_heartbeat_interval(Duration::from_secs(limit));
            let start = Instant::now();
            heartbeat.wait_for(std::future::pending::<()>()).await;
            assert_eq!(start.elapsed(), Duration::from_secs(gap));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn changes_without_events_do_not_delay_heartbeat() {
        let (_stop, stopping) = tokio::sync::watch::channel(false);
        let mut heartbeat =
            Heartbeat::new(Draining::new(stopping), never_stale(), None, BEAT_INTERVAL);
        let change = || tokio::time::sleep(BEAT_INTERVAL * 3 / 5);
        assert!(matches!(
            heartbeat.wait_for(change()).await,
            Awaited::Ready(())
        ));
        assert!(matches!(heartbeat.wait_for(change()).await, Awaited::Idle));
    }
}
