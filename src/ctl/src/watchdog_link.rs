//! The socket between this program and its watchdog, and the messages on it.
//!
//! The socket is the watchdog's standard input. Its first byte carries the file descriptor for the
//! standard input of the user's program. Then each message is a line of JSON: a [`Launch`] and
//! [`Order`]s to the watchdog, and [`Report`]s from it. Each side learns of the other's death from
//! the end of the stream.

use std::ffi::{OsStr, OsString};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net;
use std::time::Duration;

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;

/// The first message to the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(crate) program: Program,
    pub(crate) deadline: Deadline,
    /// The time between SIGTERM and SIGKILL, if the watchdog ends the program without an order.
    pub(crate) grace: Duration,
}

/// A user's program. It is not among the watchdog's own arguments, because `pkill -f` with the
/// program's name must not hit the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) struct Program {
    pub(crate) path: OsString,
    pub(crate) arguments: Vec<OsString>,
    /// Variables in addition to those of this process.
    pub(crate) variables: Vec<(OsString, OsString)>,
}

/// The uptimes at which the program and its descendants get SIGTERM and SIGKILL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Deadline {
    pub(crate) terminate_at: Duration,
    pub(crate) kill_at: Duration,
}

/// A later message to the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    /// Sends a signal to the program alone.
    Forward { signal: i32, is_from_terminal: bool },
    /// Moves the deadline, but never to an earlier time.
    Extend(Deadline),
    /// Ends the program and its descendants: with SIGTERM, and after `grace` with SIGKILL.
    Stop { grace: Duration },
    /// After the program's exit, lets its descendants run on, unless a stop has begun.
    Detach,
}

/// A message from the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    /// The program runs, with this process id.
    Started(i32),
    /// The program could not start, for this reason.
    Failed(String),
    /// The deadline came before the program's exit.
    Expired,
    /// The program has ended, with this status of `wait(2)`. The watchdog then needs an order for
    /// the descendants.
    Exited(i32),
    /// Nothing is left to watch, and the watchdog exits.
    Finished,
}

/// One end of the socket.
pub(crate) struct Link(Lines<BufReader<UnixStream>>);

impl Program {
    pub(crate) fn new(path: &OsStr, arguments: &[OsString]) -> Self {
        Self {
            path: path.to_owned(),
            arguments: arguments.to_vec(),
            variables: Vec::new(),
        }
    }

    /// Sets an environment variable.
    pub(crate) fn env(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.variables.push((name.into(), value.into()));
        self
    }
}

impl Deadline {
    pub(crate) const NEVER: Self = Self {
        terminate_at: Duration::MAX,
        kill_at: Duration::MAX,
    };
}

impl Link {
    /// Returns this program's end and the watchdog's end. `input` is for the user's program.
    pub(crate) fn open(input: BorrowedFd<'_>) -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = net::UnixStream::pair()?;
        let descriptors = [input];
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(
            &ours,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::empty(),
        )?;
        Ok((Self::new(ours)?, theirs.into()))
    }

    /// Returns the watchdog's end, and the standard input for the user's program.
    pub(crate) fn accept() -> io::Result<(Self, OwnedFd)> {
        let socket = net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let mut data = [IoSliceMut::new(&mut byte)];
        recvmsg(&socket, &mut data, &mut control, RecvFlags::empty())?;
        let input = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        // Unlike the received descriptor, its copy is closed at an exec.
        let input = input.ok_or(io::ErrorKind::InvalidData)?.try_clone()?;
        Ok((Self::new(socket)?, input))
    }

    /// Sends a message. If the other side is gone, [`Self::receive`] tells that.
    pub(crate) async fn send(&mut self, message: impl Serialize) {
        let line = serde_json::to_string(&message).expect("a message has no map") + "\n";
        let _ = self.0.get_mut().write_all(line.as_bytes()).await;
    }

    /// Waits for a message. None: the other side is gone.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost.
    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        let line = self.0.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }

    fn new(socket: net::UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self(BufReader::new(UnixStream::from_std(socket)?).lines()))
    }
}
