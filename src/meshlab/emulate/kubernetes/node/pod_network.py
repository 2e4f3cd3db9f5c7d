"""The pod network of one machine: CNI plugin readiness and NetworkPolicy enforcement.

A node is not Ready until a plugin has written its configuration to ``/etc/cni/net.d``, which Talos 1.13
preserves across reboots (v1.13.9 ``pkg/machinery/constants``, Overlays). Pods without host networking start
only while the plugin runs. Policies apply only while a plugin that enforces them runs.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.client.informer import Informer, InformerFactory
from meshlab.emulate.kubernetes.node.policies import Direction, PolicyEndpoint, is_connection_allowed
from meshlab.emulate.network.emulated_network import ConnectionAttempt
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes.tasks import cancel_and_wait, repeat_forever

_CNI_IMAGES = (
    "siderolabs/flannel",
    "flannel-io/flannel",
    "flannel/flannel",
    "cilium/cilium",
    "calico/node",
    "meshlab/cni",
)
_POLICY_ENFORCER_IMAGES = ("networking/kube-network-policies", "cilium/cilium", "calico/node")
"""Both tuples hold suffixes of image names."""
POLL_INTERVAL_S = 0.2


class PodNetwork:
    """Track the CNI plugin on a machine and apply network policies to its connections.

    Parameters
    ----------
    folder
        The machine's ``/etc/cni/net.d``.
    create_client
        Returns a new client that may read pods, namespaces and network policies.
    on_configured
        Called when a plugin first writes its configuration.
    """

    def __init__(
        self,
        machine: str,
        pods: LocalPodRuntime,
        folder: Path,
        create_client: Callable[[], KubeClient],
        on_configured: Callable[[], None],
    ) -> None:
        self._machine = machine
        self._pods = pods
        self._create_client = create_client
        self._on_configured = on_configured
        self._config_file = folder / "10-pods.conflist"
        self.configured = self._config_file.exists()
        self._informers: InformerFactory | None = None
        self._poll_task = asyncio.create_task(
            repeat_forever(self._poll_plugins, POLL_INTERVAL_S), name=f"network of {machine}"
        )

    @property
    def up(self) -> bool:
        """Whether new pods get a network. Unlike real plugins, this waits until the policies are synced."""
        if self._is_any_image_running(_POLICY_ENFORCER_IMAGES) and not (
            self._informers and all(informer.synced.is_set() for informer in self._get_informers())
        ):
            return False
        return self.configured and self._is_any_image_running(_CNI_IMAGES)

    def admits(self, attempt: ConnectionAttempt) -> bool:
        """Return whether policies allow a connection from or to this machine. A node can always reach its pods."""
        if self._informers is None:
            return True
        source = self._resolve_endpoint(self._pods.find_by_pid(attempt.pid), attempt.source)
        target = self._resolve_endpoint(self._pods.find_by_address(attempt.host), attempt.target)
        if attempt.source == attempt.target and (source.pod is None or source.address == target.address):
            return True
        machines: dict[Direction, str] = {"Ingress": attempt.target, "Egress": attempt.source}
        policies = self._get_informers()[0].items.values()
        return all(
            is_connection_allowed(policies, direction, source, target, attempt.port)
            for direction, machine in machines.items()
            if machine == self._machine
        )

    async def close(self) -> None:
        """Stop polling and stop the informers."""
        await cancel_and_wait(self._poll_task)
        await self._stop_informers()

    async def _poll_plugins(self) -> None:
        if not self.configured and self._is_any_image_running(_CNI_IMAGES):
            self._config_file.parent.mkdir(parents=True, exist_ok=True)
            self._config_file.write_text("{}\n")
            self.configured = True
            self._on_configured()
        if not self._is_any_image_running(_POLICY_ENFORCER_IMAGES):
            await self._stop_informers()
        elif self._informers is None:
            self._informers = InformerFactory(self._create_client())
            self._get_informers()

    async def _stop_informers(self) -> None:
        informers, self._informers = self._informers, None
        if informers is not None:
            await informers.stop()
            await informers.client.close()

    def _is_any_image_running(self, images: tuple[str, ...]) -> bool:
        running_images = (
            container.image.partition("@")[0] for _, container in self._pods.containers(self._machine)
        )
        return any(name.rsplit(":", 1)[0].endswith(images) for name in running_images)

    def _get_informers(self) -> tuple[Informer, Informer, Informer]:
        """Return the informers for network policies, pods and namespaces, starting them on first use."""
        assert self._informers is not None
        get_informer = self._informers.get_informer
        return (
            get_informer("networkpolicies", "networking.k8s.io"),
            get_informer("pods"),
            get_informer("namespaces"),
        )

    def _resolve_endpoint(self, key: str | None, machine: str) -> PolicyEndpoint:
        if key is None:
            return PolicyEndpoint(self._pods.get_machine_address(machine))
        _, pods, namespaces = self._get_informers()
        namespace, _, name = key.partition("/")
        pod = pods.items.get(key) or {
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"containers": []},
        }
        labels = (namespaces.items.get(namespace) or {}).get("metadata", {}).get("labels") or {}
        return PolicyEndpoint(self._pods.address(key), pod, labels)
