"""The emulator accepts only tokens that its own key signed."""

import base64
import json

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from meshlab.emulate.jwt import JwtSigner


def create_signer(algorithm):
    key = (
        rsa.generate_private_key(65537, 2048)
        if algorithm == "RS256"
        else ec.generate_private_key(ec.SECP256R1())
    )
    return JwtSigner(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), "omni")


def encode_segment(value):
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_only_valid_tokens_are_accepted(algorithm):
    issuer = create_signer(algorithm)
    claims = {"sub": "ops", "exp": 1}
    token = issuer.sign(claims)
    header, payload, signature = token.split(".")
    assert issuer.verify(token) == claims
    assert json.loads(base64.urlsafe_b64decode(header + "==")) == {
        "alg": algorithm,
        "typ": "JWT",
        "kid": "omni",
    }

    headers = [{"alg": name} for name in ("none", "HS256", "RS256", "ES256", [], None)]
    headers += [{}, 1, None, "alg", ["alg"], ["alg", "b64"]]
    headers += [
        {"alg": algorithm, key: value} for key in ("crit", "b64", "kid") for value in (1, False, [[]])
    ]
    invalid = ["", "..", "a.b.c", "é.\udc80.é", token[:-4], f"{token}.x", f"{header}.{payload}."]
    invalid += [
        create_signer(algorithm).sign(claims),
        f"{header}.{encode_segment({'sub': 'other'})}.{signature}",
    ]
    invalid += [f"{encode_segment(other)}.{payload}.{end}" for other in headers for end in (signature, "")]
    assert [text for text in invalid if issuer.verify(text) != {}] == []
