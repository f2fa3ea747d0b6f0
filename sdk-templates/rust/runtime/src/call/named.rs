//! Moves one method of a generated client or server to a queue that is named at run time.
//!
//! These are traits, because an inherent method could collide with an rpc of the same name.

use std::future::Future;
use std::sync::Arc;

use crate::call::service::Service;
use crate::call::serving::{Method, Serve};
use crate::client::Client;
use crate::error::Error;
use crate::payload::Payload;
use crate::queue::named::create_named;

/// Lets a server from `#[qwerq::service]` or `qwer-q gen` answer calls to one replica.
pub trait NamedServer: Serve + Sized {
    /// Serves the method of queue `declared` on the queue called `name` instead. The other methods
    /// keep their queues. Create the queue first, with [`NamedClient::create_named`] or
    /// [`Service::create_named`].
    ///
    /// ```no_run
    /// # fn example(app: qwerq::App, server: impl qwerq::Serve) -> qwerq::App {
    /// use qwerq::named_calls::NamedServer;
    ///
    /// app.service(server.named("warehouse.get_stock", "depots.berlin.get_stock"))
    /// # }
    /// ```
    ///
    /// # Panics
    /// Panics if no method of the service is declared on `declared`.
    #[must_use]
    #[track_caller]
    fn named(self, declared: &str, name: &str) -> RenamedServer {
        let mut methods = self.methods();
        let queues: Vec<_> = methods.iter().map(Method::queue).collect();
        methods[position(&queues, declared)].named = Some(name.into());
        RenamedServer(methods)
    }
}

impl<S: Serve> NamedServer for S {}

/// The server that [`NamedServer::named`] returns.
#[derive(Clone, Debug)]
pub struct RenamedServer(Vec<Method>);

#[diagnostic::do_not_recommend]
impl Serve for RenamedServer {
    fn methods(self) -> Vec<Method> {
        self.0
    }
}

/// Lets a client from `#[qwerq::service]` call one replica.
///
/// If the service has an rpc called `named`, write `NamedClient::named(&client, ..)`.
pub trait NamedClient: Clone {
    /// Returns a copy of this client that calls the method of queue `declared` on the queue called
    /// `name` instead. The other methods keep their queues. This does not contact the broker.
    ///
    /// # Panics
    /// Panics if no method of the service is declared on `declared`.
    #[must_use]
    #[track_caller]
    fn named(&self, declared: &str, name: &str) -> Self {
        let declared = Self::__QUEUES[position(Self::__QUEUES, declared)];
        let mut copy = self.clone();
        copy.__method_queues().set(declared, name);
        copy
    }

    /// Creates the queue called `name` with the options and the contract that queue `declared` has
    /// on the broker, which then validates its requests and replies. It is safe to call at every
    /// startup.
    ///
    /// # Errors
    /// See [`Queue::create_named`](crate::Queue::create_named).
    ///
    /// # Panics
    /// Panics if no method of the service is declared on `declared`.
    #[track_caller]
    fn create_named(
        &self,
        declared: &str,
        name: &str,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        let declared = Self::__QUEUES[position(Self::__QUEUES, declared)];
        create_named(self.__client(), declared, name)
    }

    /// The declared queue of each method.
    #[doc(hidden)]
    const __QUEUES: &'static [&'static str];

    #[doc(hidden)]
    fn __client(&self) -> &Client;

    #[doc(hidden)]
    fn __method_queues(&mut self) -> &mut MethodQueues;
}

/// The methods that a generated client calls under another name, by their declared queues.
#[derive(Clone, Debug, Default)]
pub struct MethodQueues(Vec<(&'static str, Arc<str>)>);

impl MethodQueues {
    fn set(&mut self, declared: &'static str, name: &str) {
        self.0.retain(|(queue, _)| *queue != declared);
        self.0.push((declared, name.into()));
    }

    /// Returns `method` with the queue that the client uses for it.
    #[must_use]
    pub fn apply<Req: Payload, Rep: Payload>(
        &self,
        method: Service<Req, Rep>,
    ) -> Service<Req, Rep> {
        match self.0.iter().find(|(queue, _)| *queue == method.contract().queue) {
            Some((_, name)) => method.named(name),
            None => method,
        }
    }
}

/// Returns the index of `declared` among a service's queues, or panics with a list of them.
#[track_caller]
fn position(queues: &[&str], declared: &str) -> usize {
    let Some(index) = queues.iter().position(|queue| *queue == declared) else {
        panic!("the service has no method on queue `{declared}`; it has {}", queues.join(", "));
    };
    index
}
