//! Opens a command's input snapshot, which may be a file, an object, a target's newest backup, or
//! stdin. If a backup has a manifest, the two must match.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use backup::{Location, Manifest, Target};
use tokio::runtime::{self, Runtime};

/// The size of the checksum at the end of a backup.
const CHECKSUM_BYTES: u64 = 32;

pub(crate) struct Source {
    /// Where the snapshot is, or `None` for stdin.
    location: Option<Location>,
    manifest: Option<Manifest>,
    runtime: Runtime,
}

impl Source {
    pub(crate) fn find(argument: &str) -> Result<Self> {
        let runtime = runtime()?;
        let (location, manifest) = match argument {
            "-" => None,
            _ => Some(runtime.block_on(resolve(argument))?),
        }
        .unzip();
        Ok(Self {
            location,
            manifest: manifest.flatten(),
            runtime,
        })
    }

    /// Returns the name to use for the snapshot in messages.
    pub(crate) fn name(&self) -> String {
        self.location
            .as_ref()
            .map_or_else(|| "-".to_owned(), Location::to_string)
    }

    /// Opens the snapshot for reading in a single pass.
    pub(crate) fn stream(&self) -> Result<Box<dyn Read + '_>> {
        Ok(match &self.location {
            None => Box::new(io::stdin().lock()),
            Some(location) => Box::new(self.runtime.block_on(location.reader())?),
        })
    }

    /// Opens the snapshot as a file that can be read more than once. If it isn't a regular file,
    /// it's first copied to the disk that holds `destination`.
    ///
    /// This compares the stored checksum with the manifest, but it's up to the caller to verify the
    /// checksum itself.
    pub(crate) fn file(&self, destination: &Path) -> Result<File> {
        let mut file = self.open_or_copy(destination)?;
        let start = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
        file.seek(SeekFrom::Start(start))?;
        let mut checksum = Vec::new();
        file.read_to_end(&mut checksum)?;
        self.check_manifest(&checksum)?;
        file.rewind()?;
        Ok(file)
    }

    /// Returns an error if `checksum` differs from the one in the manifest.
    pub(crate) fn check_manifest(&self, checksum: &[u8]) -> Result<()> {
        let Some(manifest) = &self.manifest else {
            return Ok(());
        };
        let digits: Vec<_> = checksum.iter().map(|byte| format!("{byte:02x}")).collect();
        ensure!(
            digits.concat() == manifest.hash,
            "snapshot {} doesn't match its manifest (cluster {}, revision {}), so it has been \
             replaced or truncated; choose another file from `quorate snapshot list`",
            self.name(),
            manifest.cluster,
            manifest.revision
        );
        Ok(())
    }

    fn open_or_copy(&self, destination: &Path) -> Result<File> {
        let unreadable = || format!("failed to read snapshot {}", self.name());
        if let Some(path) = self.location.as_ref().and_then(Location::path)
            && path.metadata().with_context(unreadable)?.is_file()
        {
            return File::open(path).with_context(unreadable);
        }
        let mut copy = scratch_file(destination)?;
        let mut input = ctl::byte_counter("receiving").wrap_read(self.stream()?);
        io::copy(&mut input, &mut copy)
            .with_context(|| format!("failed to copy {}", self.name()))?;
        Ok(copy)
    }
}

/// Finds the snapshot that `argument` names, along with its manifest. A target or a cluster's
/// directory resolves to its newest backup.
async fn resolve(argument: &str) -> Result<(Location, Option<Manifest>)> {
    let location = Location::parse(argument)?;
    let is_file = match location.path() {
        Some(path) => Ok(!path.is_dir()),
        None => location.exists().await,
    };
    if matches!(is_file, Ok(true)) {
        return Ok((location, backup::manifest_beside(argument).await?));
    }
    let target = Target::read(&location).await?;
    // If the credentials are scoped to a prefix, they may not let us read an object with the same
    // name as the prefix. So that error only matters if the listing finds nothing.
    if target.is_empty() {
        is_file?;
    }
    let (file, newest) = target.newest()?;
    Ok((file, Some(newest.clone())))
}

/// Creates an anonymous temporary file on the disk that holds `destination`.
pub(crate) fn scratch_file(destination: &Path) -> Result<File> {
    let dir = node::scratch_dir(destination);
    tempfile::tempfile_in(dir)
        .with_context(|| format!("failed to create a temporary file in {}", dir.display()))
}

/// Builds a runtime whose tasks keep running while the command blocks.
pub(crate) fn runtime() -> Result<Runtime> {
    runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("failed to start the async runtime")
}
