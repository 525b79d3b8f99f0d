//! Provides the building blocks for event streams: framing, cursors, resumption, and streams that
//! watch a single resource.

pub(crate) mod cursor;
pub(crate) mod framing;
pub(crate) mod heartbeat;
pub(crate) mod resource_stream;
pub(crate) mod resume;
pub(crate) mod subscriber_stream;
pub(crate) mod subscription;
pub(crate) mod wait_queue_front;
