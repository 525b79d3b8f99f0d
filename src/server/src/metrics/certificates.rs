//! The expiry of the member's certificate files.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tls::Expiry;

/// A gauge for each file.
#[derive(Debug, Default)]
pub(super) struct Certificates(Vec<(Expiry, Gauge)>);

impl Certificates {
    pub(super) fn register(files: &[Expiry], registry: &mut Registry) -> Self {
        let family = Family::<[(&str, String); 1], Gauge>::default();
        registry.register(
            "quorate_certificate_expiry_timestamp_seconds",
            "Expiry of a certificate file in seconds since 1970",
            family.clone(),
        );
        let with_gauge = |file: &Expiry| {
            // The encoder does not escape label values.
            let path = file
                .path()
                .to_string_lossy()
                .replace(['"', '\\', '\n'], "_");
            (file.clone(), family.get_or_create_owned(&[("file", path)]))
        };
        Self(files.iter().map(with_gauge).collect())
    }

    /// Updates the gauges of renewed files.
    pub(super) async fn refresh(&self) {
        for (file, gauge) in &self.0 {
            gauge.set(file.not_after().await);
        }
    }
}
