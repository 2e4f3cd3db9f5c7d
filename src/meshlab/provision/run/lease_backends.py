"""Storage for the lease that coordinates runs across computers: Kubernetes and AWS Parameter Store.

The Kubernetes Lease is visible to all of a cluster's operators. The AWS parameter also works without a
Kubernetes API: before bring-up, during a destroy and after quorum loss.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.aws.access.policy import parameter_of
from meshlab.provision.systems.permissions import on_kubernetes

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.kubernetes import KubernetesApi
    from meshlab.provision.state.connections import Connections

Lease = dict[str, Any]
PLAN = "meshlab/plan"
"""The Lease annotation that describes the running plan."""
_WHERE = ("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
_LEASES = "leases.coordination.k8s.io"
RIGHTS = frozenset(
    on_kubernetes("get update", _LEASES, "kube-system", "meshlab")
    | on_kubernetes("create", _LEASES, "kube-system")
)
"""The permissions needed to acquire the Lease. RBAC cannot restrict ``create`` by resource name."""


class Forbidden(LiveError):
    """Access to the lease is denied, or meshlab did not create it. Unlike an outage, this blocks the run."""


class Keeper(Protocol):
    """Storage for one lease. Calls raise `LeaseForbidden`, or another `MeshlabError` if it is unreachable."""

    def read(self) -> Lease:
        """Return the lease, or a blank one if it does not exist."""

    def write(self, lease: Lease) -> bool:
        """Write the lease. Return False if it has changed since it was read."""


@dataclass(frozen=True)
class InCluster:
    """The Lease ``kube-system/meshlab``. `api` raises a `MeshlabError` if the cluster does not exist yet."""

    api: Callable[[], KubernetesApi]

    def read(self) -> Lease:
        version, kind, name, namespace = _WHERE
        with self._refusals():
            lease = self.api().find(*_WHERE)
        if lease and PLAN not in lease["metadata"].get("annotations", {}):
            raise Forbidden(f"Lease {namespace}/{name} was not created by meshlab: rename or delete it")
        return lease or {
            "apiVersion": version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace, "annotations": {PLAN: ""}},
        }

    def write(self, lease: Lease) -> bool:
        from meshlab.live.kubernetes import KubernetesError

        try:
            with self._refusals():
                self.api().replace(lease)
        except KubernetesError as error:
            if error.status == 409:
                return False
            raise
        return True

    @contextmanager
    def _refusals(self) -> Iterator[None]:
        from meshlab.live.kubernetes import KubernetesError

        try:
            yield
        except KubernetesError as error:
            raise Forbidden(str(error)) if error.status == 403 else error from None


@dataclass(frozen=True)
class InAccount:
    """The lease as an SSM parameter. It persists between runs, so that version numbers never repeat.

    Parameters
    ----------
    required
        Whether denied access blocks the run. False for a plan without AWS steps.
    delete_on_release
        Whether releasing the lease deletes the parameter, as after a destroy.
    """

    aws: Callable[[], AwsSession]
    cluster: str
    needed: bool = True
    last: bool = False

    def read(self) -> Lease:
        from meshlab.live.aws import parameters

        with self._refusals():
            text, version = parameters.read(self.aws(), parameter_of(self.cluster))
        lease: Lease = json.loads(text) if text else {}
        return {**lease, "metadata": {**lease.get("metadata", {}), "resourceVersion": version}}

    def write(self, lease: Lease) -> bool:
        from meshlab.live.aws import parameters

        name = parameter_of(self.cluster)
        with self._refusals():
            if lease["spec"]["holderIdentity"] or not self.last:
                return parameters.write(
                    self.aws(),
                    name,
                    json.dumps(lease, ensure_ascii=False),
                    lease["metadata"]["resourceVersion"],
                )
            parameters.delete(self.aws(), name)
        return True

    @contextmanager
    def _refusals(self) -> Iterator[None]:
        from meshlab.live.aws.errors import AwsError
        from meshlab.live.aws.parameters import Foreign

        try:
            yield
        except Foreign as error:
            raise Forbidden(str(error)) from None
        except AwsError as error:
            # Missing credentials are reported by the first step instead.
            if self.needed and error.code.startswith("AccessDenied"):
                raise Forbidden(f"{error} (`meshlab plan --policy` lists the required permissions)") from None
            raise


def to_ask(topology: Topology, connections: Connections) -> list[Keeper]:
    """Return every backend that may hold this cluster's lease."""
    backends: list[Keeper] = [InCluster(lambda: connections.kubernetes)]
    if in_a_cloud(topology) and reaches_a_cloud(connections.target):
        backends.append(InAccount(lambda: connections.aws, topology.name))
    return backends


def works_on_aws(plan: Plan) -> bool:
    return any(step.operation.startswith("aws.") for step in plan)


def reaches_a_cloud(target: Target) -> bool:
    """Return whether AWS may be called. An emulated target without an AWS endpoint never calls the real service."""
    if target.clients is not None:
        return target.clients.aws is not None
    return target.real or bool(target.aws_endpoint)


def in_a_cloud(topology: Topology) -> bool:
    return any(site.place == "aws-region" for site in topology.sites)


def asks_the_account(plan: Plan, topology: Topology) -> bool:
    """Return whether a plan also acquires the lease in AWS."""
    return works_on_aws(plan) or (plan.purpose == "recovery" and in_a_cloud(topology))
