"""Where the Lease is kept that says whose turn it is: in the cluster, and in its account on AWS.

The cluster keeps it for all who work on it, with whatever credentials. The account keeps it also where there is no API:
before there is a cluster, while it is destroyed, and when its quorum is lost.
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
"""Annotation of the Lease: what is done."""
_WHERE = ("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
_LEASES = "leases.coordination.k8s.io"
RIGHTS = frozenset(
    on_kubernetes("get update", _LEASES, "kube-system", "meshlab")
    | on_kubernetes("create", _LEASES, "kube-system")
)
"""What taking the turn takes; RBAC knows no name of what is still to be created."""


class Forbidden(LiveError):
    """The Lease may not be read or written, or is none: unlike silence, that is no reason to work without it."""


class Keeper(Protocol):
    """Keeps one Lease. Each call raises `Forbidden`, or another MeshlabError where nobody can be asked."""

    def read(self) -> Lease:
        """Gives the Lease; a new one where there is none."""

    def write(self, lease: Lease) -> bool:
        """Writes it where nobody else has since it was read; says whether."""


@dataclass(frozen=True)
class InCluster:
    """The Lease ``kube-system/meshlab``; `api` raises a MeshlabError where there is no cluster yet."""

    api: Callable[[], KubernetesApi]

    def read(self) -> Lease:
        version, kind, name, namespace = _WHERE
        with self._refusals():
            found = self.api().find(*_WHERE)
        if found and PLAN not in found["metadata"].get("annotations", {}):
            raise Forbidden(f"Lease {namespace}/{name} was not created by meshlab: rename or delete it")
        return found or {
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
    """The same Lease as a parameter. It stays between runs, so that no number of a version comes twice.

    Parameters
    ----------
    needed
        Whether who may not ask must not work: not so for a plan that does nothing on AWS.
    last
        Whether it goes when it is given back: so for a destroy.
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
            # Who is not signed in is told so by the first step.
            if self.needed and error.code.startswith("AccessDenied"):
                raise Forbidden(f"{error} (`meshlab plan --policy` lists the required permissions)") from None
            raise


def to_ask(topology: Topology, connections: Connections) -> list[Keeper]:
    """Gives all who may know of somebody at work on a cluster."""
    keepers: list[Keeper] = [InCluster(lambda: connections.kubernetes)]
    if in_a_cloud(topology) and reaches_a_cloud(connections.target):
        keepers.append(InAccount(lambda: connections.aws, topology.name))
    return keepers


def works_on_aws(plan: Plan) -> bool:
    """Says whether a plan cannot do without the account."""
    return any(step.operation.startswith("aws.") for step in plan)


def reaches_a_cloud(target: Target) -> bool:
    """Says whether AWS may be asked: an embedded target without a cloud of its own never asks the real one."""
    if target.clients is not None:
        return target.clients.aws is not None
    return target.real or bool(target.aws_endpoint)


def in_a_cloud(topology: Topology) -> bool:
    """Says whether a cluster has an account."""
    return any(site.place == "aws-region" for site in topology.sites)


def asks_the_account(plan: Plan, topology: Topology) -> bool:
    """Says whether a plan takes its turn in the account too."""
    return works_on_aws(plan) or (plan.purpose == "recovery" and in_a_cloud(topology))
