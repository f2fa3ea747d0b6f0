//! A read-only view of [`Files`]: each write fails with an error that [`is_change`] recognises.

use std::io;

use super::{File, Files};

/// A read-only directory.
#[derive(Clone, Debug)]
pub struct ReadOnlyFiles<F>(pub F);

/// Whether an operation failed only because it would have written.
#[must_use]
pub fn is_change(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ReadOnlyFilesystem
}

fn change<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<F: Files> Files for ReadOnlyFiles<F> {
    type File = ReadOnlyFiles<F::File>;

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, _: &str) -> io::Result<Self::File> {
        change()
    }

    fn open(&self, name: &str) -> io::Result<Self::File> {
        self.0.open(name).map(ReadOnlyFiles)
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        change()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        change()
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn display(&self, name: &str) -> String {
        self.0.display(name)
    }
}

impl<H: File> File for ReadOnlyFiles<H> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        change()
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn forget_cache(&self) -> io::Result<()> {
        self.0.forget_cache()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}
