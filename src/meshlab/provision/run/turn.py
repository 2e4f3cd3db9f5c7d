"""Whose turn it is: one computer at a time works on a cluster, by a Lease that the cluster itself keeps.

The lock of a workspace keeps its own runners apart; this keeps two people with a computer each apart. It is the rule of
Kubernetes' leader election (client-go v0.36, tools/leaderelection): who has the Lease writes it again and again, and
who sees it unchanged for as long as it says takes it over, so no clocks are compared. While no API server answers, as
before there is a cluster or without a quorum, nobody can be asked, and the work goes on.
"""

from __future__ import annotations

import getpass
import hashlib
import platform
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Literal

from meshlab.provision.cluster.journal import Fenced
from meshlab.provision.cluster.lease import Busy
from meshlab.provision.cluster.workspace import Workspace
from meshlab.provision.systems.rights import on_kubernetes

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

LEASE_S = 15.0
PLAN = "meshlab/plan"
"""Annotation of the Lease: what is done."""
_WHERE = ("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
_LEASES = "leases.coordination.k8s.io"
RIGHTS = frozenset(
    on_kubernetes("get update", _LEASES, "kube-system", "meshlab")
    | on_kubernetes("create", _LEASES, "kube-system")
)
"""What taking the turn takes; RBAC knows no name of what is still to be created."""
Found = Literal["ours", "another's", "unknown"]


def told(lease: dict[str, Any]) -> str:
    """Says who is at work on a cluster, and on what; nothing where the Lease is nobody's."""
    if not _holder(lease):
        return ""
    who, plan = _holder(lease).rpartition("/")[0], lease["metadata"].get("annotations", {}).get(PLAN)
    return f"{who} works on this cluster: {plan}; last heard of at {lease['spec']['renewTime'][:19]}Z"


def other_at_work(api: KubernetesApi, workspace: Workspace) -> str:
    """Says who works on a cluster from elsewhere; nothing where nobody does, or it is this workspace."""
    lease = api.find(*_WHERE)
    return "" if lease is None or _holder(lease) == _identity(workspace) else told(lease)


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
    api
        Gives the cluster's API; raises a MeshlabError where there is none yet.
    plan
        What is done, for people who find the cluster busy.
    """

    def __init__(
        self,
        api: Callable[[], KubernetesApi],
        workspace: Workspace,
        plan: str,
        *,
        lease_s: float = LEASE_S,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._api, self._plan, self._lease_s, self._clock = api, plan, lease_s, clock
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
                raise Busy(f"{self.taken}. Wait until that ends, or talk to them")
            self._quit.wait(self._lease_s / 10)
        if self._forbidden:
            raise Busy(f"nobody can tell whether somebody else works on this cluster: {self._forbidden}")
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
            raise Fenced(f"{self.taken}: this runner does nothing more")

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
        from meshlab.model import MeshlabError

        version, kind, name, namespace = _WHERE
        try:
            found = self._api().find(*_WHERE)
        except MeshlabError as error:
            self._heard(error)
            return None
        return found or {
            "apiVersion": version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace},
        }

    def _write(self, lease: dict[str, Any], holder: str) -> Found:
        """Writes the Lease where nobody else has since it was read."""
        from meshlab.live.kubernetes import KubernetesError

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
        metadata = lease["metadata"] | {"annotations": {PLAN: self._plan}}
        try:
            self._api().replace({**lease, "metadata": metadata, "spec": spec})
        except KubernetesError as error:
            self._heard(error)
            return "another's" if error.status == 409 else "unknown"
        return "ours"

    def _heard(self, error: Exception) -> None:
        """Keeps a refusal in mind: unlike silence, it is no reason to work without the Lease."""
        from meshlab.live.kubernetes import KubernetesError

        if isinstance(error, KubernetesError) and error.status == 403:
            self._forbidden = str(error)

    def _renew(self) -> None:
        while not self._quit.wait(self._lease_s / 3) and not self.taken:
            self.look()
