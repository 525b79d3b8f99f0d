//! Configures the S3 client from the `AWS_*` environment variables.

use std::env;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::{DnsFuture, DnsResolver, HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientOptions, RetryConfig};

use crate::bucket_error::describe;

/// We only retry a few times so that the operator sees an error soon.
const RETRIES_MAX: usize = 4;

/// Adds our own client options. We do this from a connector because the builder can only replace
/// the options wholesale, which would discard the ones that came from environment variables.
#[derive(Debug)]
struct Connector {
    /// The CAs to trust in addition to the system's.
    authorities: Vec<Certificate>,
}

/// Resolves names through the process's DNS cache.
///
/// By default, `object_store` would use tokio's blocking pool, and discard any lookup that outlasts
/// its connect timeout.
#[derive(Debug)]
struct CachedDns;

/// Builds a client for `bucket`, without sending any requests.
pub(crate) fn from_env(bucket: &str) -> Result<AmazonS3> {
    // AWS's own tools read this variable, but `object_store` doesn't.
    let authorities = match env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) {
        Some(path) => read_authorities(path.as_ref())
            .with_context(|| format!("failed to load AWS_CA_BUNDLE ({})", path.display()))?,
        None => Vec::new(),
    };
    let mut builder = with_default_checksum(AmazonS3Builder::from_env());
    // We delete one object at a time, and some stores don't implement `DeleteObjects`.
    if env::var_os("AWS_DISABLE_BULK_DELETE").is_none() {
        builder = builder.with_disable_bulk_delete(true);
    }
    builder
        .with_bucket_name(bucket)
        .with_http_connector(Connector { authorities })
        .with_retry(RetryConfig {
            max_retries: RETRIES_MAX,
            ..RetryConfig::default()
        })
        .build()
        .map_err(describe)
}

fn read_authorities(path: &Path) -> Result<Vec<Certificate>> {
    let pem = text::pem::read(path)?;
    let authorities = Certificate::from_pem_bundle(pem.as_bytes()).map_err(describe)?;
    ensure!(!authorities.is_empty(), "the file has no PEM certificates");
    Ok(authorities)
}

/// Sends checksums to Amazon S3, which requires them in buckets with Object Lock. Some compatible
/// stores reject the checksum headers, so a custom endpoint only gets them on request.
fn with_default_checksum(builder: AmazonS3Builder) -> AmazonS3Builder {
    let overrides = [
        AmazonS3ConfigKey::Checksum,
        AmazonS3ConfigKey::Endpoint,
        AmazonS3ConfigKey::S3Endpoint,
    ];
    let is_set = |key| builder.get_config_value(key).is_some();
    if overrides.iter().any(is_set) {
        return builder;
    }
    builder.with_checksum_algorithm(Checksum::SHA256)
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = options.clone().with_dns_resolver(Arc::new(CachedDns));
        let authorities = self.authorities.iter().cloned();
        let options = authorities.fold(options, ClientOptions::with_root_certificate);
        ReqwestConnector::default().connect(&options)
    }
}

impl DnsResolver for CachedDns {
    fn resolve(&self, host: &str) -> DnsFuture {
        let name = net::dns::Cache::default().name(host);
        Box::pin(async move {
            let addresses = name.fresh_addresses().await?;
            Ok(addresses.iter().map(|address| address.ip()).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amazon_gets_checksums_by_default() {
        let checksum = |key: &str, value: &str| {
            let builder = AmazonS3Builder::new().with_config(key.parse().unwrap(), value);
            with_default_checksum(builder).get_config_value(&AmazonS3ConfigKey::Checksum)
        };
        assert_eq!(checksum("aws_region", "eu-west-1").unwrap(), "sha256");
        let chosen = checksum("aws_checksum_algorithm", "crc64nvme");
        assert_eq!(chosen.unwrap(), "crc64nvme");
        for key in ["aws_endpoint_url", "aws_endpoint_url_s3"] {
            assert_eq!(checksum(key, "http://127.0.0.1:9000"), None);
        }
    }
}
