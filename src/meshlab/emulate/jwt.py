"""Signing and verification of JSON Web Tokens with an RSA (RS256) or P-256 (ES256) key."""

from collections.abc import Mapping
from typing import Any


class JwtSigner:
    """Sign and verify tokens with a single key.

    Parameters
    ----------
    key
        The PEM-encoded private key.
    name
        The ``kid`` header. Omitted if empty.
    """

    def __init__(self, key: bytes, name: str = "") -> None:
        from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
        from cryptography.hazmat.primitives.serialization import load_pem_private_key
        from joserfc.jwk import ECKey, RSAKey

        # Validating a 4096-bit RSA key would block the cluster's event loop for half a second.
        private_key: Any = load_pem_private_key(key, None, unsafe_skip_rsa_key_validation=True)
        is_rsa = isinstance(private_key, RSAPrivateKey)
        self._key: RSAKey | ECKey = RSAKey(private_key, key) if is_rsa else ECKey(private_key, key)
        self._header = {"alg": "RS256" if is_rsa else "ES256", **({"kid": name} if name else {})}

    def sign(self, claims: Mapping[str, Any]) -> str:
        """Return a signed token."""
        from joserfc import jwt

        return jwt.encode(self._header, dict(claims), self._key)

    def verify(self, token: str) -> dict[str, Any]:
        """Return a token's claims; empty if it is malformed or this key did not sign it."""
        from joserfc import jwt
        from joserfc.errors import JoseError

        try:
            return jwt.decode(token, self._key, algorithms=[self._header["alg"]]).claims
        except JoseError, TypeError, ValueError:
            return {}
