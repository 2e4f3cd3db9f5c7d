"""The definitions of an emulated machine's kubelet and static pods. A component restarts when its definition changes.

Source: Talos v1.13.9, ``controllers/k8s/control_plane_static_pod.go`` and ``kubelet_service.go``.
"""

import hashlib
import json
import re
import subprocess

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.kubernetes.system_manifests import (
    CONTROL_PLANE_PODS,
    build_flannel_objects,
    build_static_pods,
)
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.resources import KUBELET_SPEC, MANIFEST, STATIC_POD

_FEATURE_GATE_PATTERN = re.compile(r"\s*(?:[\w:]+\s*=\s*(?:true|false|[tf01])\s*)?", re.IGNORECASE)


def _hash_sections(config: ConfigView, *paths: str) -> str:
    values = [config.get_trusted_cas("cluster"), *map(config.get_value, paths)]
    return hashlib.sha256(json.dumps(values, sort_keys=True, default=str).encode()).hexdigest()[:12]


def hash_kubelet_config(config: ConfigView) -> str:
    return _hash_sections(config, "machine.kubelet")


def hash_static_pod_config(config: ConfigView) -> str:
    return _hash_sections(config, *(path.removesuffix(".image") for path in CONTROL_PLANE_PODS.values()))


def publish_definitions(store: ResourceStore, config: ConfigView, *, has_etcd: bool) -> None:
    """Publish what the kubelet should be running, and the static pods and manifests once etcd has started."""
    image = str(config.get_value("machine.kubelet.image") or "")
    arguments = [f"--config=/etc/kubernetes/kubelet-{hash_kubelet_config(config)}.yaml"]
    store.put(KUBELET_SPEC, "kubelet", KUBELET_SPEC.spec_class(image=image, args=arguments))
    for pod in build_static_pods(config) if has_etcd else ():
        pod["metadata"]["annotations"] = {"talos.dev/config-version": hash_static_pod_config(config)}
        spec = STATIC_POD.spec_class()
        spec.pod.update(pod)
        if spec != store.spec(STATIC_POD, pod["metadata"]["name"]):
            store.put(STATIC_POD, pod["metadata"]["name"], spec)
    if has_etcd and (flannel := build_flannel_objects(config)):
        store.put(MANIFEST, "05-flannel", MANIFEST.spec_class(items=[{"object": item} for item in flannel]))


def find_api_server_error(config: ConfigView) -> str:
    """Return the error with which kube-apiserver would exit for its `extraArgs`; empty if there is none.

    An installed kube-apiserver parses them, without starting. Otherwise only the form of the feature gates is checked.
    """
    flags = [
        (name, str(value))
        for name, values in (config.get_value("cluster.apiServer.extraArgs") or {}).items()
        for value in (values if isinstance(values, list) else [values])
    ]
    for name, value in flags:
        if name == "feature-gates" and not all(map(_FEATURE_GATE_PATTERN.fullmatch, value.split(","))):
            return f'Error: invalid argument "{value}" for "--feature-gates" flag'
    if not flags or (program := find_api_server_binary()) is None:
        return ""
    command = [str(program), *(f"--{name}={value}" for name, value in flags), "--version"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    return result.stderr.strip().rpartition("\n")[2] if result.returncode else ""
