"""Measures calls through QWER-Q and core NATS with Go clients, and prints a Markdown table.

`cargo xtask peers` runs this script. It also works alone, on Linux with Go 1.27 on the PATH:

    python3 xtask/peers/calls/compare.py target/release/qwer-q

The Go client is the one that this binary generates. main.go describes the method.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
NATS_SERVER = "2.15.3"
NATS_CLIENT = "1.56.0"
GO_MOD = f"""module calls

go 1.27.0

require github.com/nats-io/nats.go v{NATS_CLIENT}
require google.golang.org/protobuf v1.36.12
"""


def run(command: list[str], folder: Path) -> str:
    """Runs a command in `folder`, and returns its output. Exits if it fails."""
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"{command[0]} failed:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def install_nats(tools: Path) -> Path:
    """Builds the NATS server below `tools`, unless it is there, and returns its path."""
    server = tools / f"nats-server-{NATS_SERVER}/bin/nats-server"
    if not server.exists():
        os.environ.update(GOBIN=str(server.parent), CGO_ENABLED="0")
        run(["go", "install", f"github.com/nats-io/nats-server/v2@v{NATS_SERVER}"], HERE)
    return server


def build(binary: str, work: Path) -> None:
    """Generates the client and builds the program `calls` in `work`."""
    shutil.copytree(HERE, work, dirs_exist_ok=True)
    (work / "go.mod").write_text(GO_MOD)
    run([binary, "gen", "--from", str(HERE), "--lang", "go", "--out", "queues"], work)
    run(["go", "build", "-mod=mod", "-trimpath", "-o", "calls", "."], work)


def main() -> None:
    """Prints the table."""
    default_tools = HERE.parents[2] / "target/peers/servers"
    parser = argparse.ArgumentParser(description="Measures calls beside core NATS.")
    parser.add_argument("binary", type=Path, help="the qwer-q to measure")
    parser.add_argument("--rounds", type=int, default=5, help="how often each load runs")
    parser.add_argument("--seconds", type=float, default=2, help="the length of a round")
    parser.add_argument("--tools", type=Path, default=default_tools, help="where to install NATS")
    args = parser.parse_args()
    if args.rounds < 1 or args.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")

    binary = str(args.binary.resolve())
    version = run([binary, "--version"], HERE)
    nats = install_nats(args.tools.resolve())
    with tempfile.TemporaryDirectory() as work:
        build(binary, Path(work))
        flags = [f"-rounds={args.rounds}", f"-time={args.seconds}s"]
        print(run(["./calls", f"-qwerq={binary}", f"-nats={nats}", *flags], Path(work)))

    print(f"\nEach row is the median of {args.rounds} rounds of {args.seconds:g} s.")
    print(f"The versions: {version}, NATS {NATS_SERVER} and nats.go {NATS_CLIENT}.")


if __name__ == "__main__":
    main()
