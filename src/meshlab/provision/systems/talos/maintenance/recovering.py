"""etcd anew from the last copy: saved first, the old data emptied on every master that is left, then founded from it.

Sources: facts talos-omni-kubespan §5.5; siderolabs/talos v1.14.0-rc.1, ``pkg/system/services/etcd.go`` of machined.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from meshlab.live.talos.etcd_database import Examined, NotEtcd
from meshlab.provision.state.copies import Copies
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.calls import etcd_members, etcd_state, talos_errors
from meshlab.provision.systems.talos.cluster_operations import patiently

DATABASE = "/var/lib/etcd/member/snap/db"
EMPTY = "Preparing"
"""The state of etcd's service while it has no data and waits to be founded, or to join."""
PIECE = 1 << 16
WRITTEN_S = 1.0
"""After this long etcd has written what it applied (``--backend-batch-interval``, 100 ms)."""


class Save(Operation):
    """Saves what a master's etcd holds, sealed in the cluster's workspace; it takes no quorum. Settings: `address`."""

    name = "talos.save-etcd"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent()  # each copy is a new one

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        name = f"etcd-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
        with talos_errors(self.step.title), context.connections.talos(address) as client:
            found = Examined(_held(client, context))
            size = copies(context).keep(name, found)
        try:
            kind = found.kind
        except NotEtcd as error:
            raise StepFailed(f"{self.step.title}: {error}", "retry") from None
        return {
            "copy": name,
            "bytes": size,
            "kind": kind,
            "said": f"saved encrypted snapshot {name} ({size / 1000000.0:.1f} MB)",
        }


class Empty(Operation):
    """Wipes etcd's data on one master: the partition that holds it; configuration, identity and user volumes stay.

    Settings: `address`.
    """

    name = "talos.empty-etcd"

    def probe(self, context: Context) -> Probe:
        state = etcd_state(context, str(self.settings["address"]))
        return Found({"etcd": state}) if state == EMPTY else Absent(f"etcd is {state}")

    def unmet(self, context: Context) -> tuple[str, ...]:
        address = str(self.settings["address"])
        # The list takes a quorum. An answer that is lost must not cost the data.
        if any(etcd_members(context, address) for _ in range(3)):
            return (f"etcd on {address} has regained quorum; no recovery is needed",)
        return ()

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        with talos_errors(self.step.title, changing=True), context.connections.talos(address) as client:
            client.reset(graceful=False, reboot=True, wipe=("EPHEMERAL",))
        patience = context.target.patience.machine_running
        return context.wait_until(lambda: patiently(lambda: self.probe(context)), patience, self.step.title)


class Recover(Operation):
    """Founds etcd on one master with the keys of a copy, once every other master's is empty.

    Settings: `address`; `control_plane`, all that are left; the copy: `saved_by`, the step that saved it, a `copy` by
    its name, or a `file`.
    """

    name = "talos.recover-etcd"

    def probe(self, context: Context) -> Probe:
        address = str(self.settings["address"])
        if members := etcd_members(context, address):
            return Found({"members": len(members)})
        if (
            state := etcd_state(context, address)
        ) != EMPTY:  # it was founded, and starts; or the answer was lost
            raise StepFailed(f"etcd on {address} is {state} but lists no members yet", "retry")
        return Absent("no etcd member is listed yet")

    def unmet(self, context: Context) -> tuple[str, ...]:
        states = {address: etcd_state(context, address) for address in self.settings["control_plane"]}
        return tuple(
            f"etcd on {at} is {state}, not wiped: the restore needs empty etcd data"
            for at, state in states.items()
            if state != EMPTY
        )

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        patience = context.target.patience
        with talos_errors(self.step.title, changing=True), context.connections.talos(address) as client:
            found = Examined(self._copy(context))
            client.etcd_recover(found, timeout_s=patience.machine_running)
            client.bootstrap(recover_etcd=True, recover_skip_hash_check=found.kind == "database")
        return context.wait_until(
            lambda: patiently(lambda: self.probe(context)), patience.etcd_voters, self.step.title
        )

    def _copy(self, context: Context) -> Iterable[bytes]:
        if "file" in self.settings:
            path = Path(str(self.settings["file"]))
            with path.open("rb") as file:
                if hashlib.file_digest(file, "sha256").hexdigest() != self.settings["sha256"]:
                    raise StepFailed(f"{self.step.title}: {path} has changed since planning; plan again")
            return pieces_of(path)
        name = str(self.settings.get("copy") or context.result(str(self.settings["saved_by"]))["copy"])
        return (part for piece in copies(context).read(name) for part in _cut(piece))


def _held(client: Any, context: Context) -> Iterator[bytes]:
    """Gives what a master's etcd holds: a snapshot, else the database file, which is at rest where nobody can write.

    An etcd without a leader may refuse a snapshot, and one that does not run gives none.
    """
    from meshlab.live.talos.errors import TalosError

    pieces = client.etcd_snapshot()
    try:
        first = next(pieces)
    except TalosError:
        context.stop.wait(WRITTEN_S)
        yield client.read(DATABASE, timeout_s=600.0)
        return
    yield first
    yield from pieces


def copies(context: Context) -> Copies:
    """Gives the sealed copies of a cluster."""
    return Copies(Workspace.locate(context.target, context.cluster), context.strongbox)


def pieces_of(path: Path) -> Iterator[bytes]:
    """Gives a file in pieces that fit into a message."""
    with path.open("rb") as file:
        while piece := file.read(PIECE):
            yield piece


def _cut(piece: Any) -> Iterator[bytes]:
    return (piece[start : start + PIECE] for start in range(0, len(piece), PIECE))


OPERATIONS = (Save, Empty, Recover)
