//! Bindings to the browser APIs that the worker's TypeScript provides (`host/worker.ts`).

use js_sys::{Array, Error, Uint8Array};
use rockpool_device::api::{ApiError, ErrorCode};
use wasm_bindgen::prelude::*;

#[wasm_bindgen]
extern "C" {
    /// The worker's JavaScript host object. Its methods copy slice arguments before returning.
    #[derive(Clone, Debug)]
    pub type Browser;
    #[wasm_bindgen(method)]
    pub(crate) fn line(this: &Browser, line: &str);
    #[wasm_bindgen(method)]
    pub(crate) fn crashed(this: &Browser, why: &str);
    #[wasm_bindgen(method)]
    pub(crate) fn link(this: &Browser, link: u32, command: &str);
    #[wasm_bindgen(method)]
    pub(crate) fn send(this: &Browser, link: u32, reliable: bool, frame: &[u8]);
    /// Acknowledges a received frame of this size, for flow control.
    #[wasm_bindgen(method)]
    pub(crate) fn handled(this: &Browser, link: u32, bytes: usize);
    #[wasm_bindgen(method)]
    pub(crate) fn socket(this: &Browser, path: &str) -> Socket;
    /// Loads the next page of a pool's `[key, value]` rows, in key order, starting after `after`.
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn load(this: &Browser, pool: &str, after: &[u8]) -> Result<JsValue, JsValue>;
    /// Writes `[key, value]` rows atomically and durably; a row without a value is deleted.
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn store(this: &Browser, pool: &str, rows: Array, has_blocks: bool) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn open(this: &Browser, name: &str) -> Result<Handle, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn file(this: &Browser, name: &str) -> Result<Blob, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn remove(this: &Browser, name: &str) -> Result<(), JsValue>;
    /// Returns an array of the names of all files.
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn names(this: &Browser) -> Result<JsValue, JsValue>;
    /// Removes all of a pool's downloads in the background.
    #[wasm_bindgen(method)]
    pub(crate) fn forget(this: &Browser, pool: &str);
    #[wasm_bindgen(method, catch)]
    async fn bytes(this: &Browser, blob: Blob) -> Result<Uint8Array, JsValue>;
    #[wasm_bindgen(method)]
    fn free(this: &Browser, bytes: Uint8Array);
    /// Takes the dropped files that the page registered under this name. Works only once.
    #[wasm_bindgen(method)]
    pub(crate) fn picked(this: &Browser, name: &str) -> Vec<Picked>;

    /// A file or folder that the user dropped on the page.
    pub(crate) type Picked;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn path(this: &Picked) -> Vec<String>;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn file(this: &Picked) -> Option<Blob>;

    /// A JavaScript `Blob`.
    #[derive(Clone)]
    pub(crate) type Blob;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn size(this: &Blob) -> f64;
    /// Returns a `File`'s modification time in milliseconds since 1970 UTC. Other blobs have none.
    #[wasm_bindgen(method, getter, js_name = lastModified)]
    pub(crate) fn last_modified(this: &Blob) -> Option<f64>;
    #[wasm_bindgen(method)]
    fn slice(this: &Blob, start: f64, end: f64) -> Blob;

    /// An exclusive handle to a file in the origin private file system.
    #[derive(Debug)]
    pub(crate) type Handle;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn size(this: &Handle) -> Result<f64, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn resize(this: &Handle, bytes: f64) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn read(this: &Handle) -> Result<Vec<u8>, JsValue>;
    #[wasm_bindgen(method, catch, js_name = readInto)]
    pub(crate) fn read_into(this: &Handle, at: f64, bytes: &mut [u8]) -> Result<usize, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn write(this: &Handle, at: f64, bytes: &[u8]) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn sync(this: &Handle) -> Result<(), JsValue>;
    #[wasm_bindgen(method)]
    pub(crate) fn close(this: &Handle);

    /// The WebSocket of a streaming call.
    #[derive(Clone)]
    pub(crate) type Socket;
    #[wasm_bindgen(method)]
    pub(crate) fn send(this: &Socket, message: JsValue);
    /// Returns the next text or binary message, or no value once the socket is closed.
    #[wasm_bindgen(method)]
    pub(crate) async fn next(this: &Socket) -> JsValue;
    #[wasm_bindgen(method)]
    pub(crate) fn close(this: &Socket);
}

impl Blob {
    /// Returns a slice of up to `bytes` bytes, starting at offset `at`.
    pub(crate) fn byte_range(&self, at: u64, bytes: u64) -> Blob {
        self.slice(at as f64, at as f64 + bytes as f64)
    }
}

impl Browser {
    pub(crate) async fn read_blob(&self, blob: Blob) -> Result<Vec<u8>, JsValue> {
        let array = self.bytes(blob).await?;
        let bytes = array.to_vec();
        self.free(array);
        Ok(bytes)
    }
}

/// Converts a browser storage exception into a user-facing error.
pub(crate) fn storage_error(thrown: JsValue) -> ApiError {
    let text = match thrown.dyn_ref::<Error>() {
        Some(error) if error.name() == "QuotaExceededError" => {
            "the browser has no more room for this site. Delete downloads that you have saved, or free some of the disk"
                .into()
        }
        Some(error) => format!("browser storage error: {}", error.message()),
        None => format!("browser storage error: {thrown:?}"),
    };
    ApiError::new(ErrorCode::Disk, text)
}
