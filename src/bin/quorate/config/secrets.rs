//! Flags for key files of the recipes API: the key that encrypts secrets in configurations, and the
//! keys that sign fencing tokens. Reads these files.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;

/// Length of a key in bytes.
const KEY_BYTES: usize = 32;

/// Flags for key files.
#[derive(Clone, Debug, Args)]
pub(super) struct SecretFlags {
    /// File with the key that encrypts secrets in configurations: 64 hexadecimal digits, the same
    /// on every member
    #[arg(long, env = "QUORATE_CONFIG_SECRET_KEY_FILE")]
    config_secret_key_file: Option<PathBuf>,
    /// Files with the keys of signed fencing tokens (P-256, PEM), the same on every member; the
    /// first one signs, tokens of all are valid
    #[arg(long, env = "QUORATE_FENCING_KEY_FILES", value_delimiter = ',')]
    fencing_key_files: Vec<PathBuf>,
}

impl SecretFlags {
    /// Reads the key for secrets in configurations. None if the flag is not set.
    ///
    /// # Errors
    ///
    /// One sentence with the flag and the required content of the file. It never contains the
    /// actual content.
    pub(super) fn key(&self) -> Result<Option<api::SecretKey>> {
        let Some(path) = &self.config_secret_key_file else {
            return Ok(None);
        };
        read(path)
            .with_context(|| format!("--config-secret-key-file: {}", path.display()))
            .map(Some)
    }
}

impl SecretFlags {
    /// Reads the keys that sign fencing tokens. None if the flag is not set.
    ///
    /// # Errors
    ///
    /// One sentence with the flag, the file and its required content. It never contains the actual
    /// content.
    pub(super) fn fencing_keys(&self) -> Result<Option<api::FencingKeys>> {
        let name = |at: usize| {
            format!(
                "--fencing-key-files: {}",
                self.fencing_key_files[at].display()
            )
        };
        let mut texts = Vec::with_capacity(self.fencing_key_files.len());
        for (at, path) in self.fencing_key_files.iter().enumerate() {
            texts.push(std::fs::read_to_string(path).with_context(|| name(at))?);
        }
        let Some((first, others)) = texts.split_first() else {
            return Ok(None);
        };
        api::FencingKeys::from_pem(first, others)
            .map(Some)
            .map_err(|(at, error)| anyhow!(error).context(name(at)))
    }
}

fn read(path: &Path) -> Result<api::SecretKey> {
    let text = std::fs::read_to_string(path)?;
    let digits: Vec<u32> = text
        .trim()
        .chars()
        .filter_map(|digit| digit.to_digit(16))
        .collect();
    let is_key = digits.len() == 2 * KEY_BYTES && text.trim().len() == 2 * KEY_BYTES;
    ensure!(
        is_key,
        "the file must hold 64 hexadecimal digits, as `openssl rand -hex 32` makes them"
    );
    let mut key = [0; KEY_BYTES];
    for (byte, pair) in key.iter_mut().zip(digits.chunks_exact(2)) {
        *byte = u8::try_from(pair[0] << 4 | pair[1]).context("two digits are a byte")?;
    }
    Ok(api::SecretKey::new(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(
        config_secret_key_file: Option<PathBuf>,
        fencing_key_files: Vec<PathBuf>,
    ) -> SecretFlags {
        SecretFlags {
            config_secret_key_file,
            fencing_key_files,
        }
    }

    #[test]
    fn a_file_without_a_key_is_named_but_not_shown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("signing");
        std::fs::write(&path, "swordfish").unwrap();
        let error = format!("{:#}", flags(None, vec![path]).fencing_keys().unwrap_err());
        assert!(
            error.contains("--fencing-key-files")
                && error.contains("P-256")
                && !error.contains("swordfish"),
            "{error}"
        );
        assert!(
            flags(None, vec![dir.path().join("none")])
                .fencing_keys()
                .is_err()
        );
        assert!(flags(None, vec![]).fencing_keys().unwrap().is_none());
    }

    #[test]
    fn a_key_is_64_digits_and_is_not_shown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            flags(Some(path.clone()), vec![]).key()
        };
        assert!(read(&format!("{}\n", "0f".repeat(32))).unwrap().is_some());
        for text in [
            "",
            "swordfish",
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
        assert!(flags(Some(dir.path().join("none")), vec![]).key().is_err());
        assert!(flags(None, vec![]).key().unwrap().is_none());
    }
}
