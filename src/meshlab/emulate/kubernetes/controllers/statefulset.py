"""The StatefulSet controller, which manages pods with stable ordinals, names and volume claims."""

from __future__ import annotations

import copy
import hashlib
import json
import re

from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.kubernetes.client.informer import Informers
from meshlab.emulate.kubernetes.controllers.base import Controller, Recorder, is_owned_by, owner_reference
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

SETS = BY_PATH[("apps", "v1", "statefulsets")]
PODS = BY_PATH[("", "v1", "pods")]
CLAIMS = BY_PATH[("", "v1", "persistentvolumeclaims")]
REVISIONS = BY_PATH[("apps", "v1", "controllerrevisions")]
_REVISION = "controller-revision-hash"


def template_hash(template: Object) -> str:
    """A short stable hash of a pod template, in the alphabet of generated names."""
    digest = hashlib.sha256(json.dumps(template, sort_keys=True).encode()).digest()
    return "".join("bcdfghjklmnpqrstvwxz2456789"[b % 27] for b in digest[:10])


def ordinal(name: str) -> int:
    """Return the ordinal at the end of a pod name, or -1 for a name without one."""
    match = re.search(r"-(\d+)$", name)
    return int(match[1]) if match else -1


class StatefulSets(Controller):
    """Create, scale and update the pods of StatefulSets."""

    name = "statefulset-controller"

    def __init__(self, informers: Informers) -> None:
        super().__init__(informers)
        self._sets = self.uses("statefulsets", "apps")
        self._pods = self.uses("pods")
        self._claims = self.uses("persistentvolumeclaims")
        self._recorder = Recorder(self.client, "statefulset-controller")
        self._refused: dict[str, str] = {}
        self._known_revisions: set[tuple[str, str]] = set()

    async def sync(self) -> None:
        for stateful_set in list(self._sets.items.values()):
            if not stateful_set["metadata"].get("deletionTimestamp"):
                await self.attempt([self._sync(stateful_set)])

    async def _sync(self, item: Object) -> None:
        spec = item["spec"]
        update_revision = f"{meta.name_of(item)}-{template_hash(spec['template'])}"
        pods = {
            ordinal(meta.name_of(pod)): pod
            for pod in self._pods.items.values()
            if is_owned_by(pod, item) and not meta.is_finished(pod)
        }
        await self._revision(item, update_revision)
        await self._replace_failed(item)
        current_revision = item.get("status", {}).get("currentRevision") or update_revision
        first = (spec.get("ordinals") or {}).get("start", 0)
        desired_ordinals = range(first, first + spec.get("replicas", 1))
        if await self._scale(item, pods, desired_ordinals, update_revision, current_revision):
            await self._roll(item, pods, desired_ordinals, update_revision)
        await self._status(item, update_revision, current_revision, desired_ordinals)

    async def _revision(self, item: Object, name: str) -> None:
        known = self._known_revisions
        if (item["metadata"]["uid"], name) in known:
            return
        body = {
            "apiVersion": "apps/v1",
            "kind": "ControllerRevision",
            "metadata": {
                "name": name,
                "namespace": meta.namespace_of(item),
                "labels": {**(item["spec"]["template"]["metadata"].get("labels") or {}), _REVISION: name},
                "ownerReferences": [owner_reference(item)],
            },
            "revision": len(known) + 1,
            "data": {"spec": {"template": {**item["spec"]["template"], "$patch": "replace"}}},
        }
        try:
            await self.client.create(REVISIONS, body)
        except KubeError as error:
            if error.code != 409:
                raise
        known.add((item["metadata"]["uid"], name))

    async def _replace_failed(self, item: Object) -> None:
        for pod in list(self._pods.items.values()):
            if (
                is_owned_by(pod, item)
                and meta.is_finished(pod)
                and not pod["metadata"].get("deletionTimestamp")
            ):
                await self.attempt([self._remove(item, pod)])

    async def _scale(
        self, item: Object, pods: dict[int, Object], wanted: range, update: str, current: str
    ) -> bool:
        """Create and delete pods, and return whether a rolling update may proceed.

        Under the OrderedReady policy, it may not while any pod is not Ready.
        """
        parallel = item["spec"].get("podManagementPolicy") == "Parallel"
        partition = (item["spec"]["updateStrategy"].get("rollingUpdate") or {}).get("partition", 0)
        for pod_ordinal in wanted:
            pod = pods.get(pod_ordinal)
            if pod is None:
                on_delete = item["spec"]["updateStrategy"]["type"] == "OnDelete"
                revision = update if on_delete or pod_ordinal >= partition or current == update else current
                pods[pod_ordinal] = await self._create(item, pod_ordinal, revision)
                pod = pods[pod_ordinal]
            if not parallel and (pod["metadata"].get("deletionTimestamp") or not meta.is_ready(pod)):
                return False
        surplus = sorted((n for n in pods if n not in wanted), reverse=True)
        for pod_ordinal in surplus:
            if not pods[pod_ordinal]["metadata"].get("deletionTimestamp"):
                await self._remove(item, pods[pod_ordinal])
            if not parallel:
                return False
        return True

    async def _roll(self, item: Object, pods: dict[int, Object], wanted: range, update: str) -> None:
        strategy = item["spec"]["updateStrategy"]
        if strategy["type"] != "RollingUpdate":
            return
        partition = (strategy.get("rollingUpdate") or {}).get("partition", 0)
        for pod_ordinal in reversed(wanted):
            pod = pods.get(pod_ordinal)
            if pod is None or pod["metadata"].get("deletionTimestamp"):
                return
            outdated = (pod["metadata"].get("labels") or {}).get(_REVISION) != update
            if outdated and pod_ordinal >= partition:
                await self._remove(item, pod)
                return
            if not meta.is_ready(pod):
                return

    async def _remove(self, item: Object, pod: Object) -> None:
        await self.client.delete(PODS, meta.namespace_of(pod), meta.name_of(pod))
        message = f"delete Pod {meta.name_of(pod)} in StatefulSet {meta.name_of(item)} successful"
        await self._recorder.event(item, "Normal", "SuccessfulDelete", message)

    async def _create(self, item: Object, number: int, revision: str) -> Object:
        name = f"{meta.name_of(item)}-{number}"
        await self._create_claims(item, number)
        try:
            pod = await self.client.create(PODS, self._pod(item, name, number, revision))
        except KubeError as error:
            if error.code == 409:
                raise
            message = f"create Pod {name} in StatefulSet {meta.name_of(item)} failed error: {error}"
            if self._refused.get(item["metadata"]["uid"]) != message:
                self._refused[item["metadata"]["uid"]] = message
                await self._recorder.event(item, "Warning", "FailedCreate", message)
            raise
        self._pods.put(pod)
        message = f"create Pod {name} in StatefulSet {meta.name_of(item)} successful"
        await self._recorder.event(item, "Normal", "SuccessfulCreate", message)
        return pod

    def _claim_name(self, template: Object, item: Object, number: int) -> str:
        return f"{template['metadata']['name']}-{meta.name_of(item)}-{number}"

    async def _create_claims(self, item: Object, number: int) -> None:
        namespace = meta.namespace_of(item)
        for template in item["spec"].get("volumeClaimTemplates") or ():
            name = self._claim_name(template, item, number)
            if self._claims.get(namespace, name) is not None:
                continue
            labels = {
                **(item["spec"]["selector"].get("matchLabels") or {}),
                **(template["metadata"].get("labels") or {}),
            }
            metadata = {**template["metadata"], "name": name, "namespace": namespace, "labels": labels}
            claim = {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": metadata,
                "spec": template["spec"],
            }
            try:
                self._claims.put(await self.client.create(CLAIMS, claim))
            except KubeError as error:
                if error.code != 409:
                    raise
                continue
            message = (
                f"create Claim {name} Pod {meta.name_of(item)}-{number} "
                f"in StatefulSet {meta.name_of(item)} success"
            )
            await self._recorder.event(item, "Normal", "SuccessfulCreate", message)

    def _pod(self, item: Object, name: str, number: int, revision: str) -> Object:
        template = copy.deepcopy(item["spec"]["template"])
        metadata = template.setdefault("metadata", {})
        metadata |= {
            "name": name,
            "namespace": meta.namespace_of(item),
            "ownerReferences": [owner_reference(item)],
        }
        metadata["labels"] = {
            **(metadata.get("labels") or {}),
            "apps.kubernetes.io/pod-index": str(number),
            _REVISION: revision,
            "statefulset.kubernetes.io/pod-name": name,
        }
        spec = template["spec"]
        spec["hostname"] = name
        spec["subdomain"] = item["spec"].get("serviceName", "")
        claims = {
            claim_template["metadata"]["name"]: claim_template
            for claim_template in item["spec"].get("volumeClaimTemplates") or ()
        }
        volumes = [volume for volume in spec.get("volumes") or () if volume["name"] not in claims]
        volumes += [
            {
                "name": volume_name,
                "persistentVolumeClaim": {"claimName": self._claim_name(claim_template, item, number)},
            }
            for volume_name, claim_template in claims.items()
        ]
        if volumes:
            spec["volumes"] = volumes
        return {"apiVersion": "v1", "kind": "Pod", **template}

    async def _status(self, item: Object, update: str, current: str, wanted: range) -> None:
        pods = [
            pod for pod in self._pods.items.values() if is_owned_by(pod, item) and not meta.is_finished(pod)
        ]
        live = [pod for pod in pods if not pod["metadata"].get("deletionTimestamp")]

        def count_at_revision(revision: str) -> int:
            return sum((pod["metadata"].get("labels") or {}).get(_REVISION) == revision for pod in live)

        ready = sum(meta.is_ready(pod) for pod in pods)
        done = count_at_revision(update) == len(wanted) == len(pods) and ready == len(wanted)
        if done:
            current = update
        status = {
            "observedGeneration": item["metadata"].get("generation", 1),
            "replicas": len(pods),
            "readyReplicas": ready,
            "availableReplicas": ready,
            "currentReplicas": count_at_revision(current),
            "updatedReplicas": count_at_revision(update),
            "currentRevision": current,
            "updateRevision": update,
            "collisionCount": 0,
        }
        status = {
            k: v for k, v in status.items() if v or k in ("replicas", "availableReplicas", "collisionCount")
        }
        if item.get("status") == status:
            return
        updated = await self.client.update(SETS, {**item, "status": status}, "status")
        self._sets.put(updated)
