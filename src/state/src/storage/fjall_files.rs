//! Validates a store's files before fjall opens them.
//!
//! fjall verifies table blocks as it reads them, but it trusts every other file. If a manifest is
//! corrupt or missing, fjall deletes any tables that are no longer listed. See `src/WORKAROUNDS.md`
//! for details.
//!
//! The following layout and file formats are specific to the versions we've pinned. All integers
//! are little-endian.
//!
//! ```text
//! version                  "FJL" 03
//! lock, 0.jnl              hold no data, since the store never writes to the journal
//! stray/                   dotfiles that we moved out of fjall's way
//! keyspaces/K/current      N:u64 checksum:u128 00          K is 0 for fjall's own keyspace
//! keyspaces/K/vN           the manifest, an `sfa` archive
//! keyspaces/K/tables/T     a table, an `sfa` archive
//!
//! section "tables" = levels:u8 (runs:u8 (tables:u32 (T:u64 00 checksum:u128 seqno:u64)*)*)*
//! checksum         = XXH3 of the entire file being referenced (manifest N or table T)
//! ```

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Buf;
use xxhash_rust::xxh3::Xxh3Default;

use crate::Fault;
use crate::storage::PARTITION_STARTS;

/// The format number that our pinned version of fjall writes.
const FORMAT: u8 = 3;

/// The keyspace of the first partition. fjall numbers keyspaces in the order they were created.
const LIVE_KEYSPACE: usize = 1;

/// How much we read at a time when computing a checksum.
const BUFFER_BYTES: usize = 64 * 1024;

/// The errno for a failed disk read.
const EIO: i32 = 5;

/// A table as listed in a manifest.
pub(super) struct TableFile {
    pub(super) path: PathBuf,
    pub(super) checksum: u128,
}

impl TableFile {
    /// Reads the entire file and verifies its checksum.
    pub(super) fn verify(&self) -> Result<(), Fault> {
        read(&self.path, |file| check_hash(file, self.checksum))
    }
}

/// Verifies everything that fjall would trust without checking, and resets the files that hold no
/// data. The store must be closed.
///
/// The time this takes depends on the number of tables, not on their size.
pub(super) fn prepare(store: &Path) -> Result<(), Fault> {
    // fjall would reject a missing or truncated table too, but without saying which one.
    for table in tables(store)? {
        read(&table.path, |file| open_archive(&file))?;
    }
    // Fully verify fjall's own tables. They're small, and they list the keyspaces that fjall will
    // keep.
    let (_, catalog) = read_manifest(&keyspace(store, 0))?;
    catalog.iter().try_for_each(TableFile::verify)?;
    move_incidental_entries(store);
    check_names(store)?;
    // If the journal were missing, fjall would restart its sequence numbers, and old records would
    // shadow new ones.
    for name in ["0.jnl", "lock"] {
        File::create(store.join(name)).map_err(Fault::storage)?;
    }
    Ok(())
}

/// Verifies the checksum of every file. The store must be closed.
pub(super) fn verify(store: &Path) -> Result<(), Fault> {
    tables(store)?.iter().try_for_each(TableFile::verify)
}

/// Verifies the first partition of `from` and copies it into the empty store `to`. Both stores must
/// be closed.
pub(super) fn copy_live_partition(from: &Path, to: &Path) -> Result<(), Fault> {
    let [from, to] = [from, to].map(|store| keyspace(store, LIVE_KEYSPACE));
    let copy = |file: &Path| {
        let name = file.strip_prefix(&from).map_err(Fault::storage)?;
        fs::copy(file, to.join(name)).map_err(Fault::storage)
    };
    let (manifest, tables) = read_manifest(&from)?;
    for table in tables {
        table.verify()?;
        copy(&table.path)?;
    }
    copy(&manifest)?;
    copy(&from.join("current"))?;
    Ok(())
}

/// Opens and decodes a file, reporting it as corrupt if it's missing, truncated, or invalid.
pub(super) fn read<T>(path: &Path, decode: impl FnOnce(File) -> io::Result<T>) -> Result<T, Fault> {
    File::open(path).and_then(decode).map_err(|error| {
        let is_invalid = matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData
        );
        if is_invalid || error.raw_os_error() == Some(EIO) {
            Fault::CorruptFile(path.to_owned())
        } else {
            Fault::storage(format!("{}: {error}", path.display()))
        }
    })
}

/// Verifies the manifests and returns the tables they list.
fn tables(store: &Path) -> Result<Vec<TableFile>, Fault> {
    check_format(store)?;
    let mut all = Vec::new();
    for id in 0..=PARTITION_STARTS.len() {
        let (_, tables) = read_manifest(&keyspace(store, id))?;
        all.extend(tables);
    }
    Ok(all)
}

/// Checks the format marker, distinguishing a newer format from a corrupt marker. The difference
/// matters because a member replaces a corrupt store.
///
/// The marker has no checksum, so a higher number could also be the result of corruption. But
/// refusing to open the store loses nothing, whereas all the data would be lost if every member
/// replaced its store. No released version has ever written a lower number.
fn check_format(store: &Path) -> Result<(), Fault> {
    let marker = store.join("version");
    match read(&marker, read_array::<4>)? {
        [b'F', b'J', b'L', FORMAT] => Ok(()),
        [b'F', b'J', b'L', found] if found > FORMAT => Err(Fault::NewerFjallFormat {
            marker,
            found,
            known: FORMAT,
        }),
        _ => Err(Fault::CorruptFile(marker)),
    }
}

/// Moves dotfiles out of the directories that fjall lists, since it fails on most of them.
fn move_incidental_entries(store: &Path) {
    let tables = (0..=PARTITION_STARTS.len()).map(|id| format!("keyspaces/{id}/tables"));
    for dir in [String::new(), "keyspaces".to_owned()]
        .into_iter()
        .chain(tables)
    {
        let aside = store.join("stray").join(&dir);
        let entries = fs::read_dir(store.join(dir)).into_iter().flatten();
        for entry in entries.flatten() {
            let name = entry.file_name();
            if disk::is_incidental(&name) {
                // If the entry can't be moved and fjall won't accept it, `check_names` reports it.
                let _ = fs::create_dir_all(&aside)
                    .and_then(|()| fs::rename(entry.path(), aside.join(name)));
            }
        }
    }
}

/// Looks for stray files and directories that would make fjall panic or fail without saying which
/// one is to blame.
fn check_names(store: &Path) -> Result<(), Fault> {
    let is_number = |name: &str| name.parse::<u64>().is_ok();
    check_entries(&store.join("keyspaces"), |path, name| {
        path.is_file() || is_number(name)
    })?;
    for id in 0..=PARTITION_STARTS.len() {
        check_entries(&keyspace(store, id).join("tables"), |path, name| {
            let is_from_macos = name == ".DS_Store" || name.starts_with("._");
            is_from_macos || is_number(name) && !path.is_dir()
        })?;
    }
    Ok(())
}

fn check_entries(dir: &Path, is_accepted: impl Fn(&Path, &str) -> bool) -> Result<(), Fault> {
    // We can ignore the error, since fjall creates the directory if it's missing and reports an
    // error if it's unreadable.
    let Ok(entries) = fs::read_dir(dir) else {
        return Ok(());
    };
    for entry in entries {
        let entry = entry.map_err(Fault::storage)?;
        if !is_accepted(&entry.path(), &entry.file_name().to_string_lossy()) {
            return Err(Fault::StrayFile(entry.path()));
        }
    }
    Ok(())
}

fn keyspace(store: &Path, id: usize) -> PathBuf {
    store.join(format!("keyspaces/{id}"))
}

/// Verifies a keyspace's current manifest, and returns its path and the tables it lists.
fn read_manifest(keyspace: &Path) -> Result<(PathBuf, Vec<TableFile>), Fault> {
    let (number, checksum) = read(&keyspace.join("current"), |file| {
        let number = u64::from_le_bytes(read_array(&file)?);
        let checksum = u128::from_le_bytes(read_array(&file)?);
        require(read_array(&file)? == [0])?;
        Ok((number, checksum))
    })?;
    let path = keyspace.join(format!("v{number}"));
    let tables = read(&path, |mut file| {
        check_hash(&file, checksum)?;
        let archive = open_archive(&file)?;
        let section = archive.toc().section(b"tables");
        let offset = section.ok_or(ErrorKind::InvalidData)?.pos();
        let mut content = Vec::new();
        file.seek(SeekFrom::Start(offset))?;
        file.read_to_end(&mut content)?;
        decode_tables(keyspace, &content)
    })?;
    Ok((path, tables))
}

fn decode_tables(keyspace: &Path, mut section: &[u8]) -> io::Result<Vec<TableFile>> {
    let mut tables = Vec::new();
    for _level in 0..section.try_get_u8()? {
        for _run in 0..section.try_get_u8()? {
            for _table in 0..section.try_get_u32_le()? {
                let path = keyspace.join(format!("tables/{}", section.try_get_u64_le()?));
                let _checksum_type = section.try_get_u8()?;
                let checksum = section.try_get_u128_le()?;
                let _seqno = section.try_get_u64_le()?;
                tables.push(TableFile { path, checksum });
            }
        }
    }
    Ok(tables)
}

/// Reads an archive's table of contents, which `sfa` verifies.
fn open_archive(file: &File) -> io::Result<sfa::Reader> {
    sfa::Reader::from_reader(&mut BufReader::new(file)).map_err(|error| match error {
        // Seeking fails with `InvalidInput` if the file is too short or an offset is corrupt.
        sfa::Error::Io(error) if error.kind() != ErrorKind::InvalidInput => error,
        _ => ErrorKind::InvalidData.into(),
    })
}

fn check_hash(content: impl Read, expected: u128) -> io::Result<()> {
    let mut content = BufReader::with_capacity(BUFFER_BYTES, content);
    let mut hasher = Xxh3Default::new();
    while !content.fill_buf()?.is_empty() {
        hasher.update(content.buffer());
        content.consume(content.buffer().len());
    }
    require(hasher.digest128() == expected)
}

fn read_array<const N: usize>(mut from: impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn require(is_valid: bool) -> io::Result<()> {
    if is_valid {
        Ok(())
    } else {
        Err(ErrorKind::InvalidData.into())
    }
}
