"""Disaster recovery of etcd: save a snapshot, wipe the remaining members, and bootstrap from the snapshot.

Source: siderolabs/talos v1.14.0-rc.1, ``pkg/system/services/etcd.go`` of machined.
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
"""The state of the etcd service while it has no data and is waiting to bootstrap or join."""
PIECE = 1 << 16
WRITTEN_S = 1.0
"""Long enough for etcd to flush the applied entries (``--backend-batch-interval`` is 100 ms)."""


class Save(Operation):
    """Save one node's etcd data, encrypted, in the state directory. Works without quorum. Settings: `address`."""

    name = "talos.save-etcd"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent()  # always take a new snapshot

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        name = f"etcd-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
        with talos_errors(self.step.title), context.connections.talos(address) as client:
            snapshot = Examined(_held(client, context))
            size_bytes = copies(context).keep(name, snapshot)
        try:
            kind = snapshot.kind
        except NotEtcd as error:
            raise StepFailed(f"{self.step.title}: {error}", "retry") from None
        return {
            "copy": name,
            "bytes": size_bytes,
            "kind": kind,
            "said": f"saved encrypted snapshot {name} ({size_bytes / 1000000.0:.1f} MB)",
        }


class Empty(Operation):
    """Wipe EPHEMERAL, which contains etcd's data. The node's config, identity and user volumes are preserved.

    Settings: `address`.
    """

    name = "talos.empty-etcd"

    def probe(self, context: Context) -> Probe:
        state = etcd_state(context, str(self.settings["address"]))
        return Found({"etcd": state}) if state == EMPTY else Absent(f"etcd is {state}")

    def unmet(self, context: Context) -> tuple[str, ...]:
        address = str(self.settings["address"])
        # Listing members requires quorum. Try three times, so that one lost response does not cause a wipe.
        if any(etcd_members(context, address) for _ in range(3)):
            return (f"etcd on {address} has regained quorum; no recovery is needed",)
        return ()

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        with talos_errors(self.step.title, changing=True), context.connections.talos(address) as client:
            client.reset(graceful=False, reboot=True, wipe=("EPHEMERAL",))
        timeout_s = context.target.patience.machine_running
        return context.wait_until(lambda: patiently(lambda: self.probe(context)), timeout_s, self.step.title)


class Recover(Operation):
    """Bootstrap etcd on one node from a snapshot, once every remaining control-plane node is wiped.

    Settings: `address`; `control_plane`, the remaining nodes; and the snapshot, as `saved_by` (a step ID),
    `copy` (the name of a saved snapshot), or `file` and `sha256`.
    """

    name = "talos.recover-etcd"

    def probe(self, context: Context) -> Probe:
        address = str(self.settings["address"])
        if members := etcd_members(context, address):
            return Found({"members": len(members)})
        state = etcd_state(context, address)
        if state != EMPTY:  # etcd is starting after the bootstrap, or the member list response was lost
            raise StepFailed(f"etcd on {address} is {state} but lists no members yet", "retry")
        return Absent("no etcd member is listed yet")

    def unmet(self, context: Context) -> tuple[str, ...]:
        states = {address: etcd_state(context, address) for address in self.settings["control_plane"]}
        return tuple(
            f"etcd on {address} is {state}, not wiped: the restore needs empty etcd data"
            for address, state in states.items()
            if state != EMPTY
        )

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        timeouts = context.target.patience
        with talos_errors(self.step.title, changing=True), context.connections.talos(address) as client:
            snapshot = Examined(self._copy(context))
            client.etcd_recover(snapshot, timeout_s=timeouts.machine_running)
            client.bootstrap(recover_etcd=True, recover_skip_hash_check=snapshot.kind == "database")
        return context.wait_until(
            lambda: patiently(lambda: self.probe(context)), timeouts.etcd_voters, self.step.title
        )

    def _copy(self, context: Context) -> Iterable[bytes]:
        if "file" in self.settings:
            path = Path(str(self.settings["file"]))
            with path.open("rb") as file:
                if hashlib.file_digest(file, "sha256").hexdigest() != self.settings["sha256"]:
                    raise StepFailed(f"{self.step.title}: {path} has changed since planning; plan again")
            return pieces_of(path)
        name = str(self.settings.get("copy") or context.result(str(self.settings["saved_by"]))["copy"])
        return (part for chunk in copies(context).read(name) for part in _cut(chunk))


def _held(client: Any, context: Context) -> Iterator[bytes]:
    """Yield an etcd snapshot, or the raw database file if that fails.

    A stopped or leaderless etcd may not serve a snapshot. It accepts no writes either, so its file is consistent.
    """
    from meshlab.live.talos.errors import TalosError

    chunks = client.etcd_snapshot()
    try:
        first = next(chunks)
    except TalosError:
        context.stop.wait(WRITTEN_S)
        yield client.read(DATABASE, timeout_s=600.0)
        return
    yield first
    yield from chunks


def copies(context: Context) -> Copies:
    """Return the store of the cluster's encrypted snapshots."""
    return Copies(Workspace.locate(context.target, context.cluster), context.strongbox)


def pieces_of(path: Path) -> Iterator[bytes]:
    """Yield a file in chunks that fit in a gRPC message."""
    with path.open("rb") as file:
        while chunk := file.read(PIECE):
            yield chunk


def _cut(piece: Any) -> Iterator[bytes]:
    return (piece[start : start + PIECE] for start in range(0, len(piece), PIECE))


OPERATIONS = (Save, Empty, Recover)
