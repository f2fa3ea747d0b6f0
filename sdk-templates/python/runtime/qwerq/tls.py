"""TLS trust configuration, and readable certificate errors."""

import os
import ssl

__all__ = ["Tls", "context_of", "explained"]

Tls = ssl.SSLContext | bool | None
"""A custom SSL context, or True to trust the CAs in `QWERQ_TLS_CA` or the system's."""

CA_SETTING = "QWERQ_TLS_CA"
"""The environment variable with the path of a PEM file of trusted CAs."""

# OpenSSL's X509_V_ERR_* codes.
EXPIRED = {9, 10}
NAME = {62, 63, 64}
UNKNOWN = {2, 18, 19, 20, 21}


def context_of(tls: Tls) -> ssl.SSLContext:
    """Returns the SSL context. The CA file is reread each time, so renewal needs no restart."""
    if isinstance(tls, ssl.SSLContext):
        return tls
    file = os.environ.get(CA_SETTING)
    if not file:
        return ssl.create_default_context()
    try:
        with open(file, "rb") as opened:
            data = opened.read()
    except OSError as error:
        raise OSError(f"{CA_SETTING}: {error.strerror}: {file}") from error
    # PEM blocks are ASCII; dropping other bytes tolerates byte order marks and UTF-16.
    text = bytes(byte for byte in data if 0 < byte < 0x80).decode()
    try:
        return ssl.create_default_context(cadata=text)
    except (ssl.SSLError, ValueError) as error:
        raise OSError(
            f"{CA_SETTING}: {file} has no certificate (-----BEGIN CERTIFICATE-----)"
        ) from error


def explained(error: OSError, host: str) -> str:
    """Describes a TLS error and how to fix it."""
    if isinstance(error, ssl.SSLCertVerificationError):
        remedy = ""
        if error.verify_code in UNKNOWN:
            remedy = (
                "; name the file with the certificate of the authority that signed it in "
                f"{CA_SETTING}"
            )
        elif error.verify_code in NAME:
            remedy = (
                "; connect to a name that it has, or set the expected name with `tls_server_name`"
            )
        elif error.verify_code in EXPIRED:
            remedy = "; renew it where the broker runs, or correct the clock of this machine"
        return f"the certificate that {host} shows is refused: {error.verify_message}{remedy}"
    if isinstance(error, ssl.SSLError):
        return (
            f"it does not speak TLS ({error.reason}); start the broker with --tls-cert, or "
            "connect without qwerqs://"
        )
    return str(error) or type(error).__name__
