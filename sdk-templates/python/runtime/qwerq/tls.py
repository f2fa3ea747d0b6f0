"""TLS: whom to trust, and what is wrong with a certificate in words."""

from __future__ import annotations

import os
import ssl

__all__ = ["Tls", "context_of", "explained"]

Tls = ssl.SSLContext | bool | None
"""A context of one's own; True: as the environment says."""

CA_SETTING = "QWERQ_TLS_CA"
"""Names the PEM file with the authorities that are trusted, unless the program says whom to trust.
"""

# What OpenSSL calls X509_V_ERR_...
EXPIRED = {9, 10}
NAME = {62, 63, 64}
UNKNOWN = {2, 18, 19, 20, 21}


def context_of(tls: Tls) -> ssl.SSLContext:
    """The file of authorities is read each time, so a renewed one needs no restart."""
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
    # The blocks are ASCII whatever the file was saved as, and only they count.
    text = bytes(byte for byte in data if 0 < byte < 0x80).decode()
    try:
        return ssl.create_default_context(cadata=text)
    except (ssl.SSLError, ValueError) as error:
        raise OSError(
            f"{CA_SETTING}: {file} has no certificate (-----BEGIN CERTIFICATE-----)"
        ) from error


def explained(error: OSError, host: str) -> str:
    """Whose certificate is not trusted, why, and what to do."""
    if isinstance(error, ssl.SSLCertVerificationError):
        remedy = ""
        if error.verify_code in UNKNOWN:
            remedy = f"; name the file with the certificate of the authority that signed it in {CA_SETTING}"
        elif error.verify_code in NAME:
            remedy = "; connect to a name that it has, or give the one that you expect by `tls_server_name`"
        elif error.verify_code in EXPIRED:
            remedy = "; renew it where the broker runs, or correct the clock of this machine"
        return f"the certificate that {host} shows is refused: {error.verify_message}{remedy}"
    if isinstance(error, ssl.SSLError):
        return f"it does not speak TLS ({error.reason}); start the broker with --tls-cert, or connect without qwerqs://"
    return str(error) or type(error).__name__
