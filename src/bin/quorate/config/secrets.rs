//! Defines the flag for the keys that encrypt configuration secrets, and reads the key file.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;

const KEY_BYTES: usize = 32;

/// Flags for key files.
#[derive(Clone, Debug, Args)]
pub(super) struct SecretFlags {
    /// Path to a file of keys for encrypting configuration secrets, with one 64-digit hex key per
    /// line. The first key is used to encrypt, and any of them can decrypt. Must be the same on
    /// every member
    #[arg(long, env = "QUORATE_CONFIG_SECRET_KEY_FILE")]
    config_secret_key_file: Option<PathBuf>,
}

impl SecretFlags {
    /// Reads the keys from the key file. Returns an empty list if the flag isn't set.
    ///
    /// # Errors
    ///
    /// Returns a one-sentence error that names the flag and describes the required file format. The
    /// error never includes the file's contents.
    pub(super) fn keys(&self) -> Result<Vec<server::SecretKey>> {
        let Some(path) = &self.config_secret_key_file else {
            return Ok(Vec::new());
        };
        read(path).with_context(|| format!("--config-secret-key-file: {}", path.display()))
    }
}

fn read(path: &Path) -> Result<Vec<server::SecretKey>> {
    let text = text::read(path)?;
    // An empty file yields one empty line, which is then rejected as an invalid key.
    text.trim().split('\n').map(parse).collect()
}

fn parse(text: &str) -> Result<server::SecretKey> {
    let digits: Vec<u32> = text
        .trim()
        .chars()
        .filter_map(|digit| digit.to_digit(16))
        .collect();
    let is_key = digits.len() == 2 * KEY_BYTES && text.trim().len() == 2 * KEY_BYTES;
    ensure!(
        is_key,
        "each line must be a key of 64 hexadecimal digits; generate one with `openssl rand -hex \
         32`"
    );
    let mut key = [0; KEY_BYTES];
    for (byte, pair) in key.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = u8::try_from(pair[0] << 4 | pair[1]).context("invalid hexadecimal byte")?;
    }
    Ok(server::SecretKey::new(key))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::command_line::Cli;

    fn flags(config_secret_key_file: Option<PathBuf>) -> SecretFlags {
        SecretFlags {
            config_secret_key_file,
        }
    }

    #[test]
    fn fencing_key_files_flag_is_rejected() {
        let arguments = ["quorate", "--fencing-key-files=key.pem"];
        let error = Cli::command().try_get_matches_from(arguments).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("unexpected argument '--fencing-key-files"),
            "{error}"
        );
    }

    #[test]
    fn key_must_be_64_hex_digits_and_never_appears_in_errors() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            flags(Some(path.clone())).keys()
        };
        let keys = read(&format!(
            "\u{feff}{}\r\n{}\n",
            "0f".repeat(32),
            "01".repeat(32)
        ))
        .unwrap();
        let keys: Vec<_> = keys.iter().map(|key| *key.bytes()).collect();
        assert_eq!(keys, [[15; 32], [1; 32]]);
        for text in [
            "",
            "swordfish",
            &format!("{}\nswordfish", "0f".repeat(32)),
            &"0f".repeat(31),
            &"0f".repeat(33),
            &"0g".repeat(32),
            &"0 ".repeat(64),
        ] {
            let error = format!("{:#}", read(text).unwrap_err());
            assert!(
                error.contains("--config-secret-key-file") && error.contains("64 hexadecimal"),
                "{error}"
            );
            assert!(text.is_empty() || !error.contains(text), "{error}");
        }
        assert!(flags(Some(dir.path().join("none"))).keys().is_err());
        assert!(flags(None).keys().unwrap().is_empty());
    }
}
