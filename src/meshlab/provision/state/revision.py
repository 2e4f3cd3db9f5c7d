"""The revision of a cluster's state, which shows whether a copy lacks changes that another copy made.

The revision is kept in the secret store, so backups contain it. The cluster's lease records the latest one.
"""

import getpass
import hashlib
import json
import platform
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime

from meshlab.live.secret import Secret
from meshlab.model import MeshlabError
from meshlab.provision.state.ownership import ENTRY as OWNERSHIP_ENTRY
from meshlab.provision.state.secret_store import REVISION_ENTRY, SecretStore
from meshlab.provision.state.workspace import Workspace


class StaleState(MeshlabError):
    """This copy of the state must not be used until it has caught up. The message says how."""


class ForeignState(StaleState):
    """The state directory belongs to another cluster or location than the target. It must not even be read."""


@dataclass(frozen=True)
class Revision:
    """A version vector. A serial number alone would not tell two diverged copies apart.

    Parameters
    ----------
    writer
        The random id of the runner or command that made this revision.
    author, time
        The `make_identity` of its workspace, and when it was made.
    keys
        A digest of the keys that the secret store held.
    history
        The last serial number of each writer whose changes this copy has.
    """

    serial: int = 0
    writer: str = ""
    author: str = ""
    time: str = ""
    keys: str = ""
    history: Mapping[str, int] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str | bytes) -> Revision:
        """Read a stored revision or a `summary`. State from before revisions has an empty text, and revision 0."""
        return cls(**json.loads(text or "{}"))

    @classmethod
    def read(cls, store: SecretStore) -> Revision:
        entry = store.get(REVISION_ENTRY)
        return cls.parse(entry.reveal() if entry else "")

    def save(self, store: SecretStore) -> None:
        store.update({REVISION_ENTRY: Secret(json.dumps(asdict(self)), name="revision")})

    @property
    def summary(self) -> str:
        """What another copy needs in order to compare itself with this one."""
        return json.dumps({name: getattr(self, name) for name in ("serial", "writer", "author", "time")})

    def includes(self, other: Revision) -> bool:
        """Return whether this is the other revision, or follows from it."""
        return self.history.get(other.writer, 0) >= other.serial

    def superseding(self, other: Revision) -> Revision:
        """Return this revision as if it included the other one, whose changes are given up."""
        theirs = {**other.history, other.writer: other.serial}
        merged = {writer: max(serial, self.history.get(writer, 0)) for writer, serial in theirs.items()}
        return replace(self, history={**self.history, **merged})

    def advance(self, writer: str, workspace: Workspace, store: SecretStore) -> Revision:
        """Save and return the next revision."""
        serial = max(self.history.values(), default=0) + 1
        now = f"{datetime.now(UTC):%Y-%m-%d %H:%M:%S} UTC"
        history = {**self.history, writer: serial}
        revision = Revision(
            serial,
            writer,
            author=make_identity(workspace),
            time=now,
            keys=digest_keys(store),
            history=history,
        )
        revision.save(store)
        return revision

    @property
    def operator(self) -> str:
        return self.author.rpartition("/")[0]

    def __str__(self) -> str:
        return f"revision {self.serial}" + (f" ({self.operator}, {self.time})" if self.serial else "")


def get_operator() -> str:
    """Return the user and the computer, as other operators see them."""
    return f"{getpass.getuser()}@{platform.node()}"


def make_identity(workspace: Workspace) -> str:
    """Return the name of a copy of the state. It is stable, so a restarted runner keeps the lease."""
    digest = hashlib.sha256(f"{platform.node()}:{workspace.directory.resolve()}".encode()).hexdigest()[:8]
    return f"{get_operator()}/{digest}"


def fingerprint_entries(entries: Mapping[str, bytes]) -> dict[str, str]:
    """Return a digest of each key of the running cluster among the entries of a secret store."""
    return {
        name: hashlib.sha256(value).hexdigest()[:16]
        for name, value in sorted(entries.items())
        if name != OWNERSHIP_ENTRY and not name.startswith((".", "retired/"))
    }


def digest_keys(store: SecretStore) -> str:
    return hashlib.sha256(json.dumps(fingerprint_entries(store.read_all())).encode()).hexdigest()[:16]


def list_owners(entries: Mapping[str, bytes]) -> set[str]:
    """Return the owner id, and those that the state had before each destroy."""
    return {
        json.loads(value)["owner"]
        for name, value in entries.items()
        if name.rpartition("/")[2] == OWNERSHIP_ENTRY
    }


def get_owner(entries: Mapping[str, bytes]) -> str:
    """Return the owner id, which all copies of a state share. It is empty until a resource is created."""
    return str(json.loads(entries.get(OWNERSHIP_ENTRY, "{}")).get("owner", ""))
