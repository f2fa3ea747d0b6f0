//! Checks the input of `queue load` before anything is published, so that a truncated or damaged
//! dump, or one that the queue would misread, loads nothing.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsFd;

use super::dump_file::{Read, Reader};
use super::load_target::{Source, Target};
use crate::failure::Failure;
use crate::input::text;

/// Returns stdin, ready to be loaded. The payloads of the first `skip` messages are not compared.
///
/// A dump names its contracts only at its end. So if the queue has a contract, a pipe is first
/// copied to a temporary file. For other queues, a pipe is returned unchecked.
pub(super) fn checked_stdin(target: &Target, skip: u64) -> Result<File, Failure> {
    let mut file = File::from(io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?);
    if !file.metadata().map_err(unreadable)?.is_file() {
        if !target.has_contract() {
            return Ok(file);
        }
        file = copy_to_temporary_file(file).map_err(|error| {
            Failure::failed(format!("cannot copy stdin to a temporary file: {error}"))
                .next_step("load from a file, or set TMPDIR to a directory with enough space")
        })?;
    }

    // Several dumps may be concatenated, and each has its own contracts.
    let mut dumps: Vec<Vec<Source>> = Vec::new();
    read_and_rewind(&mut file, target, |read| {
        if let Read::End(contracts) = read {
            dumps.push(contracts.iter().filter_map(|it| target.compare(it)).collect());
        }
        Ok(())
    })?;

    if dumps.iter().flatten().any(Source::may_be_misread) {
        let mut remaining = dumps.iter();
        let mut sources: &[Source] = &[];
        let mut number = 0;
        read_and_rewind(&mut file, target, |read| {
            match read {
                Read::Head(_) => sources = remaining.next().map_or(&[], Vec::as_slice),
                Read::Message(dumped) => {
                    number += 1;
                    if number > skip {
                        target.check(sources, number, &dumped)?;
                    }
                }
                Read::End(_) => {}
            }
            Ok(())
        })?;
    }
    target.warn_of(dumps.iter().flatten());
    Ok(file)
}

fn copy_to_temporary_file(mut pipe: File) -> io::Result<File> {
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

/// Passes each line of a complete dump to `visit`, and returns to the current position.
fn read_and_rewind(
    file: &mut File,
    target: &Target,
    mut visit: impl FnMut(Read) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let start = file.stream_position().map_err(unreadable)?;
    let mut reader = Reader::new(target.encoder.clone());
    let lines = text::Lines::new(file.try_clone().map_err(unreadable)?, text::JSON_BYTES_MAX);
    for (number, line) in (1..).zip(lines) {
        if !line.as_ref().is_ok_and(|line| line.trim().is_empty()) {
            visit(reader.read(number, line, &mut |_| false)?)?;
        }
    }
    reader.finish()?;
    file.seek(SeekFrom::Start(start)).map_err(unreadable)?;
    Ok(())
}

fn unreadable(error: io::Error) -> Failure {
    Failure::failed(format!("cannot read stdin: {error}"))
}
