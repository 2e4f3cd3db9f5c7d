"""Seal the journal by saving its hash chain's head in the secret store, so that tampering is detected.

A seal applies to one journal on one machine, so backups omit it (`SecretStore.copy_to`).
"""

from meshlab.live.secret import Secret
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.secret_store import SecretStore

HEAD_ENTRY = ".journal"


def seal(journal: Journal, secret_store: SecretStore) -> None:
    """Verify the journal and save its current head, which only the holder of the store's key can change.

    Raises
    ------
    JournalDamaged
        The journal does not extend the previous seal, which is kept. The message names the first bad entry.
    """
    _write_seal(journal.check(_read_seal(secret_store)), secret_store)


def reset_seal(journal: Journal, secret_store: SecretStore) -> None:
    """Seal a journal regardless of the previous seal, at the operator's request."""
    _write_seal(journal.check(), secret_store)


def verify(journal: Journal, secret_store: SecretStore) -> bool:
    """Verify the journal against its seal, and return whether it has one.

    Raises
    ------
    JournalDamaged
        The journal was modified. The message names the first bad entry.
    """
    sealed_head = _read_seal(secret_store)
    journal.check(sealed_head)
    return bool(sealed_head)


def _read_seal(secret_store: SecretStore) -> str:
    stored = secret_store.get(HEAD_ENTRY)
    return stored.reveal_text() if stored else ""


def _write_seal(head: str, secret_store: SecretStore) -> None:
    secret_store.put(HEAD_ENTRY, Secret(head, name="head of the journal"), replace=True)
