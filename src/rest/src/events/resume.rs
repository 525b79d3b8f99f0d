//! Decides whether a stream can resume from a cursor or has to reset, and why. All resumable
//! streams share this logic.

use axum::http::{HeaderMap, HeaderName};
use model::Revision;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::events::cursor::{Cursor, Epoch};
use crate::events::framing::Frame;
use crate::state::Rest;

/// The header in which a browser's `EventSource` sends the last ID it received.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Query parameters for resuming a stream.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CursorParams {
    /// Where to resume the stream. Pass the ID of the last event you received, or the `cursor` from
    /// an earlier response.
    cursor: Option<String>,
}

/// Where a stream starts: from the current state, or after a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamStart {
    Now,
    Cursor(Cursor),
    /// The request had an invalid cursor.
    Unknown(String),
}

/// Why the stream couldn't resume from a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ResetReason {
    /// The changes since the cursor have been compacted and are no longer available.
    Compacted,
    /// The cursor came from a different cluster, or from history that this cluster has lost.
    Epoch,
    /// The cursor is ahead of the store's current revision.
    Future,
    /// The cursor is malformed.
    Unknown,
}

/// Sent when the stream can't resume from a cursor. The full current state is sent next.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct CursorReset {
    /// Why the cursor couldn't be used.
    pub(crate) reason: ResetReason,
    /// The cursor that couldn't be used, taken from the request or the last event.
    pub(crate) from: String,
}

/// Confirms that you've received every change up to `revision`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StreamProgress)]
pub(crate) struct Progress {
    /// The store revision that the stream has reached.
    pub(crate) revision: i64,
}

impl CursorReset {
    /// Reports that the history after `cursor` has been compacted.
    pub(crate) fn compacted(cursor: Cursor) -> Self {
        Self {
            reason: ResetReason::Compacted,
            from: cursor.to_string(),
        }
    }
}

impl Progress {
    /// Creates an event that advances the client's cursor.
    pub(crate) fn event(cursor: Cursor) -> Frame {
        let revision = cursor.revision.get();
        Frame::event("progress", &Self { revision }).resumable(&cursor)
    }
}

impl StreamStart {
    /// Reads the cursor from a request. The header takes precedence over the query parameter.
    pub(crate) fn from_request(headers: &HeaderMap, params: CursorParams) -> Self {
        let header = headers
            .get(LAST_EVENT_ID)
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        Self::new(header.or(params.cursor).filter(|cursor| !cursor.is_empty()))
    }

    fn new(cursor: Option<String>) -> Self {
        match cursor {
            None => Self::Now,
            Some(text) => Cursor::parse(&text).map_or_else(|| Self::Unknown(text), Self::Cursor),
        }
    }

    /// Returns the cursor to resume from, provided that it belongs to this cluster's history and
    /// isn't later than `now`. The history after it may still have been compacted.
    ///
    /// # Errors
    ///
    /// Fails if the stream has to start from the full state. The error is `None` if the request
    /// didn't have a cursor.
    pub(crate) fn check(self, rest: &Rest, now: Revision) -> Result<Cursor, Option<CursorReset>> {
        let was_skipped = |revision| rest.handle().cluster().revision_gaps().contains(revision);
        self.check_in(rest.epoch(), now, was_skipped)
    }

    /// Works like [`Self::check`] for a stream that hasn't caught up with the leader yet. It only has
    /// to if the cursor is ahead of this member.
    pub(crate) async fn check_current(
        self,
        rest: &Rest,
    ) -> Result<Result<Cursor, Option<CursorReset>>, node::Error> {
        let handle = rest.handle();
        if matches!(&self, Self::Cursor(cursor) if cursor.revision > handle.revision()) {
            handle.confirm_reads().await?;
        }
        Ok(self.check(rest, handle.revision()))
    }

    fn check_in(
        self,
        epoch: Epoch,
        now: Revision,
        was_skipped: impl Fn(Revision) -> bool,
    ) -> Result<Cursor, Option<CursorReset>> {
        let unusable = |reason, from: String| Err(Some(CursorReset { reason, from }));
        match self {
            Self::Now => Err(None),
            Self::Unknown(text) => unusable(ResetReason::Unknown, text.chars().take(64).collect()),
            Self::Cursor(cursor) if cursor.epoch != epoch || was_skipped(cursor.revision) => {
                unusable(ResetReason::Epoch, cursor.to_string())
            }
            Self::Cursor(cursor) if cursor.revision > now => {
                unusable(ResetReason::Future, cursor.to_string())
            }
            Self::Cursor(cursor) => Ok(cursor),
        }
    }
}

#[cfg(test)]
mod tests {
    use model::ClusterId;

    use super::*;

    #[test]
    fn cursor_from_future_or_other_epoch_triggers_reset() {
        let epoch = Epoch::new(ClusterId::new(7));
        let check = |text: Option<&str>| {
            let start = StreamStart::new(text.map(str::to_owned));
            start.check_in(epoch, Revision::new(9), |revision| revision.get() == 5)
        };
        let reason = |text: &str| check(Some(text)).unwrap_err().unwrap().reason;
        assert_eq!(check(Some("7.9")).unwrap().revision, Revision::new(9));
        assert_eq!(reason("7.10"), ResetReason::Future);
        assert_eq!(reason("8.9"), ResetReason::Epoch);
        assert_eq!(reason("7.5"), ResetReason::Epoch);
        assert_eq!(reason("9"), ResetReason::Unknown);
        assert_eq!(reason("7.0"), ResetReason::Unknown);
        assert_eq!(check(None), Err(None));
    }
}
