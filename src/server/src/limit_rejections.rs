//! Reports which limit caused a rejection. The report goes to the client, the metrics, and the log.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU64, Ordering};

use admission::{Limit, LogThrottle};
use http::{HeaderMap, HeaderValue};
use thiserror::Error;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// The headers that carry a rejection's [name](LimitRejection::name) and
/// [detail](LimitRejection::detail).
pub(crate) const LIMIT_HEADER: &str = "quorate-limit";
pub(crate) const DETAIL_HEADER: &str = "quorate-limit-detail";

/// A rejection caused by a limit.
#[derive(Clone, Debug, Error)]
#[error("{detail}")]
pub struct LimitRejection {
    /// The limit's stable name.
    pub name: &'static str,
    /// A human-readable description that gives the limit's name, value, and flag, along with
    /// advice.
    pub detail: String,
}

/// Tracks one server's rejections for each limit.
#[derive(Debug, Default)]
pub(crate) struct LimitRejections([OfLimit; Limit::ALL.len()]);

#[derive(Debug, Default)]
struct OfLimit {
    /// The value of the limit's flag on this member.
    setting: Option<usize>,
    /// The limit's value as text, if it's derived from the member's memory size.
    derived: Option<String>,
    count: AtomicU64,
    warning: LogThrottle,
}

impl LimitRejection {
    /// Returns the rejection as HTTP headers, which also serve as gRPC metadata.
    pub(crate) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(LIMIT_HEADER, HeaderValue::from_static(self.name));
        if let Ok(detail) = HeaderValue::from_str(&self.detail) {
            headers.insert(DETAIL_HEADER, detail);
        }
        headers
    }

    /// Returns a status with etcd's code and message. The limit is only named in the metadata.
    pub(crate) fn status(&self, code: Code, text: String) -> Status {
        Status::with_metadata(code, text, MetadataMap::from_headers(self.headers()))
    }
}

/// Returns a status that names the limit behind it.
/// [`Account::reported`](crate::Account::reported) adds the details once the status is on its way to
/// the client.
pub(crate) fn naming(limit: Limit, mut status: Status) -> Status {
    let headers: &mut HeaderMap = status.metadata_mut().as_mut();
    headers.insert(LIMIT_HEADER, HeaderValue::from_static(limit.info().name));
    status
}

/// Returns the limit that [`naming`] put in `headers`, unless it has already been reported.
pub(crate) fn unreported_limit(headers: &HeaderMap) -> Option<Limit> {
    let name = headers.get(LIMIT_HEADER)?;
    let named = Limit::ALL
        .into_iter()
        .find(|limit| name == limit.info().name);
    named.filter(|_| !headers.contains_key(DETAIL_HEADER))
}

impl LimitRejections {
    pub(crate) fn new(
        config: &node::Config,
        address_rate: Option<NonZeroU32>,
        user_rate: Option<NonZeroU32>,
    ) -> Self {
        let rate = |rate: NonZeroU32| rate.get() as usize;
        Self(Limit::ALL.map(|limit| {
            OfLimit {
                setting: match limit {
                    Limit::RequestSize => Some(config.request_bytes_max),
                    Limit::TxnOps | Limit::NestedTxnOps => Some(config.limits.txn_ops_max),
                    Limit::ClientMemory => Some(config.client_memory_max),
                    Limit::AddressRate => address_rate.map(rate),
                    Limit::UserRate => user_rate.map(rate),
                    Limit::StoredResponses => config
                        .maintenance
                        .quota_bytes
                        .and_then(|bytes| bytes.try_into().ok()),
                    _ => None,
                },
                derived: node::derived_limit_value(limit, config),
                ..OfLimit::default()
            }
        }))
    }

    /// Counts and logs a rejection caused by `limit`.
    pub(crate) fn report(&self, limit: Limit, user: &str) -> LimitRejection {
        self.report_with_advice(limit, user, limit.info().advice)
    }

    /// Works like [`Self::report`], but takes custom advice for cases where the limit's default
    /// advice would be wrong.
    pub(crate) fn report_with_advice(
        &self,
        limit: Limit,
        user: &str,
        advice: &str,
    ) -> LimitRejection {
        let of_limit = &self.0[limit as usize];
        let info = limit.info();
        let value = match (&of_limit.derived, info.flag.zip(of_limit.setting)) {
            (Some(derived), _) => derived.clone(),
            (None, Some((flag, setting))) => format!("{flag}={setting}"),
            (None, None) => node::limit_value(limit),
        };
        let detail = format!(
            "limit {} exceeded: {} ({value}). {advice}",
            info.name, info.subject
        );
        of_limit.count.fetch_add(1, Ordering::Relaxed);
        if let Some(suppressed) = of_limit.warning.admit() {
            tracing::warn!(user, suppressed, "rejected a request: {detail}");
        }
        LimitRejection {
            name: info.name,
            detail,
        }
    }

    pub(crate) fn count(&self, limit: Limit) -> u64 {
        self.0[limit as usize].count.load(Ordering::Relaxed)
    }
}
