//! Tests the limits, compression, permits, and counters of gRPC call bodies.

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::Response;
use http_body::{Body, Frame};
use http_body_util::{BodyExt, Full, StreamBody};
use prometheus_client::metrics::counter::Counter;
use tonic::{Code, Status};

use crate::connection::account::Account;
use crate::encoding_limiter::{INLINE_BYTES_MAX, single_permit};
use crate::frame::compression::{Inflater, PREFIX_BYTES};
use crate::frame::inbound::STREAMS;
use crate::frame::{Inbound, Outbound, bytes_max_of};
use crate::methods::Method;

const PUT: &str = "/etcdserverpb.KV/Put";

fn inbound(
    path: &str,
    pieces: &[&[u8]],
) -> impl Body<Data = Bytes, Error = Status> + Unpin + use<> {
    let frames: Vec<_> = pieces
        .iter()
        .map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece))))
        .collect();
    Inbound::new(
        StreamBody::new(futures::stream::iter(frames)),
        path,
        1000,
        Counter::default(),
        None,
    )
}

pub(super) fn message(length: usize) -> Vec<u8> {
    let announced = u32::try_from(length)
        .expect("a short message")
        .to_be_bytes();
    [&[0][..], &announced, &vec![7; length]].concat()
}

/// Returns the body of a gzip-compressed call, coming from the address that owns `memory`.
fn call_of(
    memory: &Account,
    path: &str,
    pieces: &[&[u8]],
) -> impl Body<Data = Bytes, Error = Status> + Unpin + use<> {
    let frames: Vec<_> = pieces
        .iter()
        .map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece))))
        .collect();
    let body = StreamBody::new(futures::stream::iter(frames));
    Inbound::new(
        body,
        path,
        1 << 21,
        Counter::default(),
        Some(memory.share()),
    )
    .inflating(Inflater::new(memory.share(), single_permit()))
}

fn compressed(gzip: &[u8]) -> Vec<u8> {
    [
        &[1][..],
        &u32::try_from(gzip.len())
            .expect("a short message")
            .to_be_bytes(),
        gzip,
    ]
    .concat()
}

/// Returns a compressed version of `message(length)`.
fn gzipped(length: usize, level: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(&vec![7; length]).expect("a vector grows");
    compressed(&encoder.finish().expect("a vector grows"))
}

async fn read(body: impl Body<Data = Bytes, Error = Status>) -> Result<Vec<u8>, Code> {
    body.collect()
        .await
        .map(|all| all.to_bytes().to_vec())
        .map_err(|status| status.code())
}

/// Polls `body` until it has forwarded exactly `bytes` bytes, and no further.
async fn read_only(body: &mut (impl Body<Data = Bytes, Error = Status> + Unpin), mut bytes: usize) {
    while bytes > 0 {
        bytes -= body
            .frame()
            .await
            .expect("a frame")
            .expect("no error")
            .data_ref()
            .map_or(0, Bytes::len);
    }
}

#[tokio::test]
async fn messages_are_decompressed_across_any_chunk_boundary() {
    let memory = Account::unlimited();
    let fast = Compression::fast();
    let sent = [gzipped(300, fast), message(3), gzipped(0, fast)].concat();
    let plain = [message(300), message(3), message(0)].concat();
    for cut in 0..=sent.len() {
        let body = call_of(&memory, STREAMS[0], &[&sent[..cut], &sent[cut..]]);
        assert_eq!(read(body).await, Ok(plain.clone()), "cut at {cut}");
    }
    let long = gzipped(100_000, Compression::none());
    assert_eq!(
        read(call_of(&memory, PUT, &[&long])).await,
        Ok(message(100_000))
    );
    for invalid in [
        &sent[..9],
        &compressed(b"no gzip"),
        &compressed(&long[PREFIX_BYTES..5000]),
    ] {
        assert_eq!(
            read(call_of(&memory, PUT, &[invalid])).await,
            Err(Code::Internal)
        );
    }
}

#[tokio::test]
async fn methods_that_expect_small_messages_reject_large_ones() {
    let memory = Account::unlimited();
    for path in STREAMS.into_iter().chain([
        "/etcdserverpb.Auth/Authenticate",
        "/grpc.health.v1.Health/Check",
    ]) {
        let most = bytes_max_of(path, usize::MAX);
        assert!(most < 140_000, "{path}");
        assert_eq!(
            read(call_of(
                &memory,
                path,
                &[&gzipped(most, Compression::fast())]
            ))
            .await,
            Ok(message(most))
        );
        for sent in [message(most + 1), gzipped(most + 1, Compression::fast())] {
            assert_eq!(
                read(call_of(&memory, path, &[&sent])).await,
                Err(Code::ResourceExhausted),
                "{path}"
            );
        }
    }
}

#[tokio::test]
async fn largest_message_is_charged_until_call_completes() {
    let used = |account: &Account| account.memory().used(admission::Purpose::Requests);
    for sent in [message(100_000), gzipped(100_000, Compression::fast())] {
        let memory = Account::unlimited();
        let before = used(&memory);
        let mut body = call_of(&memory, STREAMS[0], &[&sent, &message(0)]);
        read_only(&mut body, 100_000 + 2 * PREFIX_BYTES).await;
        assert!(used(&memory) >= before + 100_000);
        drop(body);
        assert!(used(&memory) >= before + 100_000);
        let client = memory.memory();
        drop(memory);
        assert_eq!(client.used(admission::Purpose::Requests), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_large_messages_wait_for_permit() {
    let memory = Account::unlimited();
    let share = single_permit();
    let call = |path: &str, sent: &[u8]| {
        let body = Full::new(Bytes::copy_from_slice(sent));
        Inbound::new(body, path, 1 << 21, Counter::default(), None)
            .limited_by(share.clone())
            .inflating(Inflater::new(memory.share(), share.clone()))
    };
    let passes = async |sent: &[u8]| {
        let timeout = std::time::Duration::from_secs(60);
        tokio::time::timeout(timeout, read(call(PUT, sent)))
            .await
            .is_ok()
    };
    let large = message(INLINE_BYTES_MAX + 1);
    let expands = gzipped(INLINE_BYTES_MAX + 1, Compression::best());
    for sent in [&large, &expands] {
        let mut decoding = call(PUT, sent);
        read_only(&mut decoding, large.len()).await;
        assert!(!passes(&large).await && !passes(&expands).await);
        assert!(passes(&message(INLINE_BYTES_MAX)).await);
        assert!(passes(&gzipped(100, Compression::fast())).await);
        assert!(decoding.frame().await.is_none());
        assert!(passes(&large).await);
    }
    let mut stopped_stream = call(STREAMS[0], &expands);
    read_only(&mut stopped_stream, large.len()).await;
    assert!(passes(&large).await && passes(&expands).await);
}

#[tokio::test]
async fn oversized_length_prefix_is_rejected_before_payload_arrives() {
    let announced = Bytes::from_static(&[0, 0, 0x20, 0, 1]);
    let body = Inbound::new(
        Full::new(announced),
        PUT,
        2_097_152,
        Counter::default(),
        None,
    );
    let status = body.collect().await.expect_err("a byte too much");
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(
        status.message(),
        "grpc: received message larger than max (2097153 vs. 2097152)"
    );
}

#[tokio::test]
async fn received_and_sent_bytes_are_counted() {
    let received = Counter::default();
    let sent = Counter::default();
    let body = Inbound::new(
        Full::new(Bytes::from(message(10))),
        PUT,
        10,
        received.clone(),
        None,
    );
    let response = Outbound::wrap(Response::new(body), sent.clone());
    assert_eq!(
        response
            .into_body()
            .collect()
            .await
            .expect("a body")
            .to_bytes()
            .len(),
        15
    );
    assert_eq!((received.get(), sent.get()), (15, 15));
}

#[tokio::test]
async fn only_streaming_methods_accept_second_request_message() {
    let two = [message(3), message(0)].concat();
    for method in Method::ALL {
        let is_stream = method.labels()[0].1 == "bidi_stream";
        for cut in 0..=two.len() {
            let read = inbound(&format!("/{method}"), &[&two[..cut], &two[cut..]])
                .collect()
                .await;
            let read = read
                .map(|all| all.to_bytes().to_vec())
                .map_err(|status| status.code());
            assert_eq!(
                read,
                if is_stream {
                    Ok(two.clone())
                } else {
                    Err(Code::Internal)
                },
                "{method}, cut at {cut}"
            );
        }
    }
    assert!(inbound(PUT, &[&message(3), &[]]).collect().await.is_ok());
}

#[tokio::test]
async fn request_stream_yields_to_other_tasks() {
    let requests = message(0).repeat(1280);
    let mut reading = std::pin::pin!(inbound(STREAMS[0], &[&requests]).collect());
    let mut polls = 0;
    let read = std::future::poll_fn(|cx| {
        polls += 1;
        reading.as_mut().poll(cx)
    });
    assert_eq!(read.await.expect("requests").to_bytes(), requests);
    assert!(polls >= 10, "{polls} polls");
}
