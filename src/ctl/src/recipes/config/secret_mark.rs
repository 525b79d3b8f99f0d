//! Marks exports that contain secrets, so that nobody publishes them again as ordinary values.
//!
//! A mark must not change what any program reads from the file. JSON has no comments, and an extra
//! key would be one more setting, so its mark is a distinctive run of whitespace.

use std::fmt::Display;

use crate::exit::Exit;

/// This goes last, so that it can't comment out the values if a shell joins the lines.
const COMMENT: &str = "# Exported by quorate with --secrets. Do not commit or publish this file.";

/// The end of a marked JSON object. A JSON string can't contain a raw tab, so this never occurs in
/// a value. Editors leave it alone because it isn't trailing whitespace.
const JSON_END: &str = " \t \t \t \t}";

/// Marks `text`, which must end with a newline and be in a format that has `#` comments.
pub(super) fn add_comment(text: &str) -> String {
    format!("{text}{COMMENT}\n")
}

/// Marks the text of a JSON object.
pub(super) fn add_to_json(object: &str) -> String {
    let members = object.strip_suffix('}').unwrap_or(object);
    format!("{members}{JSON_END}")
}

/// Rejects a whole file if it's marked. The marks are ASCII, so ignoring zero bytes finds them in
/// UTF-16 too, even if the rest of the file isn't valid text.
pub(super) fn check_bytes(source: impl Display, bytes: &[u8]) -> Result<(), Exit> {
    let nonzero: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != 0).collect();
    check(source, &String::from_utf8_lossy(&nonzero))
}

/// Rejects `text` if it's marked. `source` names the input in the error.
pub(crate) fn check(source: impl Display, text: &str) -> Result<(), Exit> {
    if text.contains(COMMENT) || text.contains(JSON_END) {
        return Err(Exit::invalid_input(format!(
            "{source} was exported with --secrets, so publishing it would store its secrets in \
             plaintext; use \"quorate config copy FROM TO\", or export it again without --secrets"
        )));
    }
    Ok(())
}
