//! Archives in the format of `tar` (POSIX ustar): a sequence of files, each behind a header of 512
//! bytes.
//!
//! It writes only plain files with names and contents. It ignores other metadata, and refuses links
//! and devices. It never unpacks more than the client sent.

use std::ops::Range;

use bytes::Bytes;

use crate::problem::Problem;

/// Headers and contents are padded to multiples of this.
const BLOCK: usize = 512;

// Fields of a header; numbers are octal digits.
const NAME: Range<usize> = 0..100;
const MODE: Range<usize> = 100..107;
const SIZE: Range<usize> = 124..135;
const TIME: Range<usize> = 136..147;
const CHECKSUM: Range<usize> = 148..156;
const KIND: usize = 156;
const FORMAT: Range<usize> = 257..265;
const FOLDER: Range<usize> = 345..500;

/// An archive of files with these names, each in a folder. `at_s` is their time in seconds
/// since 1970.
pub(crate) fn write(files: &[(String, String)], at_s: u64) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, content) in files {
        archive.extend(header(name, content.len(), at_s));
        archive.extend(content.as_bytes());
        archive.resize(archive.len().next_multiple_of(BLOCK), 0);
    }
    archive.resize(archive.len() + 2 * BLOCK, 0);
    archive
}

fn header(name: &str, size: usize, at_s: u64) -> [u8; BLOCK] {
    let (folder, file) = name.rsplit_once('/').unwrap_or(("", name));
    let mut header = [0; BLOCK];
    let fields = [
        (NAME, file.to_owned()),
        (MODE, "0000644".to_owned()),
        (SIZE, format!("{size:011o}")),
        (TIME, format!("{at_s:011o}")),
        (FORMAT, "ustar\x0000".to_owned()),
        (FOLDER, folder.to_owned()),
    ];
    for (field, text) in fields {
        header[field][..text.len()].copy_from_slice(text.as_bytes());
    }
    header[KIND] = b'0';
    let checksum = format!("{:06o}\0 ", checksum(&header));
    header[CHECKSUM].copy_from_slice(checksum.as_bytes());
    header
}

/// The sum of a header's bytes. The bytes of the checksum itself count as blanks.
fn checksum(header: &[u8]) -> u64 {
    let bytes = header.iter().enumerate();
    bytes
        .map(|(at, byte)| {
            if CHECKSUM.contains(&at) {
                u64::from(b' ')
            } else {
                u64::from(*byte)
            }
        })
        .sum()
}

/// The files of an archive, with their names.
pub(crate) fn read(archive: &Bytes) -> Result<Vec<(String, Bytes)>, Problem> {
    let cut_short = || Problem::invalid("the archive is cut short");
    let mut files = Vec::new();
    let mut at = 0;
    loop {
        let header = archive.get(at..at + BLOCK).ok_or_else(cut_short)?;
        if header.iter().all(|byte| *byte == 0) {
            return Ok(files);
        }
        if number(&header[CHECKSUM]) != Some(checksum(header)) {
            return Err(Problem::invalid(
                "the body is not a tar archive; decompress it first if it is compressed",
            ));
        }
        let start = at + BLOCK;
        let size = number(&header[SIZE]).and_then(|size| usize::try_from(size).ok());
        let end = size
            .and_then(|size| start.checked_add(size))
            .filter(|end| *end <= archive.len());
        let end = end.ok_or_else(cut_short)?;
        match header[KIND] {
            b'0' | 0 => files.push((name(header), archive.slice(start..end))),
            // Skips folders and extended headers.
            b'5' | b'x' | b'g' => {}
            _ => {
                let detail = format!(
                    "{} in the archive is not a plain file; write it with tar --format=ustar",
                    name(header)
                );
                return Err(Problem::invalid(detail));
            }
        }
        at = end.next_multiple_of(BLOCK);
    }
}

fn name(header: &[u8]) -> String {
    let text = |field: Range<usize>| {
        let field = header[field]
            .split(|byte| *byte == 0)
            .next()
            .unwrap_or_default();
        String::from_utf8_lossy(field).into_owned()
    };
    match text(FOLDER) {
        folder if folder.is_empty() => text(NAME),
        folder => format!("{folder}/{}", text(NAME)),
    }
}

fn number(field: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(field).ok()?.trim_matches([' ', '\0']);
    u64::from_str_radix(digits, 8).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files() -> Vec<(String, String)> {
        let files = [
            ("shop/prod.yaml", "sets: []\n".to_owned()),
            ("shop/test.yaml", "x".repeat(BLOCK)),
            ("a", String::new()),
        ];
        files
            .map(|(name, content)| (name.to_owned(), content))
            .to_vec()
    }

    #[test]
    fn a_written_value_can_be_read() {
        let archive = write(&files(), 1_797_562_800);
        assert_eq!(archive.len(), (3 + 2 + 2) * BLOCK);
        let read = read(&archive.into()).unwrap();
        let read: Vec<_> = read
            .into_iter()
            .map(|(name, content)| (name, String::from_utf8(content.into()).unwrap()))
            .collect();
        assert_eq!(read, files());
    }

    #[test]
    fn an_invalid_archive_is_refused() {
        let archive = write(&files(), 0);
        let problem = |archive: Vec<u8>| read(&archive.into()).unwrap_err().detail().to_owned();
        for end in [0, 1, BLOCK, 3 * BLOCK, archive.len() - 2 * BLOCK] {
            assert!(
                problem(archive[..end].to_vec()).contains("cut short"),
                "{end}"
            );
        }
        assert!(problem(vec![7; 2 * BLOCK]).contains("not a tar archive"));
        let mut link = archive;
        link[KIND] = b'2';
        let sum = format!("{:06o}", checksum(&link[..BLOCK]));
        link[CHECKSUM][..6].copy_from_slice(sum.as_bytes());
        assert!(problem(link).contains("shop/prod.yaml in the archive is not a plain file"));
    }

    #[test]
    fn archives_fuzzed() {
        fuzz::run("archives", vec![write(&files(), 0)], |input| {
            match read(&Bytes::copy_from_slice(input)) {
                Ok(files) => files.len().min(5).to_string(),
                Err(problem) => problem.detail().chars().take(30).collect(),
            }
        });
    }
}
