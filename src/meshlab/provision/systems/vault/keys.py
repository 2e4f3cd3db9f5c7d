"""Vault's keys in the strongbox: those that are good, those that are to come, and earlier ones.

Earlier keys open nothing that is up to date. A pod that was away while the keys changed still asks for them, and so
does one that starts on a snapshot of their time (OpenBao 2.7.2).
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meshlab.live.clients import BOUND_VAULT_TOKEN
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model.errors import InputError
from meshlab.model.parsing import read_text
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.systems.outcome import StepFailed

if TYPE_CHECKING:
    from meshlab.live.vault import InitKeys

INIT_REPLY = "vault init reply"
"""Name in the strongbox of the bytes that init answered: the only copy of the keys. Later ones have the same form."""
TO_COME = "vault keys to come"
EARLIER = "vault earlier keys"
SEAL_TO_COME = "vault seal to come"
"""There from before the first pod starts with another seal until all of that is over."""
ROOT_REVOKED = "vault root token revoked"


def token(target: Target, box: Strongbox) -> Secret[str]:
    """Gives the token with which Vault is asked: the one that the target names, else the root token.

    Raises
    ------
    StepFailed
        The file that the target names cannot be read.
    """
    if _has_bound_client(target):
        return BOUND_VAULT_TOKEN
    root = good(box).root_token  # before there is that one, there is no Vault to ask
    if not target.vault_token_file:
        return root
    hint = "check vault_token_file in the target; `meshlab plan --policy` lists the token's permissions"
    try:
        return Secret(read_text(target.vault_token_file, hint=hint).strip(), name="Vault token")
    except InputError as error:
        raise StepFailed(str(error), "needs-you") from None


def has_token(target: Target, box: Strongbox) -> bool:
    """Whether there is a token to ask with, once Vault is initialised."""
    return _has_bound_client(target) or bool(target.vault_token_file) or ROOT_REVOKED not in box


def _has_bound_client(target: Target) -> bool:
    return target.clients is not None and target.clients.vault is not None


def good(box: Strongbox) -> InitKeys:
    """Gives the keys that open Vault."""
    return _parsed(box, INIT_REPLY)


def sets(box: Strongbox) -> list[InitKeys]:
    """Gives all sets of keys, the one first that most probably opens a pod."""
    return [_parsed(box, name) for name in _names(box)]


def shares(box: Strongbox) -> list[tuple[Secret[str], ...]]:
    """Gives the unseal shares of all sets that have any, in that order; none where Vault unseals itself."""
    known = sets(box)
    if known and known[0].recovery_keys:  # earlier shares are of another seal then
        return []
    return [tuple(one.unseal_keys) for one in known if one.unseal_keys]


def _names(box: Strongbox) -> list[str]:
    earlier = sorted((name for name in box.names() if name.startswith(EARLIER)), reverse=True)
    return [name for name in (INIT_REPLY, TO_COME, *earlier) if name in box]


def keep_to_come(box: Strongbox, keys: Sequence[Secret[str]], made_by: str) -> None:
    """Keeps new keys beside the good ones; `made_by` is the client token of who made them."""
    told = _told(box, INIT_REPLY)
    encoded = [key.reveal() for key in keys]
    plain = [base64.b64decode(key).hex() for key in encoded]
    which = "recovery_keys" if told.get("recovery_keys_base64") else "keys"
    new = told | {which: plain, f"{which}_base64": encoded, "made_by": made_by}
    box.change({TO_COME: Secret(json.dumps(new), name=TO_COME)})


def they_came(box: Strongbox) -> None:
    """Makes the keys that were to come the good ones, and these earlier ones, at once."""
    box.change({_next_earlier(box): box.need(INIT_REPLY), INIT_REPLY: box.need(TO_COME), TO_COME: None})


def migrated(box: Strongbox) -> None:
    """Makes the unseal keys recovery keys, or these unseal keys again: the shares themselves stay the same."""
    told = _told(box, INIT_REPLY)
    new = told | {"migrations": max(known.migrations for known in sets(box)) + 1}
    for one, other in (("keys", "recovery_keys"), ("recovery_keys", "keys")):
        new |= {one: told.get(other) or [], f"{one}_base64": told.get(f"{other}_base64") or []}
    box.change(
        {_next_earlier(box): box.need(INIT_REPLY), INIT_REPLY: Secret(json.dumps(new), name=INIT_REPLY)}
    )


def same_seal(box: Strongbox, name: str) -> bool:
    """Whether what was stored under a set of keys opens with the seal of now: not so under a key given up."""
    then = _parsed(box, name)
    now = good(box)
    return then.migrations == now.migrations or not (then.recovery_keys or now.recovery_keys)


def _next_earlier(box: Strongbox) -> str:
    return f"{EARLIER} {sum(name.startswith(EARLIER) for name in box.names()) + 1:04}"


def maker(box: Strongbox, name: str = INIT_REPLY) -> str:
    """Gives who made some keys; nobody where they are those of the init."""
    return str(_told(box, name).get("made_by", "")) if name in box else ""


def _told(box: Strongbox, name: str) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(box.need(name).reveal())
    return found


def _parsed(box: Strongbox, name: str) -> InitKeys:
    from meshlab.live.vault import InitKeys

    return InitKeys.parse(box.need(name))


def mark(known: InitKeys) -> str:
    """Gives eight digits by which a set of keys is known again, and which tell nothing of them."""
    shares = sorted(key.reveal() for key in (*known.unseal_keys, *known.recovery_keys))
    return hashlib.sha256(("\n".join(shares) + "\n" * known.migrations).encode()).hexdigest()[:8]


def find(box: Strongbox, marked: str) -> str:
    """Gives the name of a set in the strongbox by its mark; nothing where there is none."""
    return next((name for name in _names(box) if mark(_parsed(box, name)) == marked), "")


def back_to(box: Strongbox, name: str) -> None:
    """Makes an earlier set the good one, and the good one an earlier one, at once."""
    if name != INIT_REPLY:
        box.change({name: box.need(INIT_REPLY), INIT_REPLY: box.need(name)})
