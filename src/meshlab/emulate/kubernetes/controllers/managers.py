"""The emulated kube-controller-manager and kube-scheduler. Each runs its controllers while it is the leader."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.client.leader import ElectionTimes, LeaderElector
from meshlab.emulate.kubernetes.controllers.base import Controller
from meshlab.emulate.kubernetes.controllers.cleanup import (
    GarbageCollector,
    NamespaceController,
    PodGarbageCollector,
)
from meshlab.emulate.kubernetes.controllers.disruption import DisruptionController
from meshlab.emulate.kubernetes.controllers.endpoints import EndpointsController
from meshlab.emulate.kubernetes.controllers.nodelifecycle import NodeLifecycleController, NodeTimes
from meshlab.emulate.kubernetes.controllers.replicas import (
    DaemonSetController,
    DeploymentController,
    ReplicaSetController,
)
from meshlab.emulate.kubernetes.controllers.scheduler import PodScheduler
from meshlab.emulate.kubernetes.controllers.statefulset import StatefulSetController
from meshlab.emulate.kubernetes.controllers.volumes import VolumeBinder
from meshlab.emulate.processes.tasks import cancel_and_wait


@dataclass(frozen=True)
class ManagerTimes:
    """The timing settings of both components. Tests shorten them; the emulated cluster uses the upstream defaults."""

    election: ElectionTimes = field(default_factory=ElectionTimes)
    nodes: NodeTimes = field(default_factory=NodeTimes)
    orphan_after_s: float = 40.0
    """How long a pod's node must be missing before the pod is deleted."""


async def _run_controllers(informers: InformerFactory, controllers: Sequence[Controller]) -> None:
    tasks = [asyncio.create_task(controller.run(), name=controller.name) for controller in controllers]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:  # A manager that has just lost its lease is cancelled again when it is stopped.
            await informers.stop()


class EmulatedManagers:
    """The controller manager and scheduler of one control-plane node.

    Parameters
    ----------
    manager, scheduler
        API clients for ``system:kube-controller-manager`` and ``system:kube-scheduler``. :meth:`stop` closes them.
    identity
        The machine name, used as the holder identity of the leases.
    ca_pem
        The cluster CA certificate, published as ``kube-root-ca.crt``.
    """

    def __init__(
        self,
        manager: KubeClient,
        scheduler: KubeClient,
        identity: str,
        ca_pem: bytes,
        times: ManagerTimes | None = None,
    ) -> None:
        self._manager = manager
        self._scheduler = scheduler
        self._ca_pem = ca_pem
        self._times = times or ManagerTimes()
        election = self._times.election
        self.manager_elector = LeaderElector(
            manager, "kube-controller-manager", identity, self._run_controller_manager, election
        )
        self.scheduler_elector = LeaderElector(
            scheduler, "kube-scheduler", identity, self._run_scheduler, election
        )
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self) -> None:
        """Join both leader elections."""
        self._tasks = [
            asyncio.create_task(self.manager_elector.run(), name="kube-controller-manager"),
            asyncio.create_task(self.scheduler_elector.run(), name="kube-scheduler"),
        ]

    async def stop(self) -> None:
        """Stop both components without releasing their leases, as in a machine crash."""
        await cancel_and_wait(*self._tasks)
        await self._manager.close()
        await self._scheduler.close()

    async def kill(self) -> None:
        """Stop both components. This equals :meth:`stop`, because they have no graceful shutdown."""
        await self.stop()

    async def _run_controller_manager(self) -> None:
        informers = InformerFactory(self._manager)
        controllers: list[Controller] = [
            StatefulSetController(informers),
            DeploymentController(informers),
            ReplicaSetController(informers),
            DaemonSetController(informers),
            VolumeBinder(informers),
            EndpointsController(informers),
            DisruptionController(informers),
            NodeLifecycleController(informers, self._times.nodes),
            PodGarbageCollector(informers, self._times.orphan_after_s),
            NamespaceController(informers, self._ca_pem),
            GarbageCollector(informers),
        ]
        await _run_controllers(informers, controllers)

    async def _run_scheduler(self) -> None:
        informers = InformerFactory(self._scheduler)
        await _run_controllers(informers, [PodScheduler(informers)])
