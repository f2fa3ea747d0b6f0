//! A service without a broker: one call at a time.

use std::time::Duration;

use crate::call::TIMEOUT_DEFAULT;
use crate::call::serving::{Method, Serve};
use crate::hooks::HookList;
use crate::log::Log;
use crate::message::Headers;
use crate::payload::{Encode, Payload};
use crate::rpc::CallInfo;
use crate::rpc::error::CallError;
use crate::rpc::status::Status;

/// A service that is driven by a test.
#[derive(Debug)]
#[must_use = "a service does nothing until it is called"]
pub struct TestService {
    methods: Vec<Method>,
    timeout: Duration,
    headers: Headers,
}

impl TestService {
    pub(crate) fn new(server: impl Serve) -> TestService {
        TestService { methods: server.methods(), timeout: TIMEOUT_DEFAULT, headers: Headers::new() }
    }

    /// Sets the call timeout that the handler sees. It is not enforced. Defaults to 30 s.
    pub fn within(mut self, timeout: Duration) -> TestService {
        self.timeout = timeout;
        self
    }

    /// Adds a header to every call.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> TestService {
        self.headers.push(name, value);
        self
    }

    /// Returns the service's declared queues, one per method.
    pub fn queues(&self) -> impl Iterator<Item = &'static str> {
        self.methods.iter().map(Method::queue)
    }

    /// Calls the method on that queue, such as `pricing.quote`. A panic of the handler is
    /// `internal`, as a caller would see it.
    ///
    /// # Errors
    /// Returns the error that a real caller would receive. An application's error becomes
    /// `invalid-argument`; to test its code, use [`TestService::call_with_codes`].
    ///
    /// # Panics
    /// Panics if the service has no such method or the reply does not decode as `Rep`.
    pub async fn call<Rep: Payload>(
        &self,
        queue: &str,
        request: &impl Encode,
    ) -> Result<Rep, Status> {
        self.call_with_codes(queue, request).await.map_err(|error| error.to_status())
    }

    /// Like [`TestService::call`], for a handler that fails with a [`CallError`].
    ///
    /// # Errors
    /// Returns the handler's error, with its code and details.
    ///
    /// # Panics
    /// See [`TestService::call`].
    pub async fn call_with_codes<Rep: Payload>(
        &self,
        queue: &str,
        request: &impl Encode,
    ) -> Result<Rep, CallError> {
        let Some(method) = self.methods.iter().find(|method| method.queue_name() == queue) else {
            let queues: Vec<_> = self.methods.iter().map(Method::queue_name).collect();
            panic!("the service has no method on {queue}; it serves {}", queues.join(", "));
        };
        let info = CallInfo {
            headers: self.headers.clone(),
            schema_version: 0,
            deadline: tokio::time::Instant::now() + self.timeout,
        };
        let request = request.encode_payload().map_err(|error| {
            Status::new(qwerq_proto::ErrorCode::InvalidArgument, error.unsent())
        })?;
        let reply =
            method.answer(request.into(), info, &HookList::default(), &Log::new(false)).await?;
        match Rep::decode_payload(reply) {
            Ok(reply) => Ok(reply),
            Err(error) => panic!(
                "the reply of {queue} does not decode as the expected type: \
                {error}"
            ),
        }
    }
}
