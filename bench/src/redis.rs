//! Implements a client for Redis locks.
//!
//! Like the common libraries, it acquires a lock with `SET key value NX PX ttl`, retries every 100
//! ms, and renews the lock while it's held.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;

use crate::sample::Failure;

/// The default in redis-py.
const RETRY: Duration = Duration::from_millis(100);

pub(crate) struct Redis(BufStream<TcpStream>);

impl Redis {
    /// Connects to the Redis server at `address`.
    ///
    /// # Errors
    ///
    /// Fails if nothing is listening.
    pub(crate) async fn connect(address: SocketAddr) -> Result<Self, Failure> {
        Ok(Self(BufStream::new(TcpStream::connect(address).await?)))
    }

    /// Sends a command and returns its reply.
    ///
    /// This only works for commands whose reply is a single line, such as `+OK`, `:1`, or `$-1` (no
    /// value).
    ///
    /// # Errors
    ///
    /// Fails if the connection breaks or Redis rejects the command.
    pub(crate) async fn command(&mut self, words: &[&str]) -> Result<String, Failure> {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            request += &format!("${}\r\n{word}\r\n", word.len());
        }
        self.0.write_all(request.as_bytes()).await?;
        self.0.flush().await?;
        let mut response = String::new();
        self.0.read_line(&mut response).await?;
        match response.trim_end() {
            "" => Err(Failure::broken("Redis closed the connection")),
            error if error.starts_with('-') => Err(Failure::broken(error)),
            response => Ok(response.to_owned()),
        }
    }

    /// Waits until it has acquired the lock `name` for `ttl`.
    ///
    /// # Errors
    ///
    /// Fails if Redis rejects the command or the connection breaks. After a broken connection, the
    /// lock may remain held until `ttl` expires.
    pub(crate) async fn lock(&mut self, name: &str, ttl: Duration) -> Result<(), Failure> {
        let ttl = ttl.as_millis().to_string();
        while self
            .command(&["SET", name, "held", "NX", "PX", &ttl])
            .await?
            != "+OK"
        {
            tokio::time::sleep(RETRY).await;
        }
        Ok(())
    }

    /// Keeps renewing the lock until a renewal fails, and returns that failure.
    pub(crate) async fn keep(&mut self, name: &str, ttl: Duration) -> Failure {
        loop {
            tokio::time::sleep(ttl / 3).await;
            if let Err(failure) = self
                .command(&["PEXPIRE", name, &ttl.as_millis().to_string()])
                .await
            {
                return failure;
            }
        }
    }
}
