//! The startup phase of a PostgreSQL connection: TLS, the startup packet and authentication.
//!
//! ```text
//!   client                         node
//!   SSLRequest            ------>  'S', then TLS
//!   GSSENCRequest         ------>  'N'
//!   CancelRequest         ------>  (cancels, and closes without a reply)
//!   StartupMessage        ------>  AuthenticationSASL
//!   SASLInitialResponse   ------>  AuthenticationSASLContinue
//!   SASLResponse          ------>  AuthenticationSASLFinal, AuthenticationOk
//! ```
//!
//! The whole phase has one deadline, and every message before authentication has a small size limit.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use pgwire::messages::startup::Authentication;
use rockpool_cluster::admission::ConnectionSlot;
use rockpool_cluster::config::PlaintextPolicy;
use rockpool_database::audit::{Category, Outcome, Record};
use rockpool_database::roles;
use rockpool_proto::limits::PG_STARTUP_BYTES_MAX;
use rockpool_session::Frontend;
use rockpool_sql::{SqlError, SqlState};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client_stream::Shared;
use super::frontend::{self, MessageBody, OpeningMessage, StartupPacket};
use super::respond::{Outbox, Severity};
use super::scram::{ChannelBinding, ScramError, ScramExchange};
use super::{ConnectionEnd, PgShared, Stream};

const SCRAM_MECHANISM: &str = "SCRAM-SHA-256";
/// The SCRAM mechanism with TLS channel binding.
const SCRAM_PLUS_MECHANISM: &str = "SCRAM-SHA-256-PLUS";
/// Delay before reporting a wrong password. It slows guessing, and costs little after a typo.
pub const WRONG_PASSWORD_PAUSE: Duration = Duration::from_secs(1);
/// Maximum opening messages per connection, which allows for the SSLRequest and GSSENCRequest that a legitimate client
/// may send before its startup packet.
const OPENING_MESSAGES_MAX: usize = 4;

/// The points at which a login waits for its client, after the first.
#[derive(Clone, Copy)]
enum LoginStep {
    TlsHandshake = 1,
    StartupPacket,
    FirstScramMessage,
    LastScramMessage,
}

/// A client that is logging in.
#[derive(Clone, Copy)]
struct Client<'a> {
    from: SocketAddr,
    secure: bool,
    /// The hash of the certificate that this client is shown, which stays valid if the node's is replaced.
    certificate_hash: [u8; 32],
    socket: &'a Weak<Mutex<TcpStream>>,
    slot: &'a ConnectionSlot,
}

impl Client<'_> {
    fn reach(self, step: LoginStep) {
        self.slot.reach_login_step(step as u8);
    }

    fn record_failure(self, user: &str, why: &str, shared: &PgShared) {
        shared.audit.begin(Record::new(Category::Login, user, self.from, "login", "SQL")).finish(Outcome::Denied, why);
    }
}

/// A PostgreSQL connection that has completed authentication.
pub(super) struct AuthenticatedClient {
    pub(super) stream: Box<dyn Stream>,
    /// The socket under the stream.
    pub(super) socket: Weak<Mutex<TcpStream>>,
    /// Unprocessed bytes received after the last startup message.
    pub(super) input: BytesMut,
    pub(super) user: String,
    /// Whether the role was a superuser at login.
    pub(super) superuser: bool,
    pub(super) database: String,
    /// Settings from the startup packet.
    pub(super) settings: Vec<(String, String)>,
    /// Buffered replies, sent together with the first ReadyForQuery.
    pub(super) output: Outbox,
}

/// Runs a connection's startup phase through to a successful login.
pub(super) async fn log_in(
    socket: TcpStream,
    from: SocketAddr,
    slot: &ConnectionSlot,
    shared: &Arc<PgShared>,
) -> Result<AuthenticatedClient, ConnectionEnd> {
    let (stream, socket) = Shared::new(socket);
    let (tls, certificate_hash) = shared.tls.read().clone();
    let mut client = Client { from, secure: false, certificate_hash, socket: &socket, slot };
    let mut stream: Box<dyn Stream> = Box::new(stream);
    let mut input = BytesMut::with_capacity(1024);
    for _ in 0..OPENING_MESSAGES_MAX {
        let opening = match read_opening_message(&mut stream, &mut input).await {
            Ok(opening) => opening,
            Err(ConnectionEnd::Refused(error)) => return send_fatal_error(&mut stream, error).await,
            Err(ended) => return Err(ended),
        };
        match opening {
            OpeningMessage::Cancel { process, secret } => {
                shared.cancels.handle_cancel_request(process, &secret);
                return Err(ConnectionEnd::Closed);
            }
            OpeningMessage::Tls if !client.secure => {
                // Bytes after the SSLRequest arrived unencrypted, and may have been injected by a man in the middle.
                if !input.is_empty() {
                    return Err(ConnectionEnd::protocol_violation("received unencrypted data after SSL request"));
                }
                client.reach(LoginStep::TlsHandshake);
                stream.write_all(b"S").await?;
                stream.flush().await?;
                stream = Box::new(tls.accept(stream).await?);
                client.secure = true;
                client.reach(LoginStep::StartupPacket);
            }
            OpeningMessage::Tls | OpeningMessage::Gss => {
                stream.write_all(b"N").await?;
                stream.flush().await?;
            }
            OpeningMessage::Startup(packet) => {
                let plain_allowed = shared.plaintext == PlaintextPolicy::Loopback && from.ip().is_loopback();
                if !client.secure && !plain_allowed {
                    let error = SqlError::new(
                        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                        "this node takes encrypted connections only",
                    );
                    let error =
                        error.with_hint("Use sslmode=require, or sslmode=verify-full with the cluster's ca.crt.");
                    return send_fatal_error(&mut stream, error).await;
                }
                return authenticate(stream, input, packet, client, shared).await;
            }
        }
    }
    Err(ConnectionEnd::protocol_violation("too many requests before the startup packet"))
}

async fn send_fatal_error<T>(stream: &mut Box<dyn Stream>, error: SqlError) -> Result<T, ConnectionEnd> {
    let mut output = Outbox::default();
    output.put_error(Severity::Fatal, &error);
    stream.write_all(&output.buffer).await?;
    stream.shutdown().await?;
    Err(ConnectionEnd::Refused(error))
}

async fn read_opening_message(
    stream: &mut Box<dyn Stream>,
    input: &mut BytesMut,
) -> Result<OpeningMessage, ConnectionEnd> {
    loop {
        if let Some(opening) = frontend::next_opening_message(input, PG_STARTUP_BYTES_MAX)? {
            return Ok(opening);
        }
        if stream.read_buf(input).await? == 0 {
            return Err(ConnectionEnd::Closed);
        }
    }
}

async fn authenticate(
    mut stream: Box<dyn Stream>,
    mut input: BytesMut,
    packet: StartupPacket,
    client: Client<'_>,
    shared: &Arc<PgShared>,
) -> Result<AuthenticatedClient, ConnectionEnd> {
    let mut output = Outbox::default();
    negotiate_protocol_version(&packet, &mut output);
    let mut user = String::new();
    let mut database = None;
    let mut settings = Vec::new();
    for (name, value) in packet.parameters {
        match name.as_str() {
            "user" => user = value,
            "database" => database = Some(value),
            "options" => settings.extend(parse_pg_options(&value)),
            "replication" if !is_false(&value) => {
                let error = SqlError::unsupported("the replication protocol");
                return send_fatal_error(&mut stream, error).await;
            }
            name if name.starts_with("_pq_.") || name == "replication" => {}
            _ => settings.push((name, value)),
        }
    }
    if user.is_empty() {
        let error = SqlError::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        );
        return send_fatal_error(&mut stream, error).await;
    }
    let database = database.filter(|name| !name.is_empty()).unwrap_or_else(|| user.clone());

    let superuser = match authenticate_with_scram(&mut stream, &mut input, &mut output, &user, client, shared).await {
        Ok(superuser) => superuser,
        Err(ConnectionEnd::Refused(error)) => return send_fatal_error(&mut stream, error).await,
        Err(ended) => return Err(ended),
    };
    output.put_authentication(Authentication::Ok);
    Ok(AuthenticatedClient {
        stream,
        socket: client.socket.clone(),
        input,
        user,
        superuser,
        database,
        settings,
        output,
    })
}

/// Returns whether PostgreSQL reads a parameter's value as false, which it also does for abbreviations.
fn is_false(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    !matches!(value.as_str(), "" | "o") && ["false", "no", "off", "0"].iter().any(|word| word.starts_with(&value))
}

/// Sends NegotiateProtocolVersion if the client asks for more than protocol 3.0.
fn negotiate_protocol_version(packet: &StartupPacket, output: &mut Outbox) {
    use bytes::BufMut;
    let unknown: Vec<&String> =
        packet.parameters.iter().map(|(name, _)| name).filter(|name| name.starts_with("_pq_.")).collect();
    if packet.minor == 0 && unknown.is_empty() {
        return;
    }
    let texts: usize = unknown.iter().map(|name| name.len() + 1).sum();
    output.buffer.put_u8(b'v');
    output.buffer.put_i32((12 + texts) as i32);
    output.buffer.put_i32(3 << 16);
    output.buffer.put_i32(unknown.len() as i32);
    for name in unknown {
        output.buffer.put_slice(name.as_bytes());
        output.buffer.put_u8(0);
    }
}

/// Splits text at whitespace. A backslash escapes the next character, including a space.
fn split_escaped_words(text: &str) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), String::new());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            _ if !character.is_ascii_whitespace() => word.push(character),
            _ if word.is_empty() => {}
            _ => words.push(std::mem::take(&mut word)),
        }
    }
    words.extend((!word.is_empty()).then_some(word));
    words
}

/// Parses `-c name=value` and `--name=value` settings, as in `PGOPTIONS`.
fn parse_pg_options(text: &str) -> Vec<(String, String)> {
    let words = split_escaped_words(text);
    let mut words = words.iter().map(String::as_str);
    let mut settings = Vec::new();
    while let Some(word) = words.next() {
        let assignment = match word.strip_prefix("-c") {
            Some("") => words.next(),
            Some(rest) => Some(rest),
            None => word.strip_prefix("--"),
        };
        if let Some((name, value)) = assignment.and_then(|assignment| assignment.split_once('=')) {
            settings.push((name.replace('-', "_"), value.to_owned()));
        }
    }
    settings
}

/// Authenticates the client with SCRAM, and returns whether the role is a superuser.
async fn authenticate_with_scram(
    stream: &mut Box<dyn Stream>,
    input: &mut BytesMut,
    output: &mut Outbox,
    user: &str,
    client: Client<'_>,
    shared: &Arc<PgShared>,
) -> Result<bool, ConnectionEnd> {
    let Client { secure, from, .. } = client;
    client.reach(LoginStep::FirstScramMessage);
    let malformed = |_| ConnectionEnd::protocol_violation("malformed SCRAM message");
    let offered: &[&str] = if secure { &[SCRAM_PLUS_MECHANISM, SCRAM_MECHANISM] } else { &[SCRAM_MECHANISM] };
    output.put_authentication(Authentication::SASL(offered.iter().map(|name| (*name).to_owned()).collect()));
    let mut body = MessageBody(flush_and_read_password_message(stream, input, output).await?);
    let mechanism = body.read_cstring()?;
    let binding = match mechanism.as_str() {
        SCRAM_PLUS_MECHANISM if secure => ChannelBinding::Bound(&client.certificate_hash),
        SCRAM_MECHANISM if secure => ChannelBinding::Declined,
        SCRAM_MECHANISM => ChannelBinding::None,
        _ => {
            return Err(ConnectionEnd::protocol_violation(
                "the client chose an authentication mechanism that was not offered",
            ));
        }
    };
    let first = body.read_nullable_bytes()?.unwrap_or_default();
    // Read the role only after the client has started SCRAM: many clients disconnect when asked for a password.
    let attempt = shared.throttle.begin_attempt(user, from.ip()).await.map_err(|wait| {
        client.record_failure(user, "too many failed logins", shared);
        ConnectionEnd::Refused(too_many_failed_logins(wait))
    })?;
    client.reach(LoginStep::LastScramMessage);
    let (verifier, superuser) = roles::fetch_login_verifier(&shared.database, user, &shared.nobody_secret).await?;
    let nonce = shared.database.environment().random();
    let (scram, answer) = ScramExchange::begin(&first, verifier, nonce, binding).map_err(malformed)?;
    output.put_authentication(Authentication::SASLContinue(Bytes::from(answer)));
    let last = flush_and_read_password_message(stream, input, output).await?;
    match scram.finish(&last) {
        Ok(answer) => {
            attempt.mark_succeeded();
            output.put_authentication(Authentication::SASLFinal(Bytes::from(answer)));
        }
        Err(ScramError::Malformed) => return Err(malformed(ScramError::Malformed)),
        Err(ScramError::Refused) => {
            client.record_failure(user, "wrong role or password", shared);
            tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
            let message = format!("password authentication failed for user \"{user}\"");
            return Err(ConnectionEnd::Refused(SqlError::new(SqlState::INVALID_PASSWORD, message)));
        }
    }
    Ok(superuser)
}

pub fn too_many_failed_logins(wait: Duration) -> SqlError {
    let message = format!("too many wrong passwords; try again in {} s", wait.as_secs_f64().ceil());
    SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).with_hint(
        "They are counted for your address and for the role. An address that has logged in as the role before is not \
         affected by failures elsewhere.",
    )
}

/// Flushes the buffered output and waits for the next password message.
async fn flush_and_read_password_message(
    stream: &mut Box<dyn Stream>,
    input: &mut BytesMut,
    output: &mut Outbox,
) -> Result<Bytes, ConnectionEnd> {
    stream.write_all(&output.buffer).await?;
    stream.flush().await?;
    output.buffer.clear();
    loop {
        match frontend::next_message(input, PG_STARTUP_BYTES_MAX)? {
            Some(Frontend::Password(body)) => return Ok(body),
            Some(Frontend::Terminate) => return Err(ConnectionEnd::Closed),
            Some(_) => return Err(ConnectionEnd::protocol_violation("expected a password message")),
            None => {}
        }
        if stream.read_buf(input).await? == 0 {
            return Err(ConnectionEnd::Closed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_options_are_settings() {
        let parsed = parse_pg_options("-c statement_timeout=5s --search-path=a,b -cjit=off rubbish");
        let expected = [("statement_timeout", "5s"), ("search_path", "a,b"), ("jit", "off")];
        let expected: Vec<(String, String)> =
            expected.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        assert_eq!(parsed, expected);
    }

    #[test]
    fn a_backslash_keeps_a_space_in_an_option() {
        let parsed = parse_pg_options(r"-c  default_transaction_isolation=read\ committed --a=b\\ --c=d\");
        let values: Vec<&str> = parsed.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!(values, ["read committed", r"b\", "d"]);
    }
}
