"""The CPU and memory of a Talos node that workloads cannot request.

Values are from Talos v1.13.9 (``pkg/machinery/constants``, ``controllers/k8s``), in cores and bytes.
"""

MIB = 2**20
RESERVED = {
    "control-plane": {"cores": 0.05, "memory": (512 + 100) * MIB},
    "worker": {"cores": 0.05, "memory": (384 + 100) * MIB},
}
"""The kubelet's systemReserved plus its hard eviction threshold of 100 MiB, by node role."""
STATIC_PODS = {"cores": 0.26, "memory": 832 * MIB, "pods": 3}
"""The requests of kube-apiserver, kube-controller-manager and kube-scheduler together."""
NETWORK_PODS = {"cores": 0.1, "memory": 50 * MIB, "pods": 2}
"""The requests of flannel and kube-proxy together."""


def get_system_overhead(control_plane: bool) -> tuple[float, float]:
    """Return the cores and bytes of memory that a default node reserves or gives to system pods, except CoreDNS."""
    overheads = (
        [RESERVED["control-plane"], NETWORK_PODS, STATIC_PODS]
        if control_plane
        else [RESERVED["worker"], NETWORK_PODS]
    )
    return sum(overhead["cores"] for overhead in overheads), sum(overhead["memory"] for overhead in overheads)
