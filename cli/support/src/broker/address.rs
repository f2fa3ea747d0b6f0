//! Parses broker addresses: `HOST` or `HOST:PORT`, prefixed with `qwerqs://` for TLS. Errors
//! suggest the correct form.

use std::net::Ipv6Addr;

/// Address prefix that selects TLS.
const TLS_SCHEME: &str = "qwerqs://";

/// Strips the TLS scheme from an address, and returns whether it was present.
pub fn bare(address: &str) -> (&str, bool) {
    address.strip_prefix(TLS_SCHEME).map_or((address, false), |bare| (bare, true))
}

/// Parses `--broker`: one or more comma-separated addresses. A missing port defaults to the
/// standard broker port. An empty string, as Compose passes for an unset variable, means localhost.
pub fn brokers(text: &str) -> Result<String, String> {
    without_secret(text).map_err(|why| format!("{why}{}", origin(text)))?;
    let given = text.split(',').map(str::trim).filter(|address| !address.is_empty());
    let addresses = given
        .map(broker)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|why| format!("{why}{}", origin(text)))?;
    Ok(if addresses.is_empty() {
        format!("localhost:{}", qwerq_proto::BROKER_PORT)
    } else {
        addresses.join(",")
    })
}

/// Rejects an address that contains a user, password or query. The error omits the address, which
/// may contain a secret.
pub fn without_secret(text: &str) -> Result<&str, String> {
    match text.contains(['@', '?']) {
        true => {
            Err("an address must contain no user, password or query; write HOST:PORT, and set \
                the token in QWERQ_AUTH_TOKEN"
                .to_owned())
        }
        false => Ok(text),
    }
}

/// Returns a suffix that names the environment variable if the value came from it. clap's errors
/// name only the flag.
fn origin(text: &str) -> &'static str {
    if std::env::var("QWERQ_BROKER").is_ok_and(|value| value == text) {
        " (from QWERQ_BROKER)"
    } else {
        ""
    }
}

fn broker(text: &str) -> Result<String, String> {
    let Some((scheme, rest)) = text.split_once("://") else {
        return with_port(text, qwerq_proto::BROKER_PORT);
    };
    if scheme.eq_ignore_ascii_case("qwerqs") {
        return with_port(rest.trim_end_matches('/'), qwerq_proto::BROKER_PORT)
            .map(|address| format!("{TLS_SCHEME}{address}"));
    }

    // Clients cannot use the HTTP port, so leave it out of the suggestion.
    let rest = rest.split(['/', '#']).next().unwrap_or_default();
    let host = rest.strip_suffix(&format!(":{}", qwerq_proto::HTTP_PORT)).unwrap_or(rest);
    match with_port(host, qwerq_proto::BROKER_PORT) {
        Ok(address) => Err(format!(
            "a broker's address must not start with `{scheme}://`; write \
            {address}"
        )),
        Err(_) => Err("a broker's address must not be a URL; write HOST:PORT".to_owned()),
    }
}

/// Validates an address, and appends `port` if it has none.
pub fn with_port(text: &str, port: u16) -> Result<String, String> {
    without_secret(text)?;
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!(
            "'{text}' is a number without a host; write localhost:{text} if it is the port"
        ));
    }

    let (host, given) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((inside, "")) => (ipv6_host(inside), None),
        Some((inside, behind)) => {
            (ipv6_host(inside), Some(behind.strip_prefix(':').unwrap_or(behind)))
        }
        None => match text.rsplit_once(':') {
            // If HOST is an IPv6 address, `$HOST:9876` has no brackets, so a trailing number is
            // treated as the port.
            Some((host, given))
                if is_ipv6(host) && (matches!(given.parse::<u16>(), Ok(1..)) || !is_ipv6(text)) =>
            {
                (ipv6_host(host), Some(given))
            }
            _ if is_ipv6(text) => (ipv6_host(text), None),
            _ => text
                .split_once(':')
                .map_or((text.to_owned(), None), |(host, port)| (host.to_owned(), Some(port))),
        },
    };
    if host.is_empty() {
        return Err(format!("'{text}' has no host; write localhost{text}"));
    }

    if host.contains(|c: char| c.is_whitespace() || matches!(c, '/' | '\\' | '"' | '\'')) {
        return Err(format!(
            "'{text}' is not an address; write HOST:PORT, such as localhost:{port}"
        ));
    }

    match given.map(str::parse::<u16>) {
        None => Ok(format!("{host}:{port}")),
        Some(Ok(given @ 1..)) => Ok(format!("{host}:{given}")),
        Some(_) => {
            Err(format!("'{text}' has no port from 1 to 65535 after its host; write {host}:{port}"))
        }
    }
}

/// Returns whether `text` is an IPv6 address, with an optional zone such as `%eth0`.
fn is_ipv6(text: &str) -> bool {
    text.split_once('%').map_or(text, |(address, _)| address).parse::<Ipv6Addr>().is_ok()
}

/// Formats an IPv6 address for use before a port. An address with a zone goes to the system
/// resolver, which does not accept brackets.
fn ipv6_host(address: &str) -> String {
    if address.contains('%') { address.to_owned() } else { format!("[{address}]") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_port_defaults_to_the_broker_port() {
        for (given, address) in [
            ("localhost:1", "localhost:1"),
            ("queue.example", "queue.example:9876"),
            ("[::1]", "[::1]:9876"),
            ("[::1]:5", "[::1]:5"),
            ("::1", "[::1]:9876"),
            ("::1:9876", "[::1]:9876"),
            ("fd00::1a:5", "[fd00::1a]:5"),
            ("fd00::1a", "[fd00::1a]:9876"),
            ("2001:db8:0:0:0:0:0:1", "[2001:db8:0:0:0:0:0:1]:9876"),
            ("2001:db8:0:0:0:0:0:1:5", "[2001:db8:0:0:0:0:0:1]:5"),
            ("fe80::1%eth0", "fe80::1%eth0:9876"),
            ("fe80::1%eth0:5", "fe80::1%eth0:5"),
            ("[fe80::1%eth0]:5", "fe80::1%eth0:5"),
            ("a, b:1,", "a:9876,b:1"),
            ("qwerqs://queue.example", "qwerqs://queue.example:9876"),
            ("QWERQS://[::1]:5/,b", "qwerqs://[::1]:5,b:9876"),
            (",", "localhost:9876"),
            ("", "localhost:9876"),
        ] {
            assert_eq!(brokers(given).as_deref(), Ok(address));
        }
    }

    #[test]
    fn an_invalid_address_gets_a_suggested_correction() {
        for (given, write) in [
            ("38175", "write localhost:38175"),
            (":38175", "write localhost:38175"),
            ("http://127.0.0.1:38175", "write 127.0.0.1:38175"),
            ("http://queue.example:9877/dashboard", "write queue.example:9876"),
            ("https://queue.example", "write queue.example:9876"),
            ("tcp://10.0.0.1:5", "write 10.0.0.1:5"),
            ("http://", "write HOST:PORT"),
            ("qwerqs://", "write localhost"),
            ("qwerqs://38175", "write localhost:38175"),
            ("localhost:", "write localhost:9876"),
            ("localhost:0", "write localhost:9876"),
            ("fd00::1a:", "write [fd00::1a]:9876"),
            ("fd00::1a:99999", "write [fd00::1a]:9876"),
            ("localhost:99999", "write localhost:9876"),
            ("localhost:9876/orders", "write localhost:9876"),
            ("me@queue.example", "write HOST:PORT"),
            ("a:1,38175", "write localhost:38175"),
        ] {
            let why = brokers(given).expect_err(given);
            assert!(why.contains(write), "{given}: {why}");
        }
    }
}
