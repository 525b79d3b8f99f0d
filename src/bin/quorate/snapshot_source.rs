//! The snapshot that a command reads: a file, an object, the newest backup of a target, or the
//! standard input.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use anyhow::{Context, Result};
use backup::{Location, Target};
use tokio::runtime::{self, Runtime};

/// A snapshot to read.
pub(crate) struct Source {
    /// None: the standard input.
    location: Option<Location>,
    runtime: Runtime,
}

impl Source {
    /// Finds the snapshot that an argument means.
    pub(crate) fn find(argument: &str) -> Result<Self> {
        let runtime = runtime()?;
        let location = match argument {
            "-" => None,
            _ => Some(runtime.block_on(resolve(Location::parse(argument)?))?),
        };
        Ok(Self { location, runtime })
    }

    /// Its name in messages.
    pub(crate) fn name(&self) -> String {
        self.location
            .as_ref()
            .map_or_else(|| "-".to_owned(), Location::to_string)
    }

    /// Opens it for one pass.
    pub(crate) fn stream(&self) -> Result<Box<dyn Read + '_>> {
        Ok(match &self.location {
            None => Box::new(io::stdin().lock()),
            Some(location) => Box::new(self.runtime.block_on(location.reader())?),
        })
    }

    /// Opens it for several passes. Unless it is a regular file, this copies it to the disk of
    /// `destination`.
    pub(crate) fn file(&self, destination: &Path) -> Result<File> {
        let unreadable = || format!("snapshot {}: it cannot be read", self.name());
        if let Some(path) = self.location.as_ref().and_then(Location::path)
            && path.metadata().with_context(unreadable)?.is_file()
        {
            return File::open(path).with_context(unreadable);
        }
        let mut copy = scratch_file(destination)?;
        let mut input = ctl::byte_counter("receiving").wrap_read(self.stream()?);
        io::copy(&mut input, &mut copy).with_context(|| format!("cannot copy {}", self.name()))?;
        copy.rewind()?;
        Ok(copy)
    }
}

/// Replaces a target with its newest backup.
async fn resolve(location: Location) -> Result<Location> {
    let is_target = match location.path() {
        Some(path) => path.is_dir(),
        // Credentials for a prefix may not cover an object with its name. The listing then decides.
        None => !location.exists().await.unwrap_or(false),
    };
    if !is_target {
        return Ok(location);
    }
    let target = Target::read(&location).await?;
    let newest = target.backups().last();
    let newest = newest.with_context(|| format!("there is no verified backup at {location}"))?;
    Ok(target.file_of(newest))
}

/// Creates a file without a name on the disk of `destination`.
pub(crate) fn scratch_file(destination: &Path) -> Result<File> {
    let folder = node::scratch_folder(destination);
    tempfile::tempfile_in(folder).with_context(|| format!("cannot write into {}", folder.display()))
}

/// Starts a runtime whose tasks go on while the command blocks.
pub(crate) fn runtime() -> Result<Runtime> {
    runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")
}
