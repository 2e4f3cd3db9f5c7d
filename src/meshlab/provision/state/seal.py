"""Seal the journal by saving its hash chain's head in the secret store, so that tampering is detected.

A seal applies to one journal on one machine, so backups omit it (`SecretStore.copy_to`).
"""

from __future__ import annotations

from meshlab.live.secret import Secret
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.secret_store import Strongbox

HEAD = ".journal"


def seal(journal: Journal, strongbox: Strongbox) -> None:
    """Verify the journal and save its current head, which only the holder of the store's key can change.

    Raises
    ------
    JournalDamaged
        The journal does not extend the previous seal, which is kept. The message names the first bad entry.
    """
    _put(journal.check(_sealed(strongbox)), strongbox)


def seal_anew(journal: Journal, strongbox: Strongbox) -> None:
    """Seal a journal regardless of the previous seal, at the operator's request."""
    _put(journal.check(), strongbox)


def verify(journal: Journal, strongbox: Strongbox) -> bool:
    """Verify the journal against its seal, and return whether it has one.

    Raises
    ------
    JournalDamaged
        The journal was modified. The message names the first bad entry.
    """
    sealed = _sealed(strongbox)
    journal.check(sealed)
    return bool(sealed)


def _sealed(strongbox: Strongbox) -> str:
    stored = strongbox.get(HEAD)
    return stored.reveal_text() if stored else ""


def _put(head: str, strongbox: Strongbox) -> None:
    strongbox.put(HEAD, Secret(head, name="head of the journal"), replace=True)
