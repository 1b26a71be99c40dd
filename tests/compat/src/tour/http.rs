//! Exercises HTTP routes: the node's monitoring endpoints and console, and the device's web page.

use crate::fixture::write::Pool;
use crate::surface::Kind;
use crate::test_env::{DEADLINE, TestEnv, string_field};
use anyhow::{Context, Result};
use rockpool_e2e::Process;
use rockpool_e2e::process::TIMEOUT_FACTOR;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// An HTTP client for one listener.
pub(super) struct Client<'a> {
    pub(super) env: &'a TestEnv,
    /// The listener's name in the recorded public interface.
    pub(super) name: &'a str,
    pub(super) address: &'a str,
    /// Extra headers for every request, each ending in CRLF.
    pub(super) headers: String,
}

impl Client<'_> {
    /// Sends a request, and records its route unless the status is 404 or 405. Returns the response's head and body.
    fn send(&self, route: &str, path: &str, body: &str) -> Result<(String, BufReader<TcpStream>)> {
        let Client { name, address, headers, .. } = self;
        let method = route.split(' ').next().unwrap_or_default();
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(DEADLINE * TIMEOUT_FACTOR))?;
        // HTTP/1.0, so that no reply is chunked.
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nOrigin: http://{address}\r\n{headers}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes())?;
        let (mut reply, mut head) = (BufReader::new(stream), String::new());
        while reply.read_line(&mut head)? > "\r\n".len() {}
        let status = head.split(' ').nth(1).with_context(|| format!("no answer to {route}"))?;
        if !["404", "405"].contains(&status) {
            self.env.record_item(Kind::Routes, format!("{name} {route}: {status}"));
        }
        Ok((head, reply))
    }

    /// Requests `route`, such as `GET /a/{id}`, at `path`. Records and returns the response's JSON, or null if it has
    /// none.
    pub(super) fn request_at(&self, route: &str, path: &str, body: &str) -> Result<Value> {
        let mut reply = Vec::new();
        self.send(route, path, body)?.1.read_to_end(&mut reply)?;
        let Ok(value) = serde_json::from_slice(&reply) else { return Ok(Value::Null) };
        self.env.record_json(&format!("{} {route}", self.name), &value);
        Ok(value)
    }

    /// Requests a route that has no path parameters.
    pub(super) fn request(&self, route: &str, body: &str) -> Result<Value> {
        self.request_at(route, route.split(' ').nth(1).context("a route has a path")?, body)
    }
}

/// Exercises the routes of `rockpool web`.
pub(super) fn exercise_device_web_routes(env: &TestEnv, Pool { ann, .. }: &Pool) -> Result<()> {
    if !env.has_command("web")? {
        return Ok(());
    }
    let command = ann.command(&["web", "--port", "0", "--no-browser"])?;
    let mut web = Process::start("web", command, &env.root.join("web.log"), true)?;
    let mut output = BufReader::new(web.take_stdout().context("standard output is piped")?);
    let started = next_json(&mut output)?;
    env.record_json("rockpool web", &started);
    let url = string_field(&started, "url")?;
    let (address, token) = url.trim_start_matches("http://").split_once("/?token=").context("a token in the URL")?;

    let mut client = Client { env, name: "page", address, headers: format!("x-rockpool-token: {token}\r\n") };
    client.request("GET /", "")?;
    let (head, mut body) = client.send("POST /enter", "/enter", "")?;
    let entered = next_json(&mut body)?;
    env.record_json("page POST /enter", &entered);
    let cookie =
        head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next()).context("a cookie")?;
    client.headers = format!("Cookie: {cookie}\r\nx-rockpool-secret: {}\r\n", string_field(&entered, "secret")?);
    client.request("GET /lines", "")?;

    let dropped =
        json!({ "pool": ann.must(&["status"])?["pool_id"], "items": [{ "path": ["dropped.txt"], "bytes": 4 }] });
    let (_, mut progress) = client.send("POST /files/drops", "/files/drops", &dropped.to_string())?;
    let ticket = string_field(&next_json(&mut progress)?, "ticket")?;
    client.request_at("POST /files/drops/{ticket}", &format!("/files/drops/{ticket}"), "tide")?;
    let offered: Value = serde_json::from_str(&progress.lines().last().context("no answer to the upload")??)?;
    env.record_json("page POST /files/drops", &offered);
    let offer = string_field(&offered["ok"]["offered"], "id")?;
    let held = client.request_at("POST /files/held/{offer}", &format!("/files/held/{offer}"), "")?;
    client.request_at("GET /files/held/{offer}/{number}/{tag}", &string_field(&held[0], "url")?, "").map(drop)
}

fn next_json(reader: &mut impl BufRead) -> Result<Value> {
    let line = reader.lines().next().context("a line of JSON is missing")??;
    serde_json::from_str(&line).with_context(|| format!("not JSON: {line}"))
}
