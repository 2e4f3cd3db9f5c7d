"""The StatefulSet controller, which manages pods with stable ordinals, names and volume claims."""

import hashlib
import json
import re

from meshlab.emulate.kubernetes.client.client import KubeError, ignore_status
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import (
    WorkloadController,
    build_owner_reference,
    build_pod,
    is_owned_by,
)
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object

_REVISION_LABEL = "controller-revision-hash"


def hash_pod_template(template: Object) -> str:
    """A short stable hash of a pod template, in the alphabet of generated names."""
    digest = hashlib.sha256(json.dumps(template, sort_keys=True).encode()).digest()
    return "".join("bcdfghjklmnpqrstvwxz2456789"[b % 27] for b in digest[:10])


def parse_ordinal(name: str) -> int:
    """Return the ordinal at the end of a pod name, or -1 for a name without one."""
    match = re.search(r"-(\d+)$", name)
    return int(match[1]) if match else -1


class StatefulSetController(WorkloadController):
    """Create, scale and update the pods of StatefulSets."""

    name = "statefulset-controller"
    plural = "statefulsets"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._revisions = self.watch_resource("controllerrevisions", "apps")
        self._claims = self.watch_resource("persistentvolumeclaims")
        self._last_create_errors: dict[str, str] = {}

    async def sync_workload(self, stateful_set: Object) -> None:
        spec = stateful_set["spec"]
        update_revision = f"{meta.get_name(stateful_set)}-{hash_pod_template(spec['template'])}"
        pods = {parse_ordinal(meta.get_name(pod)): pod for pod in self.list_pods(stateful_set)}
        await self._ensure_revision(stateful_set, update_revision)
        await self._delete_finished_pods(stateful_set)
        current_revision = stateful_set.get("status", {}).get("currentRevision") or update_revision
        first_ordinal = (spec.get("ordinals") or {}).get("start", 0)
        desired_ordinals = range(first_ordinal, first_ordinal + spec.get("replicas", 1))
        if await self._scale(stateful_set, pods, desired_ordinals, update_revision, current_revision):
            await self._advance_rolling_update(stateful_set, pods, desired_ordinals, update_revision)
        await self._update_status(stateful_set, update_revision, current_revision, desired_ordinals)

    async def _ensure_revision(self, stateful_set: Object, name: str) -> None:
        namespace = meta.get_namespace(stateful_set)
        if self._revisions.get(namespace, name) is not None:
            return
        template = stateful_set["spec"]["template"]
        body = {
            "metadata": {
                "name": name,
                "namespace": namespace,
                "labels": {**selectors.get_labels(template), _REVISION_LABEL: name},
                "ownerReferences": [build_owner_reference(stateful_set)],
            },
            "revision": sum(is_owned_by(revision, stateful_set) for revision in self._revisions.values()) + 1,
            "data": {"spec": {"template": {**template, "$patch": "replace"}}},
        }
        with ignore_status(409):
            await self._revisions.create(body)

    async def _delete_finished_pods(self, stateful_set: Object) -> None:
        for pod in self._pods.values():
            if is_owned_by(pod, stateful_set) and meta.is_finished(pod) and not meta.is_terminating(pod):
                await self.run_or_requeue(self._delete_pod(stateful_set, pod))

    async def _scale(
        self,
        stateful_set: Object,
        pods: dict[int, Object],
        desired_ordinals: range,
        update_revision: str,
        current_revision: str,
    ) -> bool:
        """Create and delete pods, and return whether a rolling update may proceed.

        Under the OrderedReady policy, it may not while any pod is not Ready.
        """
        parallel = stateful_set["spec"].get("podManagementPolicy") == "Parallel"
        partition = (stateful_set["spec"]["updateStrategy"].get("rollingUpdate") or {}).get("partition", 0)
        for pod_ordinal in desired_ordinals:
            pod = pods.get(pod_ordinal)
            if pod is None:
                on_delete = stateful_set["spec"]["updateStrategy"]["type"] == "OnDelete"
                revision = (
                    update_revision
                    if on_delete or pod_ordinal >= partition or current_revision == update_revision
                    else current_revision
                )
                pods[pod_ordinal] = await self._create_pod(stateful_set, pod_ordinal, revision)
                pod = pods[pod_ordinal]
            if not parallel and (meta.is_terminating(pod) or not meta.is_ready(pod)):
                return False
        surplus_ordinals = sorted((n for n in pods if n not in desired_ordinals), reverse=True)
        for pod_ordinal in surplus_ordinals:
            if not meta.is_terminating(pods[pod_ordinal]):
                await self._delete_pod(stateful_set, pods[pod_ordinal])
            if not parallel:
                return False
        return True

    async def _advance_rolling_update(
        self, stateful_set: Object, pods: dict[int, Object], desired_ordinals: range, update_revision: str
    ) -> None:
        strategy = stateful_set["spec"]["updateStrategy"]
        if strategy["type"] != "RollingUpdate":
            return
        partition = (strategy.get("rollingUpdate") or {}).get("partition", 0)
        for pod_ordinal in reversed(desired_ordinals):
            pod = pods.get(pod_ordinal)
            if pod is None or meta.is_terminating(pod):
                return
            outdated = selectors.get_labels(pod).get(_REVISION_LABEL) != update_revision
            if outdated and pod_ordinal >= partition:
                await self._delete_pod(stateful_set, pod)
                return
            if not meta.is_ready(pod):
                return

    async def _delete_pod(self, stateful_set: Object, pod: Object) -> None:
        await self._pods.delete(pod)
        message = f"delete Pod {meta.get_name(pod)} in StatefulSet {meta.get_name(stateful_set)} successful"
        await self._recorder.record(stateful_set, "Normal", "SuccessfulDelete", message)

    async def _create_pod(self, stateful_set: Object, pod_ordinal: int, revision: str) -> Object:
        name = f"{meta.get_name(stateful_set)}-{pod_ordinal}"
        await self._create_claims(stateful_set, pod_ordinal)
        try:
            pod = await self._pods.create(self._build_pod(stateful_set, name, pod_ordinal, revision))
        except KubeError as error:
            if error.code == 409:
                raise
            message = f"create Pod {name} in StatefulSet {meta.get_name(stateful_set)} failed error: {error}"
            if self._last_create_errors.get(stateful_set["metadata"]["uid"]) != message:
                self._last_create_errors[stateful_set["metadata"]["uid"]] = message
                await self._recorder.record(stateful_set, "Warning", "FailedCreate", message)
            raise
        message = f"create Pod {name} in StatefulSet {meta.get_name(stateful_set)} successful"
        await self._recorder.record(stateful_set, "Normal", "SuccessfulCreate", message)
        return pod

    def _format_claim_name(self, template: Object, stateful_set: Object, pod_ordinal: int) -> str:
        return f"{template['metadata']['name']}-{meta.get_name(stateful_set)}-{pod_ordinal}"

    async def _create_claims(self, stateful_set: Object, pod_ordinal: int) -> None:
        namespace = meta.get_namespace(stateful_set)
        for template in stateful_set["spec"].get("volumeClaimTemplates") or ():
            name = self._format_claim_name(template, stateful_set, pod_ordinal)
            if self._claims.get(namespace, name) is not None:
                continue
            labels = {
                **(stateful_set["spec"]["selector"].get("matchLabels") or {}),
                **(template["metadata"].get("labels") or {}),
            }
            metadata = {**template["metadata"], "name": name, "namespace": namespace, "labels": labels}
            message = (
                f"create Claim {name} Pod {meta.get_name(stateful_set)}-{pod_ordinal} "
                f"in StatefulSet {meta.get_name(stateful_set)} success"
            )
            with ignore_status(409):
                await self._claims.create({"metadata": metadata, "spec": template["spec"]})
                await self._recorder.record(stateful_set, "Normal", "SuccessfulCreate", message)

    def _build_pod(self, stateful_set: Object, name: str, pod_ordinal: int, revision: str) -> Object:
        labels = {
            "apps.kubernetes.io/pod-index": str(pod_ordinal),
            _REVISION_LABEL: revision,
            "statefulset.kubernetes.io/pod-name": name,
        }
        pod = build_pod(stateful_set, labels, name=name)
        spec = pod["spec"]
        spec["hostname"] = name
        spec["subdomain"] = stateful_set["spec"].get("serviceName", "")
        claims = {
            claim_template["metadata"]["name"]: claim_template
            for claim_template in stateful_set["spec"].get("volumeClaimTemplates") or ()
        }
        volumes = [volume for volume in spec.get("volumes") or () if volume["name"] not in claims]
        volumes += [
            {
                "name": volume_name,
                "persistentVolumeClaim": {
                    "claimName": self._format_claim_name(claim_template, stateful_set, pod_ordinal)
                },
            }
            for volume_name, claim_template in claims.items()
        ]
        if volumes:
            spec["volumes"] = volumes
        return pod

    async def _update_status(
        self, stateful_set: Object, update_revision: str, current_revision: str, desired_ordinals: range
    ) -> None:
        pods = self.list_pods(stateful_set)
        active_pods = [pod for pod in pods if not meta.is_terminating(pod)]

        def count_at_revision(revision: str) -> int:
            return sum(selectors.get_labels(pod).get(_REVISION_LABEL) == revision for pod in active_pods)

        ready_count = sum(meta.is_ready(pod) for pod in pods)
        is_rolled_out = count_at_revision(update_revision) == len(desired_ordinals) == len(
            pods
        ) and ready_count == len(desired_ordinals)
        if is_rolled_out:
            current_revision = update_revision
        status = {
            "observedGeneration": stateful_set["metadata"].get("generation", 1),
            "replicas": len(pods),
            "readyReplicas": ready_count,
            "availableReplicas": ready_count,
            "currentReplicas": count_at_revision(current_revision),
            "updatedReplicas": count_at_revision(update_revision),
            "currentRevision": current_revision,
            "updateRevision": update_revision,
            "collisionCount": 0,
        }
        status = {
            k: v for k, v in status.items() if v or k in ("replicas", "availableReplicas", "collisionCount")
        }
        await self._workloads.set_status(stateful_set, status)
