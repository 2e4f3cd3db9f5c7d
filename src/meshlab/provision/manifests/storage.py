"""Manifests for local storage: a StorageClass, and PersistentVolumes pinned to their machines."""

from meshlab.model import Workload
from meshlab.provision.manifests.affinity import build_node_selector
from meshlab.provision.manifests.vault import STORAGE_CLASS, Manifest


def get_local_path(workload: Workload, volume: str) -> str:
    """Return the folder of a local volume. The default is where Talos mounts the user volume of that name."""
    return f"{(workload.storage_path or '/var/mnt').rstrip('/')}/{volume}"


def build_storage_class(name: str = STORAGE_CLASS) -> Manifest:
    """Return a class that delays binding until the pod is scheduled, and keeps data when a claim is deleted."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
        "reclaimPolicy": "Retain",
    }


def build_local_volume(
    name: str,
    *,
    machine: str,
    path: str,
    storage_mib: int,
    claim: tuple[str, str] | None = None,
    class_name: str = STORAGE_CLASS,
) -> Manifest:
    """Return a local PersistentVolume on a machine.

    Parameters
    ----------
    storage_mib
        In MiB.
    claim
        The namespace and name of the claim that it is reserved for. With None, any claim of its class can bind it.
    """
    spec: Manifest = {
        "capacity": {"storage": f"{storage_mib}Mi"},
        "accessModes": ["ReadWriteOnce"],
        "volumeMode": "Filesystem",
        "persistentVolumeReclaimPolicy": "Retain",
        "storageClassName": class_name,
        "local": {"path": path},
        "nodeAffinity": {"required": build_node_selector([machine])},
    }
    if claim:
        spec["claimRef"] = {"namespace": claim[0], "name": claim[1]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
