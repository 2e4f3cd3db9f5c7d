"""The cluster template of a topology: what Omni is asked for, as ``omnictl cluster template`` takes it too."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from meshlab.live import yaml_text
from meshlab.live.omni import labelled
from meshlab.live.talos.config_schema.minors import minor
from meshlab.live.talos.machine_config import (
    etcd_settings,
    kubespan,
    own_documents,
    shared_documents,
    taint_settings,
)
from meshlab.provision.systems.talos.configuration import cluster_settings, node_settings

if TYPE_CHECKING:
    from meshlab.live.omni.template import Wanted
    from meshlab.live.talos.settings import ClusterSettings, NodeSettings

Document = dict[str, Any]


def template(settings: Mapping[str, Any], machines: Mapping[str, str]) -> str:
    """Writes the template.

    Parameters
    ----------
    settings
        Of the step: `cluster` and, by name, `nodes`, as for configurations that we send ourselves; `disk_encryption`,
        with keys that Omni keeps; and where they are said `backup_every` (seconds), `extensions`, `workers_at_once`,
        `classes` (by the name of a worker that of its group).
    machines
        By name, the UUID by which Omni knows a machine.
    """
    cluster = cluster_settings(settings)
    nodes = {name: node_settings({"node": node}) for name, node in settings["nodes"].items()}

    classes = settings.get("classes", {})
    nodes = {name: node for name, node in nodes.items() if name not in classes}

    def ids(role: str) -> list[str]:
        return [machines[name] for name, node in nodes.items() if node.role == role]

    features: Document = {"diskEncryption": True} if settings["disk_encryption"] else {}
    if "backup_every" in settings:
        features["backupConfiguration"] = {"interval": f"{settings['backup_every']}s"}
    strategies = {
        f"{word}Strategy": {"type": "Rolling", "rolling": {"maxParallelism": settings["workers_at_once"]}}
        for word in ("update", "upgrade")
        if "workers_at_once" in settings
    }
    documents: list[Document] = [
        {
            "kind": "Cluster",
            "name": cluster.name,
            "kubernetes": {"version": cluster.kubernetes_version},
            "talos": {"version": cluster.talos_version},
            **({"features": features} if features else {}),
            **({"systemExtensions": list(settings["extensions"])} if "extensions" in settings else {}),
            **_patches(of_all(cluster)),
        },
        {"kind": "ControlPlane", "machines": ids("controlplane"), **_patches(of_masters(cluster))},
        {"kind": "Workers", "machines": ids("worker"), **strategies},
    ]
    for group in sorted(set(classes.values())):
        chosen = {"name": f"{cluster.name}-{group}", "size": "unlimited"}
        documents.append({"kind": "Workers", "name": set_of(group), "machineClass": chosen, **strategies})
    for name, node in nodes.items():
        # An image of a cloud is installed already: Omni finds its disk, whatever the spec calls it.
        install = {"install": {"disk": node.install_disk}} if node.install_disk else {}
        documents.append(
            {
                "kind": "Machine",
                "name": machines[name],
                **install,
                **_patches(of_machine(node)),
            }
        )
    return yaml_text.dump_all(documents)


def set_of(group: str) -> str:
    """Gives the name of the workers of a class in the template."""
    return f"class-{group}"


def beside(settings: Mapping[str, Any], machines: Mapping[str, str]) -> list[Wanted]:
    """Gives what the template needs and cannot say; the parameters are its own."""
    cluster = settings["cluster"]["name"]
    classes = settings.get("classes", {})
    found = [labelled.machine_class(cluster, f"{cluster}-{group}") for group in sorted(set(classes.values()))]
    for name, uuid in machines.items():
        if name in classes:
            node = node_settings({"node": settings["nodes"][name]})
            own = of_machine(node)
            own[0]["machine"] |= {"install": {"disk": node.install_disk}} if node.install_disk else {}
            found.append(labelled.patch(cluster, uuid, yaml_text.dump_all(own)))
        found.append(
            labelled.labels(cluster, uuid, name, f"{cluster}-{classes[name]}" if name in classes else "")
        )
    return found


def _patches(documents: list[Document]) -> Document:
    """Gives the one patch with its text as it is to be kept: what others write of the same data may be another text."""
    return {"patches": [{"name": "meshlab", "inline": yaml_text.dump_all(documents)}]} if documents else {}


def of_all(cluster: ClusterSettings) -> list[Document]:
    """Gives what all machines of a cluster have in common."""
    service = {"endpoint": cluster.discovery_endpoint} if cluster.discovery_endpoint else {}
    machine: Document = {}
    if cluster.kubespan is not None and not minor(cluster.talos_version).mesh_document:
        machine["network"] = {"kubespan": kubespan(cluster.kubespan)}
    if cluster.time_servers:
        machine["time"] = {"servers": list(cluster.time_servers)}
    first = ({"machine": machine} if machine else {}) | {
        "cluster": {
            "network": {
                "cni": cluster.pod_network,
                "podSubnets": list(cluster.pod_subnets),
                "serviceSubnets": list(cluster.service_subnets),
            },
            "discovery": {"enabled": cluster.discovery, "registries": {"service": service}},
        }
    }
    return [first, *shared_documents(cluster)]


def of_masters(cluster: ClusterSettings) -> list[Document]:
    """Gives what a person decided of the control plane, if anything; workers refuse what it says."""
    content: Document = {}
    if etcd := etcd_settings(cluster):
        content["etcd"] = etcd
    if cluster.api_cert_sans:
        content["apiServer"] = {"certSANs": list(cluster.api_cert_sans)}
    if cluster.allow_scheduling_on_control_planes:
        content["allowSchedulingOnControlPlanes"] = True
    return [{"cluster": content}] if content else []


def of_machine(node: NodeSettings) -> list[Document]:
    """Gives what one machine has of its own."""
    machine: Document = {"nodeLabels": dict(node.labels), **taint_settings(node)}
    if node.sysctls:
        machine["sysctls"] = dict(node.sysctls)
    return [{"machine": machine}, *own_documents(node)]
