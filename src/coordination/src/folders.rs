//! Lists key directories in the local store for background tasks, without checking permissions.

use bytes::Bytes;
use consensus::block_in_place;
use node::privileged::read_folder;
use node::{Entry, FolderRequest};
use state::{ReadError, Reader};

const FOLDERS_MAX: usize = 1000;

/// Returns the prefixes of the first 1,000 immediate subdirectories of `prefix`.
pub(crate) fn folders_below(reader: &Reader, prefix: Bytes) -> Result<Vec<Bytes>, ReadError> {
    let request = FolderRequest {
        prefix,
        delimiter: "/".into(),
        limit: FOLDERS_MAX,
        names_only: true,
        ..FolderRequest::default()
    };
    let entries = read_folder(reader, &request, FOLDERS_MAX, |_| true)?.entries;
    let folders = entries.into_iter().filter_map(|entry| match entry {
        Entry::Folder { prefix, .. } => Some(prefix),
        Entry::Key(_) => None,
    });
    Ok(folders.collect())
}

/// Returns the names of the immediate subdirectories of `prefix`, skipping any that aren't valid
/// UTF-8.
pub(crate) fn names_below(reader: &Reader, prefix: &str) -> Result<Vec<String>, ReadError> {
    let folders = block_in_place(|| folders_below(reader, prefix.to_owned().into()))?;
    let name = |folder: &Bytes| {
        let rest = str::from_utf8(folder).ok()?.strip_prefix(prefix)?;
        rest.strip_suffix('/').map(str::to_owned)
    };
    Ok(folders.iter().filter_map(name).collect())
}
