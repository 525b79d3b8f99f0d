//! Implements `make-mirror`, which copies the keys under a prefix to another cluster and then keeps
//! copying each change.

use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;
use etcd_client::Client;
use etcd_client::pb::event::EventType;
use etcd_client::pb::{Event, RangeRequest, RequestOp};
use etcd_client::request::{delete, put, then_delete, then_put, txn};
use tokio::time::{MissedTickBehavior, interval};

use crate::argument;
use crate::connect;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::MakeMirror;
use crate::keys::get::prefix_range;
use crate::spinner;
use crate::stdout::write;

/// The number of keys to fetch in each read.
const PAGE: i64 = 1000;

/// How often to print the number of keys written.
const REPORT: Duration = Duration::from_secs(30);

struct Mirror<'a> {
    source: &'a Client,
    destination: Client,
    flags: &'a MakeMirror,
    written: u64,
}

pub(crate) async fn run(context: &Context, flags: &MakeMirror) -> Result<(), Exit> {
    let mut destination = connect::destination(&context.config, flags)?;
    connect::check_endpoints(&destination, context.is_etcdctl)?;
    if !context.is_etcdctl && destination.user.is_some() {
        connect::use_https(&mut destination.endpoints);
    }
    let destination = Client::new(destination)?;
    if flags.no_dest_prefix && !flags.dest_prefix.is_empty() {
        return Err(Exit::bad_args(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one.",
        ));
    }
    let mut mirror = Mirror {
        source: context.client()?,
        destination,
        flags,
        written: 0,
    };
    let revision = if flags.rev > 0 {
        flags.rev - 1
    } else {
        mirror.copy().await?
    };
    mirror.watch_changes(revision).await
}

impl Mirror<'_> {
    /// Copies all of the keys as of a single revision, and returns that revision.
    async fn copy(&mut self) -> Result<i64, Exit> {
        let (mut key, range_end) = prefix_range(argument::bytes(&self.flags.prefix));
        let mut revision = 0;
        let progress = spinner::counter("keys copied");
        loop {
            let request = RangeRequest {
                key,
                range_end: range_end.clone(),
                limit: PAGE,
                revision,
                ..RangeRequest::default()
            };
            let page = self.source.range(request).await?;
            revision = if revision == 0 {
                page.header.map_or(0, |header| header.revision)
            } else {
                revision
            };
            let puts = page
                .kvs
                .iter()
                .map(|kv| then_put(put(self.renamed(&kv.key), kv.value.clone())))
                .collect();
            self.write(puts).await?;
            progress.set_position(self.written);
            match page.kvs.last() {
                // Continue from the smallest key that follows the last one.
                Some(last) if page.more => key = [&last.key[..], b"\0"].concat().into(),
                Some(_) | None => return Ok(revision),
            }
        }
    }

    /// Mirrors the changes made after `revision`. Changes from the same revision are written in one
    /// transaction if they fit.
    async fn watch_changes(&mut self, revision: i64) -> Result<(), Exit> {
        let (key, range_end) = prefix_range(argument::bytes(&self.flags.prefix));
        let start_revision = revision + 1;
        let request = etcd_client::pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..Default::default()
        };
        let mut watcher = self.source.watch(request).await?;
        let mut ticks = interval(REPORT);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let revision_of = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        loop {
            let response = tokio::select! {
                response = watcher.next() => response,
                _ = ticks.tick() => {
                    write(format!("{}\n", self.written).as_bytes())?;
                    continue;
                }
            };
            for group in response?
                .events
                .chunk_by(|one, next| revision_of(one) == revision_of(next))
            {
                let change = |event: &Event| {
                    let kv = event.kv.as_ref()?;
                    let key = self.renamed(&kv.key);
                    let is_put = event.r#type() == EventType::Put;
                    Some(if is_put {
                        then_put(put(key, kv.value.clone()))
                    } else {
                        then_delete(delete(key))
                    })
                };
                let changes = group.iter().filter_map(change).collect();
                self.write(changes).await?;
            }
        }
    }

    async fn write(&mut self, ops: Vec<RequestOp>) -> Result<(), Exit> {
        for part in ops.chunks(self.flags.max_txn_ops.max(1)) {
            self.destination.txn(txn([], part, [])).await?;
            self.written += part.len() as u64;
        }
        Ok(())
    }

    /// Maps a source key to its destination key.
    fn renamed(&self, key: &Bytes) -> Bytes {
        if !self.flags.no_dest_prefix && self.flags.dest_prefix.is_empty() {
            return key.clone();
        }
        let rest = key
            .strip_prefix(self.flags.prefix.as_bytes())
            .unwrap_or(key);
        [self.flags.dest_prefix.as_bytes(), rest].concat().into()
    }
}
