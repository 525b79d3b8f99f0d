//! Serves a single file through FUSE, delaying the completion of each write.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Config, FileAttr, FileHandle, FileType, Filesystem, INodeNo, KernelConfig,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyWrite, Request, WriteFlags,
};

/// How many requests can be in flight. Any others wait in the kernel.
const QUEUE_DEPTH: u16 = 128;

pub(super) struct DelayedFile {
    file: File,
    size: u64,
    delay: Duration,
    pending: SyncSender<PendingWrite>,
}

struct PendingWrite {
    due: Instant,
    bytes: u32,
    reply: ReplyWrite,
}

impl DelayedFile {
    /// Mounts `file` over the regular file at `path` until the session is dropped.
    pub(super) fn mount(file: File, path: &Path, delay: Duration) -> io::Result<BackgroundSession> {
        let (pending, queue) = sync_channel::<PendingWrite>(QUEUE_DEPTH.into());
        // Every write has the same delay, so they come due in the order they arrived.
        std::thread::spawn(move || {
            for write in queue {
                std::thread::sleep(write.due.saturating_duration_since(Instant::now()));
                write.reply.written(write.bytes);
            }
        });
        let delayed = Self {
            size: file.metadata()?.len(),
            file,
            delay,
            pending,
        };
        fuser::spawn_mount(delayed, path, &Config::default())
    }
}

impl Filesystem for DelayedFile {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        config
            .set_max_background(QUEUE_DEPTH)
            .map(drop)
            .map_err(|_| io::Error::other("failed to set the FUSE queue depth"))
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: self.size,
            blocks: self.size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4_096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(3_600), &attributes);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut data = vec![0; size as usize];
        match self.file.read_at(&mut data, offset) {
            Ok(bytes) => reply.data(&data[..bytes]),
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let due = Instant::now() + self.delay;
        if let Err(error) = self.file.write_all_at(data, offset) {
            return reply.error(error.into());
        }
        let bytes = u32::try_from(data.len()).expect("FUSE uses 32-bit lengths");
        // If sending fails, dropping the reply reports an I/O error.
        let _ = self.pending.send(PendingWrite { due, bytes, reply });
    }
}
