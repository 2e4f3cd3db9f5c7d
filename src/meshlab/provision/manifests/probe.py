"""The short-lived pod with which verification tests scheduling, DNS and the pod network."""

from collections.abc import Sequence

from meshlab.model.components.settings import Versions
from meshlab.provision.manifests.affinity import REQUIRED, build_node_selector
from meshlab.provision.manifests.vault import Manifest

IMAGE = "registry.k8s.io/e2e-test-images/busybox:1.36.1-1"
NAMESPACE = "default"
CONTAINER = "probe"
LABEL = "meshlab/probe"
DNS_NAME = "kubernetes.default.svc.cluster.local"
RESOLVE_COMMAND = ("nslookup", "-type=a", DNS_NAME)
MTU_COMMAND = ("cat", "/sys/class/net/eth0/mtu")
POLICY = "meshlab-probe"
_PORT = 8080
_REQUEST_TIMEOUT_S = 5
_DOWNLOAD_TIMEOUT_S = 20
_LIFETIME_S = 1800


def get_image(versions: Versions) -> str:
    """Return the spec's probe image, which must contain BusyBox, or the default."""
    return dict(versions.images).get("probe", IMAGE)


def build_request_command(address: str) -> tuple[str, ...]:
    """Return the command that reads the response headers of a probe pod, which need only small packets."""
    # `wget -T` crashes in BusyBox builds without that feature.
    return ("timeout", str(_REQUEST_TIMEOUT_S), "wget", "-q", "--spider", _format_url(address))


def build_download_command(address: str) -> tuple[str, ...]:
    """Return the command that fetches a file in full-size TCP segments. `ping` would need the NET_RAW capability."""
    return ("timeout", str(_DOWNLOAD_TIMEOUT_S), "wget", "-q", "-O", "/dev/null", _format_url(address))


def _format_url(address: str) -> str:
    host = f"[{address}]" if ":" in address else address
    return f"http://{host}:{_PORT}/sh"


def build_policy() -> Manifest:
    """Return a NetworkPolicy that forbids all connections to the probe pods."""
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": POLICY, "namespace": NAMESPACE, "labels": {LABEL: "true"}},
        "spec": {"podSelector": {"matchLabels": {LABEL: "true"}}, "policyTypes": ["Ingress"]},
    }


def build_pod(name: str, nodes: Sequence[str], image: str = IMAGE) -> Manifest:
    """Return a probe pod for the scheduler to place on one of `nodes`. It meets Pod Security ``restricted``."""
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
            "affinity": {"nodeAffinity": {REQUIRED: build_node_selector(nodes)}},
            # A site may consist of control-plane or dedicated nodes only.
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
        },
    }
