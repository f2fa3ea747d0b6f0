//! The process's limit on open file descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What macOS allows a process that has no hard limit.
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit of open files to the hard one. Containers often start with 1,024. If the
/// system refuses, the limit stays.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).is_err()
        && limit.current.is_some_and(|soft| soft < OPEN_MAX)
    {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(OPEN_MAX), ..limit });
    }
}
