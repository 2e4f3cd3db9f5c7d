"""Rotate a CA through Omni. After one request, Omni reconfigures every machine in three phases.

Source: siderolabs/omni v1.10.4, ``omni/controllers/omni/secrets/rotation_status.go`` and
``client/pkg/omnictl/cluster/secret/rotate.go``.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.omni.calls import asking_omni
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource


def last_request(context: Context, what: str, of: str) -> str:
    """Return the resource version of the last ``talos`` or ``kubernetes`` rotation request; empty if none."""
    from meshlab.live.omni import resources as types

    with asking_omni(context, what) as omni:
        resource = omni.find(types.ROTATE[of], context.cluster)
    return resource.version if resource else ""


def _status(omni: OmniClient, cluster: str, what: str) -> Resource:
    from meshlab.live.omni import resources as types

    resource = omni.find(types.ROTATION_STATUS, cluster)
    if resource is None:
        raise StepFailed(f"{what}: Omni has no CAs to rotate for {cluster}")
    return resource


class Authority(Operation):
    """Request a CA rotation, unless anyone has requested one since the plan was made.

    Settings: `of` (``talos`` or ``kubernetes``); `after`, the version of the last request at planning time.
    """

    name = "omni.authority"

    def probe(self, context: Context) -> Probe:
        version = last_request(context, self.step.title, self.settings["of"])
        return (
            Absent("CA rotation not requested yet")
            if version == self.settings["after"]
            else Found({"request": version})
        )

    def unmet(self, context: Context) -> tuple[str, ...]:
        """Reject a rotation if one is in progress, or if an unready cluster would stall it."""
        from meshlab.live.omni import resources as types

        with asking_omni(context, self.step.title) as omni:
            rotation = _status(omni, context.cluster, self.step.title).spec
            cluster = omni.find(types.CLUSTER_STATUS, context.cluster)
        if rotation.phase:
            return (f"Omni is already rotating a CA ({rotation.status}): wait for it to finish",)
        if cluster is None or not cluster.spec.ready:
            return (
                "the cluster is not ready in Omni, so the rotation would stall: run `meshlab apply` first",
            )
        return ()

    def perform(self, context: Context) -> Result:
        from meshlab.live.omni import resources as types

        kind = types.ROTATE[self.settings["of"]]
        # The resource version changes only with the content. omnictl also updates `timestamp`.
        annotations = {"timestamp": str(int(time.time())), "meshlab-after": self.settings["after"]}
        with asking_omni(context, self.step.title, changing=True) as omni:
            existing = omni.find(kind, context.cluster)
            if existing is None:
                omni.create(kind, context.cluster, kind.spec_class(), annotations=annotations)
            elif existing.version == self.settings["after"]:
                omni.update(existing, existing.spec, annotations={**existing.annotations, **annotations})
        return {}


class Rotated(Waiting):
    """Wait until Omni has completed the latest request. Settings: those of `RequestCaRotation`, and `machines`."""

    name = "omni.rotated"

    def look(self, context: Context) -> Probe:
        from meshlab.live.omni import resources as types

        component = self.settings["of"]
        request_version = last_request(context, self.step.title, component)
        with asking_omni(context, self.step.title) as omni:
            status = _status(omni, context.cluster, self.step.title)
        if (
            request_version == self.settings["after"]
            or status.annotations.get(types.ROTATED[component]) != request_version
        ):
            return Absent("Omni has not started the CA rotation yet")
        progress = ", ".join(filter(None, (status.spec.status, status.spec.step, status.spec.error)))
        return Absent(f"Omni: {progress}") if status.spec.phase else Found({"request": request_version})

    def perform(self, context: Context) -> Result:
        """Wait long enough for every machine to pass through all three phases."""
        timeout_s = 3 * int(self.settings["machines"]) * context.target.patience.kubernetes_api
        return context.wait_until(lambda: self.probe(context), timeout_s, self.step.title)


OPERATIONS = (Authority, Rotated)
