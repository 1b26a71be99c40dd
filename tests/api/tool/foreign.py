"""Public paths of other people's items. Rustdoc gives the path of the definition, which often leads through private modules."""

# By the start of the definition's path, the module that exports an item, where the rule of `public_path` is wrong.
MODULES = {
    "core::sync::atomic": "std::sync::atomic",
    "std::sync::mpsc": "std::sync::mpsc",
    "std::os::fd": "std::os::fd",
    "serde_core::de::DeserializeOwned": "serde::de",
    "serde_core": "serde",
    "clap_builder": "clap",
    "futures_core::future": "futures::future",
    "futures_core::stream": "futures::stream",
    "http_body": "tonic::codegen",
    "tower_service": "tonic::codegen",
    "tokio::sync::broadcast": "tokio::sync::broadcast",
    "tokio::sync::mpsc": "tokio::sync::mpsc",
    "tokio::sync::oneshot": "tokio::sync::oneshot",
    "tokio::sync::watch": "tokio::sync::watch",
    "tokio::net::unix::split_owned": "tokio::net::unix",
    "mls_rs::client::MlsError": "mls_rs::error",
    "prometheus_client::metrics::gauge": "prometheus_client::metrics::gauge",
    "prost::encoding": "prost::encoding",
    "jiff::tz": "jiff::tz",
    "tokio_rustls::server::TlsStream": "tokio_rustls::server",
    "tonic::request": "tonic",
    "tonic::response": "tonic",
    "tonic::status": "tonic",
    "tonic::service::interceptor": "tonic::service::interceptor",
}
# These export from their top-level modules, and other crates from their roots.
MODULAR_CRATES = {"std", "tokio", "tokio_util", "tonic", "tower", "hyper_util", "cap_std", "rtc_shared", "sqlparser"}


def public_path(definition: list[str]) -> str:
    for length in range(len(definition), 0, -1):
        if module := MODULES.get("::".join(definition[:length])):
            return f"{module}::{definition[-1]}"
    crate, *modules, name = definition
    if crate in ("core", "alloc"):
        crate = "std"
    return "::".join([crate, *(modules[:1] if crate in MODULAR_CRATES else []), name])
