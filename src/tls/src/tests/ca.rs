//! TLS settings that use the files of a test CA.

use testkit::Ca;

use crate::{Callers, Client, Policy, Server, Trust};

pub(crate) trait CaExt {
    /// Returns a server with the certificate of `name`.
    fn server(&self, name: &str, callers: Callers) -> Server;

    /// Callers with a certificate of this CA.
    fn certified(&self) -> Callers;

    /// Returns a client with the certificate of `name`, or without a certificate.
    fn client(&self, name: Option<&str>) -> Client;
}

impl CaExt for Ca {
    fn server(&self, name: &str, callers: Callers) -> Server {
        Server {
            cert: self.path(&format!("{name}.pem")),
            key: self.path(&format!("{name}.key")),
            callers,
            policy: Policy::default(),
            protocols: &["h2", "http/1.1"],
        }
    }

    fn certified(&self) -> Callers {
        Callers::Certified {
            trusted_ca: self.path("ca.pem"),
            crl: None,
            allowed: Vec::new(),
            names_user: true,
        }
    }

    fn client(&self, name: Option<&str>) -> Client {
        Client {
            identity: name.map(|name| {
                (
                    self.path(&format!("{name}.pem")),
                    self.path(&format!("{name}.key")),
                )
            }),
            trust: Trust::CaCertificates(self.path("ca.pem")),
            policy: Policy::default(),
            protocols: &["h2"],
        }
    }
}
