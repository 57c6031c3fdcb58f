//! The transport of a connection: TCP, with or without TLS. The code above does not know which.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConnection, Error as TlsError};

use crate::address::Address;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::network::Stream;
use crate::options::Options;
use crate::security::Tls;
use crate::verifier::in_words;

/// How long one wait may block. In between, the stop and the deadline are checked.
pub(crate) const SLICE: Duration = Duration::from_millis(100);

/// An open transport to a broker. Its reads and writes do not block.
#[derive(Debug)]
pub(crate) enum Transport {
    /// TCP without encryption.
    Plain(Arc<TcpStream>),
    /// TLS over TCP. Boxed because it is large, and most connections have no TLS.
    Tls(Box<ClientConnection>, Arc<TcpStream>),
    /// A connection of a [`Network`](crate::Network).
    Other(Box<dyn Stream>),
}

/// What a thread waits for.
#[derive(Clone, Copy)]
pub(crate) enum Interest {
    Read,
    Write,
    ReadOrWrite,
}

/// Waits for the socket of a transport while other threads use that transport.
#[derive(Debug)]
pub(crate) struct Readiness(Option<Arc<TcpStream>>);

impl Readiness {
    /// Blocks for at most `slice`. The stream of a [`Network`](crate::Network) waits by itself.
    pub(crate) fn wait(&self, interest: Interest, slice: Duration) {
        let Some(socket) = &self.0 else { return };
        let flags = match interest {
            Interest::Read => PollFlags::IN,
            Interest::Write => PollFlags::OUT,
            Interest::ReadOrWrite => PollFlags::IN | PollFlags::OUT,
        };
        let timeout = Timespec::try_from(slice).expect("a slice is short");
        // A signal ends the wait early, and the next read or write reports any fault of the socket.
        let _woken = poll(&mut [PollFd::new(socket, flags)], Some(&timeout));
    }
}

impl Transport {
    /// Connects to the first IP address of the host that answers, and performs the TLS handshake if
    /// configured. The operating system resolves the name, with its own timeout.
    pub(crate) fn connect(
        address: &Address,
        options: &Options,
        deadline: Deadline,
    ) -> Result<Self, ClientError> {
        let failed =
            |source: io::Error| ClientError::Connect { address: address.clone(), source: source.into() };
        if let Some(network) = &options.network {
            return Ok(Self::Other(network.connect(address).map_err(failed)?));
        }
        let socket_addresses = (address.host.as_str(), address.port).to_socket_addrs().map_err(failed)?;
        let mut last_error = io::Error::new(ErrorKind::NotFound, "the host name has no address");
        for socket_address in socket_addresses {
            let Some(left) = deadline.left(&options.clock) else {
                last_error = ErrorKind::TimedOut.into();
                break;
            };
            match TcpStream::connect_timeout(&socket_address, left) {
                Ok(stream) => {
                    let mut stream = with_slice_timeouts(stream).map_err(failed)?;
                    let session = match &options.security.tls {
                        Some(tls) => Some(tls_handshake(&mut stream, tls, address, deadline, options)?),
                        None => None,
                    };
                    stream.set_nonblocking(true).map_err(failed)?;
                    return Ok(match session {
                        Some(session) => Self::Tls(Box::new(session), Arc::new(stream)),
                        None => Self::Plain(Arc::new(stream)),
                    });
                }
                Err(error) => last_error = error,
            }
        }
        Err(failed(last_error))
    }

    pub(crate) fn readiness(&self) -> Readiness {
        match self {
            Self::Plain(socket) | Self::Tls(_, socket) => Readiness(Some(Arc::clone(socket))),
            Self::Other(_) => Readiness(None),
        }
    }

    /// Whether TLS holds bytes that the socket has not taken yet.
    pub(crate) fn has_output(&self) -> bool {
        matches!(self, Self::Tls(session, _) if session.wants_write())
    }

    /// Reads decrypted bytes. Returns 0 if the broker has closed the connection.
    pub(crate) fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.as_ref().read(into),
            Self::Tls(session, socket) => {
                while session.wants_read() && session.read_tls(&mut socket.as_ref())? > 0 {
                    session
                        .process_new_packets()
                        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
                }
                session.reader().read(into)
            }
            Self::Other(stream) => stream.read(into),
        }
    }

    /// Takes some of these bytes, and returns their number. That may be 0 while TLS sends earlier ones.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = match self {
            Self::Plain(socket) => socket.as_ref().write(bytes)?,
            Self::Tls(session, socket) if session.wants_write() => {
                session.write_tls(&mut socket.as_ref())?;
                return Ok(0);
            }
            Self::Tls(session, _) => session.writer().write(bytes)?,
            Self::Other(stream) => stream.write(bytes)?,
        };
        if count == 0 { Err(ErrorKind::WriteZero.into()) } else { Ok(count) }
    }
}

fn with_slice_timeouts(stream: TcpStream) -> io::Result<TcpStream> {
    unless_reset(stream.set_nodelay(true))?;
    unless_reset(stream.set_read_timeout(Some(SLICE)))?;
    unless_reset(stream.set_write_timeout(Some(SLICE)))?;
    Ok(stream)
}

/// macOS refuses to set an option once the peer has reset the connection. The next read or write reports the
/// real reason.
fn unless_reset(option_set: io::Result<()>) -> io::Result<()> {
    match option_set {
        Err(error) if error.kind() == ErrorKind::InvalidInput && error.raw_os_error().is_some() => Ok(()),
        other => other,
    }
}

/// Performs the handshake at once, not with the first request, so that the error names an untrusted
/// certificate as the reason.
fn tls_handshake(
    stream: &mut TcpStream,
    tls: &Tls,
    address: &Address,
    deadline: Deadline,
    options: &Options,
) -> Result<ClientConnection, ClientError> {
    let failed = |source: io::Error| ClientError::Connect { address: address.clone(), source: source.into() };
    let name = ServerName::try_from(address.host.clone())
        .map_err(|_| failed(io::Error::new(ErrorKind::InvalidInput, "not a valid host name for TLS")))?;
    let mut connection =
        ClientConnection::new(tls.config(), name).map_err(|error| ClientError::Tls(error.to_string()))?;
    while connection.is_handshaking() {
        match connection.complete_io(stream) {
            Ok(_) => {}
            Err(error) if is_slice_over(&error) => {
                if options.stop.is_set() {
                    return Err(ClientError::Stopped);
                }
                if deadline.left(&options.clock).is_none() {
                    return Err(ClientError::TimedOut { address: address.clone(), after: deadline.whole() });
                }
            }
            // A port without TLS takes the greeting for an oversized request, and hangs up.
            Err(error) if is_closed_by_peer(&error) && connection.protocol_version().is_none() => {
                let words = "the broker closed the connection instead of starting TLS; check that this port uses \
                             TLS, as security.protocol says";
                return Err(failed(io::Error::new(error.kind(), words)));
            }
            Err(error) => {
                return Err(
                    client_certificate_refusal(address, &error).unwrap_or_else(|| failed(in_words(error)))
                );
            }
        }
    }
    Ok(connection)
}

/// The error if the broker has closed the connection because of this client's certificate. With TLS 1.3 this
/// becomes visible only when the client waits for the first answer.
pub(crate) fn client_certificate_refusal(address: &Address, error: &io::Error) -> Option<ClientError> {
    let alert = match error.get_ref()?.downcast_ref::<TlsError>()? {
        TlsError::AlertReceived(alert) => *alert,
        _ => return None,
    };
    let is_about_certificate = matches!(
        alert,
        AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
    );
    if !is_about_certificate {
        return None;
    }

    let why = format!(
        "the broker requires a client certificate that it trusts; set ssl.certificate.location and \
         ssl.key.location, or ssl.keystore.location [{alert:?}]"
    );
    Some(ClientError::Authentication { address: address.clone(), why })
}

fn is_closed_by_peer(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
}

/// Whether a read or write only reached the end of its time slice.
pub(crate) fn is_slice_over(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}
