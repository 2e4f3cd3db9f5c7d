"""The init container that fills a chain replica's empty volume.

It runs ``pods/initial-data.py`` for an archive, and ``pods/client-snapshot.sh`` in the client's image for a snapshot.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.initial_data import CONTAINER, read_script
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.components.settings import Versions
from meshlab.model.data_files import find_pod_program
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.profiles.options import escape_variables, list_values
from meshlab.provision.manifests.chain_files import UNPRIVILEGED
from meshlab.provision.manifests.logins import escape_value, resolve_references, restore_references
from meshlab.provision.manifests.vault import Manifest

IMAGE = "python:3.14.11-alpine3.24"
"""BusyBox would be smaller, but it neither verifies TLS certificates nor reads zstd."""


def get_image(versions: Versions) -> str:
    """Return the spec's image for unpacking archives, which must contain Python 3.11 or later, or the default."""
    return dict(versions.images).get(CONTAINER, IMAGE)


def read_archive_url(stateful_set: Mapping[str, Any]) -> str:
    """Return the URL that a StatefulSet's init container downloads; empty if there is none."""
    for container in dig(stateful_set, "spec", "template", "spec", "initContainers") or ():
        for variable in container.get("env") or ():
            if (container["name"], variable["name"]) == (CONTAINER, "ARCHIVE_URL"):
                return restore_references(str(variable.get("value", "")))
    return ""


def build_init_container(replica: ChainReplica, image: str) -> Manifest | None:
    """Return the container; None without `initial-data`. It runs as the pod's user, who must own the files."""
    if (archive := replica.workload.initial_data) is None:
        return None
    mount_path = replica.volumes[0].mount_path
    variables = {
        "ARCHIVE_URL": archive.url,
        "ARCHIVE_CHECKSUM": archive.checksum,
        "ARCHIVE_MARKER": replica.deployment.archive_marker,
        "VOLUME": mount_path,
        "DESTINATION": replica.deployment.archive_path,
    }
    # Limits keep the pod in the Guaranteed class. These are the client's, so the pod requests no more than before.
    client = replica.containers[0]
    size = {"cpu": f"{round(client.cores * 1000)}m", "memory": f"{int(client.memory / 2**20)}Mi"}
    command = ["python3", "-I", "-c", read_script()]
    if archive.is_snapshot and (snapshots := replica.deployment.client.snapshots):
        image = replica.workload.image
        script = find_pod_program("client-snapshot.sh").read_text(encoding="utf-8")
        download = snapshots.build_command(archive.url, replica.workload.mode or replica.deployment.mode)
        command = ["sh", "-c", script, CONTAINER, *list_values(escape_variables(download))]
    container = {
        "name": CONTAINER,
        "image": image,
        "command": command,
        "env": [
            *({"name": name, "value": escape_value(value)} for name, value in variables.items()),
            {"name": "POD_UID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}},
        ],
        "resources": {"requests": size, "limits": dict(size)},
        "securityContext": UNPRIVILEGED | {"readOnlyRootFilesystem": True},
        "volumeMounts": [{"name": DATA_VOLUME, "mountPath": mount_path}],
    }
    return resolve_references(container)
