"""The directory of one cluster on one target: its journal, its strongbox, and one directory per run."""

from __future__ import annotations

import os
import secrets
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from meshlab.live.target import Target
from meshlab.model.errors import InputError, MeshlabError
from meshlab.provision.cluster.durable import make_folder, sync, write_durably


class ClientsRequired(MeshlabError):
    """The run uses the user's own clients and must not continue with other credentials."""

    def __init__(self, run: str) -> None:
        super().__init__(
            f"run {run} uses clients passed to cluster.bind() and cannot continue with other credentials:"
            " bind them again in Python, create the same plan and call plan.run.resume()"
        )


def keys_root() -> Path:
    """Gives the folder with the keys to the strongboxes of real clusters: ``$MESHLAB_KEYS``, else one of the user's."""
    chosen = os.environ.get("MESHLAB_KEYS")
    return Path(chosen).expanduser() if chosen else Path.home() / ".config" / "meshlab" / "keys"


@dataclass(frozen=True)
class Workspace:
    """Where everything durable about one cluster is kept.

    The journal spans all runs, so that what happened once in the cluster's life is known to each of them.
    """

    directory: Path

    @classmethod
    def of(cls, target: Target, cluster: str) -> Workspace:
        """Gives the workspace of a cluster on a target, made private to its owner if it is new.

        The strongbox of a new real cluster has its key elsewhere, so that a copy of this folder opens nothing.

        Raises
        ------
        InputError
            It cannot be made.
        """
        directory = target.cluster_directory(cluster)
        try:
            make_folder(directory)
            found = cls(directory)
            if target.real and not (found.strongbox.exists() or found.strongbox_key.exists()):
                found._keep_key_apart(cluster)
        except (OSError, ValueError) as error:
            why = getattr(error, "strerror", None) or str(error)
            raise InputError.single(
                directory,
                f"the folder of the cluster's journal cannot be made: {why.lower()}",
                "choose a writable directory with `directory` in the target file, or $MESHLAB_STATE",
            ) from None
        return found

    def _keep_key_apart(self, cluster: str) -> None:
        root = keys_root()
        make_folder(root)
        scratch = self.directory / f".{secrets.token_hex(4)}"
        write_durably(scratch, str(root / f"{cluster}-{secrets.token_hex(4)}.key").encode())
        with suppress(FileExistsError):  # it was said before, or by another command in this moment
            self._key_place.hardlink_to(scratch)
        scratch.unlink()
        sync(self.directory)

    @property
    def journal(self) -> Path:
        return self.directory / "journal.sqlite"

    @property
    def lock(self) -> Path:
        return self.directory / "runner.lock"

    @property
    def strongbox(self) -> Path:
        return self.directory / "strongbox.bin"

    @property
    def strongbox_key(self) -> Path:
        """The file with the strongbox' key: where `strongbox.key-at` says, else beside the box."""
        if self._key_place.exists():
            return Path(self._key_place.read_text())
        return self.directory / "strongbox.key"

    @property
    def _key_place(self) -> Path:
        return self.directory / "strongbox.key-at"

    def run(self, run: str) -> RunDirectory:
        """Gives the directory of one run."""
        return RunDirectory(self.directory / "runs" / run)


@dataclass(frozen=True)
class RunDirectory:
    """What a runner is given: the plan, the topology and the target, as files; and where its log goes."""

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
