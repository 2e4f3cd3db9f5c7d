"""Resolve a pod's volumes and environment sources for the emulated kubelet: ConfigMaps, Secrets, tokens and
local volumes.
"""

import base64
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.defaults import iter_containers
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

CONFIG_MAPS = RESOURCES_BY_PATH[("", "v1", "configmaps")]
SECRETS = RESOURCES_BY_PATH[("", "v1", "secrets")]
CLAIMS = RESOURCES_BY_PATH[("", "v1", "persistentvolumeclaims")]
VOLUMES = RESOURCES_BY_PATH[("", "v1", "persistentvolumes")]

_ENV_SOURCE_KINDS = {
    "configMapRef": "ConfigMap",
    "secretRef": "Secret",
    "configMapKeyRef": "ConfigMap",
    "secretKeyRef": "Secret",
}


class PodMountError(Exception):
    """A volume or environment source is not available yet. The message is used for the kubelet's event."""


@dataclass
class PodMounts:
    """The host directory of each data volume, and the files of each ConfigMap, Secret or projected source."""

    volumes: dict[str, Path] = field(default_factory=dict)
    config: dict[str, dict[str, bytes]] = field(default_factory=dict)


def decode_files(item: Object) -> dict[str, bytes]:
    """Return the entries of a ConfigMap or Secret as file contents by name."""
    files: dict[str, bytes] = {}
    if item["kind"] == "Secret":
        return {k: base64.b64decode(v) for k, v in (item.get("data") or {}).items()}
    files |= {k: v.encode() for k, v in (item.get("data") or {}).items()}
    files |= {k: base64.b64decode(v) for k, v in (item.get("binaryData") or {}).items()}
    return files


def _select_items(files: dict[str, bytes], items: list[Object] | None) -> dict[str, bytes]:
    if not items:
        return files
    return {item["path"]: files[item["key"]] for item in items if item["key"] in files}


class MountResolver:
    """Resolve the mounts of one machine's pods.

    Parameters
    ----------
    resolve_path
        Maps a machine path (``/var/mnt/...``) to a host directory. Raises ValueError if that is impossible.
    """

    def __init__(self, client: KubeClient, resolve_path: Callable[[str], Path]) -> None:
        self._client = client
        self._resolve_path = resolve_path

    async def resolve(self, pod: Object) -> PodMounts:
        """Resolve all volumes and environment sources of a pod.

        Raises
        ------
        PodMountError
            A required source is missing.
        """
        mounts = PodMounts()
        for volume in pod["spec"].get("volumes") or ():
            await self._add_volume(pod, volume, mounts)
        for container in iter_containers(pod["spec"]):
            await self._add_env_sources(pod, container, mounts)
        return mounts

    async def fetch_config_files(self, pod: Object) -> dict[str, dict[str, bytes]]:
        """Fetch the current files of a pod's ConfigMap and Secret volumes, by volume name.

        Raises
        ------
        PodMountError
            A required ConfigMap or Secret is missing.
        """
        mounts = PodMounts()
        for volume in pod["spec"].get("volumes") or ():
            if "configMap" in volume or "secret" in volume:
                await self._add_volume(pod, volume, mounts)
        return mounts.config

    async def _add_volume(self, pod: Object, volume: Object, mounts: PodMounts) -> None:
        name = volume["name"]
        namespace = meta.get_namespace(pod)
        if "persistentVolumeClaim" in volume:
            mounts.volumes[name] = await self._resolve_claim_path(
                name, namespace, volume["persistentVolumeClaim"]["claimName"]
            )
        elif "hostPath" in volume:
            mounts.volumes[name] = self._resolve_host_path(name, volume["hostPath"]["path"])
        elif "configMap" in volume or "secret" in volume:
            mounts.config[name] = await self._fetch_source_files(name, namespace, volume)
        elif "projected" in volume:
            mounts.config[name] = await self._fetch_projected_files(
                pod, name, volume["projected"].get("sources") or []
            )

    async def _fetch_projected_files(
        self, pod: Object, volume: str, sources: list[Object]
    ) -> dict[str, bytes]:
        namespace = meta.get_namespace(pod)
        files = dict[str, bytes]()
        for source in sources:
            files |= await self._fetch_source_files(volume, namespace, source)
            if "serviceAccountToken" in source:
                token_source = source["serviceAccountToken"]
                account = pod["spec"].get("serviceAccountName", "default")
                spec: Object = {
                    "expirationSeconds": token_source.get("expirationSeconds", 3600),
                    "boundObjectRef": {
                        "kind": "Pod",
                        "apiVersion": "v1",
                        "name": meta.get_name(pod),
                        "uid": pod["metadata"]["uid"],
                    },
                }
                if token_source.get("audience"):
                    spec["audiences"] = [token_source["audience"]]
                path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
                body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
                response = await self._client.request("POST", path, body=body)
                files[token_source["path"]] = response["status"]["token"].encode()
            for item in (source.get("downwardAPI") or {}).get("items") or ():
                reference = (item.get("fieldRef") or {}).get("fieldPath", "")
                values = {"metadata.namespace": namespace, "metadata.name": meta.get_name(pod)}
                files[item["path"]] = values.get(reference, "").encode()
        return files

    async def _fetch_source_files(self, volume: str, namespace: str, source: Object) -> dict[str, bytes]:
        """Fetch the files that the ``configMap`` or ``secret`` of a volume or a projection selects."""
        for kind, field_name in (("ConfigMap", "configMap"), ("Secret", "secret")):
            if selector := source.get(field_name):
                name = selector.get("secretName") or selector["name"]
                files = await self._fetch_object_files(
                    volume, namespace, kind, name, bool(selector.get("optional"))
                )
                return _select_items(files, selector.get("items"))
        return {}

    async def _fetch_object_files(
        self, volume: str, namespace: str, kind: str, name: str, optional: bool
    ) -> dict[str, bytes]:
        resource = SECRETS if kind == "Secret" else CONFIG_MAPS
        try:
            return decode_files({"kind": kind, **await self._client.get(resource, namespace, name)})
        except KubeError as error:
            if error.code != 404:
                raise
            if optional:
                return {}
            message = f'MountVolume.SetUp failed for volume "{volume}" : {kind.lower()} "{name}" not found'
            raise PodMountError(message) from None

    def _resolve_host_path(self, volume: str, path: str) -> Path:
        try:
            return self._resolve_path(path)
        except ValueError as error:
            raise PodMountError(f'MountVolume.SetUp failed for volume "{volume}" : {error}') from None

    async def _resolve_claim_path(self, volume: str, namespace: str, claim_name: str) -> Path:
        claim = await self._client.get(CLAIMS, namespace, claim_name)
        name = claim["spec"].get("volumeName")
        if not name or claim.get("status", {}).get("phase") != "Bound":
            raise PodMountError(
                f'Unable to attach or mount volumes: persistentvolumeclaim "{claim_name}" is not bound'
            )
        persistent_volume = await self._client.get(VOLUMES, "", name)
        path = (
            persistent_volume["spec"].get("local") or persistent_volume["spec"].get("hostPath") or {}
        ).get("path")
        if path is None:
            raise PodMountError(
                f'MountVolume.SetUp failed for volume "{name}" : only local volumes can be mounted here'
            )
        folder = self._resolve_host_path(name, path)
        if not folder.is_dir():
            message = f'MountVolume.NewMounter initialization failed for volume "{name}" : path "{path}" does not exist'
            raise PodMountError(message)
        return folder

    async def _add_env_sources(self, pod: Object, container: Object, mounts: PodMounts) -> None:
        value_sources = [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
        for source in (*(container.get("envFrom") or ()), *value_sources):
            for field_name, kind in _ENV_SOURCE_KINDS.items():
                selector = source.get(field_name)
                if selector is None or (name := selector["name"]) in mounts.config:
                    continue
                try:
                    mounts.config[name] = await self._fetch_object_files(
                        name, meta.get_namespace(pod), kind, name, bool(selector.get("optional"))
                    )
                except PodMountError:
                    raise PodMountError(f'Error: {kind.lower()} "{name}" not found') from None
