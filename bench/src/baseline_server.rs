//! Implements a baseline gRPC server that stores nothing.
//!
//! It's a useful reference point because it only pays the costs that no server can avoid. In
//! [`Mode::Fsync`], it acknowledges a put after writing a record of the same size to a preallocated
//! file and syncing it, and many puts can share one sync. In [`Mode::Null`], it acknowledges puts
//! immediately. Range requests return made-up keys, and no other methods are supported.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use net::cork::{CORKED_BYTES_MAX, cork};
use proto::etcdserverpb::kv_server::{Kv, KvServer};
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};
use proto::mvccpb::KeyValue;
use tls::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

use crate::certificate::Certificate;
use crate::keys::VALUE_BYTES;
use crate::log_file::LogFile;

/// The maximum number of puts queued for the disk. Further calls wait until there's room.
const QUEUE_PUTS: usize = 65_536;
/// The maximum number of puts that share one sync.
const GROUP_PUTS: usize = 4_096;
/// The maximum number of keys in a range response.
const RANGE_KEYS_MAX: i64 = 1_000;

/// What the server does before acknowledging a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Mode {
    /// Acknowledge each put immediately.
    Null,
    /// Wait for an fdatasync, which several puts can share.
    Fsync,
}

impl Mode {
    /// Returns the name used on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Fsync => "fsync",
        }
    }
}

/// How many worker threads the async runtime uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Workers {
    /// One thread, which has the least overhead on machines with few cores.
    #[value(name = "1")]
    One,
    /// Two threads.
    #[value(name = "2")]
    Two,
}

impl Workers {
    /// Returns the name used on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::One => "1",
            Self::Two => "2",
        }
    }

    fn count(self) -> usize {
        match self {
            Self::One => 1,
            Self::Two => 2,
        }
    }
}

/// Command-line options for the baseline server.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Address to listen on.
    #[arg(long)]
    listen: SocketAddr,
    /// Directory for the TLS certificate and the log file.
    #[arg(long)]
    folder: PathBuf,
    /// What to do before acknowledging a put.
    #[arg(long, value_enum)]
    mode: Mode,
    /// Number of worker threads.
    #[arg(long, value_enum)]
    workers: Workers,
}

/// Runs the server until the process is killed.
///
/// # Errors
///
/// Fails if the address or one of the files can't be used.
pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let disk = match options.mode {
        Mode::Null => None,
        Mode::Fsync => Some(start_disk(&options.folder)?),
    };
    let service = KvServer::new(Baseline {
        disk,
        value: vec![b'v'; VALUE_BYTES].into(),
    });
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(options.workers.count())
        .enable_all()
        .build()?;
    let tls = Certificate::in_dir(&options.folder)?.acceptor()?;
    // Run on a worker instead of this thread, so that one worker really means one thread.
    let server = runtime.spawn(listen(options.listen, tls, service));
    Ok(runtime.block_on(server)??)
}

async fn listen(address: SocketAddr, tls: Acceptor, service: KvServer<Baseline>) -> io::Result<()> {
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        // The client reports any connection errors.
        tokio::spawn(serve(stream, tls.clone(), service.clone()));
    }
}

/// Serves one connection. Like a real member, it coalesces responses that are ready at the same
/// time into one write.
async fn serve(
    stream: TcpStream,
    tls: Acceptor,
    service: KvServer<Baseline>,
) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let (stream, cork) = cork(tls.accept(stream).await?, CORKED_BYTES_MAX);
    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(None)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service));
    Ok(cork.drive(connection).await??)
}

/// A put that's waiting for the disk. We send the put's revision through this channel.
type Waiting = oneshot::Sender<i64>;

fn start_disk(dir: &Path) -> io::Result<mpsc::Sender<Waiting>> {
    let file = LogFile::create(dir)?;
    let (sender, receiver) = mpsc::channel(QUEUE_PUTS);
    std::thread::Builder::new()
        .name("disk".to_owned())
        .spawn(move || {
            if let Err(error) = write_groups(file, receiver) {
                give_up(&error);
            }
        })?;
    Ok(sender)
}

/// Exits the process after a failed write. If we kept going, the baseline would look faster than it
/// is.
fn give_up(error: &io::Error) {
    eprintln!("baseline: {error}");
    std::process::exit(1);
}

/// Runs the group commit loop, which repeatedly writes and syncs all waiting puts and then
/// acknowledges them.
fn write_groups(mut file: LogFile, mut receiver: mpsc::Receiver<Waiting>) -> io::Result<()> {
    let mut group = Vec::with_capacity(GROUP_PUTS);
    let mut revision = 1;
    while receiver.blocking_recv_many(&mut group, GROUP_PUTS) > 0 {
        file.append(group.len())?;
        for waiting in group.drain(..) {
            revision += 1;
            // If the caller has disconnected, we just drop the response.
            waiting.send(revision).unwrap_or(());
        }
    }
    Ok(())
}

struct Baseline {
    disk: Option<mpsc::Sender<Waiting>>,
    value: Bytes,
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        cluster_id: 1,
        member_id: 2,
        revision,
        raft_term: 3,
    })
}

fn gone<E>(_: E) -> Status {
    Status::unavailable("the disk thread exited")
}

#[tonic::async_trait]
impl Kv for Baseline {
    type RangeStreamStream = tokio_stream::Empty<Result<RangeStreamResponse, Status>>;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let RangeRequest { key, limit, .. } = request.into_inner();
        let pair = KeyValue {
            key,
            value: self.value.clone(),
            create_revision: 4,
            mod_revision: 5,
            version: 1,
            ..KeyValue::default()
        };
        let count = limit.clamp(1, RANGE_KEYS_MAX);
        let kvs = vec![pair; usize::try_from(count).unwrap_or(1)];
        Ok(Response::new(RangeResponse {
            header: header(100),
            kvs,
            more: false,
            count,
        }))
    }

    async fn put(&self, _request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let revision = match &self.disk {
            None => 1,
            Some(disk) => {
                let (sender, receiver) = oneshot::channel();
                disk.send(sender).await.map_err(gone)?;
                receiver.await.map_err(gone)?
            }
        };
        Ok(Response::new(PutResponse {
            header: header(revision),
            prev_kv: None,
        }))
    }

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(Status::unimplemented(
            "the baseline only supports Put and Range",
        ))
    }

    async fn delete_range(
        &self,
        _: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        Err(Status::unimplemented(
            "the baseline only supports Put and Range",
        ))
    }

    async fn txn(&self, _: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        Err(Status::unimplemented(
            "the baseline only supports Put and Range",
        ))
    }

    async fn compact(
        &self,
        _: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        Err(Status::unimplemented(
            "the baseline only supports Put and Range",
        ))
    }
}
