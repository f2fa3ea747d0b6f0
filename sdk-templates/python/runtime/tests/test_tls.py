"""Connections over TLS: whom the client trusts, and what it says about a certificate that it does
not.
"""

import asyncio
import shutil
import ssl
import subprocess
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from support import storing

import qwerq
from qwerq import borrowed_socket, opcode, wire
from qwerq.codec import encode
from qwerq.frame import encode_frame
from qwerq.tls import context_of

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    """A certificate for localhost that is its own authority, and its key."""
    openssl = shutil.which("openssl")
    if openssl is None:
        pytest.skip("openssl is not installed")
    folder = tmp_path_factory.mktemp("tls")
    made = folder / "cert.pem", folder / "key.pem"
    command = [
        openssl,
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-days",
        "2",
        "-subj",
        "/CN=localhost",
    ]
    command += [
        "-addext",
        "subjectAltName=DNS:localhost",
        "-out",
        str(made[0]),
        "-keyout",
        str(made[1]),
    ]
    subprocess.run(command, check=True, capture_output=True)
    return made


@asynccontextmanager
async def greeting(context: ssl.SSLContext | None) -> AsyncGenerator[int]:
    """Answers HELLO on a port of this machine, and nothing else."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(1):
            writer.write(encode_frame(opcode.HELLO_ACK, None, encode(wire.HelloAck(protocol=3))))
            while await reader.read(4096):
                pass
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()


def test_a_lone_blocking_caller_writes_nothing_past_tls(
    certificate: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(borrowed_socket, "STREAK", 1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate)
    trusting = ssl.create_default_context(cafile=certificate[0])
    with (
        storing(context) as (port, _),
        qwerq.SyncClient(f"127.0.0.1:{port}", tls=trusting, tls_server_name="localhost") as client,
    ):
        for _ in range(3):
            client.queue("notes").publish(b"x")
            assert client._background()._borrowed_socket is None


def test_the_authorities_are_those_of_the_environment_or_of_the_program(
    run: Run, certificate: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate)

    async def main() -> None:
        async with greeting(context) as port:
            with pytest.raises(
                qwerq.ConnectError,
                match="name the file with the certificate of the authority "
                "that signed it in QWERQ_TLS_CA",
            ):
                await qwerq.connect(f"qwerqs://localhost:{port}")
            async with qwerq.connect(
                f"localhost:{port}", tls=ssl.create_default_context(cafile=certificate[0])
            ) as client:
                assert client.state == "connected"
            # As an editor on Windows saves it.
            saved = tmp_path / "authority.pem"
            saved.write_bytes(certificate[0].read_text().replace("\n", "\r\n").encode("utf-8-sig"))
            monkeypatch.setenv("QWERQ_TLS_CA", str(saved))
            async with qwerq.connect(f"qwerqs://localhost:{port}/"):
                pass
            with pytest.raises(qwerq.ConnectError, match="connect to a name that it has"):
                await qwerq.connect(f"qwerqs://127.0.0.1:{port}")
            async with qwerq.connect(f"qwerqs://127.0.0.1:{port}", tls_server_name="localhost"):
                pass
            saved.write_text("nothing")
            with pytest.raises(qwerq.ConnectError, match="has no certificate"):
                await qwerq.connect(f"qwerqs://localhost:{port}")
            monkeypatch.setenv("QWERQ_TLS_CA", str(tmp_path / "missing.pem"))
            with pytest.raises(qwerq.ConnectError, match="QWERQ_TLS_CA: No such file"):
                await qwerq.connect(f"qwerqs://localhost:{port}")

    run(main())


def test_a_ca_file_loads_as_editors_save_it_and_no_damaged_certificate_is_skipped(
    certificate: tuple[Path, Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ca = certificate[0].read_text()
    saved = tmp_path / "ca.pem"
    monkeypatch.setenv("QWERQ_TLS_CA", str(saved))
    for text in [f"Die Behörde:\n\n\ufeff{ca}", "# " + ca.replace("\n", "\n# ") + "\n" + ca]:
        saved.write_bytes(text.encode())
        assert context_of(True).cert_store_stats()["x509"] == 1

    for damaged in [ca[:200], ca[28:], ca[:93] + ca[158:], ca[:93] + "ä" + ca[93:]]:
        saved.write_bytes((ca + damaged).encode())
        with pytest.raises(OSError, match="damaged"):
            context_of(True)

    saved.write_bytes(ca.encode() + ca.encode("utf-16"))
    with pytest.raises(OSError, match="is not in UTF-8"):
        context_of(True)


def test_a_broker_without_tls_is_named_as_such(run: Run) -> None:
    async def main() -> None:
        async with greeting(None) as port:
            with pytest.raises(qwerq.ConnectError, match="it does not speak TLS"):
                await qwerq.connect(f"qwerqs://localhost:{port}")

    run(main())
