"""Proof that a live resource was created or adopted from this local state (a journal and a secret store).

Resources are marked with a random owner id in the call that creates them. The unique ids of adopted resources are
recorded instead. Both are kept in the secret store, which backups contain, and in the journal, which survives a lost
secret store.
"""

import json
import secrets
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from itertools import takewhile
from typing import Any

from meshlab.live.secret import Secret
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind
from meshlab.provision.state.secret_store import SecretStore

ENTRY = "ownership"
"""Name in the secret store."""
OWNER_ANNOTATION = "meshlab/owner"
"""Holds the owner id in Omni and Kubernetes."""
CLOCK_TOLERANCE_S = 600.0
"""Allowed difference between a server's creation timestamp and the journal row of the call."""
_WRITE_LOCK = threading.Lock()


@dataclass(frozen=True)
class LiveResource:
    """An existing resource that a step would use, change or delete.

    Parameters
    ----------
    description
        Its kind and name, for messages.
    uid
        Distinguishes it from other resources of the same name, where the system allows that.
    owned
        Whether this state created or adopted it.
    owner
        The owner id that it is marked with, if any.
    """

    description: str
    uid: str
    owned: bool
    owner: str = ""

    def __str__(self) -> str:
        if self.owner and not self.owned:
            return f"{self.description} (created from another meshlab state)"
        return self.description


class Ownership:
    """The ownership records of one cluster. An instance caches what it reads, so use a new one for each check."""

    def __init__(self, secret_store: SecretStore, journal: Journal | None) -> None:
        self._secret_store = secret_store
        self._journal = journal

    def owner_id(self) -> str:
        """Return the id that new resources are marked with. The first call creates and stores it."""
        return self.record(())

    def record(self, uids: Iterable[str]) -> str:
        """Durably record resources as owned, and return the owner id."""
        with _WRITE_LOCK:
            old_entry = self._read()
            owner = str(old_entry["owner"] or secrets.token_hex(8))
            new_entry = {"owner": owner, "uids": sorted({*old_entry["uids"], *uids})}
            if new_entry != old_entry:
                self._secret_store.put(ENTRY, Secret(json.dumps(new_entry), name=ENTRY), replace=True)
        return owner

    def classify(self, description: str, uid: str, owner: str = "", *, legacy: bool = False) -> LiveResource:
        """Decide whether a resource is owned. `legacy` is proof that a release without owner ids created it."""
        created = owner in self.owner_ids if owner else legacy
        return LiveResource(description, uid, created or uid in self.uids, owner)

    @cached_property
    def owner_ids(self) -> set[str]:
        """The current owner id, and those of this state's destroyed clusters, whose KMS keys may remain."""
        journaled = (row.data.get("owner", "") for row in self.rows if row.kind is RecordKind.INTENT)
        return {self._read()["owner"], *journaled} - {""}

    @cached_property
    def uids(self) -> set[str]:
        """The unique ids of the recorded resources."""
        adopted = (uid for row in self.current_rows for uid in row.data.get("adopted_uids", ()))
        return {*self._read()["uids"], *adopted}

    @cached_property
    def rows(self) -> list[Record]:
        """The whole journal."""
        return self._journal.records() if self._journal else []

    @cached_property
    def current_rows(self) -> list[Record]:
        """The journal since the last complete destroy."""
        generation = self._journal.read_generation() if self._journal else 0
        return [row for row in self.rows if row.life == generation]

    def legacy_rows(self, step: str) -> list[Record]:
        """Return a step's rows from before this state marked its first resource."""
        unmarked = takewhile(
            lambda row: row.kind is not RecordKind.INTENT or "owner" not in row.data, self.rows
        )
        return [row for row in unmarked if row.step == step]

    def created_by_legacy_step(self, step: str, created_at: datetime | None) -> bool:
        """Return whether a resource existed when an earlier release finished the step, or appeared as it began."""
        if created_at is None:
            return False
        for row in self.legacy_rows(step):
            delay = created_at.timestamp() - row.time
            if row.kind in COMPLETION_KINDS and delay <= CLOCK_TOLERANCE_S:
                return True
            if row.kind is RecordKind.INTENT and abs(delay) <= CLOCK_TOLERANCE_S:
                return True
        return False

    def _read(self) -> dict[str, Any]:
        stored = self._secret_store.get(ENTRY)
        return {"owner": "", "uids": []} if stored is None else dict(json.loads(stored.reveal_text()))
