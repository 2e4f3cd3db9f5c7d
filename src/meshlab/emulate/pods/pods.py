"""The pod runtime of the emulated kubelets.

Containers run as local processes. The emulated network exposes their ports at the pod's
address. A pod key is ``namespace/name``.
"""

import asyncio
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods.commands import ExecResult, run_init_container
from meshlab.emulate.pods.confinement import check_seccomp, check_volume_permissions
from meshlab.emulate.pods.containers import Backoff, Container, ContainerContext
from meshlab.emulate.pods.pod_spec import PodAddresses, Spec, build_environment, pod_key, safe_join
from meshlab.emulate.pods.vault import rewrite_to_loopback
from meshlab.emulate.processes.output import ContainerLog, ContainerLogOptions
from meshlab.emulate.processes.processes import ProcessTable

_LOG_POLL_S = 0.1


@dataclass(frozen=True)
class ContainerState:
    """A container's status. ``started`` means that its startup probe passed; ``message`` describes any problem.

    ``previous_exit_code`` is the exit status of the previous run.
    """

    running: bool
    started: bool
    ready: bool
    restarts: int
    message: str
    previous_exit_code: int | None = None


@dataclass(frozen=True)
class PodState:
    """A pod's status. ``message`` describes any problem; ``started_at`` is in Unix seconds."""

    phase: str
    ready: bool
    restarts: int
    message: str
    started_at: float | None
    containers: Mapping[str, ContainerState]


@dataclass
class _Pod:
    machine: str
    address: str
    loopback_address: str | None
    """None for a ``hostNetwork`` pod."""
    folder: Path
    """Holds ``c/`` (a directory per container), ``v/`` (volumes) and ``s/`` (shared by the containers)."""
    containers: list[Container] = field(default_factory=list)
    init_logs: dict[str, ContainerLog] = field(default_factory=dict)
    ports: set[int] = field(default_factory=set)
    message: str = ""
    """Why the containers could not be created. Empty if they were."""


class LocalPodRuntime:
    """Runs the pods of all machines in an emulated cluster.

    Parameters
    ----------
    machines
        The cluster address of each machine.
    state_dir
        Holds each pod's configuration, logs and ``emptyDir`` volumes until the pod stops.
    pod_network
        The pod CIDR. Each pod name gets its own address.
    chain_speed
        The speed-up factor for chain node startup and sync.
    cloud
        Returns the environment variables that point Vault at the cloud API, given a machine name.
    """

    def __init__(
        self,
        network: EmulatedNetwork,
        processes: ProcessTable,
        state_dir: Path,
        machines: Mapping[str, str],
        *,
        pod_network: str = "10.244.0.0/16",
        chain_speed: float = 60.0,
        cloud: Callable[[str], Mapping[str, str]] = lambda machine: {},
        backoff: Backoff | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._network = network
        self._processes = processes
        self._folder = state_dir / "pods"
        self._machines = dict(machines)
        self._addresses = PodAddresses(pod_network, machines.values())
        self._chain_speed = chain_speed
        self._cloud = cloud
        self._backoff = backoff if backoff is not None else Backoff()
        self._sleep = sleep
        self._pods: dict[str, _Pod] = {}
        self.proxies: dict[str, int] = {}
        """For each machine, the local proxy port through which Vault reaches the Kubernetes API."""

    async def start(
        self,
        machine: str,
        pod: Spec,
        volumes: Mapping[str, Path],
        config: Mapping[str, Mapping[str, bytes]],
    ) -> None:
        """Start a pod's containers without waiting for them to become ready.

        Parameters
        ----------
        volumes
            The host directory of each persistent volume, by volume name.
        config
            The files of each ConfigMap and Secret: by volume name for mounts, by object name for variables.

        Raises
        ------
        RuntimeError
            A pod with this name is already running.
        """
        key = pod_key(pod)
        if key in self._pods:
            raise RuntimeError(f"pod {key} already runs on {self._pods[key].machine}")
        folder = self._folder / key.replace("/", "_")
        host = self._machines[machine]
        uses_pod_network = not pod["spec"].get("hostNetwork", False)
        address = self._addresses.get_address(key) if uses_pod_network else host
        entry = _Pod(machine, address, loopback(address) if uses_pod_network else None, folder)
        self._pods[key] = entry
        try:
            folders = self._create_volumes(pod, folder, volumes, config)
            for spec in (*pod["spec"].get("initContainers", []), *pod["spec"].get("containers", [])):
                check_volume_permissions(pod, spec)
            for spec in pod["spec"].get("initContainers", []):
                variables = build_environment(pod, spec, address=address, host_address=host, config=config)
                self._run_init_container(pod, spec, folders, variables, entry)
            for spec in pod["spec"].get("containers", []):
                variables = build_environment(pod, spec, address=address, host_address=host, config=config)
                context = self._build_context(
                    pod, entry, folders, safe_join(folder / "c", spec["name"]), variables
                )
                policy = str(pod["spec"].get("restartPolicy", "Always"))
                container = Container(
                    spec,
                    context,
                    self._processes,
                    policy=policy,
                    backoff=self._backoff,
                    sleep=self._sleep,
                    seccomp_failure=check_seccomp(pod, spec),
                )
                entry.containers.append(container)
                await container.start()
        except (OSError, ValueError) as error:
            entry.message = f"CreateContainerConfigError: {error}"

    def _run_init_container(
        self, pod: Spec, spec: Spec, folders: Mapping[str, Path], variables: Mapping[str, str], entry: _Pod
    ) -> None:
        name = pod["metadata"]["name"]
        namespace = pod["metadata"].get("namespace", "default")

        def rewrite_addresses(text: str) -> str:
            return rewrite_to_loopback(
                text, pod_name=name, namespace=namespace, address_of=self._addresses.get_address
            )

        scratch = safe_join(entry.folder / "c", spec["name"])
        scratch.mkdir(parents=True, exist_ok=True, mode=0o700)
        log = scratch / f"{spec['name']}.log"
        entry.init_logs[spec["name"]] = ContainerLog(log)
        run_init_container(spec, folders, variables, rewrite_addresses, log)

    def _build_context(
        self, pod: Spec, entry: _Pod, folders: Mapping[str, Path], scratch: Path, variables: Mapping[str, str]
    ) -> ContainerContext:
        async def expose(ports: dict[int, int]) -> None:
            for port, internal_port in ports.items():
                await self._network.expose(
                    entry.machine, port, ("127.0.0.1", internal_port), address=entry.loopback_address
                )
                entry.ports.add(port)

        return ContainerContext(
            namespace=pod["metadata"].get("namespace", "default"),
            pod_name=pod["metadata"]["name"],
            machine=entry.machine,
            folders=folders,
            scratch=scratch,
            shared=entry.folder / "s",
            variables=variables,
            address_of=self._addresses.get_address,
            expose=expose,
            chain_speed=self._chain_speed,
            cloud=self._cloud(entry.machine),
            account=str(pod["spec"].get("serviceAccountName", "default")),
            proxy=self.proxies.get(entry.machine, 0),
        )

    @staticmethod
    def _create_volumes(
        pod: Spec, folder: Path, volumes: Mapping[str, Path], config: Mapping[str, Mapping[str, bytes]]
    ) -> dict[str, Path]:
        """Create empty volumes and write ConfigMap and Secret files with owner-only permissions.

        Volumes have their own parent directory, so that a volume's name cannot collide with a container's
        scratch directory.
        """
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        folders = dict(volumes)
        for volume in pod["spec"].get("volumes", []):
            name = volume["name"]
            if name in folders:
                continue
            volume_dir = folders[name] = safe_join(folder / "v", name)
            volume_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
            _write_files(volume_dir, config.get(name, {}))
        return folders

    def update_config_files(self, pod_key: str, config: Mapping[str, Mapping[str, bytes]]) -> None:
        """Update the mounted ConfigMaps and Secrets of a running pod. Its processes are not notified."""
        entry = self._pods.get(pod_key)
        for name, files in config.items():
            if entry is not None and (volume_dir := safe_join(entry.folder / "v", name)).is_dir():
                _write_files(volume_dir, files)

    def run(self, pod_key: str, container: str, command: Sequence[str]) -> ExecResult:
        """Run a command in a container. Raise `KeyError` if the pod or container does not exist."""
        return _find_container(self._pods.get(pod_key), pod_key, container).run(command)

    async def stop(self, machine: str, pod_key: str, grace_s: float = 30.0) -> None:
        """Gracefully stop and remove a pod, keeping its persistent volumes. Do nothing if it is not on this machine."""
        entry = self._pods.get(pod_key)
        if entry is None or entry.machine != machine:
            return
        await asyncio.gather(*(container.stop(grace_s) for container in entry.containers))
        for port in entry.ports:
            await self._network.withdraw(machine, port, address=entry.loopback_address)
        shutil.rmtree(entry.folder, ignore_errors=True)
        self._pods.pop(pod_key, None)

    async def lose_power(self, machine: str) -> None:
        """Kill and remove all pods of a machine, keeping their persistent volumes.

        Power the machine off in the emulated network first, so that peers do not see connections close.
        """
        keys = [key for key, entry in self._pods.items() if entry.machine == machine]
        await asyncio.gather(*(self.stop(machine, key, 0.0) for key in keys))

    def running(self, machine: str | None = None) -> list[str]:
        """Return the keys of all pods, or of those on one machine."""
        return sorted(key for key, entry in self._pods.items() if machine in (None, entry.machine))

    def containers(self, machine: str, *, exited: bool = False) -> list[tuple[str, Container]]:
        """Return (pod key, container) for a machine's running containers, or for its `exited` ones."""
        return [
            (key, container)
            for key in self.running(machine)
            for container in self._pods[key].containers
            if (not container.running and container.log.exists() if exited else container.running)
        ]

    def state(self, pod_key: str) -> PodState:
        """Return a pod's status. Raise `KeyError` if it has not been started."""
        entry = self._pods[pod_key]
        containers = entry.containers
        for container in containers:
            container.output.poll()
        restarts = sum(container.restarts for container in containers)
        message = entry.message or "; ".join(c.message for c in containers if c.message)
        start_times = [c.started_at for c in containers if c.started_at is not None]
        ready = bool(containers) and not entry.message and all(c.ready for c in containers)
        container_states = {
            c.name: ContainerState(c.running, c.started, c.ready, c.restarts, c.message, c.previous_exit_code)
            for c in containers
        }
        started_at = min(start_times) if start_times else None
        return PodState(self._compute_phase(entry), ready, restarts, message, started_at, container_states)

    @staticmethod
    def _compute_phase(entry: _Pod) -> str:
        containers = entry.containers
        if entry.message or not containers or any(c.started_at is None for c in containers):
            return "Pending"
        if all(c.finished for c in containers):
            return "Succeeded" if all(c.exit_code == 0 for c in containers) else "Failed"
        return "Running"

    def address(self, pod_key: str) -> str:
        """Return a pod's cluster address, even before it has started."""
        entry = self._pods.get(pod_key)
        return entry.address if entry is not None else self._addresses.get_address(pod_key)

    def get_machine_address(self, machine: str) -> str:
        """Return a machine's cluster address, or an address in the documentation range for an unknown machine."""
        return self._machines.get(machine, "192.0.2.1")

    def find_by_address(self, host: str) -> str | None:
        """Return the key of the pod at a loopback address, excluding ``hostNetwork`` pods."""
        return next((key for key, entry in self._pods.items() if entry.loopback_address == host), None)

    def find_by_pid(self, pid: int | None) -> str | None:
        """Return the key of the pod that owns a process, excluding ``hostNetwork`` pods."""
        for key, entry in self._pods.items():
            children = (self._processes.get(container.process_name) for container in entry.containers)
            if entry.loopback_address and any(child is not None and child.pid == pid for child in children):
                return key
        return None

    async def logs(
        self, pod_key: str, container: str | None, options: ContainerLogOptions
    ) -> AsyncGenerator[bytes]:
        """Stream complete log lines of a container, by default the first. Following stops when the pod does.

        Raise `LookupError` if the pod, container or requested run does not exist.
        """
        entry = self._pods.get(pod_key)
        init_log = entry.init_logs.get(container or "") if entry else None
        output = init_log or _find_container(entry, pod_key, container).output
        position = None
        while True:
            lines, position = output.read(options, position)
            if lines:
                yield lines
            if init_log or options.previous or not options.follow or self._pods.get(pod_key) is not entry:
                return
            await asyncio.sleep(_LOG_POLL_S)

    async def close(self, grace_s: float = 5.0) -> None:
        """Stop all pods."""
        pods = [(entry.machine, key) for key, entry in self._pods.items()]
        await asyncio.gather(*(self.stop(machine, key, grace_s) for machine, key in pods))
        shutil.rmtree(self._folder, ignore_errors=True)


def _write_files(volume_dir: Path, files: Mapping[str, bytes]) -> None:
    """Write files into a volume with owner-only permissions."""
    for file, content in files.items():
        target = safe_join(volume_dir, file)
        target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        target.touch(mode=0o600)
        if target.read_bytes() != content:
            target.write_bytes(content)


def _find_container(entry: _Pod | None, pod_key: str, container: str | None) -> Container:
    if entry is None:
        raise KeyError(f"no pod {pod_key} runs here")
    for candidate in entry.containers:
        if container in (None, candidate.name):
            return candidate
    names = ", ".join(candidate.name for candidate in entry.containers)
    raise KeyError(f"pod {pod_key} has no container {container!r}; it has: {names}")
