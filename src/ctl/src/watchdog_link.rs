//! Defines the socket and the messages that the CLI and its watchdog use to communicate.
//!
//! The socket is the watchdog's stdin. The first byte carries the file descriptor that will become
//! stdin for the user's program. After that, each message is a line of JSON: the CLI sends a
//! [`Launch`] followed by [`Order`]s, and the watchdog sends back [`Report`]s. EOF means that the
//! other side has died or hung up.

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

use crate::session_deletion::SessionDeletion;

/// The first message sent to the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(crate) program: Program,
    pub(crate) deadline: Deadline,
    /// The time between SIGTERM and SIGKILL when the watchdog decides on its own to stop the
    /// program.
    pub(crate) grace: Duration,
    /// The session to delete if the wrapper is killed, once the program's processes are all gone.
    pub(crate) deletion: Option<SessionDeletion>,
}

/// The user's program. We don't pass it in the watchdog's arguments, so that running `pkill -f` on
/// the program's name won't hit the watchdog too.
#[derive(Serialize, Deserialize)]
pub(crate) struct Program {
    pub(crate) path: OsString,
    pub(crate) arguments: Vec<OsString>,
    /// Variables to add to the inherited environment.
    pub(crate) variables: Vec<(OsString, OsString)>,
}

/// The uptimes at which the program and its descendants are sent SIGTERM and SIGKILL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Deadline {
    pub(crate) terminate_at: Duration,
    pub(crate) kill_at: Duration,
}

/// A message sent to the watchdog after the launch.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    /// Sends a signal to the program, but not to its descendants.
    Forward { signal: i32, is_from_terminal: bool },
    /// Extends the deadline. This never moves the deadline earlier.
    Extend(Deadline),
    /// Sends SIGTERM to the program and its descendants, followed by SIGKILL after `grace`.
    Stop { grace: Duration },
    /// Stops the descendants after the program has exited, except for those that have called
    /// `setsid`. Has no effect if a stop has already begun.
    StopExceptDaemons,
    /// Leaves the descendants running after the program has exited, unless a stop has already
    /// begun.
    Detach,
}

/// A message from the watchdog.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    /// The program started with this process ID.
    Started(i32),
    /// The program couldn't be started, for the given reason.
    Failed(String),
    /// The deadline passed before the program exited.
    Expired,
    /// The program exited with this `wait(2)` status. The watchdog then waits to be told what to do
    /// with the descendants.
    Exited(i32),
    /// The watchdog has nothing left to do and is exiting.
    Finished,
}

pub(crate) struct Link(Lines<BufReader<UnixStream>>);

impl Program {
    pub(crate) fn new(path: &OsStr, arguments: &[OsString]) -> Self {
        Self {
            path: path.to_owned(),
            arguments: arguments.to_vec(),
            variables: Vec::new(),
        }
    }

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
    /// Creates a link and returns our end and the watchdog's end. `input` is passed along as stdin
    /// for the user's program.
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

    /// Returns the watchdog's end of the link, along with the stdin for the user's program.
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
        // We make a copy because, unlike the descriptor we received, the copy is close-on-exec.
        let input = input.ok_or(io::ErrorKind::InvalidData)?.try_clone()?;
        Ok((Self::new(socket)?, input))
    }

    /// Sends a message, ignoring any error. If the other side has died, [`Self::receive`] will
    /// report it.
    pub(crate) async fn send(&mut self, message: impl Serialize) {
        let line = serde_json::to_string(&message).expect("a message has no map") + "\n";
        let _ = self.0.get_mut().write_all(line.as_bytes()).await;
    }

    /// Waits for the next message. Returns `None` if the other side is gone.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. No message is lost if it's canceled.
    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        let line = self.0.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }

    fn new(socket: net::UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self(BufReader::new(UnixStream::from_std(socket)?).lines()))
    }
}
