//! Emulates a cloud block device, with journaled ext4 and a fixed latency for every write.
//!
//! The file system sits on a loop device whose backing file is served through FUSE, which is where
//! we add the delay. Minimal VM kernels often have those two but lack dm-delay, null_blk, and NBD.
//!
//! Each disk is owned by a child process that tears it down when its stdin closes. That keeps the
//! emulation off the load generator's thread, and cleans up even if the benchmark is killed.

mod delayed_file;

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

use self::delayed_file::DelayedFile;
use crate::machine::{self, FileSystem};
use crate::sample::Failure;

pub(crate) const WRITE_LATENCY: Duration = Duration::from_millis(1);
/// The image is sparse, and large enough that Quorate won't consider the disk nearly full.
const IMAGE_BYTES: u64 = 16 << 30;
/// How many syncs we time to check the latency.
const PROBE_SYNCS: u64 = 50;

/// A mounted disk. Dropping it unmounts the disk.
pub(crate) struct SlowDisk {
    owner: Child,
    /// The loop device's directory in sysfs.
    device: PathBuf,
    /// The median time to overwrite and sync one block while the disk was idle, in microseconds.
    pub(crate) sync_us: f64,
}

impl SlowDisk {
    /// Mounts a new disk on `dir`, and checks that it has a journal and the expected latency.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::NotOffered`] if this machine can't emulate the disk, and
    /// [`Failure::Broken`] if the disk fails the checks.
    pub(crate) fn mount(dir: &Path) -> Result<Self, Failure> {
        let mut owner = Command::new(std::env::current_exe()?)
            .arg("emulate-disk")
            .arg(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C must not kill the owner before it has unmounted the disk.
            .process_group(0)
            .spawn()?;
        let mut line = String::new();
        BufReader::new(owner.stdout.as_mut().expect("stdout is piped")).read_line(&mut line)?;
        if line.is_empty() {
            let stderr = owner.wait_with_output()?.stderr;
            let words: Vec<_> = str::from_utf8(&stderr)
                .unwrap_or_default()
                .split_whitespace()
                .collect();
            return Err(Failure::NotOffered(format!(
                "could not set up the emulated disk: {}",
                words.join(" ")
            )));
        }
        let mut disk = Self {
            owner,
            device: line.trim_end().into(),
            sync_us: 0.0,
        };
        if FileSystem::of(dir).has_journal != Some(true) {
            return Err(Failure::broken("the emulated disk has no journal"));
        }
        disk.sync_us = machine::time_syncs(dir, PROBE_SYNCS)?.micros_at(0.5);
        if disk.sync_us < WRITE_LATENCY.as_secs_f64() * 1e6 {
            return Err(Failure::broken(format!(
                "a sync on the emulated disk took {:.0} µs, but should take at least \
                 {WRITE_LATENCY:?}",
                disk.sync_us
            )));
        }
        Ok(disk)
    }

    /// Returns the kernel's count of the write requests that the device has completed.
    ///
    /// # Errors
    ///
    /// Fails if sysfs can't be read.
    pub(crate) fn writes(&self) -> Result<u64, Failure> {
        let path = self.device.join("stat");
        let stat = fs::read_to_string(&path)?;
        stat.split_whitespace()
            .nth(4)
            .and_then(|field| field.parse().ok())
            .ok_or_else(|| Failure::broken(format!("failed to parse {}", path.display())))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // `wait` closes the owner's stdin first.
        let _ = self.owner.wait();
    }
}

/// Runs the process that owns a disk. It mounts the disk on `dir`, prints the device's sysfs
/// directory, and waits for stdin to close. On failure, it prints the reason and exits.
pub(crate) fn emulate(dir: &Path) {
    if let Err(error) = serve(dir) {
        eprintln!("{error:#}");
        std::process::exit(1);
    }
}

fn serve(dir: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "mounting it requires root"
    );
    fs::create_dir(dir)?;
    let image = dir.with_added_extension("img");
    let file = File::create_new(&image)?;
    file.set_len(IMAGE_BYTES)?;
    // Lazy initialization would add background writes to our count.
    run(Command::new("mkfs.ext4")
        .args(["-q", "-N", "4096", "-J", "size=64"])
        .args(["-E", "lazy_itable_init=0,lazy_journal_init=0"])
        .arg(&image))?;
    let _fuse = DelayedFile::mount(file, &image, WRITE_LATENCY).context("FUSE mount failed")?;
    let device = LoopDevice::attach(&image)?;
    run(Command::new("mount").arg(&device.node).arg(dir))?;

    // These fail if the benchmark has been killed, but we still have to unmount.
    let _ = writeln!(io::stdout(), "{}", device.sysfs.display());
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    run(Command::new("umount").arg("--lazy").arg(dir)).map(drop)
}

struct LoopDevice {
    node: String,
    sysfs: PathBuf,
}

impl LoopDevice {
    fn attach(image: &Path) -> anyhow::Result<Self> {
        let node = run(Command::new("losetup")
            .args(["--find", "--show", "--direct-io=on"])
            .arg(image))?;
        let sysfs = Path::new("/sys/block").join(node.trim_start_matches("/dev/"));
        let device = Self { node, sysfs };
        // Without direct I/O, the device would handle one write at a time. A real disk overlaps
        // them, which matters to etcd because it commits many scattered pages together.
        anyhow::ensure!(
            fs::read_to_string(device.sysfs.join("loop/dio"))?.trim() == "1",
            "this kernel doesn't support direct I/O from a loop device to FUSE"
        );
        // With a write cache, the kernel would send flushes and count them as writes.
        device
            .set_write_cache("write through")
            .context("failed to disable the loop device's write cache")?;
        Ok(device)
    }

    fn set_write_cache(&self, mode: &str) -> io::Result<()> {
        fs::write(self.sysfs.join("queue/write_cache"), mode)
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        // The setting would otherwise carry over to the device's next user.
        let _ = self.set_write_cache("write back");
        let _ = run(Command::new("losetup").args(["--detach", &self.node]));
    }
}

/// Runs a command and returns its trimmed output.
fn run(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let output = command
        .output()
        .with_context(|| format!("failed to run {program}"))?;
    anyhow::ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
