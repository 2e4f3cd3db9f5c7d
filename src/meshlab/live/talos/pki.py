"""Create CAs and certificates in the same form as Talos v1.13.9.

Times are timezone-aware; lifetimes are :class:`datetime.timedelta`.
"""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal

from meshlab.live.secret import Secret

if TYPE_CHECKING:
    from cryptography import x509

CA_LIFETIME = timedelta(hours=87600)
ADMIN_LIFETIME = timedelta(days=365)
NODE_LIFETIME = timedelta(hours=24)

# Talos does not backdate certificates. This margin tolerates small clock differences.
BACKDATE = timedelta(minutes=1)
RENEWAL_WINDOW = timedelta(days=30)
"""How long before expiry a certificate is renewed."""

KeyKind = Literal["ecdsa", "ed25519", "rsa"]
Usage = Literal["server", "client", "both"]

ED25519_LABEL = "ED25519 PRIVATE KEY"


@dataclass(frozen=True)
class CertificateAndKey:
    """A certificate and its private key, both PEM."""

    certificate: str
    key: Secret[str]


def generate_key(kind: KeyKind) -> Any:
    """Make a private key: ECDSA P-256, Ed25519 or RSA 4096."""
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    if kind == "ecdsa":
        return ec.generate_private_key(ec.SECP256R1())
    if kind == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    return rsa.generate_private_key(public_exponent=65537, key_size=4096)


def key_pem(key: Any, *, name: str = "") -> Secret[str]:
    """Write a private key with the PEM label Talos uses for its kind.

    Ed25519 keys are PKCS#8 under the non-standard label ``ED25519 PRIVATE KEY``; EC and RSA keys are in their
    traditional form (``EC PRIVATE KEY``, ``RSA PRIVATE KEY``).
    """
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.asymmetric import ed25519

    is_ed25519 = isinstance(key, ed25519.Ed25519PrivateKey)
    form = serialization.PrivateFormat.PKCS8 if is_ed25519 else serialization.PrivateFormat.TraditionalOpenSSL
    pem = key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()).decode()
    if is_ed25519:
        pem = pem.replace("BEGIN PRIVATE KEY", f"BEGIN {ED25519_LABEL}").replace(
            "END PRIVATE KEY", f"END {ED25519_LABEL}"
        )
    return Secret(pem, name=name or "private key")


def standard_key_pem(key: Secret[str]) -> Secret[str]:
    """Return the key with a PEM label that OpenSSL recognizes."""
    return Secret(key.reveal().replace(ED25519_LABEL, "PRIVATE KEY"), name=key.name)


def load_key(key: Secret[str], *, validate_rsa: bool = True) -> Any:
    """Read a private key written by Talos or by :func:`key_pem`.

    Parameters
    ----------
    validate_rsa
        Test the primes of an RSA key, which takes half a second. Skip this only if the key will not be used.

    Raises
    ------
    ValueError
        It is not a PEM private key (the text is not shown).
    """
    from cryptography.hazmat.primitives import serialization

    try:
        pem = standard_key_pem(key).reveal().encode()
        return serialization.load_pem_private_key(
            pem, password=None, unsafe_skip_rsa_key_validation=not validate_rsa
        )
    except ValueError, TypeError:
        raise ValueError(f"{key.name or 'private key'}: not a PEM private key") from None


def load_certificate(pem: str) -> x509.Certificate:
    """Read the first certificate of a PEM text.

    Raises
    ------
    ValueError
        It is not a PEM certificate.
    """
    from cryptography import x509

    try:
        return x509.load_pem_x509_certificate(pem.encode())
    except ValueError:
        raise ValueError("not a PEM certificate") from None


def is_issued_by(pem: str, authorities: str) -> bool:
    """Return whether a CA in the PEM bundle `authorities` issued the certificate."""
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature

    certificate = load_certificate(pem)
    for authority in x509.load_pem_x509_certificates(authorities.encode()):
        try:
            certificate.verify_directly_issued_by(authority)
        except ValueError, TypeError, InvalidSignature:
            continue
        return True
    return False


def compute_fingerprints(pem: str) -> frozenset[str]:
    """Return the SHA-256 fingerprint of each certificate in a PEM bundle."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes

    try:
        certificates = x509.load_pem_x509_certificates(pem.encode())
    except ValueError:
        return frozenset()
    return frozenset(certificate.fingerprint(hashes.SHA256()).hex() for certificate in certificates)


def expiry(pem: str) -> datetime:
    """Return a certificate's expiry time."""
    return load_certificate(pem).not_valid_after_utc


def get_imminent_expiry(pem: str) -> str:
    """Return the expiry date if it is less than `RENEWAL_WINDOW` away, and otherwise an empty string."""
    end = expiry(pem)
    return f"{end:%Y-%m-%d}" if end - datetime.now(UTC) < RENEWAL_WINDOW else ""


def get_renewal_time(pem: str) -> datetime:
    """Return when a server certificate is due for renewal: with a third of its lifetime left."""
    certificate = load_certificate(pem)
    return (
        certificate.not_valid_after_utc
        - (certificate.not_valid_after_utc - certificate.not_valid_before_utc) / 3
    )


def _build_subject(organizations: Sequence[str], common_name: str) -> x509.Name:
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, name) for name in organizations]
    if common_name:
        attributes.append(x509.NameAttribute(NameOID.COMMON_NAME, common_name))
    return x509.Name(attributes)


def _build_key_usage(*, sign_certificates: bool, encipher: bool = False) -> x509.KeyUsage:
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=sign_certificates,
        key_encipherment=encipher,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def _signature_hash(key: Any) -> Any:
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ed25519

    return None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()


def _to_pem(certificate: x509.Certificate) -> str:
    from cryptography.hazmat.primitives import serialization

    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def create_ca(
    kind: KeyKind, *, organization: str = "", common_name: str = "", lifetime: timedelta = CA_LIFETIME
) -> CertificateAndKey:
    """Create a self-signed CA for server and client use, with a random serial and key identifier."""
    from cryptography import x509
    from cryptography.x509.oid import ExtendedKeyUsageOID

    key = generate_key(kind)
    now = datetime.now(UTC)
    name = _build_subject([organization] if organization else [], common_name)
    key_id = os.urandom(20)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(os.urandom(16), "big") >> 1)
        .not_valid_before(now - BACKDATE)
        .not_valid_after(now + lifetime)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(_build_key_usage(sign_certificates=True), critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
            critical=False,
        )
        .add_extension(x509.SubjectKeyIdentifier(key_id), critical=False)
        .sign(key, _signature_hash(key))
    )
    return CertificateAndKey(_to_pem(certificate), key_pem(key, name=f"{organization or common_name} CA key"))


def issue(
    authority: CertificateAndKey,
    *,
    usage: Usage,
    organizations: Sequence[str] = (),
    common_name: str = "",
    addresses: Sequence[str] = (),
    names: Sequence[str] = (),
    lifetime: timedelta = NODE_LIFETIME,
    now: datetime | None = None,
) -> CertificateAndKey:
    """Issue a certificate with a new key of the same type as the CA's.

    Parameters
    ----------
    usage
        ``server``, ``client`` or ``both``: exactly these extended key usages (apid refuses a client certificate
        whose usage is not exactly client).
    organizations
        Subject organizations; on the Talos API these are the roles of the client.
    addresses, names
        Subject alternative names: IP addresses and DNS names.
    now
        The signer's time; by default that of this machine.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519
    from cryptography.x509.oid import ExtendedKeyUsageOID

    ca_key = load_key(authority.key)
    ca = load_certificate(authority.certificate)
    kind: KeyKind = "ed25519" if isinstance(ca_key, ed25519.Ed25519PrivateKey) else "ecdsa"
    if not isinstance(ca_key, (ed25519.Ed25519PrivateKey, ec.EllipticCurvePrivateKey)):
        kind = "rsa"
    key = generate_key(kind)
    now = now or datetime.now(UTC)
    usages = {
        "server": [ExtendedKeyUsageOID.SERVER_AUTH],
        "client": [ExtendedKeyUsageOID.CLIENT_AUTH],
        "both": [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH],
    }[usage]
    sans: list[x509.GeneralName] = [x509.IPAddress(ipaddress.ip_address(a)) for a in dict.fromkeys(addresses)]
    sans += [x509.DNSName(name) for name in dict.fromkeys(names)]
    builder = (
        x509.CertificateBuilder()
        .subject_name(_build_subject(organizations, common_name))
        .issuer_name(ca.subject)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(os.urandom(16), "big") >> 1)
        .not_valid_before(now - BACKDATE)
        .not_valid_after(now + lifetime)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_build_key_usage(sign_certificates=False, encipher=kind == "rsa"), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(_authority_key_identifier(ca), critical=False)
    )
    if sans:
        # RFC 5280, 4.2.1.6, which Python enforces: without a subject, the extension is critical.
        critical = not (organizations or common_name)
        builder = builder.add_extension(x509.SubjectAlternativeName(sans), critical=critical)
    certificate = builder.sign(ca_key, _signature_hash(ca_key))
    return CertificateAndKey(
        _to_pem(certificate), key_pem(key, name=f"key of {common_name or ','.join(organizations)}")
    )


def issue_maintenance_certificate(
    common_name: str, *, addresses: Sequence[str] = (), names: Sequence[str] = ()
) -> CertificateAndKey:
    """Create a server certificate from a throwaway CA, like that of a machine in maintenance mode."""
    return issue(
        create_ca("ed25519", common_name="maintenance"),
        usage="server",
        common_name=common_name,
        addresses=addresses,
        names=names,
    )


def _authority_key_identifier(ca: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    from cryptography import x509

    try:
        key_id = ca.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(ca.public_key())  # type: ignore[arg-type]
    return x509.AuthorityKeyIdentifier(key_id, None, None)


def get_organizations(certificate: x509.Certificate) -> list[str]:
    """Return the subject's organizations, which the Talos API treats as roles."""
    from cryptography.x509.oid import NameOID

    return [str(part.value) for part in certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]


def get_extended_key_usages(certificate: x509.Certificate) -> list[str]:
    """Return the extended key usages as dotted OIDs."""
    from cryptography import x509

    try:
        return [
            usage.dotted_string
            for usage in certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        ]
    except x509.ExtensionNotFound:
        return []
