//! Codec of all gRPC services: prost and tonic, with buffers in the size of a typical message, and
//! a limit for the operations of a transaction.

use std::any::TypeId;
use std::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use tonic::Status;
use tonic::codec::{self, BufferSettings, DecodeBuf};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

use crate::etcdserverpb::TxnRequest;
use crate::txn_size::{OPS_MAX, has_too_many_ops};

/// Initial size of a buffer. It grows for larger messages. Each call has one buffer for each
/// direction, and an idle watch keeps both. With tonic's default of 8 KiB, these buffers would take
/// most of the memory of a small call.
const BUFFER_BYTES: usize = 1024;

/// Number of encoded bytes at which a stream sends them, without waiting for more messages.
const YIELD_BYTES: usize = 32 * 1024;

/// The codec of a gRPC method: it encodes messages of type `T`, and decodes those of type `U`.
#[derive(Debug)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> codec::Codec for Codec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = Decoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        Decoder(ProstCodec::<T, U>::raw_decoder(BufferSettings::new(
            BUFFER_BYTES,
            YIELD_BYTES,
        )))
    }
}

/// Decodes `U`.
#[derive(Debug)]
pub struct Decoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> codec::Decoder for Decoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // The message is in one piece.
        if TypeId::of::<U>() == TypeId::of::<TxnRequest>()
            && has_too_many_ops(message.chunk()).ok_or_else(|| {
                Status::internal(
                    "failed to decode Protobuf message: invalid field in a transaction",
                )
            })?
        {
            return Err(Status::invalid_argument(format!(
                "a transaction has at most {OPS_MAX} conditions and operations"
            )));
        }
        self.0.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}
