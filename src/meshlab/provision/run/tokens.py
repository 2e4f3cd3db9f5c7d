"""Idempotency tokens, which let a retried call return the first call's result."""

import base64
import hashlib


def client_token(run: str, logical_id: str, generation: int) -> str:
    """Derive a deterministic token of at most 64 ASCII characters.

    EC2 binds a token to the first call's parameters until at least 24 h after the resource is deleted. An
    attempt with different parameters therefore needs a new `generation`.
    """
    digest = hashlib.sha256(f"{run}\0{logical_id}\0{generation}".encode()).digest()
    return "meshlab-" + base64.b32encode(digest).decode().rstrip("=").lower()
