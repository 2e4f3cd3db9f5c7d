"""The head of the journal's chain, kept in the strongbox: who alters the journal alone is found out.

A seal belongs to one journal on one machine: it is in no backup of the strongbox (`Strongbox.fill`).
"""

from __future__ import annotations

from meshlab.live.secret import Secret
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.secret_store import Strongbox

HEAD = ".journal"


def seal(journal: Journal, strongbox: Strongbox) -> None:
    """Signs everything that the journal says up to now, by putting its head where only the owner's key writes.

    Raises
    ------
    JournalDamaged
        It does not continue what was sealed before, and that seal stays; the text names the first entry that does
        not fit.
    """
    _put(journal.check(_sealed(strongbox)), strongbox)


def seal_anew(journal: Journal, strongbox: Strongbox) -> None:
    """Seals a journal that continues none, on the word of a person who goes on with it."""
    _put(journal.check(), strongbox)


def verify(journal: Journal, strongbox: Strongbox) -> bool:
    """Checks the whole journal, and that it continues what was sealed; says whether anything was.

    Raises
    ------
    JournalDamaged
        It is not as it was written; the text names the first entry that is not.
    """
    sealed = _sealed(strongbox)
    journal.check(sealed)
    return bool(sealed)


def _sealed(strongbox: Strongbox) -> str:
    found = strongbox.get(HEAD)
    return found.reveal_text() if found else ""


def _put(head: str, strongbox: Strongbox) -> None:
    strongbox.put(HEAD, Secret(head, name="head of the journal"), replace=True)
