"""Rotate a CA through Omni. After one request, Omni reconfigures every machine in three phases.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/secrets/rotation_status.go`` and
``client/pkg/omnictl/cluster/secret/rotate.go``.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource


def read_last_request_version(context: OperationContext, action: str, component: str) -> str:
    """Return the resource version of the last ``talos`` or ``kubernetes`` rotation request; empty if none."""
    from meshlab.live.omni import resources as types

    with connect_to_omni(context, action) as omni:
        resource = omni.find(types.CA_ROTATION_TYPES[component], context.cluster)
    return resource.version if resource else ""


def _read_rotation_status(omni: OmniClient, cluster: str, action: str) -> Resource:
    from meshlab.live.omni import resources as types

    resource = omni.find(types.ROTATION_STATUS, cluster)
    if resource is None:
        raise StepFailed(f"{action}: Omni has no CAs to rotate for {cluster}")
    return resource


class RequestCaRotation(Operation):
    """Request a CA rotation, unless anyone has requested one since the plan was made.

    Settings: `of` (``talos`` or ``kubernetes``); `after`, the version of the last request at planning time.
    """

    name = "omni.authority"

    def probe(self, context: OperationContext) -> Probe:
        version = read_last_request_version(context, self.step.title, self.settings["of"])
        return (
            Absent("CA rotation not requested yet")
            if version == self.settings["after"]
            else Found({"request": version})
        )

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        """Reject a rotation if one is in progress, or if an unready cluster would stall it."""
        from meshlab.live.omni import resources as types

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
        from meshlab.live.omni import resources as types

        kind = types.CA_ROTATION_TYPES[self.settings["of"]]
        # The resource version changes only with the content. omnictl also updates `timestamp`.
        annotations = {"timestamp": str(int(time.time())), "meshlab-after": self.settings["after"]}
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            existing = omni.find(kind, context.cluster)
            if existing is None:
                omni.create(kind, context.cluster, kind.spec_class(), annotations=annotations)
            elif existing.version == self.settings["after"]:
                omni.update(existing, existing.spec, annotations={**existing.annotations, **annotations})
        return {}


class WaitForCaRotation(WaitOperation):
    """Wait until Omni has completed the latest request. Settings: those of `RequestCaRotation`, and `machines`."""

    name = "omni.rotated"

    def check(self, context: OperationContext) -> Probe:
        from meshlab.live.omni import resources as types

        component = self.settings["of"]
        request_version = read_last_request_version(context, self.step.title, component)
        with connect_to_omni(context, self.step.title) as omni:
            status = _read_rotation_status(omni, context.cluster, self.step.title)
        if (
            request_version == self.settings["after"]
            or status.annotations.get(types.ROTATION_VERSION_ANNOTATIONS[component]) != request_version
        ):
            return Absent("Omni has not started the CA rotation yet")
        progress = ", ".join(filter(None, (status.spec.status, status.spec.step, status.spec.error)))
        return Absent(f"Omni: {progress}") if status.spec.phase else Found({"request": request_version})

    def perform(self, context: OperationContext) -> Result:
        """Wait long enough for every machine to pass through all three phases."""
        timeout_s = 3 * int(self.settings["machines"]) * context.target.timeouts.kubernetes_api
        return context.wait_until(lambda: self.probe(context), timeout_s, self.step.title)


OPERATIONS = (RequestCaRotation, WaitForCaRotation)
