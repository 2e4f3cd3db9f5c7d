"""Storage for the lease that coordinates runs across computers: Kubernetes, AWS Parameter Store and S3.

The Kubernetes Lease is visible to all of a cluster's operators. The AWS parameter also works without a
Kubernetes API: before bring-up, during a destroy and after quorum loss. Shared state has a lease in its bucket.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from meshlab.live.aws.errors import AwsError
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.aws.access.policy import get_lease_parameter_name
from meshlab.provision.systems.permissions import allow_kubernetes

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.kubernetes import KubernetesApi
    from meshlab.provision.state.connections import Connections
    from meshlab.provision.state.shared.sync import SharedState

LeaseObject = dict[str, Any]
PLAN_ANNOTATION = "meshlab/plan"
"""The Lease annotation that describes the running plan."""
_LEASE_REFERENCE = ("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
_LEASES = "leases.coordination.k8s.io"
LEASE_PERMISSIONS = frozenset(
    allow_kubernetes("get update", _LEASES, "kube-system", "meshlab")
    | allow_kubernetes("create", _LEASES, "kube-system")
)
"""The permissions needed to acquire the Lease. RBAC cannot restrict ``create`` by resource name."""


class LeaseForbidden(LiveError):
    """Access to the lease is denied, or meshlab did not create it. Unlike an outage, this blocks the run."""


class LeaseBackend(Protocol):
    """Storage for one lease. Calls raise `LeaseForbidden`, or another `MeshlabError` if it is unreachable."""

    def read(self) -> LeaseObject:
        """Return the lease, or a blank one if it does not exist."""

    def write(self, lease: LeaseObject) -> bool:
        """Write the lease. Return False if it has changed since it was read."""


@dataclass(frozen=True)
class KubernetesLeaseBackend:
    """The Lease ``kube-system/meshlab``. `api` raises a `MeshlabError` if the cluster does not exist yet."""

    api: Callable[[], KubernetesApi]

    def read(self) -> LeaseObject:
        version, kind, name, namespace = _LEASE_REFERENCE
        with self._translate_denials():
            lease = self.api().find(*_LEASE_REFERENCE)
        if lease and PLAN_ANNOTATION not in lease["metadata"].get("annotations", {}):
            raise LeaseForbidden(f"Lease {namespace}/{name} was not created by meshlab: rename or delete it")
        return lease or {
            "apiVersion": version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace, "annotations": {PLAN_ANNOTATION: ""}},
        }

    def write(self, lease: LeaseObject) -> bool:
        from meshlab.live.kubernetes import KubernetesError

        try:
            with self._translate_denials():
                self.api().replace(lease)
        except KubernetesError as error:
            if error.status == 409:
                return False
            raise
        return True

    @contextmanager
    def _translate_denials(self) -> Iterator[None]:
        from meshlab.live.kubernetes import KubernetesError

        try:
            yield
        except KubernetesError as error:
            raise LeaseForbidden(str(error)) if error.status == 403 else error from None


@dataclass(frozen=True)
class AwsLeaseBackend:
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
    required: bool = True
    delete_on_release: bool = False

    def read(self) -> LeaseObject:
        from meshlab.live.aws import parameters

        with self._translate_denials():
            text, version = parameters.read(self.aws(), get_lease_parameter_name(self.cluster))
        lease: LeaseObject = json.loads(text) if text else {}
        return {**lease, "metadata": {**lease.get("metadata", {}), "resourceVersion": version}}

    def write(self, lease: LeaseObject) -> bool:
        from meshlab.live.aws import parameters

        name = get_lease_parameter_name(self.cluster)
        with self._translate_denials():
            if lease["spec"]["holderIdentity"] or not self.delete_on_release:
                return parameters.write(
                    self.aws(),
                    name,
                    json.dumps(lease, ensure_ascii=False),
                    lease["metadata"]["resourceVersion"],
                )
            parameters.delete(self.aws(), name)
        return True

    @contextmanager
    def _translate_denials(self) -> Iterator[None]:
        from meshlab.live.aws.parameters import ForeignParameterError

        try:
            yield
        except ForeignParameterError as error:
            raise LeaseForbidden(str(error)) from None
        except AwsError as error:
            # Missing credentials are reported by the first step instead.
            if self.required and error.code.startswith("AccessDenied"):
                raise LeaseForbidden(
                    f"{error} (`meshlab plan --policy` lists the required permissions)"
                ) from None
            raise


@dataclass(frozen=True)
class BucketLeaseBackend:
    """The lease as an object beside the shared state, so that a renewal does not upload the whole state."""

    shared: SharedState

    def read(self) -> LeaseObject:
        with self.shared.translate_errors():
            stored = self.shared.bucket.read("lease")
        try:
            lease: LeaseObject = json.loads(stored.body or '{"metadata": {}}')
            lease["metadata"]["resourceVersion"] = stored.etag
        except ValueError, TypeError, KeyError:
            url = self.shared.location.url
            raise LeaseForbidden(
                f"the object `lease` under {url} was not written by meshlab: delete it"
            ) from None
        return lease

    def write(self, lease: LeaseObject) -> bool:
        etag = lease["metadata"]["resourceVersion"]
        with self.shared.translate_errors():
            return bool(self.shared.bucket.write("lease", json.dumps(lease).encode(), etag))


def list_lease_backends(topology: Topology, connections: Connections) -> list[LeaseBackend]:
    """Return every backend that may hold this cluster's lease."""
    backends: list[LeaseBackend] = [KubernetesLeaseBackend(lambda: connections.kubernetes)]
    if has_aws_site(topology) and can_reach_aws(connections.target):
        backends.append(AwsLeaseBackend(lambda: connections.aws, topology.name))
    return backends


def has_aws_steps(plan: Plan) -> bool:
    return any("aws" in step.declaration.systems for step in plan)


def can_reach_aws(target: Target) -> bool:
    """Return whether AWS may be called. An emulated target without an AWS endpoint never calls the real service."""
    if target.clients is not None:
        return target.clients.aws is not None
    return target.real or bool(target.aws_endpoint)


def has_aws_site(topology: Topology) -> bool:
    return any(site.place == "aws-region" for site in topology.sites)


def needs_aws_lease(plan: Plan, topology: Topology) -> bool:
    """Return whether a plan also acquires the lease in AWS."""
    return has_aws_steps(plan) or (plan.purpose == "recovery" and has_aws_site(topology))
