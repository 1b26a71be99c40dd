//! What the worker's TypeScript does for this program (`host/worker.ts`).

use js_sys::{Array, Error, Uint8Array};
use rockpool_device::api::{ApiError, ErrorCode};
use wasm_bindgen::prelude::*;

#[wasm_bindgen]
extern "C" {
    /// The worker's side. It copies the slices that it is given before it returns.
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
    /// A frame of so many bytes waits no longer.
    #[wasm_bindgen(method)]
    pub(crate) fn handled(this: &Browser, link: u32, bytes: usize);
    #[wasm_bindgen(method)]
    pub(crate) fn socket(this: &Browser) -> Socket;
    /// Some `[key, value]` of a pool, in order, behind a key.
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn load(this: &Browser, pool: &str, after: &[u8]) -> Result<JsValue, JsValue>;
    /// Makes `[key, value]` durable, all or none; no value removes.
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn store(this: &Browser, pool: &str, rows: Array) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn open(this: &Browser, name: &str) -> Result<Handle, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn file(this: &Browser, name: &str) -> Result<Blob, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) async fn remove(this: &Browser, name: &str) -> Result<(), JsValue>;
    /// Removes all downloads of a pool, by and by.
    #[wasm_bindgen(method)]
    pub(crate) fn forget(this: &Browser, pool: &str);
    #[wasm_bindgen(method, catch)]
    async fn bytes(this: &Browser, blob: Blob) -> Result<Uint8Array, JsValue>;
    #[wasm_bindgen(method)]
    fn free(this: &Browser, bytes: Uint8Array);
    /// What the page has handed over under this name, once.
    #[wasm_bindgen(method)]
    pub(crate) fn picked(this: &Browser, name: &str) -> Vec<Picked>;

    /// A file or a folder that somebody has dropped.
    pub(crate) type Picked;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn path(this: &Picked) -> Vec<String>;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn file(this: &Picked) -> Option<Blob>;

    /// Bytes that the browser can read.
    #[derive(Clone)]
    pub(crate) type Blob;
    #[wasm_bindgen(method, getter)]
    pub(crate) fn size(this: &Blob) -> f64;
    #[wasm_bindgen(method)]
    fn slice(this: &Blob, start: f64, end: f64) -> Blob;

    /// An open file of the origin private file system. Nobody else can open it meanwhile.
    #[derive(Debug)]
    pub(crate) type Handle;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn size(this: &Handle) -> Result<f64, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn resize(this: &Handle, bytes: f64) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn read(this: &Handle) -> Result<Vec<u8>, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn write(this: &Handle, at: f64, bytes: &[u8]) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(crate) fn sync(this: &Handle) -> Result<(), JsValue>;
    #[wasm_bindgen(method)]
    pub(crate) fn close(this: &Handle);

    /// The signalling stream's WebSocket.
    #[derive(Clone)]
    pub(crate) type Socket;
    #[wasm_bindgen(method)]
    pub(crate) fn send(this: &Socket, message: JsValue);
    /// Text or bytes; nothing once it is closed.
    #[wasm_bindgen(method)]
    pub(crate) async fn next(this: &Socket) -> JsValue;
    #[wasm_bindgen(method)]
    pub(crate) fn close(this: &Socket);
}

impl Blob {
    /// So many of its bytes from `at` on, or as many as there are.
    pub(crate) fn part(&self, at: u64, bytes: u64) -> Blob {
        self.slice(at as f64, at as f64 + bytes as f64)
    }
}

impl Browser {
    pub(crate) async fn read(&self, blob: Blob) -> Result<Vec<u8>, JsValue> {
        let array = self.bytes(blob).await?;
        let bytes = array.to_vec();
        self.free(array);
        Ok(bytes)
    }
}

/// What the browser's storage has thrown, for people.
pub(crate) fn storage_error(thrown: JsValue) -> ApiError {
    let text = match thrown.dyn_ref::<Error>() {
        Some(error) if error.name() == "QuotaExceededError" => {
            "the browser has no more room for this site. Delete downloads that you have saved, or free some of the disk"
                .into()
        }
        Some(error) => format!("the browser's storage refuses: {}", error.message()),
        None => format!("the browser's storage refuses: {thrown:?}"),
    };
    ApiError::new(ErrorCode::Disk, text)
}
