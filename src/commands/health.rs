//! `qwer-q health`: one GET of /readyz or /healthz, for HEALTHCHECK lines and scripts.
//!
//! Both endpoints are public, so the command sends no token and accepts any certificate. Without an
//! address, it uses the variables that configure `serve`, as in a container, and falls back to the
//! broker that other commands use.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use clap::Args;

use super::serve;
use crate::broker::{address, http};
use crate::failure::Failure;
use crate::output::say;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Exit codes: 0 ready (with --live: it answers), 1 not ready or \
    no answer, 2 usage error

Examples:
  qwer-q health
  qwer-q health --live
  qwer-q health --address 10.0.0.5:9877

In a Dockerfile:
  HEALTHCHECK CMD [\"qwer-q\", \"health\"]";

/// Address prefix that selects TLS. Without it, the broker's response indicates whether TLS is
/// needed.
const TLS_SCHEME: &str = "https://";

#[derive(Debug, Args)]
pub(crate) struct HealthArgs {
    /// Host and port of the broker's HTTP server [default: the host of QWERQ_BIND, QWERQ_BROKER or
    /// 127.0.0.1, and QWERQ_METRICS_PORT or 9877]
    #[arg(long, value_name = "HOST:PORT", env = "QWERQ_HEALTH_ADDRESS", hide_env_values = true, value_parser = parse_address)]
    address: Option<String>,
    /// Only check that the broker responds, even during startup or while copying data. Use this
    /// where a failed check kills the container, as in Docker Swarm
    #[arg(long)]
    live: bool,
}

/// Succeeds if the broker reports ready or, with `--live`, if it responds.
pub(crate) fn run(args: HealthArgs) -> Result<(), Failure> {
    let addresses = match args.address.filter(|address| !address.is_empty()) {
        Some(address) => vec![address],
        None => {
            let (bind, port) = serve::http_of_variables().map_err(Failure::into_failed)?;
            default_addresses(bind, port, &std::env::var("QWERQ_BROKER").unwrap_or_default())
                .map_err(Failure::failed)?
        }
    };

    // As for other commands, one ready node is enough.
    let mut outcome = Ok(());
    for address in addresses {
        outcome = probe(&address, args.live);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

fn probe(address: &str, live: bool) -> Result<(), Failure> {
    let (path, verdict) = if live { ("/healthz", "live") } else { ("/readyz", "ready") };
    let answer = http::get(address, path).map_err(|error| {
        Failure::failed(format!("no answer from {}{path}: {error}", shown(address)))
            .next_step("start the broker, or give another address with --address HOST:PORT")
    })?;
    match answer.status {
        200 => say(verdict),
        status => Err(Failure::failed(format!("{}{path} says {status}", shown(address)))
            .context(answer.body.trim())),
    }
}

/// Formats the address as a URL.
fn shown(address: &str) -> String {
    if address.starts_with(TLS_SCHEME) { address.to_owned() } else { format!("http://{address}") }
}

/// A value parser for `--address`, which may be written as a URL.
fn parse_address(text: &str) -> Result<String, String> {
    let (scheme, rest) = match text.strip_prefix(TLS_SCHEME) {
        Some(rest) => (TLS_SCHEME, rest),
        None => ("", text.strip_prefix("http://").unwrap_or(text)),
    };
    if rest.contains("://") {
        return Err("this is not an HTTP address; write HOST:PORT".to_owned());
    }
    // A password may have a slash in it.
    address::without_secret(rest.split('?').next().unwrap_or_default())?;
    let host = rest.split('/').next().unwrap_or_default();
    if text.is_empty() {
        Ok(String::new())
    } else {
        address::with_port(host, qwerq_proto::HTTP_PORT).map(|host| format!("{scheme}{host}"))
    }
}

/// Returns the default HTTP addresses: the broker's own bind address, else the hosts of `brokers`,
/// else localhost.
fn default_addresses(
    bind: Option<IpAddr>,
    port: u16,
    brokers: &str,
) -> Result<Vec<String>, String> {
    let host = match bind {
        Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        Some(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => IpAddr::V6(Ipv6Addr::LOCALHOST),
        Some(host) => host,
        None if brokers.is_empty() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        None => {
            let with_http = |broker: &str| {
                address::bare(broker).0.rsplit_once(':').map(|(host, _)| format!("{host}:{port}"))
            };
            return Ok(address::brokers(brokers)?.split(',').filter_map(with_http).collect());
        }
    };
    Ok(vec![std::net::SocketAddr::new(host, port).to_string()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    fn served(answer: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("a bound address").to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let mut request = [0; 1024];
            let length = stream.read(&mut request).expect("a request");
            assert!(request[..length].starts_with(b"GET /readyz HTTP/1.1\r\nhost: 127.0.0.1:"));
            stream.write_all(answer.as_bytes()).expect("an answer sent");
        });
        address
    }

    #[test]
    fn only_200_is_healthy() {
        for (answer, healthy) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", true),
            ("HTTP/1.1 503 Service Unavailable\r\n\r\nrecovering", false),
            ("SSH-2.0-OpenSSH", false),
        ] {
            let outcome = run(HealthArgs { address: Some(served(answer)), live: false });
            assert_eq!(outcome.is_ok(), healthy, "{answer}");
        }
    }

    #[test]
    fn the_bind_address_takes_precedence_over_the_broker_list() {
        for (bind, brokers, asked) in [
            (None, "", &["127.0.0.1:80"][..]),
            (None, "queue.example:5", &["queue.example:80"]),
            (None, "a:1,[::1]:2", &["a:80", "[::1]:80"]),
            (None, "qwerqs://queue.example:5", &["queue.example:80"]),
            (Some("0.0.0.0"), "queue.example:5", &["127.0.0.1:80"]),
            (Some("::"), "queue.example:5", &["[::1]:80"]),
            (Some("10.0.0.5"), "", &["10.0.0.5:80"]),
        ] {
            let bind = bind.map(|bind| bind.parse().expect("an address"));
            assert_eq!(
                default_addresses(bind, 80, brokers).expect("good addresses"),
                asked,
                "{bind:?} {brokers}"
            );
        }
        assert!(default_addresses(None, 80, "38175").is_err());
    }

    #[test]
    fn an_address_may_be_written_as_a_url() {
        for (text, address) in [
            ("a:1", "a:1"),
            ("http://a:1/readyz", "a:1"),
            ("http://a/", "a:9877"),
            ("::1", "[::1]:9877"),
            ("https://a", "https://a:9877"),
            ("", ""),
        ] {
            assert_eq!(parse_address(text).as_deref(), Ok(address));
        }
        assert!(parse_address("tcp://a").is_err() && parse_address("9877").is_err());
    }
}
