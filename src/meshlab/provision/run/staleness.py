"""Compare a copy of the state with the latest revision, which the cluster records in its lease."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.run.lease_backends import (
    AwsLeaseBackend,
    LeaseForbidden,
    LeaseObject,
    list_lease_backends,
)
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.revision import Revision, StaleState, digest_keys, get_owner
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError

_CALL_TIMEOUT_S = 3.0
"""Short, so that a cluster without quorum does not delay the plan for its recovery. The runner checks again."""


@dataclass(frozen=True)
class LocalCopy:
    """The owner id, revision and key digest of the state on this computer."""

    owner: str = ""
    revision: Revision = Revision()
    keys: str = ""
    is_shared: bool = False
    is_saved: bool = True
    """False while the bucket may lack this revision. Recording it then would lock out the other operators."""

    @classmethod
    def read(cls, store: SecretStore, target: Target) -> LocalCopy:
        revision = Revision.read(store)
        keys = revision.keys or digest_keys(store)
        return cls(get_owner(store.read_all()), revision, keys, target.state is not None)

    @property
    def _annotation(self) -> str:
        """Several states can deploy workloads to one cluster, so each has its own annotation."""
        return f"meshlab/revision-{self.owner}"

    @property
    def annotations(self) -> dict[str, str]:
        """The lease annotations that record this copy's revision."""
        return (
            {self._annotation: self.revision.summary}
            if self.owner and self.revision.serial and self.is_saved
            else {}
        )

    def get_recorded(self, lease: LeaseObject) -> Revision:
        """Return the revision of this state that a lease records."""
        try:
            return Revision.parse(lease["metadata"].get("annotations", {}).get(self._annotation, ""))
        except ValueError, TypeError:
            raise LeaseForbidden(
                f"the lease has an invalid annotation {self._annotation}: remove it"
            ) from None

    def describe_lag(self, recorded: Revision) -> str:
        """Say who changed the cluster and how to catch up; "" if this copy includes the recorded revision."""
        if self.revision.includes(recorded):
            return ""
        if self.is_shared:
            remedy = (
                "ask them to run `meshlab share`; if an old version was restored in the bucket, undo that"
            )
        else:
            remedy = "ask them for a new `meshlab backup`, and run `meshlab restore SPEC FILE`"
        return (
            f"this copy of the state is behind: {recorded.operator} changed the cluster at {recorded.time} (revision"
            f" {recorded.serial}; this is revision {self.revision.serial}). To catch up, {remedy}. If their copy is"
            " lost, use `meshlab restore SPEC --accept-loss`"
        )


def iter_recorded_revisions(topology: Topology, target: Target) -> Iterator[Revision | None]:
    """Yield the revision in each of the cluster's leases, the Kubernetes Lease first; None if it cannot be read."""
    timeouts = replace(target.timeouts, call=min(target.timeouts.call, _CALL_TIMEOUT_S))
    with ExitStack() as stack:
        connections = stack.enter_context(
            Connections.read_only(replace(target, timeouts=timeouts), topology.name)
        )
        copy = LocalCopy.read(connections.secret_store, target)
        for backend in list_lease_backends(topology, connections) if copy.owner else ():
            if isinstance(backend, AwsLeaseBackend):
                from meshlab.live.aws.session import AwsSession

                backend = replace(
                    backend,
                    aws=lambda: stack.enter_context(closing(AwsSession.for_target(target, attempts=1))),
                )
            try:
                yield copy.get_recorded(backend.read())
            except SecretStoreError:  # There is no kubeconfig yet.
                continue
            except MeshlabError:
                yield None


def require_current(topology: Topology, target: Target) -> bool:
    """Raise `StaleState` if the local copy is behind. Return False if that is unknown: no lease can be read."""
    is_known = True
    for recorded in iter_recorded_revisions(topology, target):
        is_known = recorded is not None
        if recorded is not None:
            # The copy is read second, because a local runner may be advancing both.
            with Connections.read_only(target, topology.name) as connections:
                lag = LocalCopy.read(connections.secret_store, target).describe_lag(recorded)
            if lag:
                raise StaleState(lag)
            break
    return is_known
