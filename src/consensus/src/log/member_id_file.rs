//! The id of a member without a log, in the file `id` beside the log's directory: 16 hexadecimal
//! digits and a line feed.
//!
//! The id belongs to this disk. A member that restarts while it waits for its cluster keeps its id.
//! A member that loses its log gets a new one, because the file is deleted before anything is
//! written to the log, which contains its owner's id.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::MemberId;
use wal::{Access, Fs};

use crate::Error;

/// Digits and line feed.
const BYTES: usize = 17;

/// The id of the member whose log will be at `log`. An unreadable one counts as none.
pub(crate) fn read(fs: &dyn Fs, log: &Path) -> Result<Option<MemberId>, Error> {
    let path = path(log);
    let file = match fs.open(&path, Access::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(failed("open", &path))?,
    };
    let mut content = [0; BYTES];
    let length = file
        .read_at(0, &mut content)
        .map_err(failed("read", &path))?;
    let digits = content[..length]
        .strip_suffix(b"\n")
        .and_then(|digits| str::from_utf8(digits).ok());
    let id = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    Ok(id.map(MemberId::new))
}

/// Stores an id durably.
pub(crate) fn write(fs: &dyn Fs, log: &Path, id: MemberId) -> Result<(), Error> {
    let path = path(log);
    let folder = folder(&path);
    let aside = path.with_added_extension("new");
    let written = || {
        fs.create_dir(folder)?;
        let file = fs.create(&aside)?;
        let content = format!("{:016x}\n", id.get());
        if file.write_at(0, content.as_bytes())? != BYTES {
            return Err(io::ErrorKind::WriteZero.into());
        }
        file.fdatasync()?;
        fs.rename(&aside, &path)?;
        fs.fsync_dir(folder)
    };
    written().map_err(failed("write", &path))
}

/// Deletes the id durably.
pub(crate) fn forget(fs: &dyn Fs, log: &Path) -> Result<(), Error> {
    let path = path(log);
    match fs.unlink(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        unlinked => unlinked
            .and_then(|()| fs.fsync_dir(folder(&path)))
            .map_err(failed("delete", &path)),
    }
}

fn path(log: &Path) -> PathBuf {
    log.with_file_name("id")
}

/// The directory of a file.
fn folder(path: &Path) -> &Path {
    path.parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let file = path.to_owned();
    move |source| {
        Error::Log(Arc::new(wal::Error::Io {
            operation,
            file,
            source,
        }))
    }
}

#[cfg(test)]
mod tests {
    use wal::{SimFs, SurvivingWrites};

    use super::*;

    #[test]
    fn an_id_is_kept_until_it_is_forgotten() {
        let fs = SimFs::new();
        let log = Path::new("/data/wal");
        assert_eq!(read(&fs, log).unwrap(), None);
        for id in [MemberId::new(7), MemberId::new(u64::MAX)] {
            write(&fs, log, id).unwrap();
            fs.power_cycle(SurvivingWrites::Nothing);
            assert_eq!(read(&fs, log).unwrap(), Some(id));
        }
        fs.edit(&path(log), |bytes| bytes[0] = b'?');
        assert_eq!(read(&fs, log).unwrap(), None);
        forget(&fs, log).unwrap();
        fs.power_cycle(SurvivingWrites::Nothing);
        assert_eq!(read(&fs, log).unwrap(), None);
        forget(&fs, log).unwrap();
    }
}
