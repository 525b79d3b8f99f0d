//! Implements `del --in-parts`, which deletes a range that's too large for a single write.
//!
//! We make one pass over the range in key order. Each step lists a page of keys and then deletes
//! the span that the page covers. Members don't store any progress, so they don't need free quota
//! for it.

use std::time::Duration;

use etcd_client::pb::response_op::Response;
use etcd_client::pb::{DeleteRangeRequest, DeleteRangeResponse, RangeRequest};
use etcd_client::request::{self, create_revision_is, then_delete, txn};
use etcd_client::{Client, Config, Error};
use indicatif::ProgressBar;
use tokio::time::{Instant, sleep, timeout_at};

use crate::etcd_message::{TOO_LARGE, TOO_MANY_REQUESTS, has_message};
use crate::exit::Exit;
use crate::keys::get::Range;
use crate::spinner;

/// The number of keys in each part. We use fewer if a member rejects a part of this size.
const PART_KEYS_MAX: usize = 1000;

/// How many parts we delete before doubling the part size again. We grow the size back so that a
/// few large values don't slow down the whole range. We don't double it more often because each
/// rejected write costs the members a full budget.
const PARTS_PER_DOUBLING: u64 = 16;

/// How long a part may take, including retries. If the request timeout is longer, we use that
/// instead. This leaves time for an election, and for a large write to wait for a flush.
const PART_TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// How long to wait before retrying a part.
const BACKOFF: Duration = Duration::from_millis(250);

/// How long we can go without progress before the progress bar says so.
const STALL_NOTICE_DELAY: Duration = Duration::from_secs(2);

/// The progress bar's usual message. `STALLED` replaces it when we aren't making progress.
const PROGRESSING: &str = "keys deleted";
const STALLED: &str = "keys deleted; retrying because the cluster is busy or unavailable";

struct Deletion {
    client: Client,
    /// The range that's left to delete, or `None` after the last part.
    rest: Option<Range>,
    part_keys: usize,
    /// The latest response header and the total number of keys deleted.
    response: DeleteRangeResponse,
    progress: ProgressBar,
}

/// Deletes `range` in parts while showing a progress bar. The returned count doesn't include any
/// parts whose response was lost.
pub(crate) async fn delete(config: &Config, range: Range) -> Result<DeleteRangeResponse, Exit> {
    let count = RangeRequest {
        count_only: true,
        ..keys_of(range.clone())
    };
    // Use the normal timeout here, so that a wrong endpoint fails quickly.
    let total = Client::new(config.clone())?.range(count).await?.count;
    let timeout = config.request_timeout.max(PART_TIMEOUT_MIN);
    let mut deletion = Deletion {
        client: Client::new(Config {
            request_timeout: timeout,
            ..config.clone()
        })?,
        rest: Some(range),
        part_keys: PART_KEYS_MAX,
        response: DeleteRangeResponse::default(),
        progress: spinner::bar(total.unsigned_abs(), PROGRESSING),
    };
    match deletion.run(timeout).await {
        Ok(()) => Ok(deletion.response),
        Err(error) => Err(incomplete(error, deletion.response.deleted)),
    }
}

impl Deletion {
    async fn run(&mut self, timeout: Duration) -> Result<(), Error> {
        let mut last_success = Instant::now();
        let mut parts: u64 = 0;
        let progress = self.progress.clone();
        while let Some(rest) = self.rest.clone() {
            let part = Box::pin(self.delete_first_part(rest));
            let result = show_stall(&progress, last_success, part).await;
            match result {
                Ok(()) => {
                    progress.set_message(PROGRESSING);
                    last_success = Instant::now();
                    parts += 1;
                    if parts.is_multiple_of(PARTS_PER_DOUBLING) {
                        self.part_keys = (2 * self.part_keys).min(PART_KEYS_MAX);
                    }
                }
                Err(error) if has_message(&error, TOO_LARGE) && self.part_keys > 1 => {
                    self.part_keys /= 2;
                }
                Err(error) if is_temporary(&error) && last_success.elapsed() < timeout => {
                    sleep(BACKOFF).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn delete_first_part(&mut self, (start, end): Range) -> Result<(), Error> {
        // List one extra key, which is where the next part starts.
        let list = RangeRequest {
            limit: self.part_keys as i64 + 1,
            ..keys_of((start.clone(), end.clone()))
        };
        let page = self.client.range(list).await?;
        let total = self.progress.length().unwrap_or(0);
        self.progress
            .set_position(total.saturating_sub(page.count.unsigned_abs()));
        let Some(first) = page.kvs.first() else {
            self.response.header = page.header;
            self.rest = None;
            return Ok(());
        };
        let next = page.kvs.get(self.part_keys).map(|kv| kv.key.clone());
        // Deleting even one key can end a large lease. Members exempt the root user from the budget
        // when deleting a single key, but not when deleting a range.
        let span = if self.part_keys == 1 {
            request::delete(first.key.clone())
        } else {
            DeleteRangeRequest {
                range_end: next.clone().unwrap_or_else(|| end.clone()),
                ..request::delete(start)
            }
        };
        // If an attempt gets no response, it could still be applied after the command exits, and
        // would then delete new keys. This comparison prevents that, because by then a retry will
        // have deleted the first key.
        let still_exists = create_revision_is(first.key.clone(), first.create_revision);
        let outcome = self
            .client
            .txn(txn([still_exists], [then_delete(span)], []))
            .await?;
        // There's no response if the comparison failed, in which case the next step lists the keys
        // again.
        if let Some(op) = outcome.responses.first()
            && let Some(Response::ResponseDeleteRange(part)) = &op.response
        {
            self.response.deleted += part.deleted;
            self.response.header = outcome.header;
            self.rest = next.map(|next| (next, end));
        }
        Ok(())
    }
}

/// Awaits `part`, changing the progress bar's message if it's been too long since the last success.
///
/// We go by elapsed time rather than errors because the client retries most failures internally.
async fn show_stall<T>(
    progress: &ProgressBar,
    last_success: Instant,
    mut part: impl Future<Output = T> + Unpin,
) -> T {
    if let Ok(result) = timeout_at(last_success + STALL_NOTICE_DELAY, &mut part).await {
        return result;
    }
    progress.set_message(STALLED);
    part.await
}

fn keys_of((key, range_end): Range) -> RangeRequest {
    RangeRequest {
        key,
        range_end,
        keys_only: true,
        ..RangeRequest::default()
    }
}

fn is_temporary(error: &Error) -> bool {
    error.may_have_happened() || has_message(error, TOO_MANY_REQUESTS)
}

/// Converts `error` to an `Exit` that also says how many keys have been deleted so far.
fn incomplete(error: Error, deleted: i64) -> Exit {
    let mut exit = Exit::from(error);
    if let Some(text) = &mut exit.text
        && deleted > 0
    {
        *text += &format!(
            "\nKeys deleted so far: at least {deleted}. To delete the rest, run \"del \
             --in-parts\" again with the same --prefix or range."
        );
    }
    exit
}
