//! Tests PEM files in the forms that editors and other tools save them.

use std::fs;

use testkit::{Ca, saved_forms};

use crate::PrivateKey;
use crate::files::{certificates, private_key, revocation_lists};

/// Returns a CA that has also written a revocation list, and a key named `key.pem`.
fn ca() -> Ca {
    let ca = Ca::generate();
    ca.revoke(&[1]);
    fs::write(ca.path("key.pem"), PrivateKey::generate().unwrap().pem()).unwrap();
    ca
}

#[test]
fn pem_files_read_the_same_in_every_form() {
    let ca = ca();
    let [cert, crl, key] = ["ca.pem", "crl.pem", "key.pem"].map(|name| ca.path(name));
    let read = || {
        (
            certificates(&cert).unwrap(),
            revocation_lists(&crl).unwrap(),
            private_key(&key).unwrap(),
            PrivateKey::read(&key).unwrap().pem(),
        )
    };
    let expected = read();
    for path in [&cert, &crl, &key] {
        for (form, content) in saved_forms(&fs::read_to_string(path).unwrap()) {
            fs::write(path, content).unwrap();
            assert_eq!(read(), expected, "{form}");
        }
    }
}

#[test]
fn bundle_never_silently_loses_a_certificate() {
    let ca = ca();
    let pem = fs::read_to_string(ca.path("ca.pem")).unwrap();
    let count = |bundle: String| {
        fs::write(ca.path("bundle"), bundle).unwrap();
        certificates(&ca.path("bundle")).map(|all| all.len())
    };
    assert_eq!(count(format!("\u{feff}{pem}\u{feff}{pem}")).unwrap(), 2);
    assert_eq!(count(format!("{pem}# {pem}")).unwrap(), 1);
    let lines = pem.lines().count();
    for (bundle, line) in [
        (format!("{}{pem}", pem.trim_end()), lines),
        (format!("{pem}  {pem}"), lines + 1),
    ] {
        let error = count(bundle).unwrap_err().to_string();
        let expected = format!("bundle: invalid PEM: line {line} has text or spaces");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn unreadable_file_is_rejected_with_its_cause() {
    let ca = ca();
    let path = ca.path("other");
    for key in [
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\r\nAAAA\r\n-----END ENCRYPTED PRIVATE KEY-----\r\n",
        "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n\
         AAAA\n-----END RSA PRIVATE KEY-----\n",
    ] {
        fs::write(&path, key).unwrap();
        for error in [private_key(&path).err(), PrivateKey::read(&path).err()] {
            let error = error.unwrap().to_string();
            assert!(error.contains("the private key is encrypted"), "{error}");
        }
    }
    fs::write(&path, b"#\n# caf\xe9\n").unwrap();
    for error in [certificates(&path).err(), revocation_lists(&path).err()] {
        let error = error.unwrap().to_string();
        assert!(error.contains("line 2 is not valid UTF-8"), "{error}");
    }
}
