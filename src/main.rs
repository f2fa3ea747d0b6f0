//! The `qwer-q` binary. Everything is in `lib.rs`, except code that depends on how the binary is
//! linked.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod name_lookup;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    name_lookup::load_no_modules_if_static();
    qwer_q::run()
}
