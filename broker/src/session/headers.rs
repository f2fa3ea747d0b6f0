//! Validates the headers of messages, requests and replies.

use qwerq_proto::{ErrorCode, excerpt, wire};

use crate::limits::{HEADER_BYTES_MAX, HEADERS_MAX};

/// Prefix of the headers that only the broker writes.
pub(crate) const RESERVED_HEADER: &str = "qwerq-";

/// Validates the headers of a message, a request or a reply.
pub(crate) fn check_headers(headers: &[wire::Header]) -> Result<(), wire::Error> {
    if headers.len() > HEADERS_MAX {
        return Err(ErrorCode::InvalidHeader
            .with(format!("{} headers, at most {HEADERS_MAX} are allowed", headers.len())));
    }

    let mut bytes = 0;
    for (at, header) in headers.iter().enumerate() {
        bytes += header.name.len() + header.value.len();
        if header.name.is_empty() {
            return Err(ErrorCode::InvalidHeader.with("a header has no name"));
        }
        if header.name.starts_with(RESERVED_HEADER) {
            return Err(ErrorCode::InvalidHeader
                .with(format!(
                    "header `{}`: names that start with `qwerq-` are reserved for the broker",
                    excerpt(&header.name)
                ))
                .detail("header", &header.name));
        }

        // There are few enough headers to compare them pairwise.
        if headers[..at].iter().any(|other| other.name == header.name) {
            return Err(ErrorCode::InvalidHeader
                .with(format!(
                    "header `{}` is given twice; a message has one value for each name",
                    excerpt(&header.name)
                ))
                .detail("header", &header.name));
        }
    }

    if bytes > HEADER_BYTES_MAX {
        return Err(ErrorCode::InvalidHeader
            .with(format!("headers of {bytes} bytes, at most {HEADER_BYTES_MAX} are allowed")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers_of(headers: &[(&str, &str)]) -> Vec<wire::Header> {
        headers
            .iter()
            .map(|(name, value)| wire::Header {
                name: (*name).to_owned(),
                value: (*value).to_owned(),
            })
            .collect()
    }

    #[test]
    fn invalid_headers_are_refused_with_the_reason() {
        assert!(check_headers(&headers_of(&[("traceparent", "00-a-b-01"), ("a", "")])).is_ok());
        let large = "x".repeat(HEADER_BYTES_MAX);
        let many: Vec<_> = (0..=HEADERS_MAX).map(|_| ("a", "b")).collect();
        let twice = vec![("a", "1"), ("b", "1"), ("a", "2")];
        for (headers, says) in [
            (vec![("", "v")], "no name"),
            (vec![("qwerq-reason", "v")], "qwerq-reason"),
            (vec![("a", large.as_str())], "32769"),
            (many, "65 headers"),
            (twice, "`a` is given twice"),
        ] {
            let error = check_headers(&headers_of(&headers)).unwrap_err();
            assert_eq!(error.known_code(), Some(ErrorCode::InvalidHeader));
            assert!(error.message.contains(says), "{}", error.message);
        }
    }
}
