"""The pod network of one machine: CNI plugin readiness and NetworkPolicy enforcement.

A node is not Ready until a plugin has written its configuration to ``/etc/cni/net.d``, which Talos 1.13
preserves across reboots (v1.13.9 ``pkg/machinery/constants``, Overlays). Pods without host networking start
only while the plugin runs. Policies apply only while a plugin that enforces them runs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.client.informer import Informer, Informers
from meshlab.emulate.kubernetes.node.policies import Direction, End, allowed
from meshlab.emulate.network.fabric import Opening
from meshlab.emulate.pods.pods import Pods
from meshlab.emulate.processes.tasks import again_and_again, end

_PLUGINS = (
    "siderolabs/flannel",
    "flannel-io/flannel",
    "flannel/flannel",
    "cilium/cilium",
    "calico/node",
    "meshlab/cni",
)
_KEEPERS = ("networking/kube-network-policies", "cilium/cilium", "calico/node")
"""Both tuples hold suffixes of image names."""
LOOK_S = 0.2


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
        pods: Pods,
        folder: Path,
        client: Callable[[], KubeClient],
        on_configured: Callable[[], None],
    ) -> None:
        self._machine = machine
        self._pods = pods
        self._client = client
        self._on_configured = on_configured
        self._file = folder / "10-pods.conflist"
        self.configured = self._file.exists()
        self._known: Informers | None = None
        self._looking = asyncio.create_task(again_and_again(self._look, LOOK_S), name=f"network of {machine}")

    @property
    def up(self) -> bool:
        """Whether new pods get a network. Unlike real plugins, this waits until the policies are synced."""
        if self._runs(_KEEPERS) and not (
            self._known and all(informer.synced.is_set() for informer in self._read())
        ):
            return False
        return self.configured and self._runs(_PLUGINS)

    def admits(self, opening: Opening) -> bool:
        """Return whether policies allow a connection from or to this machine. A node can always reach its pods."""
        if self._known is None:
            return True
        source = self._end(self._pods.of_process(opening.pid), opening.source)
        target = self._end(self._pods.at(opening.host), opening.target)
        if opening.source == opening.target and (source.pod is None or source.address == target.address):
            return True
        machines: dict[Direction, str] = {"Ingress": opening.target, "Egress": opening.source}
        policies = self._read()[0].items.values()
        return all(
            allowed(policies, direction, source, target, opening.port)
            for direction, machine in machines.items()
            if machine == self._machine
        )

    async def close(self) -> None:
        """Stop polling and stop the informers."""
        await end(self._looking)
        await self._forget()

    async def _look(self) -> None:
        if not self.configured and self._runs(_PLUGINS):
            self._file.parent.mkdir(parents=True, exist_ok=True)
            self._file.write_text("{}\n")
            self.configured = True
            self._on_configured()
        if not self._runs(_KEEPERS):
            await self._forget()
        elif self._known is None:
            self._known = Informers(self._client())
            self._read()

    async def _forget(self) -> None:
        informers, self._known = self._known, None
        if informers is not None:
            await informers.stop()
            await informers.client.close()

    def _runs(self, images: tuple[str, ...]) -> bool:
        running = (container.image.partition("@")[0] for _, container in self._pods.containers(self._machine))
        return any(name.rsplit(":", 1)[0].endswith(images) for name in running)

    def _read(self) -> tuple[Informer, Informer, Informer]:
        assert self._known is not None
        get_informer = self._known.of
        return (
            get_informer("networkpolicies", "networking.k8s.io"),
            get_informer("pods"),
            get_informer("namespaces"),
        )

    def _end(self, key: str | None, machine: str) -> End:
        if key is None:
            return End(self._pods.address_of_machine(machine))
        _, pods, namespaces = self._read()
        namespace, _, name = key.partition("/")
        pod = pods.items.get(key) or {
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"containers": []},
        }
        labels = (namespaces.items.get(namespace) or {}).get("metadata", {}).get("labels") or {}
        return End(self._pods.address(key), pod, labels)
