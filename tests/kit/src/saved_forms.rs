//! Encodes a text file in the ways that editors and shells save it.

/// Returns the name and contents of each form of `text`, whose lines must end in `\n`. A reader
/// should get the same result from all of them.
#[must_use]
pub fn saved_forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    let utf16 = |bytes_of: fn(u16) -> [u8; 2]| -> Vec<u8> {
        marked.encode_utf16().flat_map(bytes_of).collect()
    };
    vec![
        ("UTF-8", text.into()),
        ("no final newline", text.trim_end_matches('\n').into()),
        ("extra blank lines", format!("{text}\n\n").into()),
        ("byte order mark", format!("\u{feff}{text}").into()),
        ("CRLF", crlf.into()),
        ("UTF-16LE", utf16(u16::to_le_bytes)),
        ("UTF-16BE", utf16(u16::to_be_bytes)),
    ]
}
