//! Encodes all messages as MessagePack with field names, so that fields can be added. Invalid input is an error, never
//! a panic.

use std::marker::PhantomData;

use bytes::{Buf, BufMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Codec for sending messages of type `T` and receiving messages of type `U`.
#[derive(Debug, Clone)]
pub(crate) struct Rmp<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Rmp<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// Encoder or decoder for one direction.
#[derive(Debug, Clone)]
pub(crate) struct MessagePackHalf<T>(PhantomData<T>);

impl<T, U> Codec for Rmp<T, U>
where
    T: Serialize + Send + 'static,
    U: DeserializeOwned + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = MessagePackHalf<T>;
    type Decoder = MessagePackHalf<U>;

    fn encoder(&mut self) -> MessagePackHalf<T> {
        MessagePackHalf(PhantomData)
    }

    fn decoder(&mut self) -> MessagePackHalf<U> {
        MessagePackHalf(PhantomData)
    }
}

impl<T: Serialize> Encoder for MessagePackHalf<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, dst: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // Writing to `dst` directly would compile every type for a second writer.
        let bytes = skep_msgpack::to_vec(&item).map_err(|e| Status::internal(format!("encode message: {e}")))?;
        dst.put_slice(&bytes);
        Ok(())
    }
}

impl<T: DeserializeOwned> Decoder for MessagePackHalf<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, src: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        let all = src.copy_to_bytes(src.remaining());
        skep_msgpack::from_slice(&all).map(Some).map_err(|e| Status::invalid_argument(format!("decode message: {e}")))
    }
}
