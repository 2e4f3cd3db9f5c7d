"""Find the data that Kubernetes objects keep on the disks of particular nodes.

Sources: longhorn-manager ``k8s/pkg/apis/longhorn/v1beta2/replica.go``; Rook ``pkg/operator/ceph/cluster``.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.profiles import CHAINS
from meshlab.provision.plan.data_loss import CHAIN_DATA
from meshlab.provision.systems.chains.running import DeployedChains, fetch_chains
from meshlab.provision.systems.kubernetes.calls import is_condition_true

Object = Mapping[str, Any]
RAW_DEVICE = "/dev"
"""The path of data that is not in a directory."""
_HOSTNAME_LABEL = "kubernetes.io/hostname"


@dataclass(frozen=True)
class DataCopy:
    """Data at a path on a node. Replicas of the same data have the same `name`.

    Attributes
    ----------
    healthy
        Whether it is a complete replica on a Ready node. Data that is not replicated has False.
    running
        Whether a process serves the replica now, so that `healthy` is a current observation.
    needs_quorum
        Whether a majority of the replicas must remain.
    chain
        For a volume of a blockchain replica, the chain, such as "solana". It is `healthy` while that replica is Ready.
    """

    name: str
    kind: str
    node: str
    path: str
    healthy: bool = False
    running: bool = False
    needs_quorum: bool = False
    chain: str = ""


@dataclass(frozen=True)
class StoredData:
    """The `copies` that storage objects declare, the `host_paths` that pods write to, and each Node's addresses."""

    copies: Sequence[DataCopy]
    host_paths: Sequence[DataCopy]
    addresses: Mapping[str, Sequence[str]]
    chains: DeployedChains = field(default_factory=DeployedChains)

    def get_node_name(self, machine: str, address: str) -> str:
        """Return the name of a machine's Node, which can differ in an adopted cluster."""
        if machine in self.addresses:
            return machine
        return next((node for node, addresses in self.addresses.items() if address in addresses), machine)


def read_stored_data(api: KubernetesApi) -> StoredData:
    """List the data of all nodes. Raises `KubernetesError` if any part cannot be read."""
    nodes = {node["metadata"]["name"]: node for node in api.list("v1", "Node")}
    volumes = api.list("v1", "PersistentVolume")
    try:
        replicas = api.list("longhorn.io/v1beta2", "Replica")
    except KubernetesError as error:
        if error.status != 404:
            raise
        replicas = []
    pods = api.list("v1", "Pod")
    has_chains = any(dig(volume, "spec", "claimRef", "namespace") == NAMESPACE for volume in volumes)
    chains = fetch_chains(api, with_files=True) if has_chains else DeployedChains()
    copies = [
        *(_mark_chain_data(copy, chains, nodes) for copy in _iter_local_volumes(volumes, nodes)),
        *_iter_longhorn_replicas(replicas, volumes, nodes),
        *_iter_ceph_daemons(api.list("apps/v1", "Deployment"), nodes),
    ]
    addresses = {
        name: [
            entry["address"]
            for entry in dig(node, "status", "addresses") or ()
            if entry.get("type") in ("InternalIP", "ExternalIP")
        ]
        for name, node in nodes.items()
    }
    return StoredData(copies, list(_iter_host_paths(pods)), addresses, chains)


def _mark_chain_data(copy: DataCopy, chains: DeployedChains, nodes: Mapping[str, Object]) -> DataCopy:
    """Recognise a volume of a chain replica: by its claim, or without a replica by the name of its folder."""
    if not copy.name.startswith(f"{NAMESPACE}/"):
        return copy
    for replica in chains.replicas:
        if replica.machine == copy.node and copy.name.endswith(f"-{replica.pod_name}"):
            is_serving = replica.is_ready and _is_ready(nodes, copy.node)
            return replace(copy, kind=CHAIN_DATA, chain=replica.role, healthy=is_serving)
    folder = copy.path.rpartition("/")[2]
    return replace(copy, kind=CHAIN_DATA, chain=folder) if folder in CHAINS else copy


def _name_volume(volume: Object) -> str:
    """Return the name of a volume's claim. A released volume has its own name, because a claim's can be reused."""
    claim = volume["spec"].get("claimRef")
    if claim and dig(volume, "status", "phase") != "Released":
        return f"{claim.get('namespace')}/{claim.get('name')}"
    return str(volume["metadata"]["name"])


def _select_nodes(nodes: Mapping[str, Object], key: str, values: Sequence[str]) -> set[str]:
    """Return the nodes whose label has one of these values. A host name also selects a Node that was deleted."""
    labelled = {name for name, node in nodes.items() if dig(node, "metadata", "labels", key) in values}
    if not labelled and key in (_HOSTNAME_LABEL, "metadata.name"):
        return set(values)
    return labelled


def _find_pinned_nodes(volume: Object, nodes: Mapping[str, Object]) -> set[str]:
    """Return the nodes that a PersistentVolume's node affinity selects, other than by location.

    A node must match one of the terms, and every rule of that term.
    """
    pinned = set()
    for term in dig(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms") or ():
        selections = []
        for rule in (*(term.get("matchExpressions") or ()), *(term.get("matchFields") or ())):
            # A zonal disk outlasts its node, even if that is the only node in the zone.
            if rule.get("operator") != "In" or rule["key"].endswith(("zone", "region")):
                continue
            if selected := _select_nodes(nodes, rule["key"], rule.get("values") or ()):
                selections.append(selected)
        if selections:
            # The data stays on a Node that was deleted or relabelled, although no node matches every rule then.
            pinned |= set.intersection(*selections) or min(selections, key=len)
    return pinned


def _iter_local_volumes(volumes: Sequence[Object], nodes: Mapping[str, Object]) -> Iterator[DataCopy]:
    """Yield the PersistentVolumes whose data is on a node's own disks."""
    for volume in volumes:
        spec = volume["spec"]
        pinned = _find_pinned_nodes(volume, nodes)
        directory = spec.get("local") or spec.get("hostPath")
        # Longhorn's replicas are listed separately.
        is_longhorn = dig(spec, "csi", "driver") == "driver.longhorn.io"
        if directory:
            # Without an affinity, a pod may have written to the directory on any node.
            for node in sorted(pinned or nodes):
                yield DataCopy(_name_volume(volume), "local volume", node, directory["path"])
        elif len(pinned) == 1 and not is_longhorn:
            # Only the driver knows where on the node such a volume is.
            yield DataCopy(_name_volume(volume), "node-local CSI volume", pinned.pop(), RAW_DEVICE)


def _is_ready(nodes: Mapping[str, Object], name: str) -> bool:
    return name in nodes and is_condition_true(nodes[name], "Ready")


def _iter_longhorn_replicas(
    replicas: Sequence[Object], volumes: Sequence[Object], nodes: Mapping[str, Object]
) -> Iterator[DataCopy]:
    names = {dig(volume, "spec", "csi", "volumeHandle"): _name_volume(volume) for volume in volumes}
    for replica in replicas:
        spec = replica.get("spec") or {}
        if not (node := spec.get("nodeID")):
            continue
        volume = spec.get("volumeName") or replica["metadata"]["name"]
        disk = (spec.get("diskPath") or "/var/lib/longhorn").rstrip("/")
        path = f"{disk}/replicas/{spec.get('dataDirectoryName') or volume}"
        if spec.get("dataEngine") == "v2" and not disk.startswith("/var/"):  # This engine uses block devices.
            path = RAW_DEVICE
        # Longhorn clears `healthyAt` before a rebuild.
        is_complete = bool(spec.get("healthyAt")) and not spec.get("failedAt")
        yield DataCopy(
            names.get(volume, volume),
            "Longhorn replica",
            node,
            path,
            healthy=is_complete and _is_ready(nodes, node) and "deletionTimestamp" not in replica["metadata"],
            running=dig(replica, "status", "currentState") == "running",
        )


def _iter_ceph_daemons(deployments: Sequence[Object], nodes: Mapping[str, Object]) -> Iterator[DataCopy]:
    """Yield the monitors and OSDs that are pinned to a node. Their Deployments outlast a drain; their pods do not."""
    for deployment in deployments:
        metadata = deployment["metadata"]
        labels = metadata.get("labels") or {}
        pod = dig(deployment, "spec", "template", "spec") or {}
        if not (hostname := dig(pod, "nodeSelector", _HOSTNAME_LABEL)):
            continue
        node = min(_select_nodes(nodes, _HOSTNAME_LABEL, [hostname]))
        paths = {volume["name"]: dig(volume, "hostPath", "path") for volume in pod.get("volumes") or ()}
        if labels.get("app") == "rook-ceph-osd":
            # Only Ceph knows where the other copies of an OSD's placement groups are.
            name = f"{metadata['namespace']}/{metadata['name']}"
            yield DataCopy(name, "Ceph OSD; see `ceph osd safe-to-destroy`", node, RAW_DEVICE)
        elif labels.get("app") == "rook-ceph-mon" and (path := paths.get("ceph-daemon-data")):
            ready = bool(dig(deployment, "status", "readyReplicas")) and _is_ready(nodes, node)
            name = f"{metadata['namespace']}/rook-ceph-mon"
            yield DataCopy(name, "Ceph monitor", node, path, healthy=ready, running=ready, needs_quorum=True)


def _iter_host_paths(pods: Sequence[Object]) -> Iterator[DataCopy]:
    """Yield the hostPath volumes to which a scheduled pod can write."""
    for pod in pods:
        spec = pod["spec"]
        node = spec.get("nodeName")
        if not node:
            continue
        writable = _list_writable_volumes(spec)
        for volume in spec.get("volumes") or ():
            if "hostPath" in volume and volume["name"] in writable:
                path = volume["hostPath"]["path"].rstrip("/")
                yield DataCopy(f"{node}:{path}", "hostPath volume", node, path)


def _list_writable_volumes(pod_spec: Object) -> set[str]:
    """Return the names of the volumes that any container mounts without ``readOnly``."""
    names = set()
    for container in pod_spec.get("containers") or ():
        for mount in container.get("volumeMounts") or ():
            if not mount.get("readOnly"):
                names.add(mount["name"])
    return names
