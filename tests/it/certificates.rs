//! Certificates for members on the loopback interface.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

/// Returns a certificate that is its own authority, as `openssl req -x509` creates it, and its key.
/// Both are PEM.
pub(crate) fn self_signed(common_name: &str) -> (String, String) {
    let mut params = CertificateParams::new(["127.0.0.1", "127.0.0.11"].map(str::to_owned))
        .expect("two addresses");
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    (
        params.self_signed(&key).expect("a certificate").pem(),
        key.serialize_pem(),
    )
}
