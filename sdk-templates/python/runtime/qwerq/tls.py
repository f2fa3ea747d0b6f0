"""TLS trust configuration, and readable certificate errors."""

import os
import re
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
        with open(file, encoding="utf-8-sig", errors="replace") as opened:
            text = "".join(line for line in opened if not line.lstrip().startswith("#"))
    except OSError as error:
        raise OSError(f"{CA_SETTING}: {error.strerror}: {file}") from error
    blocks = re.findall("-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----", text)
    if not blocks or "\0" in text:
        raise OSError(
            f"{CA_SETTING}: {file} has no certificate (-----BEGIN CERTIFICATE-----), or is not in "
            "UTF-8"
        )
    damaged = OSError(f"{CA_SETTING}: {file} has a damaged or unsupported certificate")
    # OpenSSL would skip a certificate that lacks its first line.
    if text.count("CERTIFICATE--") != 2 * len(blocks):
        raise damaged
    try:
        return ssl.create_default_context(cadata="\n".join(blocks))
    except (ssl.SSLError, TypeError) as error:
        raise damaged from error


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
