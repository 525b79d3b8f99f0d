//! Reads and writes keys, alone or in transactions, and sizes each response before building it.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{
    Command, DeleteRequest, DeleteResponse, EffectivePermissions, FixedBound, Identity, Op,
    PermissionKind, PutRequest, PutResponse, RangeRequest, RangeResponse, Rejection, Revision,
    TxnRequest, TxnResponse,
};
use state::price::RESPONSE_BYTES_MAX;
use state::{Outcome, ReadError, Reader};

use crate::auth::authentication::ReadPermission;
use crate::error::{Error, Unavailable};
use crate::handle::Handle;
use crate::read_memory::{
    ReadMemory, UNRESERVED_BYTES_MAX, keys_bytes, larger_branch, reads_of, reread_bytes,
    returns_few_keys, txn_bytes,
};
use crate::request_size;
use crate::slow_requests::{Cause, describe_range};

/// The maximum number of keys that a range request reads inline on the request's thread. The limit
/// is lower if the values are long.
///
/// Reading this many keys holds up other requests for a fraction of a millisecond. For comparison,
/// moving the read to another thread costs as much as reading 100 keys.
pub const KEYS_AT_ONCE: usize = 500;

/// The maximum number of keys that a transaction reads inline on the request's thread.
const KEYS_OF_SHORT_TXN: usize = 8;

impl Handle {
    /// Writes a key.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, means that nothing was written.
    /// - [`Error::Unavailable`] can be retried with backoff, but the write may still commit if
    ///   `outcome_unknown()` is true.
    /// - The write may also still commit after [`Error::Fault`].
    pub async fn put(&self, identity: Identity, put: PutRequest) -> Result<PutResponse, Error> {
        put.check()?;
        match self.propose(identity, Command::Put(put)).await? {
            (_, Outcome::Put(response)) => Ok(response),
            (_, other) => unreachable!("a put had the outcome {other:?}"),
        }
    }

    /// Deletes a key or a range of keys.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, means that nothing was written.
    /// - [`Error::Unavailable`] can be retried with backoff, but the write may still commit if
    ///   `outcome_unknown()` is true.
    /// - The write may also still commit after [`Error::Fault`].
    pub async fn delete(
        &self,
        identity: Identity,
        delete: DeleteRequest,
    ) -> Result<DeleteResponse, Error> {
        delete.check()?;
        match self.propose(identity, Command::Delete(delete)).await? {
            (_, Outcome::Delete(response)) => Ok(response),
            (_, other) => unreachable!("a delete had the outcome {other:?}"),
        }
    }

    /// Deletes keys like [`Self::delete`], but first reserves memory for the previous keys it will
    /// return.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::delete`], or the limit that rejected the reservation.
    pub async fn delete_with_memory(
        &self,
        identity: Identity,
        delete: DeleteRequest,
        memory: ReadMemory<'_>,
    ) -> Result<DeleteResponse, Error> {
        let mut bytes_max = usize::MAX;
        if delete.prev_kv && delete.range.is_wide() {
            delete.check()?;
            let txn = TxnRequest {
                success: vec![Op::Delete(delete.clone())],
                ..TxnRequest::default()
            };
            bytes_max = Box::pin(self.reserve_response(&identity, &txn, memory)).await?;
        }
        let response = self.delete(identity, delete).await?;
        if keys_bytes(&response.previous) > bytes_max {
            return Err(Unavailable::ResponseDropped.into());
        }
        Ok(response)
    }

    /// Runs a transaction through the log, or against a read view if it's read-only.
    ///
    /// # Errors
    ///
    /// - A rejection means that nothing was written.
    /// - [`Error::Unavailable`] can be retried with backoff, but the write may still commit if
    ///   `outcome_unknown()` is true.
    /// - The write may also still commit after [`Error::Fault`].
    /// - [`Unavailable::ResponseDropped`] means that the transaction did commit, so don't retry it.
    pub fn txn(
        &self,
        identity: Identity,
        txn: TxnRequest,
    ) -> impl Future<Output = Result<TxnResponse, Error>> {
        self.txn_with_memory(identity, txn, ReadMemory::UNRESERVED)
    }

    /// Runs a transaction like [`Self::txn`], but reserves memory for large ranges before reading
    /// or writing.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::txn`], or the limit that rejected the reservation.
    pub async fn txn_with_memory(
        &self,
        identity: Identity,
        txn: TxnRequest,
        memory: ReadMemory<'_>,
    ) -> Result<TxnResponse, Error> {
        // We check this first because it bounds the search for duplicate keys.
        request_size::admit_steps(&txn, self.limits(), || self.is_root(&identity))?;
        txn.check(self.limits())?;
        self.context().metrics.txns.fetch_add(1, Ordering::Relaxed);
        if txn.is_read_only() {
            return self.read_txn(&identity, txn, memory).await;
        }
        let past = txn.reads_past().then(|| txn.clone());
        let scans_past = past.is_some() && txn.ranges().any(|range| range.is_wide());
        let mut bytes_max = usize::MAX;
        if scans_past || !returns_few_keys(&txn) {
            // Boxing this keeps the futures of other transactions small.
            bytes_max = Box::pin(self.reserve_response(&identity, &txn, memory)).await?;
        }
        let mut response = match self.propose(identity.clone(), Command::Txn(txn)).await? {
            (_, Outcome::Txn(response)) => response,
            (_, other) => unreachable!("a transaction had the outcome {other:?}"),
        };
        if txn_bytes(&response) > bytes_max {
            return Err(Unavailable::ResponseDropped.into());
        }
        if let Some(txn) = past {
            let estimate = self.estimate_txn(&txn);
            response = self
                .scan_txn(&identity, memory, estimate, move |reader, bytes_max| {
                    let mut completed = response.clone();
                    reader.read_past_ranges(&txn, &mut completed, bytes_max)?;
                    Ok(completed)
                })
                .await
                .map_err(|error| match error {
                    Error::Fault => error,
                    // Don't return a rejection here, because that would wrongly imply that nothing
                    // was written.
                    _ => {
                        tracing::debug!(%error, "transaction committed, but its response could not be built");
                        Unavailable::ResponseDropped.into()
                    }
                })?;
        }
        Ok(response)
    }

    async fn read_txn(
        &self,
        identity: &Identity,
        txn: TxnRequest,
        memory: ReadMemory<'_>,
    ) -> Result<TxnResponse, Error> {
        if !txn.is_serializable() {
            self.confirm_reads().await?;
        }
        let txn = Arc::new(txn);
        let permission = ReadPermission::check(
            self.auth().current(),
            identity,
            |permissions: &EffectivePermissions| permissions.may_read_txn(&txn),
        )?;
        let _phase = self
            .slow_requests()
            .begin(Cause::StoreRead, || "read-only transaction".to_owned());
        let response = if is_short(&txn) {
            self.context().reader.read_txn(&txn, usize::MAX)?
        } else {
            let shared = Arc::clone(&txn);
            let read = move |reader: &Reader, bytes_max| reader.read_txn(&shared, bytes_max);
            let estimate = self.estimate_txn(&txn);
            self.scan_txn(identity, memory, estimate, read).await?
        };
        permission.check_again(&self.auth().current())?;
        Ok(response)
    }

    /// Estimates the size of a transaction's response in bytes.
    fn estimate_txn(&self, txn: &TxnRequest) -> usize {
        let reader = &self.context().reader;
        larger_branch(txn, &|range: &RangeRequest| reader.estimate_range(range))
    }

    /// Returns the size in bytes above which a transaction's response is rejected.
    fn txn_bytes_max(&self, identity: &Identity, memory: ReadMemory<'_>) -> usize {
        let bytes_max = memory.bytes_max(self.memory(), self.tenant(identity));
        bytes_max.min(RESPONSE_BYTES_MAX)
    }

    /// Runs `read` with enough memory for a transaction that returns about `estimate` bytes. `read`
    /// is told how many bytes it may keep.
    async fn scan_txn<T: Send + 'static>(
        &self,
        identity: &Identity,
        memory: ReadMemory<'_>,
        estimate: usize,
        read: impl Fn(&Reader, usize) -> Result<T, ReadError> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let bytes_max = self.txn_bytes_max(identity, memory);
        let read = Arc::new(read);
        let attempt = |bytes| {
            let read = Arc::clone(&read);
            self.read_blocking(identity, move |reader| read(reader, bytes))
        };
        // Boxing this keeps the futures of short transactions small.
        Box::pin(memory.scan(estimate, bytes_max, attempt)).await
    }

    /// Returns whether a transaction might return enough stored data to need a reservation. This
    /// does at most about [`KEYS_AT_ONCE`] point lookups and never scans.
    fn may_return_much(&self, txn: &TxnRequest) -> bool {
        let reader = &self.context().reader;
        let measured = Cell::new(0_usize);
        let measure = |read: &RangeRequest| {
            let bytes = if read.count_only {
                0
            } else if measured.get() > UNRESERVED_BYTES_MAX {
                usize::MAX
            } else if read.range.is_wide() {
                let kib = reader.size_around(&read.range).weight();
                usize::try_from(kib).unwrap_or(0).saturating_mul(1024)
            } else {
                let found = reader.range(read).map_or(0, |found| keys_bytes(&found.kvs));
                found.max(UNRESERVED_BYTES_MAX / KEYS_AT_ONCE)
            };
            measured.set(measured.get().saturating_add(bytes));
            bytes
        };
        larger_branch(txn, &measure) > UNRESERVED_BYTES_MAX
    }

    /// Does a dry run of a transaction's reads before it writes, and either reserves memory for
    /// them or rejects the response as too large. The state machine can't do this, because it
    /// doesn't know how much memory the member has and doesn't read ranges at past revisions.
    ///
    /// Returns the maximum response size in bytes. Other writes may land first, so the caller
    /// checks the size again after the commit.
    async fn reserve_response(
        &self,
        identity: &Identity,
        txn: &TxnRequest,
        memory: ReadMemory<'_>,
    ) -> Result<usize, Error> {
        // Check permissions so that a client can't make the member measure someone else's ranges.
        if !self.is_root(identity) {
            let command = Command::Txn(txn.clone());
            self.auth().permit_command(identity, &command).await?;
        }
        let bytes_max = self.txn_bytes_max(identity, memory);
        let reread = reread_bytes(txn);
        if reread > bytes_max {
            return Err(Rejection::TooLarge(FixedBound::ResponseSize).into());
        }
        if reread <= UNRESERVED_BYTES_MAX && !txn.reads_past() && !self.may_return_much(txn) {
            return Ok(bytes_max);
        }
        self.confirm_reads().await?;
        let estimate = self.estimate_txn(txn).saturating_add(reread);
        let reads = reads_of(txn);
        let read = move |reader: &Reader, bytes| reader.read_txn(&reads, bytes).map(drop);
        match self.scan_txn(identity, memory, estimate, read).await {
            // We leave other rejections to the state machine, which reports them in the same order
            // as etcd.
            Err(error @ Error::Rejected(_)) if error.limit().is_none() => Ok(bytes_max),
            tried => tried.map(|()| bytes_max),
        }
    }

    /// Reads a key or a range of keys.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission or a compacted revision, should be reported to
    ///   the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub fn range(
        &self,
        identity: &Identity,
        range: RangeRequest,
    ) -> impl Future<Output = Result<RangeResponse, Error>> {
        self.range_with_memory(identity, range, ReadMemory::UNRESERVED)
    }

    /// Reads keys like [`Self::range`], but first reserves memory if the range is large.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::range`], or the limit that rejected the reservation.
    pub async fn range_with_memory(
        &self,
        identity: &Identity,
        range: RangeRequest,
        memory: ReadMemory<'_>,
    ) -> Result<RangeResponse, Error> {
        range.check()?;
        if !range.serializable {
            self.confirm_reads().await?;
        }
        self.context()
            .metrics
            .ranges
            .fetch_add(1, Ordering::Relaxed);
        let keys = range.range.clone();
        let may_read =
            |permissions: &EffectivePermissions| permissions.may(PermissionKind::Read, &keys);
        let permission = ReadPermission::check(self.auth().current(), identity, may_read)?;
        let phase = self.slow_requests().begin(Cause::StoreRead, || {
            format!("range {}", describe_range(&keys))
        });
        let revision = range.revision;
        let response = self.read_range(identity, range, memory).await;
        let response = response.and_then(|read| self.reject_skipped(revision).map(|()| read));
        let metrics = &self.context().metrics;
        let durations = if response.is_ok() {
            &metrics.ranges_read
        } else {
            &metrics.ranges_rejected
        };
        durations.observe(phase.begun().elapsed());
        let mut response = response?;
        response
            .kvs
            .iter_mut()
            .for_each(|kv| self.inner().large_values.share_kv(kv));
        permission.check_again(&self.auth().current())?;
        Ok(response)
    }

    /// Rejects a revision that the cluster skipped, since the client must have seen it in a history
    /// that was lost. Call this after the read, or a jump could come in between.
    pub(crate) fn reject_skipped(&self, revision: Revision) -> Result<(), Error> {
        let reader = &self.context().reader;
        if revision > Revision::ZERO && reader.revision_gaps().contains(revision) {
            return Err(Rejection::Compacted.into());
        }
        Ok(())
    }

    async fn read_range(
        &self,
        identity: &Identity,
        range: RangeRequest,
        memory: ReadMemory<'_>,
    ) -> Result<RangeResponse, Error> {
        if !range.range.is_wide() {
            return self.context().reader.range(&range).map_err(Error::from);
        }
        let reader = &self.context().reader;
        if reader.skips_little(&range.range, range.revision)
            && let Some(response) = reader.range_within(&range, KEYS_AT_ONCE)?
        {
            return Ok(response);
        }
        let estimate = reader.estimate_range(&range);
        let bytes_max = memory.bytes_max(self.memory(), self.tenant(identity));
        let attempt = |bytes| {
            let range = range.clone();
            self.read_blocking(identity, move |reader| reader.range_up_to(&range, bytes))
        };
        // Boxing this keeps the futures of short reads small.
        Box::pin(memory.scan(estimate, bytes_max, attempt)).await
    }
}

/// Returns whether a read-only transaction consists of just a few point lookups.
fn is_short(txn: &TxnRequest) -> bool {
    let compared = txn.compares.iter().map(|compare| &compare.range);
    let read = txn
        .success
        .iter()
        .chain(&txn.failure)
        .filter_map(|op| match op {
            Op::Range(range) => Some(&range.range),
            Op::Put(_) | Op::Delete(_) | Op::Txn(_) => None,
        });
    let mut keys = compared.chain(read).enumerate();
    keys.all(|(number, range)| number < KEYS_OF_SHORT_TXN && !range.is_wide())
}
