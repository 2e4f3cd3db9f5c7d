"""The emulated Kubernetes volume controller. It binds statically provisioned PersistentVolumes to claims, and
releases both when they are unused.
"""

from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller
from meshlab.emulate.kubernetes.controllers.scheduler_filters import (
    build_claim_ref,
    is_claimed_by,
    list_claim_keys,
    volume_fits,
    waits_for_consumer,
)
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.status import Object

_CLAIM_PROTECTION = "kubernetes.io/pvc-protection"
_VOLUME_PROTECTION = "kubernetes.io/pv-protection"


class VolumeBinder(Controller):
    """The PersistentVolume controller for static volumes, plus the PV and PVC protection controllers."""

    name = "persistentvolume-controller"
    resync_s = 15.0

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._volumes = self.watch_resource("persistentvolumes")
        self._claims = self.watch_resource("persistentvolumeclaims")
        self._classes = self.watch_resource("storageclasses", "storage.k8s.io")
        self._pods = self.watch_resource("pods")
        self._reported_claims: set[str] = set()
        """Keys of unbound claims for which an event was already recorded."""

    async def sync(self) -> None:
        for volume in self._volumes.values():
            await self.run_or_requeue(self._sync_volume(volume))
        for claim in self._claims.values():
            await self.run_or_requeue(self._sync_claim(claim))

    def _find_claim(self, volume: Object) -> Object | None:
        reference = volume["spec"].get("claimRef")
        if not reference:
            return None
        claim = self._claims.get(reference.get("namespace", ""), reference.get("name", ""))
        if claim is None or (reference.get("uid") and claim["metadata"]["uid"] != reference["uid"]):
            return None
        return claim

    async def _sync_volume(self, volume: Object) -> None:
        metadata = volume["metadata"]
        reference = volume["spec"].get("claimRef")
        claim = self._find_claim(volume)
        phase = volume.get("status", {}).get("phase")
        if not reference:
            desired_phase = "Available"
        elif claim is not None:
            desired_phase = "Bound" if claim["spec"].get("volumeName") == meta.get_name(volume) else phase
        elif reference.get("uid"):
            desired_phase = "Released"
        else:
            desired_phase = "Available"
        if metadata.get("deletionTimestamp"):
            is_bound = claim is not None and claim["spec"].get("volumeName") == meta.get_name(volume)
            if not is_bound:
                await self._volumes.remove_finalizers(volume, _VOLUME_PROTECTION)
            return
        # A static volume has no provisioner that could delete it.
        if desired_phase == "Released" and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete":
            desired_phase = "Failed"
        if desired_phase and desired_phase != phase:
            status = {
                **volume.get("status", {}),
                "phase": desired_phase,
                "lastPhaseTransitionTime": meta.now(),
            }
            await self._volumes.set_status(volume, status)

    async def _sync_claim(self, claim: Object) -> None:
        metadata = claim["metadata"]
        key = meta.get_key(claim)
        if metadata.get("deletionTimestamp"):
            is_in_use = any(
                key in list_claim_keys(pod) and not meta.is_finished(pod) for pod in self._pods.values()
            )
            if not is_in_use:
                await self._claims.remove_finalizers(claim, _CLAIM_PROTECTION)
            return
        name = claim["spec"].get("volumeName")
        if name:
            await self._sync_bound_claim(claim, name)
            return
        selected_volume = next(
            (volume for volume in self._volumes.values() if self._is_reserved_for(volume, claim)),
            None,
        )
        if selected_volume is None and not waits_for_consumer(claim, self._classes.items):
            available_volumes = [
                volume
                for volume in self._volumes.values()
                if volume_fits(volume, claim) and not volume["spec"].get("claimRef")
            ]
            if available_volumes:
                selected_volume = min(
                    available_volumes,
                    key=lambda volume: (
                        meta.parse_quantity(volume["spec"]["capacity"]["storage"]),
                        meta.get_name(volume),
                    ),
                )
        if selected_volume is not None:
            await self._bind(claim, selected_volume)
        elif key not in self._reported_claims:
            await self._report_unbound_claim(claim, key)

    def _is_reserved_for(self, volume: Object, claim: Object) -> bool:
        reference = volume["spec"].get("claimRef")
        if not reference:
            return False
        same_name = (reference.get("namespace"), reference.get("name")) == (
            meta.get_namespace(claim),
            meta.get_name(claim),
        )
        return same_name and reference.get("uid", claim["metadata"]["uid"]) == claim["metadata"]["uid"]

    async def _bind(self, claim: Object, volume: Object) -> None:
        if not is_claimed_by(volume, claim):
            spec = volume["spec"] | {"claimRef": build_claim_ref(claim)}
            volume = await self._volumes.update(volume, spec=spec)
        annotations = {
            **(claim["metadata"].get("annotations") or {}),
            "pv.kubernetes.io/bind-completed": "yes",
            "pv.kubernetes.io/bound-by-controller": "yes",
        }
        metadata = claim["metadata"] | {"annotations": annotations}
        spec = claim["spec"] | {"volumeName": meta.get_name(volume)}
        claim = await self._claims.update(claim, metadata=metadata, spec=spec)
        await self._sync_bound_claim(claim, meta.get_name(volume))

    async def _sync_bound_claim(self, claim: Object, name: str) -> None:
        volume = self._volumes.items.get(name)
        status = claim.get("status", {})
        if volume is None:
            if status.get("phase") != "Lost":
                await self._claims.set_status(claim, status | {"phase": "Lost"})
                message = "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
                await self._recorder.record(claim, "Warning", "ClaimLost", message)
            return
        if not volume["spec"].get("claimRef"):
            await self._bind(claim, volume)
            return
        desired_status = {
            "phase": "Bound",
            "accessModes": volume["spec"]["accessModes"],
            "capacity": {"storage": volume["spec"]["capacity"]["storage"]},
        }
        await self._claims.set_status(claim, status | desired_status)

    async def _report_unbound_claim(self, claim: Object, key: str) -> None:
        self._reported_claims.add(key)
        if waits_for_consumer(claim, self._classes.items):
            message = "waiting for first consumer to be created before binding"
            await self._recorder.record(claim, "Normal", "WaitForFirstConsumer", message)
        else:
            message = "no persistent volumes available for this claim and no storage class is set"
            await self._recorder.record(claim, "Normal", "FailedBinding", message)
