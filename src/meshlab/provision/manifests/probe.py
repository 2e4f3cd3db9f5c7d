"""The short-lived pod with which verification tests scheduling, DNS and the pod network."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.model.settings import Versions
from meshlab.provision.manifests.vault import Manifest

IMAGE = "registry.k8s.io/e2e-test-images/busybox:1.36.1-1"
NAMESPACE = "default"
CONTAINER = "probe"
LABEL = "meshlab/probe"
DNS_NAME = "kubernetes.default.svc.cluster.local"
RESOLVE_COMMAND = ("nslookup", "-type=a", DNS_NAME)
_PORT = 8080
_LIFETIME_S = 1800


def get_image(versions: Versions) -> str:
    """Return the spec's probe image, which must contain BusyBox, or the default."""
    return dict(versions.images).get("probe", IMAGE)


def build_download_command(address: str) -> tuple[str, ...]:
    """Return the command that fetches a file from another probe pod. It is large enough to expose a wrong MTU."""
    host = f"[{address}]" if ":" in address else address
    # `wget -T` crashes in BusyBox builds without that feature.
    return ("timeout", "20", "wget", "-q", "-O", "/dev/null", f"http://{host}:{_PORT}/sh")


def build_pod(name: str, nodes: Sequence[str], image: str = IMAGE) -> Manifest:
    """Return a probe pod for the scheduler to place on one of `nodes`. It meets Pod Security ``restricted``."""
    node_term = {
        "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": list(nodes)}]
    }
    container = {
        "name": CONTAINER,
        "image": image,
        "command": ["httpd", "-f", "-p", str(_PORT), "-h", "/bin"],
        "resources": {
            "requests": {"cpu": "1m", "memory": "8Mi"},
            "limits": {"cpu": "200m", "memory": "64Mi"},
        },
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": True,
            "runAsNonRoot": True,
            "runAsUser": 65534,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {LABEL: "true"}},
        "spec": {
            "activeDeadlineSeconds": _LIFETIME_S,
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": False,
            "affinity": {
                "nodeAffinity": {
                    "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [node_term]}
                }
            },
            # A site may consist of control-plane or dedicated nodes only.
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
        },
    }
