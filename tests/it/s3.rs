//! Runs a real S3 server (MinIO) behind a proxy that can break uploads.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;
use testkit::{Ca, Poller, free_port};
use testkit_process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// While uploads are broken, the proxy closes a connection once the client has sent this many
/// bytes.
const BREAK_AFTER_BYTES: usize = 256 * 1024;

/// An S3 server with a bucket named `backups`. Dropping it kills the server.
pub(crate) struct S3 {
    _process: Process,
    proxy_url: String,
    is_broken: Arc<AtomicBool>,
    _dir: TempDir,
}

impl S3 {
    pub(crate) async fn start() -> Self {
        Self::start_in(tempfile::tempdir().expect("a temporary folder"), "http").await
    }

    /// Starts a server whose certificate is signed by `ca`.
    pub(crate) async fn start_with_tls(ca: &Ca) -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let certs = dir.path().join("certs");
        std::fs::create_dir(&certs).expect("a folder");
        ca.sign_for_host("minio", "127.0.0.1");
        for (from, to) in [("minio.pem", "public.crt"), ("minio.key", "private.key")] {
            std::fs::copy(ca.path(from), certs.join(to)).expect("a copy");
        }
        Self::start_in(dir, "https").await
    }

    async fn start_in(dir: TempDir, scheme: &str) -> Self {
        std::fs::create_dir_all(dir.path().join("data/backups")).expect("a folder");
        let address = format!("127.0.0.1:{}", free_port());
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut minio = Command::new("minio");
        minio
            .args(["server", "--address", &address, "--certs-dir", "certs"])
            .arg(dir.path().join("data"))
            .current_dir(dir.path())
            .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let mut process = Process::new(dir.path().join("minio.log"));
        process
            .spawn(&mut minio)
            .expect("`make test-all` puts minio on the PATH");
        let server = Self {
            _process: process,
            proxy_url: format!("{scheme}://{}", proxy.local_addr().expect("an address")),
            is_broken: Arc::default(),
            _dir: dir,
        };
        let mut health = Command::new("curl");
        health
            .args(["--silent", "--fail", "--insecure", "--noproxy", "*"])
            .arg(format!("{scheme}://{address}/minio/health/cluster"));
        let poller = Poller::start();
        while !health.status().expect("curl runs").success() {
            poller.wait("MinIO does not start").await;
        }
        let is_broken = Arc::clone(&server.is_broken);
        tokio::spawn(async move {
            while let Ok((client, _)) = proxy.accept().await {
                tokio::spawn(forward(client, address.clone(), Arc::clone(&is_broken)));
            }
        });
        server
    }

    /// Returns the environment variables that this server's clients need.
    pub(crate) fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("AWS_ACCESS_KEY_ID", "minioadmin"),
            ("AWS_SECRET_ACCESS_KEY", "minioadmin"),
            ("AWS_ENDPOINT_URL", &self.proxy_url),
            ("AWS_ALLOW_HTTP", "true"),
        ]
        .map(|(name, value)| (name, value.to_owned()))
    }

    /// Sets whether the proxy drops the connection during large uploads.
    pub(crate) fn break_uploads(&self, is_broken: bool) {
        self.is_broken.store(is_broken, Ordering::Relaxed);
    }

    /// Overwrites an object, using curl as an independent client.
    pub(crate) fn overwrite(&self, url: &str, content: &str) {
        let output = Command::new("curl")
            .args([
                "--silent",
                "--fail-with-body",
                "--user",
                "minioadmin:minioadmin",
            ])
            .args(["--aws-sigv4", "aws:amz:us-east-1:s3"])
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .args(["--header", "content-type: text/plain"])
            .args(["--request", "PUT", "--data-binary", content])
            .arg(url.replace("s3:/", &self.proxy_url))
            .output()
            .expect("curl runs");
        assert!(output.status.success(), "{output:?}");
    }
}

async fn forward(
    client: TcpStream,
    server: String,
    is_broken: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let (mut from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    let (mut from_client, mut to_client) = client.into_split();
    let requests = async {
        let mut buffer = vec![0; 64 * 1024];
        let mut sent = 0;
        loop {
            let length = from_client.read(&mut buffer).await?;
            sent += length;
            if length == 0 || sent > BREAK_AFTER_BYTES && is_broken.load(Ordering::Relaxed) {
                return Ok(());
            }
            to_server.write_all(&buffer[..length]).await?;
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = tokio::io::copy(&mut from_server, &mut to_client) => ended.map(drop),
    }
}
