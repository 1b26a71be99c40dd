//! A byte stream in a WebSocket. Through it a native device speaks the cluster's own TLS past a reverse proxy, which
//! therefore sees no token or password, and need not be trusted.

use std::future::ready;
use std::io;

use axum::extract::ws::{Message, WebSocket};
use bytes::Bytes;
use futures::{SinkExt as _, TryStreamExt as _};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};

use crate::listen::grpc::Io;

pub(super) fn into_stream(socket: WebSocket) -> Box<dyn Io> {
    let bytes = socket
        .map_err(io::Error::other)
        .sink_map_err(io::Error::other)
        .try_filter_map(|message| ready(Ok(if let Message::Binary(bytes) = message { Some(bytes) } else { None })))
        .with(|bytes: Bytes| ready(io::Result::Ok(Message::Binary(bytes))));
    Box::new(SinkWriter::new(StreamReader::new(CopyToBytes::new(bytes))))
}
