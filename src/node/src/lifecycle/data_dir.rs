//! Manages everything in the data directory except the contents of the log and the state. This
//! includes replacing the log and the state when needed.
//!
//! The directory is laid out as follows:
//!
//! ```text
//! wal, state        the member's log and state
//! state.stray/      dotfiles that were in `state` before it held a state (written by `state`)
//! losses            the record of lost locks (written by `coordination`)
//! id                the member's ID, if it has no log (written by `consensus`)
//! restored          marks a restored state that isn't in a cluster yet (written by `consensus`)
//! yielded-ID        marks that this member's cluster lost to a rival (written by `consensus`)
//! quorate-restore/  an unfinished restore; if the data directory DIR doesn't exist, the restore
//!                   uses DIR.quorate-restore next to it instead
//! left              marks the log and state as unusable, so the next start sets them aside
//! gone/             the log and state that were set aside; deleted once the member has caught up
//!                   without them
//! next/             the log and state of a new cluster that this member is starting on its own;
//!                   valid once it contains a file named `complete`
//! recover           asks the member to continue as a single-member cluster at its next start;
//!                   deleted if the member has a quorum
//! forced            marks that an earlier start handled `--force-new-cluster`; the flag is ignored
//!                   while this file exists
//! ```
//!
//! Each move is a single rename. If the process dies between moves, it finishes the remaining ones
//! the next time it starts.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use consensus::YIELD_MARK_PREFIX;

use crate::lifecycle::failure::Failure;
use crate::lifecycle::log_dir::{CURRENT, move_dir, sync_parent_dir};

pub(crate) const LOG: &str = "wal";
pub(crate) const STATE: &str = "state";
pub(crate) const LOSSES: &str = "losses";
pub(crate) const NEXT: &str = "next";
pub(crate) const STAGING: &str = "quorate-restore";
const GONE: &str = "gone";
const COMPLETE: &str = "complete";
const LEFT: &str = "left";
const RECOVER: &str = "recover";
const FORCED: &str = "forced";

/// A message that explains why a member with unusable data can't start a new cluster, and what to
/// do instead.
pub(crate) const SET_ASIDE: &str = "this member has left its cluster and set its data aside. To \
     recover that data, stop the member, run `quorate snapshot save --data-dir DIR FILE`, and \
     restore the resulting file";

#[derive(Clone, Copy, Debug)]
pub(crate) struct DataDir<'a>(pub(crate) &'a Path);

impl DataDir<'_> {
    fn at(self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Returns the directory where a restore stages its data.
    pub(crate) fn staging(self) -> PathBuf {
        // An existing directory may be a mounted volume. We can't replace a volume, and we can't
        // move files into it with a rename.
        if self.0.exists() {
            self.at(STAGING)
        } else {
            self.0.with_added_extension(STAGING)
        }
    }

    /// Creates the data directory, with permissions for its owner only.
    pub(crate) fn create(self) -> Result<(), Failure> {
        if self.at("member").exists() {
            return Err(Failure::EtcdData {
                path: self.0.to_owned(),
            });
        }
        // Don't start after an unfinished restore. We'd serve an empty store and hand out locks
        // that are already held in the missing data.
        let staging = self.staging();
        if staging.exists() && !self.at(STATE).exists() {
            return Err(Failure::UnfinishedRestore { path: staging });
        }
        let made = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.0);
        made.map_err(|source| {
            // A regular file at that path shows up as `AlreadyExists`.
            let is_file = source.kind() == io::ErrorKind::AlreadyExists;
            let source = if is_file {
                io::ErrorKind::NotADirectory.into()
            } else {
                source
            };
            Failure::DataDir {
                path: self.0.to_owned(),
                source,
            }
        })
    }

    /// Finishes any moves that an earlier process began. Nothing in the directory may be in use.
    pub(crate) fn settle(self) -> io::Result<()> {
        if self.at(NEXT).join(COMPLETE).exists() {
            self.take_next()?;
        }
        self.discard(NEXT)?;
        if self.at(LEFT).exists() {
            self.set_aside(LOG)?;
            self.set_aside(STATE)?;
            self.forget_yielding()?;
            fs::remove_file(self.at(LEFT))?;
            sync_parent_dir(&self.at(LEFT))?;
        }
        // Without a state, the member may be about to start a different history under the same
        // cluster ID. The record of losses is never a reason not to start, so we ignore errors.
        if !self.at(STATE).exists() {
            let _ = fs::remove_file(self.at(LOSSES));
        }
        Ok(())
    }

    /// Marks the log and the state as unusable, so that the next start sets them aside.
    pub(crate) fn leave(self) -> io::Result<()> {
        self.forget()?;
        record(&self.at(LEFT))
    }

    /// Returns whether the member's only data has been set aside, or will be the next time it
    /// starts.
    pub(crate) fn has_given_up_data(self) -> bool {
        self.at(LEFT).exists() || self.has_left() && !self.at(LOG).exists()
    }

    /// Returns whether any data has been set aside.
    pub(crate) fn has_left(self) -> bool {
        self.at(GONE).exists()
    }

    /// Returns the directories that may hold a log and a state: first the current one, then the one
    /// that was set aside.
    pub(crate) fn generations(self) -> [PathBuf; 2] {
        [self.0.to_owned(), self.at(GONE)]
    }

    /// Deletes the data that was set aside.
    pub(crate) fn forget(self) -> io::Result<()> {
        self.discard(GONE)
    }

    /// Deletes a directory that holds a log and a state, including the log if it's on another disk.
    fn discard(self, name: &str) -> io::Result<()> {
        if let Ok(dir) = fs::read_link(self.at(name).join(LOG)) {
            remove(&dir)?;
        }
        remove(&self.at(name))
    }

    /// Requests that the member continue as a single-member cluster the next time it starts.
    pub(crate) fn request_recovery(self) -> io::Result<()> {
        record(&self.at(RECOVER))
    }

    /// Consumes the recovery request and the `--force-new-cluster` flag, even though the member
    /// isn't continuing on its own this time.
    pub(crate) fn decline_recovery(self) -> io::Result<()> {
        record(&self.at(FORCED))?;
        self.forget_request()
    }

    /// Returns whether there's a pending recovery request.
    pub(crate) fn has_request(self) -> bool {
        self.at(RECOVER).exists()
    }

    /// Durably deletes the recovery request.
    pub(crate) fn forget_request(self) -> io::Result<()> {
        match fs::remove_file(self.at(RECOVER)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => sync_parent_dir(&self.at(RECOVER)),
        }
    }

    /// Returns whether the member should continue on its own, either because recovery was requested
    /// or because this is its first start with `--force-new-cluster`.
    pub(crate) fn is_to_recover(self, has_flag: bool) -> io::Result<bool> {
        let was_forced = self.at(FORCED).exists();
        if was_forced && has_flag {
            tracing::warn!(
                "ignoring --force-new-cluster because it only takes effect once; remove the \
                 flag. To force a new cluster now, run `quorate recover --data-dir DIR` and \
                 restart this member"
            );
        } else if was_forced {
            fs::remove_file(self.at(FORCED))?;
        }
        Ok(self.has_request() || has_flag && !was_forced)
    }

    /// Replaces the old log and state with the new cluster's, which are in `next`.
    pub(crate) fn begin_next(self) -> io::Result<()> {
        self.forget()?;
        // Creating `complete` is the commit point, so everything else has to be durable first.
        // After a crash, `settle` finishes the swap if that file exists and discards `next` if it
        // doesn't.
        File::open(self.at(NEXT))?.sync_all()?;
        sync_parent_dir(&self.at(NEXT))?;
        record(&self.at(NEXT).join(COMPLETE))?;
        self.settle()
    }

    fn take_next(self) -> io::Result<()> {
        let next = self.at(NEXT);
        // This runs again after a crash, so we must be careful not to set the new log aside. If the
        // log is on a separate disk, we move the new log first and its symlink afterward. A
        // dangling link (for which `exists` is false) therefore means that the old log has already
        // been set aside.
        if next.join(LOG).exists() {
            self.set_aside(LOG)?;
        }
        move_dir(&next.join(LOG), &self.at(LOG), CURRENT)?;
        if next.join(STATE).exists() {
            self.set_aside(STATE)?;
            move_dir(&next.join(STATE), &self.at(STATE), CURRENT)?;
        }
        self.forget_yielding()?;
        self.forget_request()?;
        // A single rename both completes the swap and consumes the flag, so a crash can't separate
        // the two.
        fs::rename(next.join(COMPLETE), self.at(FORCED))?;
        sync_parent_dir(&next)
    }

    /// Deletes the yield marker of a member whose data has been set aside.
    ///
    /// The marker has no effect on data written later, but it would mislead an operator into
    /// thinking that the newer data is the only copy of some writes.
    fn forget_yielding(self) -> io::Result<()> {
        for entry in fs::read_dir(self.0)? {
            let name = entry?.file_name();
            if name.to_string_lossy().starts_with(YIELD_MARK_PREFIX) {
                fs::remove_file(self.0.join(name))?;
            }
        }
        Ok(())
    }

    fn set_aside(self, name: &str) -> io::Result<()> {
        fs::create_dir_all(self.at(GONE))?;
        move_dir(&self.at(name), &self.at(GONE).join(name), GONE)
    }
}

/// Durably creates an empty file.
fn record(path: &Path) -> io::Result<()> {
    File::create(path)?.sync_all()?;
    sync_parent_dir(path)
}

fn remove(path: &Path) -> io::Result<()> {
    match disk::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::log_dir::link_dir;

    fn fill(dir: &Path, content: &str) {
        for name in [LOG, STATE] {
            fs::create_dir_all(dir.join(name)).unwrap();
            fs::write(dir.join(name).join("file"), content).unwrap();
        }
    }

    fn contents(dir: &Path) -> [Option<String>; 2] {
        [LOG, STATE].map(|name| fs::read_to_string(dir.join(name).join("file")).ok())
    }

    fn both(content: &str) -> [Option<String>; 2] {
        [LOG, STATE].map(|_| Some(content.to_owned()))
    }

    #[test]
    fn marker_for_having_yielded_persists_until_data_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir(dir.path());
        let mark = data.at("yielded-1f");
        fill(dir.path(), "yielded");
        record(&mark).unwrap();
        fill(&data.at(NEXT), "interrupted");
        data.settle().unwrap();
        assert!(mark.exists());

        fill(&data.at(NEXT), "recovered");
        data.begin_next().unwrap();
        assert!(!mark.exists());

        record(&mark).unwrap();
        data.leave().unwrap();
        data.settle().unwrap();
        assert!(!mark.exists());
    }

    #[test]
    fn obsolete_data_is_set_aside_once() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir(dir.path());
        for content in ["first", "second"] {
            fill(dir.path(), content);
            data.settle().unwrap();
            assert_eq!(
                contents(dir.path()),
                both(content),
                "they stay where they are"
            );
            data.leave().unwrap();
            // Simulate an interrupted attempt.
            data.set_aside(LOG).unwrap();
            data.settle().unwrap();
            assert_eq!(
                (contents(dir.path()), contents(&data.at(GONE))),
                ([None, None], both(content))
            );
            data.settle().unwrap();
        }
        assert!(data.has_left());
        data.forget().unwrap();
        assert!(!data.has_left());
    }

    #[test]
    fn cluster_replacement_completes_after_interruption_at_any_step() {
        for interrupted_after in 0..4 {
            let dir = tempfile::tempdir().unwrap();
            let data = DataDir(dir.path());
            data.request_recovery().unwrap();
            fill(dir.path(), "former");
            fill(&data.at(NEXT), "new");
            record(&data.at(NEXT).join(COMPLETE)).unwrap();
            let steps: [&dyn Fn() -> io::Result<()>; 3] = [
                &|| data.set_aside(LOG),
                &|| move_dir(&data.at(NEXT).join(LOG), &data.at(LOG), CURRENT),
                &|| data.set_aside(STATE),
            ];
            steps
                .iter()
                .take(interrupted_after)
                .for_each(|step| step().unwrap());
            data.settle().unwrap();
            assert_eq!(
                (contents(dir.path()), contents(&data.at(GONE))),
                (both("new"), both("former"))
            );
            assert!(!data.at(NEXT).exists());
            assert!(!data.is_to_recover(true).unwrap(), "the flag works once");
            assert!(
                !data.is_to_recover(false).unwrap() && data.is_to_recover(true).unwrap(),
                "it was away meanwhile"
            );
        }
    }

    #[test]
    fn log_install_on_separate_disk_completes_after_interruption() {
        for interrupted_after in 0..4 {
            let dir = tempfile::tempdir().unwrap();
            let data = DataDir(dir.path());
            let disk = dir.path().join("disk");
            fs::create_dir(data.at(NEXT)).unwrap();
            for (log, name) in [(data.at(LOG), CURRENT), (data.at(NEXT).join(LOG), NEXT)] {
                link_dir(&log, &disk, name).unwrap();
                fs::write(log.join("file"), name).unwrap();
            }
            record(&data.at(NEXT).join(COMPLETE)).unwrap();
            let steps: [&dyn Fn() -> io::Result<()>; 3] = [
                &|| data.set_aside(LOG),
                &|| fs::rename(disk.join(NEXT), disk.join(CURRENT)),
                &|| link_dir(&data.at(LOG), &disk, CURRENT),
            ];
            steps
                .iter()
                .take(interrupted_after)
                .for_each(|step| step().unwrap());
            data.settle().unwrap();
            let logs = [data.at(LOG), data.at(GONE).join(LOG)]
                .map(|log| fs::read_to_string(log.join("file")).unwrap());
            assert_eq!(logs, [NEXT, CURRENT]);
            assert!(!data.at(NEXT).exists());
        }
    }

    #[test]
    fn incomplete_new_cluster_leaves_existing_data_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir(dir.path());
        fill(dir.path(), "former");
        fill(&data.at(NEXT), "half");
        data.settle().unwrap();
        assert_eq!(contents(dir.path()), both("former"));
        assert!(!data.at(NEXT).exists());
    }
}
