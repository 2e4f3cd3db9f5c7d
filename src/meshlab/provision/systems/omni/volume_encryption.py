"""Encrypt new user volumes with Omni's key management service (KMS), as Omni does for STATE and EPHEMERAL.

Talos cannot encrypt a volume that holds a file system, so an existing volume keeps its setting. Source: Omni b1ea5df2,
``cluster_machine_encryption.go``: the KMS has the URL that machines join with.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.inspection import read_machine_disks

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient


def with_volume_encryption(
    context: OperationContext, omni: OmniClient, settings: Mapping[str, Any], machines: Mapping[str, str]
) -> dict[str, Any]:
    """Return a cluster step's settings with the KMS endpoint of each user volume that is, or will be, encrypted."""
    if not any(node.get("encrypt_volumes") for node in settings["nodes"].values()):
        return dict(settings)
    endpoints = _read_configured_volumes(omni, context.cluster)
    nodes = dict(settings["nodes"])
    for name, uuid in machines.items():
        volumes = nodes[name]["user_volumes"]
        if new_names := [volume["name"] for volume in volumes if (uuid, volume["name"]) not in endpoints]:
            cluster = next((machine.spec.cluster for machine in omni.machines() if machine.id == uuid), "")
            labels = {
                label for disk in read_machine_disks(context, omni, uuid, cluster) for label in disk.contents
            }
            endpoint = _read_kms_endpoint(omni)
            endpoints |= {(uuid, volume): "" if f"u-{volume}" in labels else endpoint for volume in new_names}
        nodes[name] = nodes[name] | {
            "user_volumes": [volume | {"kms_endpoint": endpoints[uuid, volume["name"]]} for volume in volumes]
        }
    return {**settings, "nodes": nodes}


def _read_configured_volumes(omni: OmniClient, cluster: str) -> dict[tuple[str, str], str]:
    """Return the KMS endpoint of each volume in meshlab's own patches, by machine UUID and name; empty if none."""
    endpoints = {}
    for label in (types.LABEL_CLUSTER, machine_labels.CLUSTER_LABEL):
        for patch in omni.resources(types.CONFIG_PATCH, {label: cluster}):
            if not machine_labels.is_generated_patch(patch) or patch.id.endswith("-user-meshlab"):
                continue
            for volume in install_disks.get_user_volumes(patch):
                key = next(iter(read_path(volume, "encryption.keys") or ()), None)
                machine = install_disks.get_patch_machine(patch)
                endpoints[machine, read_path(volume, "name")] = read_path(key, "kms.endpoint") or ""
    return endpoints


def _read_kms_endpoint(omni: OmniClient) -> str:
    documents = yaml_text.load_all(omni.join_config().reveal())
    url = next(
        document["apiUrl"] for document in documents if read_path(document, "kind") == "SideroLinkConfig"
    )
    return str(urlsplit(url)._replace(query="").geturl())  # The query has the join token.
