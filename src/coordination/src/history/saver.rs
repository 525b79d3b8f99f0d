//! Saves a member's record of losses in its data directory, and loads it at startup.
//!
//! New losses are appended immediately, which is enough to survive the process being killed. We
//! only sync once per second, and only if there were losses, because syncs compete with the Raft
//! log's. The file is rewritten from memory at startup, when it gets too large, and after an error.
//!
//! Nothing depends on the file, so errors are only logged.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use model::ClusterId;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::history::coverage::Span;
use crate::history::format;
use crate::history::hold::Loss;
use crate::history::losses::{Entry, Losses};
use crate::history::rings::{BYTES_MAX, Record};

/// We rewrite the file rather than let it grow past this size. Losses are smaller in the file than
/// in memory, so a rewrite always frees at least half of it.
const FILE_BYTES_MAX: usize = 2 * BYTES_MAX;

/// How often we sync new losses and note how far the record has got.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// How long a reader waits for the losses it's about to return to reach the file.
const READER_WAIT_MAX: Duration = Duration::from_secs(1);

/// The saver's inbox. If it overflows, the saver rewrites the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Unsaved(watch::Sender<Backlog>);

#[derive(Debug, Default)]
struct Backlog {
    entries: Vec<Entry>,
    /// The size of the losses added since the saver last emptied the inbox, even if they
    /// overflowed.
    bytes: usize,
    is_writing: bool,
}

pub(super) struct Saver {
    path: PathBuf,
    cluster: ClusterId,
    inbox: Unsaved,
    /// The file to append to, or `None` if it has to be rewritten.
    file: Option<Arc<File>>,
    file_bytes: usize,
    saved_span: Option<Span>,
    has_unsynced_losses: bool,
    /// When to try again, if the last attempt failed.
    retry_at: Option<Instant>,
}

impl Unsaved {
    /// Queues losses that are already in the member's [`Losses`].
    pub(super) fn add(&self, losses: &[Loss]) {
        self.0.send_modify(|backlog| {
            for loss in losses {
                let loss = Box::new(loss.clone());
                backlog.bytes += loss.bytes();
                if !backlog.has_overflowed() {
                    backlog.entries.push(Entry::Loss(loss));
                }
            }
        });
    }

    /// Waits for the queued losses to be written, unless the disk is slow.
    pub(super) async fn wait_briefly(&self) {
        let mut backlog = self.0.subscribe();
        let written = backlog.wait_for(|backlog| backlog.bytes == 0 && !backlog.is_writing);
        let _ = timeout(READER_WAIT_MAX, written).await;
    }
}

impl Backlog {
    const fn has_overflowed(&self) -> bool {
        self.bytes > BYTES_MAX
    }
}

impl Saver {
    pub(super) fn new(path: &Path, cluster: ClusterId) -> Self {
        Self {
            path: path.to_owned(),
            cluster,
            inbox: Unsaved::default(),
            file: None,
            file_bytes: 0,
            saved_span: None,
            has_unsynced_losses: false,
            retry_at: None,
        }
    }

    pub(super) fn inbox(&self) -> Unsaved {
        self.inbox.clone()
    }

    /// Restores as much of the file as is usable. This blocks.
    pub(super) fn load(&self, losses: &mut Losses) {
        let mut read = || {
            let mut bytes = Vec::new();
            let file = File::open(&self.path)?;
            file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
            format::read(bytes.into(), self.cluster, |entry| losses.restore(entry))
                .map_err(io::Error::other)
        };
        if let Err(error) = read()
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "discarding the unusable part of this member's record of lost locks"
            );
        }
    }

    /// Keeps the file up to date until `finished` closes, and then saves one last time.
    pub(super) async fn run(mut self, losses: &Mutex<Losses>, mut finished: oneshot::Receiver<()>) {
        let mut backlog = self.inbox.0.subscribe();
        let mut ticks = interval(SYNC_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let has_losses = async { drop(backlog.wait_for(|backlog| backlog.bytes > 0).await) };
            let is_tick = tokio::select! {
                biased;
                _ = &mut finished => break,
                _ = ticks.tick() => true,
                () = has_losses => false,
            };
            self.save(losses).await;
            if is_tick {
                self.sync().await;
            }
        }
        self.retry_at = self.retry_at.map(|_| Instant::now());
        self.save(losses).await;
        self.sync().await;
    }

    async fn save(&mut self, losses: &Mutex<Losses>) {
        // We read the span first, so all of its losses are either in the backlog or already saved.
        let span = losses.lock().coverage.spans().last().copied();
        let backlog = self.inbox.0.send_replace(Backlog {
            is_writing: true,
            ..Backlog::default()
        });
        if self.retry_at.is_none_or(|at| at <= Instant::now()) {
            let written = self.write(losses, backlog, span).await;
            self.note(written);
        }
        self.inbox
            .0
            .send_modify(|backlog| backlog.is_writing = false);
    }

    async fn write(
        &mut self,
        losses: &Mutex<Losses>,
        backlog: Backlog,
        span: Option<Span>,
    ) -> io::Result<()> {
        let has_overflowed = backlog.has_overflowed();
        let mut entries = backlog.entries;
        self.has_unsynced_losses |= !entries.is_empty();
        entries.extend(span.filter(|_| span != self.saved_span).map(Entry::Span));
        self.saved_span = span;
        let mut frames = BytesMut::new();
        format::put_frames(&entries, &mut frames);
        self.file_bytes += frames.len();
        match self.file.clone() {
            Some(file) if !has_overflowed && self.file_bytes <= FILE_BYTES_MAX => {
                if !frames.is_empty() {
                    spawn_blocking(move || (&*file).write_all(&frames)).await??;
                }
            }
            _ => {
                let entries = losses.lock().entries();
                let (path, cluster) = (self.path.clone(), self.cluster);
                let (file, bytes) =
                    spawn_blocking(move || rewrite(&path, cluster, &entries)).await??;
                (self.file, self.file_bytes) = (Some(Arc::new(file)), bytes);
            }
        }
        Ok(())
    }

    async fn sync(&mut self) {
        if let Some(file) = self.file.clone()
            && std::mem::take(&mut self.has_unsynced_losses)
        {
            let synced = spawn_blocking(move || file.sync_data()).await;
            self.note(synced.unwrap_or_else(|error| Err(error.into())));
        }
    }

    /// Notes the outcome of using the disk, logging only the first of a series of failures.
    fn note(&mut self, outcome: io::Result<()>) {
        let was_failing = self.retry_at.take().is_some();
        let Err(error) = outcome else { return };
        if !was_failing {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "failed to save the record of lost locks; keeping it in memory and retrying"
            );
        }
        self.file = None;
        self.retry_at = Some(Instant::now() + RETRY_AFTER);
    }
}

/// Atomically replaces the file, and returns the new one along with its size.
fn rewrite(path: &Path, cluster: ClusterId, entries: &[Entry]) -> io::Result<(File, usize)> {
    let mut bytes = format::header(cluster);
    format::put_frames(entries, &mut bytes);
    let temporary = path.with_added_extension("new");
    let replace = || {
        let mut file = File::create(&temporary)?;
        file.write_all(&bytes)?;
        file.sync_data()?;
        fs::rename(&temporary, path)?;
        File::open(path.with_file_name("."))?.sync_all()?;
        Ok((file, bytes.len()))
    };
    // If the disk is full, the member needs the space more than we do.
    replace().inspect_err(|_| drop(fs::remove_file(&temporary)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::losses::tests::loss;

    const CLUSTER: ClusterId = ClusterId::new(7);

    async fn lose(saver: &mut Saver, losses: &Mutex<Losses>, lost: Vec<Loss>) {
        for loss in &lost {
            losses.lock().add(loss.clone());
        }
        saver.inbox.add(&lost);
        saver.save(losses).await;
    }

    fn loaded(path: &Path) -> Vec<Entry> {
        let mut losses = Losses::default();
        Saver::new(path, CLUSTER).load(&mut losses);
        losses.entries()
    }

    #[tokio::test]
    async fn file_stays_bounded_and_keeps_the_newest_losses() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("losses");
        let (mut saver, losses) = (Saver::new(&path, CLUSTER), Mutex::default());
        let large = |at| {
            let mut loss = loss("a", at);
            loss.hold.owner = Some("x".repeat(30_000).into());
            loss
        };
        // The last batch overflows the inbox.
        for batch in [0..100, 100..200, 200..300, 300..400, 400..600] {
            lose(&mut saver, &losses, batch.clone().map(large).collect()).await;
            assert!(fs::metadata(&path).unwrap().len() <= FILE_BYTES_MAX as u64);
            let saved = loaded(&path);
            for at in batch.end - 100..batch.end {
                assert!(saved.contains(&Entry::Loss(large(at).into())), "{at}");
            }
        }
    }

    #[tokio::test]
    async fn losses_are_saved_once_a_failing_disk_recovers() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("losses");
        let (mut saver, losses) = (Saver::new(&path, CLUSTER), Mutex::default());
        fs::create_dir(&path).unwrap();
        lose(&mut saver, &losses, vec![loss("a", 1)]).await;
        assert!(!path.with_added_extension("new").exists());

        fs::remove_dir(&path).unwrap();
        assert!(saver.retry_at.replace(Instant::now()).is_some());
        lose(&mut saver, &losses, vec![loss("a", 2)]).await;
        lose(&mut saver, &losses, vec![loss("a", 3)]).await;
        let expected = [1, 2, 3].map(|at| Entry::Loss(loss("a", at).into()));
        assert_eq!(loaded(&path)[..3], expected);
    }
}
