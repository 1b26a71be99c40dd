//! The gRPC codec of all generated clients and servers: prost's, with small initial buffers.
//!
//! tonic's default is 8 KiB for each direction of a call, and a node has up to three calls open for each idle device.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// The initial size of a call's buffers. They grow with its messages.
const BUFFER_BYTES: usize = 256;
/// The size at which a stream's encoded messages are passed on although more are ready. This is tonic's default.
const FLUSH_BYTES: usize = 32 * 1024;

/// Encodes `T` and decodes `U`.
pub(crate) struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for SmallBufferCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for SmallBufferCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, FLUSH_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(BUFFER_BYTES, FLUSH_BYTES))
    }
}
