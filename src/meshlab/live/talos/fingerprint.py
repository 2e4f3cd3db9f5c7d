"""Certificate fingerprints, which identify a machine in maintenance mode and appear on its console.

A fingerprint is the base64 SHA-256 of the SubjectPublicKeyInfo (siderolabs/crypto ``SPKIFingerprint``). It
changes on every boot, because the machine generates a new certificate.
"""

import base64
import hashlib
import re

_CONSOLE_PATTERN = re.compile(r'server certificate issued \{[^{}]*"fingerprint": "([A-Za-z0-9+/]{43}=)"')
"""The console message of the maintenance service in Talos 1.12 and 1.13."""


def fingerprint(certificate: bytes) -> str:
    """Return the fingerprint of a DER certificate."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    key = x509.load_der_x509_certificate(certificate).public_key()
    subject_public_key_info = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(subject_public_key_info).digest()).decode()


def parse_console_fingerprint(text: str) -> str:
    """Return the last fingerprint in console output, or an empty string."""
    matches = _CONSOLE_PATTERN.findall(text)
    return str(matches[-1]) if matches else ""
