//! The W3C trace context in a message's `traceparent` header.

/// Name of the header.
pub(crate) const TRACEPARENT: &str = "traceparent";

/// Identifies a remote span, through which another span joins its trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Context {
    pub(crate) trace_id: [u8; 16],
    pub(crate) span_id: [u8; 8],
}

impl Context {
    /// Parses a `traceparent` header. Returns `None` if it is invalid, or if its trace is not
    /// sampled.
    pub(crate) fn sampled(traceparent: &str) -> Option<Context> {
        Context::parse(traceparent).and_then(|(context, is_sampled)| is_sampled.then_some(context))
    }

    /// Whether a `traceparent` header is valid.
    pub(crate) fn is_valid(traceparent: &str) -> bool {
        Context::parse(traceparent).is_some()
    }

    /// Returns the context of a valid header, and whether its trace is sampled.
    fn parse(traceparent: &str) -> Option<(Context, bool)> {
        let mut parts = traceparent.trim().split('-');
        let version: [u8; 1] = lower_hex(parts.next()?)?;
        let context =
            Context { trace_id: lower_hex(parts.next()?)?, span_id: lower_hex(parts.next()?)? };
        let flags: [u8; 1] = lower_hex(parts.next()?)?;
        let is_whole = parts.next().is_none() || version != [0];
        let is_valid =
            version != [0xff] && context.trace_id != [0; 16] && context.span_id != [0; 8];
        (is_whole && is_valid).then_some((context, flags[0] & 1 == 1))
    }
}

/// Exactly N bytes in lower-case hexadecimal.
fn lower_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    (!text.contains(|digit: char| digit.is_ascii_uppercase())).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_sampled_traceparent_is_accepted() {
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        let context = Context::sampled(&format!("00-{trace}-00f067aa0ba902b7-01")).unwrap();
        assert_eq!(
            (context.trace_id[0], context.trace_id[15], context.span_id[1]),
            (0x4b, 0x36, 0xf0)
        );
        // A later version may append further fields.
        assert!(Context::sampled(&format!("01-{trace}-00f067aa0ba902b7-03-more")).is_some());
        for text in [
            format!("00-{trace}-00f067aa0ba902b7-00"),
            format!("00-{trace}-00f067aa0ba902b7-01-more"),
            format!("ff-{trace}-00f067aa0ba902b7-01"),
            format!("00-{trace}-0000000000000000-01"),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            format!("00-{}-00f067aa0ba902b7-01", trace.to_uppercase()),
            "00-4bf9-00f067aa0ba902b7-01".to_owned(),
            String::new(),
        ] {
            assert_eq!(Context::sampled(&text), None, "{text}");
        }
    }
}
