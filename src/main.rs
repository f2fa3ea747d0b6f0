//! The program `qwer-q`. All that it does stands in `lib.rs`, except what depends on how it is
//! linked.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod name_lookup;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    name_lookup::load_no_modules_if_static();
    qwer_q::run()
}
