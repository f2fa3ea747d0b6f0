//! Installs the PostgreSQL drivers for the outbox tests: the packages that tests/data/outbox pins,
//! and those for Python.

use anyhow::{Result, ensure};

use crate::step::{Outcome, Step, root};
use crate::{npm, python};

/// Installs the packages of all three languages. A missing tool is a skip, or an error in CI.
///
/// # Errors
/// When a package cannot be installed.
pub(crate) fn install() -> Result<()> {
    let programs = root().join("tests/data/outbox");
    npm::install("drivers for TypeScript", &programs.join("typescript"))?;
    python::install_drivers()?;
    // They are compiled here, because a test that prints nothing for a minute has failed.
    let packages = [
        "build",
        "buf.build/go/protovalidate",
        "github.com/jackc/pgx/v5/stdlib",
        "github.com/jmoiron/sqlx",
        "gorm.io/driver/postgres",
    ];
    let built =
        Step::new("drivers for Go", "go", &packages).directory(&programs.join("go")).run()?;
    ensure!(built != Outcome::Failed, "the drivers for Go cannot be built");
    Ok(())
}
