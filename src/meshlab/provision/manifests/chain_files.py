"""The ConfigMap with the files of a chain replica, and the volumes that bring them into its pod."""

import base64
import gzip
import zlib
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.model.chains.files import decode_text, is_compressed, list_stored_files
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.profiles.deployment import FILES_PATH, KIND_LABELS, ROLE_LABEL
from meshlab.provision.manifests import probe
from meshlab.provision.manifests.vault import Manifest

VOLUME = "files"
UNPRIVILEGED: Manifest = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
_COMPRESSED_VOLUME = "compressed-files"
_UNPACK_SCRIPT = (
    f'cd /{_COMPRESSED_VOLUME} && for name; do gunzip -c < "./$name" > "{FILES_PATH}/$name" || exit; done'
)


def get_name(replica_name: str) -> str:
    """Return the name of a replica's ConfigMap."""
    return f"{replica_name}-files"


def build_config_map(replica: ChainReplica) -> Manifest:
    """Return the ConfigMap of a replica that has files. They keep their exact bytes."""
    labels = {ROLE_LABEL: replica.role, **KIND_LABELS}
    metadata = {"name": get_name(replica.name), "namespace": NAMESPACE, "labels": labels}
    config_map: Manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    for name, content in list_stored_files(replica).items():
        if (text := decode_text(content)) is not None:
            config_map.setdefault("data", {})[name] = text
        else:
            config_map.setdefault("binaryData", {})[name] = base64.b64encode(content).decode()
    return config_map


def read_files(config_map: Mapping[str, Any]) -> dict[str, bytes]:
    """Return the files in a replica's ConfigMap, as its clients see them."""
    files = {name: text.encode() for name, text in (config_map.get("data") or {}).items()}
    for name, encoded in (config_map.get("binaryData") or {}).items():
        files[name] = base64.b64decode(encoded)
        with suppress(OSError, EOFError, zlib.error):  # It is not compressed.
            files[name] = gzip.decompress(files[name])
    return files


def mounts_files(stateful_set: Mapping[str, Any]) -> bool:
    """Return whether a replica's pod mounts its ConfigMap."""
    name = get_name(stateful_set["metadata"]["name"])
    volumes = dig(stateful_set, "spec", "template", "spec", "volumes") or ()
    return any(dig(volume, "configMap", "name") == name for volume in volumes)


def build_volumes(replica: ChainReplica) -> list[Manifest]:
    """Return the pod volumes of a replica that has files. The clients mount `VOLUME`."""
    source = {"configMap": {"name": get_name(replica.name)}}
    if not is_compressed(replica):
        return [{"name": VOLUME, **source}]
    return [{"name": _COMPRESSED_VOLUME, **source}, {"name": VOLUME, "emptyDir": {}}]


def build_init_containers(replica: ChainReplica) -> list[Manifest]:
    """Return the container that decompresses a replica's files, if they are compressed."""
    if not is_compressed(replica):
        return []
    resources = {"cpu": "10m", "memory": "64Mi"}  # With limits equal to requests, the pod stays Guaranteed.
    container = {
        "name": "files",
        "image": probe.get_image(replica.versions),
        "command": ["sh", "-c", _UNPACK_SCRIPT, "sh", *replica.files],
        "resources": {"requests": resources, "limits": dict(resources)},
        "securityContext": UNPRIVILEGED | {"readOnlyRootFilesystem": True},
        "volumeMounts": [
            {"name": _COMPRESSED_VOLUME, "mountPath": f"/{_COMPRESSED_VOLUME}", "readOnly": True},
            {"name": VOLUME, "mountPath": FILES_PATH},
        ],
    }
    return [container]
