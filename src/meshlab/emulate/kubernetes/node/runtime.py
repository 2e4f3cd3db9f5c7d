"""The container runtime and pod network interfaces that the kubelet depends on."""

from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.pods.commands import ExecResult
from meshlab.emulate.processes.output import ContainerLogOptions


class ContainerRuntimeState(Protocol):
    """The state of one container. ``started`` means that its startup probe has passed."""

    @property
    def running(self) -> bool: ...

    @property
    def started(self) -> bool: ...

    @property
    def ready(self) -> bool: ...

    @property
    def restarts(self) -> int: ...

    @property
    def message(self) -> str: ...

    @property
    def previous_exit_code(self) -> int | None: ...


class PodRuntimeState(Protocol):
    """The state of a pod and its containers. ``started_at`` is in Unix seconds."""

    @property
    def phase(self) -> str: ...

    @property
    def ready(self) -> bool: ...

    @property
    def restarts(self) -> int: ...

    @property
    def message(self) -> str: ...

    @property
    def started_at(self) -> float | None: ...

    @property
    def containers(self) -> Mapping[str, ContainerRuntimeState]: ...


class PodNetworkStatus(Protocol):
    """Whether a CNI plugin has ever been ``configured`` on a machine, and whether it is ``up`` now."""

    @property
    def configured(self) -> bool: ...

    @property
    def up(self) -> bool: ...


class PodRuntime(Protocol):
    """A runtime that runs, probes and restarts the containers of pods.

    A `pod_key` is ``namespace/name``. `volumes` maps volume names to host directories. `config` holds the files
    of each ConfigMap, Secret or projected source, by file name.
    """

    async def start(
        self,
        machine: str,
        pod: Object,
        volumes: Mapping[str, Path],
        config: Mapping[str, Mapping[str, bytes]],
    ) -> None: ...

    async def stop(self, machine: str, pod_key: str, grace_s: float) -> None: ...

    def update_config_files(self, pod_key: str, config: Mapping[str, Mapping[str, bytes]]) -> None: ...

    def run(self, pod_key: str, container: str, command: Sequence[str]) -> ExecResult: ...

    def state(self, pod_key: str) -> PodRuntimeState: ...

    def logs(
        self, pod_key: str, container: str | None, options: ContainerLogOptions
    ) -> AsyncIterator[bytes]: ...

    def address(self, pod_key: str) -> str: ...
