"""Whose turn it is: one computer at a time works on a cluster, by a Lease that others keep (`keepers`).

The lock of a workspace keeps its own runners apart; this keeps two people with a computer each apart. It is the rule of
Kubernetes' leader election (client-go v0.36, tools/leaderelection): who has the Lease writes it again and again, and
who sees it unchanged for as long as it says takes it over, so no clocks are compared. Where its keeper gives no
answer nobody can be asked, and the work goes on.
"""

from __future__ import annotations

import getpass
import hashlib
import platform
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Literal

from meshlab.model import LiveError, MeshlabError
from meshlab.provision.run.lease_backends import PLAN, Forbidden, Keeper
from meshlab.provision.state.journal import Fenced
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.workspace import Workspace

LEASE_S = 15.0
Found = Literal["ours", "another's", "unknown"]


def told(lease: dict[str, Any]) -> str:
    """Says who is at work on a cluster, and on what; nothing where the Lease is nobody's."""
    if not _holder(lease):
        return ""
    return f"{_at_work(lease)}; lease last renewed at {lease['spec']['renewTime'][:19]}Z"


def other_at_work(keepers: Sequence[Keeper], workspace: Workspace) -> str:
    """Says who works on a cluster from elsewhere; nothing where nobody is known to, or it is this workspace."""
    return next(
        (told(one) for one in _answers(keepers) if _holder(one) not in ("", _identity(workspace))), ""
    )


def followed(
    keepers: Sequence[Keeper],
    *,
    clock: Callable[[], float] = time.monotonic,
    pause: Callable[[float], object] = time.sleep,
) -> Iterator[str]:
    """Says how the work on a cluster stands whenever that changes, until nobody is at work. It only reads.

    Raises
    ------
    LiveError
        Who was at work is not heard of any more, or nobody can be asked: how the run has ended is not known.
    """
    said = ""
    heard = None
    since = clock()
    while True:
        leases = list(_answers(keepers))
        held = next(filter(_holder, leases), None)
        if held is None and leases:
            if said:
                last = max(leases, key=lambda one: str((one.get("spec") or {}).get("renewTime", "")))
                yield f"no run is active; last status: {_doing(last) or 'none'}"
            return
        if held is not None and held["spec"]["renewTime"] != heard:
            heard = held["spec"]["renewTime"]
            since = clock()
            if _at_work(held) != said:
                yield (said := _at_work(held))
        elif clock() - since > LEASE_S:
            why = (
                "the meshlab runner has not renewed its lease"
                if leases
                else "the run's lease has been unreadable"
            )
            raise LiveError(
                f"{why} for {LEASE_S:g} s: the state of the run is unknown. Check whether the `meshlab"
                " apply` that started it is still running, and that the cluster is reachable"
            )
        pause(1.0)


def _answers(keepers: Sequence[Keeper]) -> Iterator[dict[str, Any]]:
    for keeper in keepers:
        with suppress(MeshlabError):
            yield keeper.read()


def _doing(lease: dict[str, Any]) -> str:
    return str(lease["metadata"].get("annotations", {}).get(PLAN, ""))


def _at_work(lease: dict[str, Any]) -> str:
    return f"{_holder(lease).rpartition('/')[0]} is running a plan on this cluster: {_doing(lease)}"


def _holder(lease: dict[str, Any]) -> str:
    return str((lease.get("spec") or {}).get("holderIdentity") or "")


def _identity(workspace: Workspace) -> str:
    """Gives the name of who works from a workspace: the same one for a runner that takes over from a killed one."""
    own = hashlib.sha256(f"{platform.node()}:{workspace.directory.resolve()}".encode()).hexdigest()[:8]
    return f"{getpass.getuser()}@{platform.node()}/{own}"


class Turn:
    """The right of this workspace to act on one cluster, held while its `with` block runs.

    Parameters
    ----------
    doing
        Says what is done and how far that is, for people who find the cluster busy.
    """

    def __init__(
        self,
        keeper: Keeper,
        workspace: Workspace,
        doing: Callable[[], str],
        *,
        lease_s: float = LEASE_S,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._keeper = keeper
        self._doing = doing
        self._lease_s = lease_s
        self._clock = clock
        self._identity = _identity(workspace)
        self._seen: tuple[Any, float] = (None, 0.0)
        self._held = False
        self._forbidden = ""
        self._quit = threading.Event()
        self._renewing: threading.Thread | None = None
        self.taken = ""
        """Who has the cluster now, in words; nothing while nobody else has."""

    def __enter__(self) -> Turn:
        """Takes the Lease, or waits until its holder is heard of or taken for gone.

        Raises
        ------
        Busy
            Somebody else is at work, or these credentials may not find out.
        """
        while self.look() == "another's":
            if self.taken:
                raise Busy(f"{self.taken}. Follow its progress with `meshlab status --follow`")
            self._quit.wait(self._lease_s / 10)
        if self._forbidden:
            raise Busy(f"cannot check whether another run is active on this cluster: {self._forbidden}")
        self._renewing = threading.Thread(target=self._renew, name="turn", daemon=True)
        self._renewing.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._quit.set()
        if self._renewing is not None:
            self._renewing.join()
        lease = self._there()
        if lease is not None and _holder(lease) == self._identity:
            self._write(lease, "")

    def insist(self) -> None:
        """Returns while the cluster is ours.

        Raises
        ------
        Fenced
            Somebody else has taken over.
        """
        if self.taken:
            raise Fenced(f"{self.taken}: this runner is stopping")

    def look(self) -> Found:
        """Looks whose the Lease is, and writes it anew where it is ours, nobody's, or of somebody who is gone."""
        lease = self._there()
        if lease is None:
            return "unknown"
        if _holder(lease) not in ("", self._identity):
            record = lease["metadata"]["resourceVersion"]
            if record != self._seen[0]:
                if self._held or self._seen[0]:  # it has taken over, or written since the first look
                    self.taken = told(lease)
                self._seen = (record, self._clock())
                return "another's"
            if self._clock() - self._seen[1] < self._lease_s:
                return "another's"
        found = self._write(lease, self._identity)
        self._held = self._held or found == "ours"
        return found

    def _there(self) -> dict[str, Any] | None:
        """Gives the Lease, a new one where there is none; None where nobody can be asked."""
        try:
            return self._keeper.read()
        except MeshlabError as error:
            self._heard(error)
            return None

    def _write(self, lease: dict[str, Any], holder: str) -> Found:
        """Writes the Lease where nobody else has since it was read."""
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        before = lease.get("spec") or {}
        new = before.get("holderIdentity") != holder
        spec = {
            "holderIdentity": holder,
            "leaseDurationSeconds": int(self._lease_s) or 1,
            "acquireTime": now if new else before.get("acquireTime", now),
            "renewTime": now,
            "leaseTransitions": int(before.get("leaseTransitions", 0)) + new,
        }
        metadata = lease["metadata"] | {"annotations": {PLAN: self._doing()}}
        try:
            written = self._keeper.write({**lease, "metadata": metadata, "spec": spec})
        except MeshlabError as error:
            self._heard(error)
            return "unknown"
        return "ours" if written else "another's"

    def _heard(self, error: Exception) -> None:
        if isinstance(error, Forbidden):
            self._forbidden = str(error)

    def _renew(self) -> None:
        while not self._quit.wait(self._lease_s / 3) and not self.taken:
            self.look()
