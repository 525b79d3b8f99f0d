//! The id of a member without a log, in the file `id` beside the log's directory: 16 hexadecimal
//! digits and a line feed.
//!
//! The id belongs to this disk. A member that restarts while it waits for its cluster keeps its id.
//! A member that loses its log gets a new one, because the file is deleted before anything is
//! written to the log, which contains its owner's id.

use std::path::{Path, PathBuf};

use model::MemberId;
use wal::Fs;

use crate::Error;
use crate::log::small_file;

/// The id of the member whose log will be at `log`. An unreadable one counts as none.
pub(crate) fn read(fs: &dyn Fs, log: &Path) -> Result<Option<MemberId>, Error> {
    let content = small_file::read(fs, &path(log))?.unwrap_or_default();
    let digits = content
        .strip_suffix(b"\n")
        .and_then(|digits| str::from_utf8(digits).ok());
    let id = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    Ok(id.map(MemberId::new))
}

/// Stores an id durably.
pub(crate) fn write(fs: &dyn Fs, log: &Path, id: MemberId) -> Result<(), Error> {
    small_file::write(fs, &path(log), format!("{:016x}\n", id.get()).as_bytes())
}

/// Deletes the id durably.
pub(crate) fn forget(fs: &dyn Fs, log: &Path) -> Result<(), Error> {
    small_file::remove(fs, &path(log))
}

fn path(log: &Path) -> PathBuf {
    log.with_file_name("id")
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
