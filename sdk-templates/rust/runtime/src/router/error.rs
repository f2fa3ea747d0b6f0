//! The error types that the handlers of a generated router can choose.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::ops::Deref;

use crate::handler::failure::{Failure, IntoFailure};
use crate::macro_support::{Caught, Text};

/// A type that can be the `Error` of a router's handlers, in an output with
/// `router_error_type = true`.
///
/// There are two kinds, and the compiler infers `Kind`:
///
/// - A type that implements [`IntoFailure`], such as [`Failure`], decides how the job is settled.
/// - A boxed error, such as `anyhow::Error` or `Box<dyn Error + Send + Sync>`, retries the job,
///   unless it wraps a [`Failure`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the error type of a router's handlers",
    label = "the handlers' `Error` is `{Self}`",
    note = "implement `qwerq::IntoFailure` for it, or use `qwerq::Failure` or `anyhow::Error`, to \
        which `?` converts it"
)]
pub trait RouterError<Kind> {
    /// Converts this error to the failure that settles the job.
    fn settle(self) -> Failure;
}

/// The kind of an error that implements [`IntoFailure`].
#[derive(Debug)]
pub enum Mapped {}

/// The kind of an error that dereferences to `dyn Error`.
#[derive(Debug)]
pub enum Boxed {}

#[diagnostic::do_not_recommend]
impl<E: IntoFailure> RouterError<Mapped> for E {
    fn settle(self) -> Failure {
        self.into_failure()
    }
}

#[diagnostic::do_not_recommend]
impl<E> RouterError<Boxed> for E
where
    E: Deref<Target = dyn Error + Send + Sync> + Display + Debug + 'static,
{
    fn settle(self) -> Failure {
        let debug = format!("{self:?}");
        Text.failure(Caught(self)).with_debug(&debug)
    }
}
