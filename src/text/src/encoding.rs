//! Turns bytes into text.

use std::path::Path;
use std::{fs, io};

use encoding_rs::{DecoderResult, UTF_8};

/// Reads a text file.
///
/// # Errors
///
/// Fails if the file can't be read, or if [`decode`] rejects it.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// Decodes the contents of a text file, leaving out its byte order mark.
///
/// # Errors
///
/// Fails if the bytes aren't valid text. The error gives the number of the first invalid line.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.ok_or(io::ErrorKind::OutOfMemory)?);
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    // UTF-32, and UTF-16 without a byte order mark, can decode without errors but are full of NULs.
    let (valid, problem) = match text.split_once('\0') {
        Some((valid, _)) => (valid, "contains a NUL character".to_owned()),
        None if result == DecoderResult::InputEmpty => return Ok(text),
        None => (
            &*text,
            format!("is not valid {}", decoder.encoding().name()),
        ),
    };
    Err(invalid_after(
        valid,
        &format!("{problem}; save the file as UTF-8"),
    ))
}

/// Returns an error for the line on which `valid` ends.
pub(crate) fn invalid_after(valid: &str, problem: &str) -> io::Error {
    let line = valid.replace("\r\n", "\n").matches(['\n', '\r']).count() + 1;
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn byte_order_mark_selects_encoding_and_is_dropped() {
        for text in ["", "a", "Zürich 订单 😀 \u{fffd}\r\n上\u{feff}\n"] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes(),
                marked.as_bytes(),
                &utf16(&marked, u16::to_le_bytes),
                &utf16(&marked, u16::to_be_bytes),
            ] {
                assert_eq!(decode(bytes).unwrap(), text, "{bytes:?}");
            }
        }
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line_number() {
        let cases: [(&[u8], &str); 9] = [
            (b"\xe9", "line 1 is not valid UTF-8"),
            (b"\xef\xbb", "line 1 is not valid UTF-8"),
            (
                b"\xef\xbf\xbd\r\nb\rc\n# caf\xe9\n",
                "line 4 is not valid UTF-8",
            ),
            (b"\xef\xbb\xbfa\n\xe8\xae", "line 2 is not valid UTF-8"),
            (b"\xff\xfea\0\n\0b", "line 2 is not valid UTF-16LE"),
            (b"\xfe\xff\x4e\x0a\xd8\0\0a", "line 1 is not valid UTF-16BE"),
            (b"a\0=\0", "line 1 contains a NUL character"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 contains a NUL character"),
            (b"a\n\0\n\xff", "line 2 contains a NUL character"),
        ];
        for (bytes, expected) in cases {
            let error = decode(bytes).unwrap_err().to_string();
            assert_eq!(error, format!("{expected}; save the file as UTF-8"));
        }
    }
}
