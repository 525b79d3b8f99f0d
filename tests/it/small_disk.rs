//! A small file system for a data directory, so that tests can fill it. This needs root.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted tmpfs. It is unmounted on drop, also after a failed test.
pub(crate) struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Mounts a disk of this size at a new path.
    pub(crate) fn mount(path: &Path, megabytes: u32) -> Self {
        std::fs::create_dir_all(path).expect("a folder to mount on");
        let disk = Self {
            path: path.to_owned(),
        };
        disk.run(
            "mount",
            &["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "tmpfs"],
        );
        disk
    }

    /// Fills all free space.
    pub(crate) fn fill(&self) {
        let mut ballast = File::create(self.path.join("ballast")).expect("a file");
        let megabyte = vec![0; 1 << 20];
        let mut portion = megabyte.len();
        while portion >= 4096 {
            // A failed write may have used a part of the space.
            match ballast.write(&megabyte[..portion]) {
                Ok(written) if written == portion => {}
                Ok(_) | Err(_) => portion /= 2,
            }
        }
    }

    /// Frees the space that [`Self::fill`] has used.
    pub(crate) fn empty(&self) {
        std::fs::remove_file(self.path.join("ballast")).expect("the ballast is there");
    }

    /// Makes the disk larger.
    pub(crate) fn grow(&self, megabytes: u32) {
        self.run("mount", &["-o", &format!("remount,size={megabytes}m")]);
    }

    fn run(&self, command: &str, arguments: &[&str]) {
        let done = Command::new(command)
            .args(arguments)
            .arg(&self.path)
            .output()
            .expect("the command runs");
        let said = String::from_utf8_lossy(&done.stderr).into_owned();
        assert!(
            done.status.success(),
            "{command} on {}, which needs root: {said}",
            self.path.display()
        );
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, because a member may survive a failed test and still have files open.
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(&self.path)
            .output();
    }
}
