"""Rotate a CA through Omni. After one request, Omni reconfigures every machine in three phases.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/secrets/rotation_status.go`` and
``client/pkg/omnictl/cluster/secret/rotate.go``.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, replace

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.effects import KUBERNETES_CA_RESTARTS
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.omni.calls import connect_to_omni


def read_last_request_version(context: OperationContext, action: str, component: str) -> str:
    """Return the resource version of the last ``talos`` or ``kubernetes`` rotation request; empty if none."""
    with connect_to_omni(context, action) as omni:
        resource = omni.find(types.CA_ROTATION_TYPES[component], context.cluster)
    return resource.version if resource else ""


def _read_rotation_status(omni: OmniClient, cluster: str, action: str) -> Resource:
    resource = omni.find(types.ROTATION_STATUS, cluster)
    if resource is None:
        raise StepFailed(f"{action}: Omni has no CAs to rotate for {cluster}")
    return resource


@dataclass(kw_only=True)
class RequestCaRotation(Operation):
    """Request a CA rotation, unless anyone has requested one since the plan was made.

    Attributes
    ----------
    component
        ``talos`` or ``kubernetes``.
    previous_request
        The resource version of the last request at planning time.
    """

    name = "omni.authority"
    systems = ("omni",)
    destroys = Destroys.KEYS

    component: str = setting(key="of")
    previous_request: str = setting(key="after")

    def declare(self) -> Declaration:
        restarts = KUBERNETES_CA_RESTARTS if self.component == "kubernetes" else ()
        return replace(super().declare(), restarts=restarts)

    def probe(self, context: OperationContext) -> Probe:
        version = read_last_request_version(context, self.step.title, self.component)
        return (
            Absent("CA rotation not requested yet")
            if version == self.previous_request
            else Found.with_details(request=version)
        )

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        """Reject a rotation if one is in progress, or if an unready cluster would stall it."""
        with connect_to_omni(context, self.step.title) as omni:
            rotation = _read_rotation_status(omni, context.cluster, self.step.title).spec
            cluster = omni.find(types.CLUSTER_STATUS, context.cluster)
        # Phase 0 means that no rotation is in progress.
        if rotation.phase:
            return (f"Omni is already rotating a CA ({rotation.status}): wait for it to finish",)
        if cluster is None or not cluster.spec.ready:
            return (
                "the cluster is not ready in Omni, so the rotation would stall: run `meshlab apply` first",
            )
        return ()

    def perform(self, context: OperationContext) -> Result:
        kind = types.CA_ROTATION_TYPES[self.component]
        # The resource version changes only with the content. omnictl also updates `timestamp`.
        annotations = {"timestamp": str(int(time.time())), "meshlab-after": self.previous_request}
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            existing = omni.find(kind, context.cluster)
            if existing is None:
                omni.create(kind, context.cluster, kind.spec_class(), annotations=annotations)
            elif existing.version == self.previous_request:
                omni.update(existing, existing.spec, annotations={**existing.annotations, **annotations})
        return Result()


@dataclass(kw_only=True)
class WaitForCaRotation(WaitOperation):
    """Wait until Omni has completed the request of a `RequestCaRotation` with the same fields."""

    name = "omni.rotated"
    systems = ("omni",)

    component: str = setting(key="of")
    previous_request: str = setting(key="after")
    machine_count: int = setting(key="machines")

    def check(self, context: OperationContext) -> Probe:
        request_version = read_last_request_version(context, self.step.title, self.component)
        with connect_to_omni(context, self.step.title) as omni:
            status = _read_rotation_status(omni, context.cluster, self.step.title)
        if (
            request_version == self.previous_request
            or status.annotations.get(types.ROTATION_VERSION_ANNOTATIONS[self.component]) != request_version
        ):
            return Absent("Omni has not started the CA rotation yet")
        progress = ", ".join(filter(None, (status.spec.status, status.spec.step, status.spec.error)))
        return (
            Absent(f"Omni: {progress}") if status.spec.phase else Found.with_details(request=request_version)
        )

    def perform(self, context: OperationContext) -> Result:
        """Wait long enough for every machine to pass through all three phases."""
        timeout_s = 3 * self.machine_count * context.target.timeouts.kubernetes_api
        return context.wait_until(lambda: self.probe(context), timeout_s, self.step.title)
