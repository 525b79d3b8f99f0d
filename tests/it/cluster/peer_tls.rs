//! TLS between members.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::members::Cluster;
use super::program::Program;
use super::run::Run;

/// Writes an authority and a certificate for members on the loopback interface. It is valid for servers and for clients.
fn write_certificates(folder: &Path) {
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority_key = KeyPair::generate().expect("a key");
    let authority = params.self_signed(&authority_key).expect("an authority");
    let key = KeyPair::generate().expect("a key");
    let member = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
    let member = member.signed_by(&key, &Issuer::new(params, authority_key)).expect("a certificate");
    for (name, text) in [("ca.pem", authority.pem()), ("cert.pem", member.pem()), ("key.pem", key.serialize_pem())] {
        fs::write(folder.join(name), text).expect("written");
    }
}

/// Members use certificates of an authority, or issue them from a shared secret. One member is down when the leader changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_over_tls_serve_and_replace_their_leader() {
    let folder = tempfile::tempdir().expect("a folder");
    write_certificates(folder.path());
    let file = |flag: &str, name: &str| format!("--peer-{flag}-file={}", folder.path().join(name).display());
    let mutual = [file("cert", "cert.pem"), file("key", "key.pem"), file("trusted-ca", "ca.pem")];
    let mutual: Vec<&str> = mutual.iter().map(String::as_str).collect();
    for (name, flags) in [("certificates for peers", &mutual[..]), ("own certificates", &["--peer-auto-tls"])] {
        let mut run = Run::start(name, 3, 0, flags).await;
        let leader = run.cluster.leader().await;
        run.cluster.members[leader].kill();
        run.progress(100).await;
        run.cluster.start_member(leader);
        run.progress(100).await;
        run.finish().await;
    }
}

/// During a change of the secret, one member issues its certificate with the new secret, and the others with the old one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_trust_both_secrets_in_their_file_and_no_other() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let flag = |name: &str, secrets: [&str; 2]| {
        let path = folder.path().join(name);
        fs::write(&path, secrets.map(|secret| secret.repeat(16)).join("\n")).expect("written");
        format!("--cluster-secret-file={}", path.display())
    };
    let mut cluster = Cluster::prepare(3, 0, &[&flag("most", ["old", "new"])]).await;
    cluster.start_member(0);
    cluster.start_member(1);
    cluster.flags = vec![flag("last", ["new", "old"])];
    cluster.start_member(2);
    cluster.hand_over(2).await;

    cluster.members[2].kill();
    cluster.flags = vec![flag("stranger", ["another", "newer"])];
    cluster.start_member(2);
    let knows_why = |number: usize| cluster.members[number].has_said("the members have different cluster secrets") > 0;
    let is_said = async || (knows_why(2) && (knows_why(0) || knows_why(1))).then_some(());
    cluster.until("the reason in the logs of both sides", is_said).await;
}
