"""Infer a file's origin (machine, pod, program and command) from its path in a support bundle.

To support another layout, add an entry to `LAYOUTS` and a test case. Patterns match at any folder depth, and
the first match wins.
"""

import os
import re
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from meshlab.model.profiles import CHAIN_BY_PROGRAM, CHAINS


class BundleLayout(NamedTuple):
    """A path pattern for one kind of file in a bundle.

    `source` cites the code that writes the layout. Named groups of `path` that are in `ORIGIN_KEYS` identify
    the origin. Any group can be used in `command`, a template for the command that produces the same output.
    """

    source: str
    path: str
    command: str = ""


TALOS_SUPPORT = (
    "siderolabs/go-talos-support support/collectors/collectors.go (talosctl support, omnictl support)"
)
OMNI_SUPPORT = "siderolabs/omni internal/backend/grpc/support.go (omnictl support)"
CLUSTER_INFO_DUMP = "kubernetes/kubectl pkg/cmd/clusterinfo/clusterinfo_dump.go (kubectl cluster-info dump)"
OC_INSPECT = "openshift/oc pkg/cli/admin/inspect (oc adm inspect, oc adm must-gather)"
MUST_GATHER = "openshift/must-gather collection-scripts"
CRUST_GATHER = "crust-gather/crust-gather src/gather/representation.rs"
KUBELET = (
    "kubernetes/kubernetes pkg/kubelet/kuberuntime/helpers.go, legacy.go (/var/log/pods, /var/log/containers)"
)
USER_SAVED = "files that people save: kubectl logs POD > POD.log, talosctl -n NODE logs etcd > etcd-NODE.log"

_MACHINE = r"(?P<machine>[^/]+)"
_NODE = r"(?P<machine>[^/]*[\d.:][^/]*)(?<!\.zip)(?<!\.tar)(?<!\.tgz)(?<!\.gz)(?<!\.xz)(?<!\.zst)"
_ADDRESS = r"(?P<machine>\d{1,3}(?:\.\d{1,3}){3}|[\da-f]*:[\da-f:]*:[\da-f]+)"
_SERVICE = r"(?P<program>apid|containerd|cri|dashboard|etcd|kubelet|machined|trustd|udevd|syslogd|ext-[^/]+)"
_POD = r"(?P<namespace>[a-z\d][a-z\d-]*)/(?P<pod>[a-z\d][a-z\d.-]*)"
_GENERATED_NAME_CHAR = "[bcdfghjklmnpqrstvwxz2456789]"
"""The alphabet of generated Kubernetes names (apimachinery pkg/util/rand)."""
_PROGRAMS = (
    "etcd|kube-apiserver|kube-controller-manager|kube-scheduler|kube-proxy|kubelet|containerd|crio?|"
    "cloud-controller-manager|vault|openbao|omni|journal|journalctl|journald|syslog|messages|kern|dmesg|talos|machined|"
    f"apid|trustd|controller-runtime|{'|'.join(CHAIN_BY_PROGRAM)}"
)
_STATEFUL_SETS = "|".join(("vault", "openbao", *CHAINS, *CHAIN_BY_PROGRAM))
_NON_HOST_WORDS = r"v\d|member|endpoint|status|health|alarm|snapshot|log"
_HOST = rf"\d{{1,3}}(?:\.\d{{1,3}}){{3}}|(?!{_NON_HOST_WORDS})(?=[a-z\d.-]*\d)[a-z][a-z\d]*(?:[.-][a-z\d]+)*?"
"""An IP address, or a name that contains a digit. This excludes words such as ``members``."""
_QUALIFIER = r"json|text|full|tail|old|new|before|after|current|previous|prev|\(\d+\)|\d{4}-?\d\d-?\d\d.*"
_QUALIFIERS = rf"(?:[-_. ](?:{_QUALIFIER}))*"
_EXTENSION = r"(?:\.(?:log|txt|json|jsonl|yaml|yml|out|md|export))?(?:\.\d+)?"

LAYOUTS = (
    BundleLayout(TALOS_SUPPORT, rf"{_NODE}/dmesg\.log", "talosctl dmesg"),
    BundleLayout(
        TALOS_SUPPORT,
        rf"{_NODE}/(?P<program>controller-runtime|dns-resolve-cache)\.log",
        "talosctl logs {program}",
    ),
    BundleLayout(
        TALOS_SUPPORT, rf"{_MACHINE}/service-logs/(?P<program>[^/]+)\.log", "talosctl logs {program}"
    ),
    BundleLayout(
        TALOS_SUPPORT, rf"{_MACHINE}/service-logs/(?P<program>[^/]+)\.state", "talosctl service {program}"
    ),
    BundleLayout(
        TALOS_SUPPORT,
        rf"{_MACHINE}/kubernetes-logs/(?P<namespace>[^/]+)/(?P<container>[^/]+?)(?:-exited)?\.log",
        "talosctl logs --kubernetes",
    ),
    # Older releases of talosctl write the logs directly into the folder of the node.
    BundleLayout(TALOS_SUPPORT, rf"{_ADDRESS}/{_SERVICE}\.log", "talosctl logs {program}"),
    BundleLayout(TALOS_SUPPORT, rf"{_NODE}/{_SERVICE}\.state", "talosctl service {program}"),
    BundleLayout(
        TALOS_SUPPORT,
        rf"{_ADDRESS}/(?P<namespace>kube-system)/(?P<container>[^/]+?)(?:-exited)?\.log",
        "talosctl logs --kubernetes",
    ),
    BundleLayout(
        TALOS_SUPPORT, rf"{_NODE}/(?:r|talosR)esources/(?P<kind>[^/]+)\.yaml", "talosctl get {kind} -o yaml"
    ),
    BundleLayout(TALOS_SUPPORT, rf"{_NODE}/(?P<kind>mounts|processes)", "talosctl {kind}"),
    BundleLayout(TALOS_SUPPORT, rf"{_NODE}/summary", "talosctl version"),
    BundleLayout(TALOS_SUPPORT, rf"{_NODE}/(?:io|devices|dependencies\.dot)", "talosctl support"),
    BundleLayout(TALOS_SUPPORT, r"kubernetesResources/nodes\.yaml", "kubectl get nodes -o yaml"),
    BundleLayout(
        TALOS_SUPPORT, r"kubernetesResources/systemPods\.yaml", "kubectl get pods -n kube-system -o yaml"
    ),
    BundleLayout(OMNI_SUPPORT, rf"omni/machine-logs/{_MACHINE}\.log", "omnictl machine-logs {machine}"),
    BundleLayout(OMNI_SUPPORT, r"omni/resources/(?P<kind>\w+)\.[^/]+\.yaml", "omnictl get {kind} -o yaml"),
    BundleLayout(
        OC_INSPECT,
        r"namespaces/(?P<namespace>[^/]+)/pods/(?P<pod>[^/]+)/(?P<container>[^/]+)/(?P=container)/logs/.+",
        "oc logs",
    ),
    BundleLayout(
        OC_INSPECT, r"namespaces/(?P<namespace>[^/]+)/core/(?P<kind>\w+)\.yaml", "oc get {kind} -o yaml"
    ),
    BundleLayout(
        OC_INSPECT, rf"cluster-scoped-resources/core/nodes/{_MACHINE}\.yaml", "oc get node {machine} -o yaml"
    ),
    BundleLayout(
        MUST_GATHER, r"host_service_logs/.+/(?P<program>[^/]+)_service\.log", "oc adm node-logs -u {program}"
    ),
    BundleLayout(
        MUST_GATHER, rf"audit_logs/(?P<program>[^/]+)/{_MACHINE}-audit(?:-\d[^/]*)?\.log", "oc adm node-logs"
    ),
    BundleLayout(
        MUST_GATHER,
        rf"static-pods/(?P<program>[^/]+)/{_MACHINE}-(?:startup|termination)[^/]*\.log",
        "oc adm node-logs",
    ),
    BundleLayout(
        MUST_GATHER,
        r"etcd_info/(?P<thing>[a-z]+)_(?P<verb>list|status|health)\.json",
        "etcdctl {thing} {verb} -w json",
    ),
    BundleLayout(
        CRUST_GATHER,
        r"namespaces/(?P<namespace>[^/]+)/v1/pod/(?P<pod>[^/]+)/(?P<container>[^/]+)/(?:current|previous)\.log",
        "kubectl logs",
    ),
    BundleLayout(
        CRUST_GATHER,
        r"namespaces/(?P<namespace>[^/]+)/[^/]+/(?P<kind>[a-z]+)/[^/]+\.yaml",
        "kubectl get {kind} -o yaml",
    ),
    BundleLayout(
        KUBELET,
        r"(?P<namespace>[a-z\d-]+)_(?P<pod>[a-z\d.-]+)_[\da-f-]{32,36}/(?P<container>[a-z\d-]+)/\d+\.log(?:\.[\d-]+)?",
    ),
    BundleLayout(
        KUBELET, r"(?P<pod>[a-z\d.-]+)_(?P<namespace>[a-z\d-]+)_(?P<container>[a-z\d-]+)-[\da-f]{64}\.log"
    ),
    BundleLayout(CLUSTER_INFO_DUMP, rf"{_POD}/logs\.txt", "kubectl logs"),
    BundleLayout(
        CLUSTER_INFO_DUMP,
        r"(?P<namespace>[a-z\d-]+)/(?P<kind>events|pods|services|daemonsets|deployments|replicasets)\.(?:json|yaml)",
        "kubectl get {kind} -o json",
    ),
    BundleLayout(USER_SAVED, rf"(?P<pod>(?P<program>{_STATEFUL_SETS})-\d{{1,3}}){_QUALIFIERS}{_EXTENSION}"),
    BundleLayout(
        USER_SAVED,
        rf"(?P<pod>[a-z\d][a-z\d.-]*-{_GENERATED_NAME_CHAR}{{5,10}}-{_GENERATED_NAME_CHAR}{{5}})(?:_(?P<container>[a-z][a-z\d-]*))?{_EXTENSION}",
    ),
    BundleLayout(
        USER_SAVED, rf"talosctl-dmesg(?:-(?P<machine>{_HOST}))?{_QUALIFIERS}{_EXTENSION}", "talosctl dmesg"
    ),
    BundleLayout(
        USER_SAVED,
        rf"talosctl-logs-(?P<program>{_PROGRAMS})(?:-(?P<machine>{_HOST}))?{_EXTENSION}",
        "talosctl logs {program}",
    ),
    BundleLayout(USER_SAVED, rf"(?P<program>{_PROGRAMS})[-_.@](?P<machine>{_HOST}){_QUALIFIERS}{_EXTENSION}"),
    BundleLayout(
        USER_SAVED,
        rf"(?P<kind>[a-z]+statuse?s|[a-z]+specs?)[-_](?P<machine>{_HOST}){_EXTENSION}",
        "talosctl get {kind}",
    ),
)
TOOL_GENERATED = frozenset(
    {TALOS_SUPPORT, OMNI_SUPPORT, CLUSTER_INFO_DUMP, OC_INSPECT, MUST_GATHER, CRUST_GATHER, KUBELET}
)
"""Layouts written by tools. Their paths are more reliable than names chosen by users."""
ORIGIN_KEYS = ("machine", "namespace", "pod", "container", "program")

MAX_NAME_LENGTH = 1024
"""Archives can contain longer names, but no supported tool writes them."""
_compile_pattern = cache(lambda path: re.compile(rf"(?:^|/){path}(?:~\d+)?$"))


def infer_origin(name: str) -> tuple[Mapping[str, str], bool]:
    """Return the origin implied by a path (empty if unknown) and whether a tool generated the path."""
    if len(name) > MAX_NAME_LENGTH:
        return {}, False
    for layout in LAYOUTS:
        match = _compile_pattern(layout.path).search(name)
        if match:
            groups = {key: value for key, value in match.groupdict().items() if value}
            origin = {key: groups[key] for key in ORIGIN_KEYS if key in groups}
            command = {"command": layout.command.format(**groups)} if layout.command else {}
            return {**origin, **command}, layout.source in TOOL_GENERATED
    return {}, False


def infer_pod_name(name: str) -> str:
    """Return the pod of a log, also if the path only looks like the name of a replica; empty if there is none."""
    replicas = _REPLICA_NAME_PATTERN.findall(name[-MAX_NAME_LENGTH:]) if "log" in name else []
    return infer_origin(name)[0].get("pod") or (replicas[-1] if replicas else "")


_REPLICA_NAME_PATTERN = re.compile(rf"[a-z][a-z\d-]*-(?:\d{{1,3}}|{_GENERATED_NAME_CHAR}{{5}})(?![a-z\d])")
_NODE_FOLDER_MARKERS = ("service-logs", "talosResources", "machined.state")
"""Entries that identify a node's folder in a Talos support bundle, whatever the node is called."""
_NODE_SUBFOLDER_PATTERN = re.compile(
    r"\.|service-logs|resources|talosResources|kubernetes-logs(?:/[^/]+)?|kube-system"
)
_MACHINE_FOLDER_PATTERN = re.compile(
    rf"{_ADDRESS}|(?:[a-z]+-)*(?:master|worker|control-?plane|cp|node|talos)-?\d+"
)
EXCLUDED_FILE_PATTERN = re.compile(
    r"/(?:r|talosR)esources/(?:(?:manifests\.kubernetes|etcfilespecs\.files|\w+\.secrets)\.talos"
    r"|\w+\.meta\.cosi)\.dev\.yaml$|/dependencies\.dot$"
    r"|(?:^|/)(?:custom-?resource-?definitions?(?:\.json$|\.yaml$|/)|cluster-resources/image-pull-secrets/)"
)
"""Files of a support bundle without logs or status. Some hold credentials as byte lists, which masking misses."""


def find_node_folders(names: Iterable[str]) -> set[str]:
    """Return the folders among these file names that each hold one node of a Talos support bundle."""
    paths = (name.split("/") for name in names)
    return {
        "/".join(segments[:depth])
        for segments in paths
        for depth in range(1, len(segments))
        if segments[depth] in _NODE_FOLDER_MARKERS and segments[depth - 1] not in _NODE_FOLDER_MARKERS
    }


def infer_node_file_origin(name: str, folders: set[str]) -> Mapping[str, str]:
    """Return the origin of a file inside one of the node `folders`, or an empty mapping for other files."""
    parts = name.split("/")
    for depth in range(len(parts) - 1, 0, -1):
        if "/".join(parts[:depth]) in folders:
            # Substitute a placeholder address for the folder, because `LAYOUTS` may not recognize the node's
            # name.
            origin, generated = infer_origin("/".join(("0.0.0.0", *parts[depth:])))
            if generated and origin.get("machine") == "0.0.0.0":
                return {**origin, "machine": parts[depth - 1]}
    return {}


def find_node_prefix(folder: Path, *, by_name: bool) -> str:
    """Return the path from a node's folder down to `folder`, with a final slash, or an empty string.

    This keeps the node in the name of a file that is passed without the rest of its bundle. With `by_name`, a folder
    named like a machine also counts.
    """
    for node in (folder, *folder.parents[:2]):
        if (
            node.name not in _NODE_FOLDER_MARKERS
            and _NODE_SUBFOLDER_PATTERN.fullmatch(folder.relative_to(node).as_posix())
            and (
                any(os.path.exists(node / marker) for marker in _NODE_FOLDER_MARKERS)  # noqa: PTH110  # ignores permission errors
                or (by_name and _MACHINE_FOLDER_PATTERN.fullmatch(node.name))
            )
        ):
            return f"{folder.relative_to(node.parent).as_posix()}/"
    return ""
