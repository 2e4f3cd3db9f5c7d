"""Make text that a pod or kubelet wrote safe for the journal and the terminal."""

import re
from collections.abc import Iterator
from contextlib import suppress

from meshlab.base.errors import InputError
from meshlab.live.registry_auth import read_logins
from meshlab.live.secret import MASK
from meshlab.provision.systems.context import OperationContext

_CONTROL_CHARACTER_PATTERN = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_KEY_MATERIAL_PATTERN = re.compile(r"[A-Za-z0-9+/]{24,}={0,2}")
_MIN_SECRET_LENGTH = 16


def redact(context: OperationContext, text: str) -> str:
    """Return a text without control characters, the cluster's own secrets, or anything shaped like a secret."""
    from meshlab.base.masking.text import mask_text

    text = _CONTROL_CHARACTER_PATTERN.sub("", text)
    # Longest first, because one secret may contain another.
    for secret in sorted(set(_iter_known_secrets(context)), key=len, reverse=True):
        text = text.replace(secret, MASK)
    return mask_text(text)


def _iter_known_secrets(context: OperationContext) -> Iterator[str]:
    for name in context.secret_store.names():
        stored = context.secret_store.require(name).reveal().decode(errors="replace").strip()
        if len(stored) >= _MIN_SECRET_LENGTH:
            yield stored
            yield from _KEY_MATERIAL_PATTERN.findall(stored)
    with suppress(InputError):
        for login in read_logins(context.target.registry_auth_file).values():
            yield from (login.password.reveal(), login.encoded.reveal())
