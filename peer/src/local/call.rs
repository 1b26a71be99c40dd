//! One request on a connection of its own.

use super::error::{Error, ErrorKind};
use crate::api::LINE_BYTES_MAX;
use rockpool_os::local_socket::{ReadHalf, Stream, WriteHalf};
use serde::Deserialize;
use serde_json::Value;
use std::io;
use std::path::Path;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

pub(super) enum Line {
    Event(Value),
    Reply(Value),
}

pub(super) struct Call {
    reader: BufReader<ReadHalf>,
    /// Kept open for as long as the request runs.
    _writer: WriteHalf,
    partial_line: Vec<u8>,
}

impl Call {
    pub(super) async fn start(socket: &Path, mut request: Value) -> Result<Call, Error> {
        let fields =
            request.as_object_mut().ok_or_else(|| Error::new(ErrorKind::Invalid, "a request must be a JSON object"))?;
        fields.insert("id".into(), 1.into());
        let line = format!("{request}\n");
        if line.len() > LINE_BYTES_MAX {
            return Err(Error::new(ErrorKind::Limit, format!("a request has at most {LINE_BYTES_MAX} bytes")));
        }
        let stream = Stream::connect(socket).await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
                Error::new(ErrorKind::Unavailable, "no pool is open on this device. Run: rockpool open POOL --detach")
            }
            _ => Error::new(ErrorKind::Other, format!("cannot connect to {}: {error}", socket.display())),
        })?;
        // A long home path puts the socket in the shared temporary folder.
        if !stream.is_trusted() {
            return Err(Error::new(ErrorKind::Denied, format!("{} belongs to another user", socket.display())));
        }
        let (reader, mut writer) = stream.into_split();
        writer.write_all(line.as_bytes()).await.map_err(|_| Error::disconnected())?;
        Ok(Call { reader: BufReader::new(reader), _writer: writer, partial_line: Vec::new() })
    }

    /// Returns the next line, or `None` once the device has disconnected. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Line>, Error> {
        #[derive(Deserialize)]
        struct Fields {
            event: Option<Value>,
            ok: Option<Value>,
            error: Option<Error>,
        }
        let left = (LINE_BYTES_MAX + 1).saturating_sub(self.partial_line.len());
        match (&mut self.reader).take(left as u64).read_until(b'\n', &mut self.partial_line).await {
            Ok(_) if self.partial_line.ends_with(b"\n") => {}
            Ok(_) if self.partial_line.len() > LINE_BYTES_MAX => return Err(Error::unexpected("an overlong line")),
            Ok(_) | Err(_) => return Ok(None),
        }
        match serde_json::from_slice(&std::mem::take(&mut self.partial_line)).map_err(Error::unexpected)? {
            Fields { error: Some(error), .. } => Err(error),
            Fields { ok: Some(reply), .. } => Ok(Some(Line::Reply(reply))),
            Fields { event: Some(event), .. } => Ok(Some(Line::Event(event))),
            _ => Err(Error::unexpected("neither a reply nor an event")),
        }
    }
}
