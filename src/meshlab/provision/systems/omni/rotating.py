"""Another certificate authority for a cluster of Omni's: it is asked for once, then Omni goes three times round.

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
    """Gives the version of the last request for another authority of ``talos`` or ``kubernetes``; nothing if none."""
    from meshlab.live.omni import resources as types

    with asking_omni(context, what) as omni:
        found = omni.find(types.ROTATE[of], context.cluster)
    return found.version if found else ""


def _status(omni: OmniClient, cluster: str, what: str) -> Resource:
    from meshlab.live.omni import resources as types

    found = omni.find(types.ROTATION_STATUS, cluster)
    if found is None:
        raise StepFailed(f"{what}: Omni has no CAs to rotate for {cluster}")
    return found


class Authority(Operation):
    """Omni was asked for another authority since the plan was made, by whomever.

    Settings: `of` (``talos``, ``kubernetes``); `after`, the `last_request` by then.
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
        """Refuses where Omni would stop half-way, or is on its way already."""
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
        # Only what changes has a new version; omnictl changes the first.
        when = {"timestamp": str(int(time.time())), "meshlab-after": self.settings["after"]}
        with asking_omni(context, self.step.title, changing=True) as omni:
            there = omni.find(kind, context.cluster)
            if there is None:
                omni.create(kind, context.cluster, kind.spec_class(), annotations=when)
            elif there.version == self.settings["after"]:
                omni.update(there, there.spec, annotations={**there.annotations, **when})
        return {}


class Rotated(Waiting):
    """Omni has taken the last request up, and is through with it. Settings: those of `Authority`; `machines`."""

    name = "omni.rotated"

    def look(self, context: Context) -> Probe:
        from meshlab.live.omni import resources as types

        of = self.settings["of"]
        asked = last_request(context, self.step.title, of)
        with asking_omni(context, self.step.title) as omni:
            status = _status(omni, context.cluster, self.step.title)
        if asked == self.settings["after"] or status.annotations.get(types.ROTATED[of]) != asked:
            return Absent("Omni has not started the CA rotation yet")
        said = ", ".join(filter(None, (status.spec.status, status.spec.step, status.spec.error)))
        return Absent(f"Omni: {said}") if status.spec.phase else Found({"request": asked})

    def perform(self, context: Context) -> Result:
        """Waits for as long as every machine may take in each of the three turns."""
        deadline = 3 * int(self.settings["machines"]) * context.target.patience.kubernetes_api
        return context.wait_until(lambda: self.probe(context), deadline, self.step.title)


OPERATIONS = (Authority, Rotated)
