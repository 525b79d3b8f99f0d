//! Reads the password from `--initial-root-password-file`.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use node::{Handle, PASSWORD_BYTES_MAX};

/// Returns the initial root password, or `None` if authentication has already been set up. The
/// operator may therefore delete the file after the first start.
///
/// # Errors
///
/// Returns an error if the file is needed but can't be read or doesn't contain a valid password.
pub(crate) fn password(file: Option<&Path>, handle: &Handle) -> Result<Option<String>> {
    let Some(file) = file else {
        return Ok(None);
    };
    if !handle.auth().is_initialized() {
        let flag = || format!("--initial-root-password-file {}", file.display());
        return read(file).map(Some).with_context(flag);
    }
    if !handle.auth().is_enabled() {
        tracing::warn!(
            "authentication was disabled with `auth disable`, and --initial-root-password-file \
             won't re-enable it; run `quorate auth enable`"
        );
    }
    Ok(None)
}

fn read(file: &Path) -> Result<String> {
    let text = text::read(file)?;
    let password = text.trim_end_matches(['\r', '\n']);
    ensure!(
        (1..=PASSWORD_BYTES_MAX).contains(&password.len()) && !password.contains('\n'),
        "file must contain a single line of 1 to {PASSWORD_BYTES_MAX} bytes"
    );
    Ok(password.to_owned())
}
