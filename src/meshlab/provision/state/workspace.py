"""The directory layout of one cluster on one target: its journal, secret store and runs."""

import os
import secrets
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.base.environment.extras import require_posix
from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.folders.durable import create_durably, make_folder
from meshlab.base.parsing import read_bytes
from meshlab.live.target import Target
from meshlab.provision.state.file_lock import CHANGING_A_CLUSTER
from meshlab.provision.state.journal import Journal


class ClientsRequired(MeshlabError):
    """The run uses the user's own clients and must not continue with other credentials."""

    def __init__(self, run: str) -> None:
        super().__init__(
            f"run {run} uses clients passed to cluster.bind() and cannot continue with other credentials:"
            " bind them again in Python, create the same plan and call plan.run.resume()"
        )


def get_keys_root() -> Path:
    """Return the directory of real clusters' secret store keys: ``$MESHLAB_KEYS`` or ``~/.config/meshlab/keys``."""
    chosen = os.environ.get("MESHLAB_KEYS")
    return Path(chosen).expanduser().absolute() if chosen else Path.home() / ".config" / "meshlab" / "keys"


@dataclass(frozen=True)
class Workspace:
    """The directory that holds a cluster's durable state.

    All runs share one journal, so each knows which one-time steps have already happened.
    """

    directory: Path
    target: Target | None = field(default=None, compare=False, repr=False)
    """Needed to create the workspace; None for one that is known only by its directory."""

    @classmethod
    def locate(cls, target: Target, cluster: str) -> Workspace:
        """Return a cluster's workspace without creating it. The first write to its journal or secret store does."""
        return cls(target.cluster_directory(cluster), target)

    @classmethod
    def ensure(cls, target: Target, cluster: str) -> Workspace:
        """Return a cluster's workspace, and `create` it if it is new."""
        workspace = cls.locate(target, cluster)
        workspace.create()
        return workspace

    def create(self) -> None:
        """Create the private directory. A real cluster's key is kept elsewhere, so a copy of it reveals no secret.

        Raises
        ------
        InputError
            The directory or the key folder cannot be created.
        UnsupportedPlatform
            On Windows.
        """
        require_posix(CHANGING_A_CLUSTER)
        if self.target is None:
            return
        try:
            make_folder(self.directory)
            if self.target.real and not (
                self.secret_store.exists() or os.path.lexists(self.secret_store_key)
            ):
                key_file = get_keys_root() / f"{self.directory.name}-{secrets.token_hex(4)}.key"
                make_folder(key_file.parent)
                create_durably(self._key_pointer, os.fsencode(key_file))
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or str(error)
            raise InputError.single(
                self.directory,
                f"the folder of the cluster's journal cannot be made: {reason.lower()}",
                "choose a writable directory with `directory` in the target file, or $MESHLAB_STATE",
            ) from None

    def open_journal(self) -> Journal:
        """Open the journal; with a `target`, a missing one is created only at the first write."""
        return Journal(self.journal, prepare=self.create if self.target else None)

    def set_key_location(self, key_file: Path) -> None:
        """Point `secret_store_key` at another file, atomically and durably."""
        create_durably(self._key_pointer, os.fsencode(key_file), replace=True)

    @property
    def journal(self) -> Path:
        return self.directory / "journal.sqlite"

    @property
    def lock(self) -> Path:
        return self.directory / "runner.lock"

    @property
    def sync_record(self) -> Path:
        """Exists if this is a copy of a shared state."""
        return self.directory / "shared.json"

    @property
    def secret_store(self) -> Path:
        return self.directory / "strongbox.bin"

    @property
    def secret_store_key(self) -> Path:
        """The secret store's key file: the path in ``strongbox.key-at``, or else a file next to the store."""
        if not self._key_pointer.exists():
            return self.directory / "strongbox.key"
        location = os.fsdecode(read_bytes(self._key_pointer)).removeprefix("\ufeff").strip()
        if not location or any(character < " " for character in location):
            raise InputError.single(
                self._key_pointer,
                "does not contain the path of a key file",
                f"write the path of this cluster's key into it; keys are in {get_keys_root()}",
            )
        return Path(location)

    @property
    def _key_pointer(self) -> Path:
        return self.directory / "strongbox.key-at"

    def run(self, run: str) -> RunDirectory:
        """Return the directory of one run."""
        return RunDirectory(self.directory / "runs" / run)


@dataclass(frozen=True)
class RunDirectory:
    """The files of one run: its plan, topology, target, stop points and log."""

    path: Path

    @property
    def run(self) -> str:
        return self.path.name

    @property
    def workspace(self) -> Workspace:
        return Workspace(self.path.parent.parent)

    @property
    def plan(self) -> Path:
        return self.path / "plan.json"

    @property
    def topology(self) -> Path:
        return self.path / "topology.yaml"

    @property
    def target(self) -> Path:
        return self.path / "target.json"

    @property
    def pid(self) -> Path:
        return self.path / "runner.pid"

    @property
    def log(self) -> Path:
        return self.path / "runner.log"

    @property
    def stops(self) -> Path:
        return self.path / "stops.json"

    @property
    def in_process(self) -> Path:
        """Exists if the run uses client objects of the user's process."""
        return self.path / "in-process"

    @property
    def end_request(self) -> Path:
        """Created to stop an in-process runner."""
        return self.path / "end-request"
