//! Monitors storage for stalls.
//!
//! The watchdog publishes each stage's waits, logs stalls and slow syncs, and reports a fault if a
//! disk call hangs. It runs on its own thread because reading from a stalled disk can block the
//! runtime's workers.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use wal::{Activity, Step};

use crate::fault::FaultReport;
use crate::handle::Handle;
use crate::stall::meter::{CHECK_INTERVAL, Meter};
use crate::stall::stage::{Stage, Stall};
use crate::{Error, Execution};

/// We warn about any log sync that takes at least this long. This is the same threshold that etcd
/// uses.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// A write of at least this many bytes is large enough to explain a slow sync.
const LARGE_BYTES: usize = 1 << 20;

pub(crate) struct Watchdog {
    handle: Handle,
    log: Arc<Activity>,
    fault: FaultReport,
    meters: [Meter; Stage::ALL.len()],
    sync: RunningSync,
    /// The stage whose stall we logged most recently. This is cleared when the stall ends.
    stalled: Option<Stage>,
}

/// What we know about the log sync that's in progress.
#[derive(Debug, Default)]
struct RunningSync {
    bytes: usize,
    is_beside_flush: bool,
}

/// A handle to the watchdog's thread. Dropping the handle joins the thread, so that the thread
/// doesn't keep the store open.
struct WatchdogThread {
    stop: mpsc::SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Watchdog {
    pub(crate) fn new(handle: Handle, log: Arc<Activity>, fault: FaultReport) -> Self {
        Self {
            handle,
            log,
            fault,
            meters: Default::default(),
            sync: RunningSync::default(),
            stalled: None,
        }
    }

    /// Runs the watchdog until the future is dropped.
    pub(crate) async fn run(mut self, execution: Execution) {
        let fault = self.fault.clone();
        match execution {
            Execution::Threads => match self.spawn() {
                Ok(_thread) => std::future::pending().await,
                Err(error) => fault.report(Error::Thread(error)),
            },
            Execution::Inline(_) => loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                self.check();
            },
        }
    }

    fn spawn(mut self) -> std::io::Result<WatchdogThread> {
        let (stop, stopped) = mpsc::sync_channel(1);
        let thread = thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || {
                while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    self.check();
                }
            })?;
        Ok(WatchdogThread {
            stop,
            thread: Some(thread),
        })
    }

    fn check(&mut self) {
        self.measure();
        self.record_stall();
        let Some(timeout) = self.handle.config.disk_stall_timeout else {
            return;
        };
        for stage in Stage::ALL {
            let waited = self.handle.waited(stage);
            if stage.is_disk_call() && waited >= timeout {
                self.fault
                    .report(Error::DiskStalled(Stall { stage, waited }));
            }
        }
    }

    fn measure(&mut self) {
        let [log, store, apply] = &mut self.meters;
        let log_step = self.log.step();
        let store_step = self.handle.applied.reader.write_step();
        if let Some(took) = log.check(log_step) {
            std::mem::take(&mut self.sync).log_if_slow(took);
            let advice = self.handle.syncs.lock().record(took, self.handle.timing());
            if let Some(advice) = advice {
                tracing::warn!(
                    ?took,
                    "log syncs are too slow for the election timeout; use a faster disk, or \
                     {advice}"
                );
            }
        }
        if log_step.is_running {
            self.sync.bytes = self.log.bytes();
            self.sync.is_beside_flush |= store_step.is_running;
        }
        store.check(store_step);
        let status = self.handle.status();
        apply.check(Step {
            // The state machine may be waiting for a large flush, so the flush's steps count as
            // progress too.
            number: status.applied.get() + store_step.number,
            is_running: status.applied < status.committed,
        });
        *self.handle.waits.lock() = self.meters.each_ref().map(Meter::waits);
    }

    fn record_stall(&mut self) {
        let stall = self.handle.stall();
        let stage = stall.map(|stall| stall.stage);
        self.handle.recent_stall.lock().check(stage);
        if std::mem::replace(&mut self.stalled, stage) == stage {
            return;
        }
        match stall {
            Some(reason) => {
                tracing::warn!(%reason, "this member is stalled and reporting not ready; check its disk")
            }
            None => tracing::info!("this member is no longer stalled"),
        }
    }
}

impl RunningSync {
    fn log_if_slow(self, took: Duration) {
        if took < SLOW_SYNC {
            return;
        }
        let cause = if self.bytes >= LARGE_BYTES {
            "large write"
        } else if self.is_beside_flush {
            "concurrent write to the store"
        } else {
            "slow or busy disk"
        };
        tracing::warn!(
            ?took,
            bytes = self.bytes,
            cause,
            "slow write-ahead log sync"
        );
    }
}

impl Drop for WatchdogThread {
    fn drop(&mut self) {
        // These calls only fail if the thread panicked, and the panic message has already been
        // printed.
        let _ = self.stop.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
