//! Makes a statically linked binary resolve hosts through `/etc/hosts`, and then DNS.
//!
//! By default, glibc loads the modules that the host's `/etc/nsswitch.conf` names, such as
//! `myhostname`. They are built for the host's glibc and can crash a binary that has its own.
//! `files` and `dns` are built into glibc since 2.34.
//!
//! This module belongs to `main.rs`, because only that crate is compiled with `crt-static`.

use std::ffi::{c_char, c_int};

/// Keeps a static binary from loading the host's modules. Call it before any other thread starts.
#[expect(unsafe_code, reason = "glibc has no other way to choose the modules")]
pub(crate) fn load_no_modules_if_static() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    if cfg!(target_feature = "crt-static") {
        // SAFETY: both arguments are static C strings, and no other thread is looking up a name.
        // The call fails only for an unknown database.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}
