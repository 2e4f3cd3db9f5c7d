"""Run one container of an emulated pod as a local process, with probes and restart back-off.

A Vault container runs a real server, and a blockchain container runs an emulated node. Any other container is a
placeholder without a process.
"""

import asyncio
import os
import re
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from meshlab.emulate.image_catalog import is_discontinued
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.pods import commands, confinement, kms_seal, vault_limits
from meshlab.emulate.pods.chain.table import CHAIN_BY_KIND, CLIENT_BY_KIND, CLIENT_BY_PROGRAM
from meshlab.emulate.pods.command_validation import (
    NoSuchProgram,
    StartupFailure,
    check_command,
    parse_command,
)
from meshlab.emulate.pods.commands import ExecResult, build_maintenance_command
from meshlab.emulate.pods.consensus import build_engine_args
from meshlab.emulate.pods.pod_spec import (
    ContainerKind,
    Spec,
    classify_image,
    is_openbao,
    list_declared_ports,
    prepare_working_directory,
    resolve_host_path,
    resolve_mounts,
    rewrite_mount_paths,
)
from meshlab.emulate.pods.probes import ProbeTarget, ProbeTiming, ProbeTracker, fetch_http_status, run_probe
from meshlab.emulate.pods.vault import (
    SERVICE_REGISTRATION_PATTERN,
    VAULT_COMPATIBILITY_CONFIG,
    build_local_config,
    rewrite_to_loopback,
)
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.output import ContainerLog
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.live import private_file
from meshlab.review.compatibility import lacks_kms_seal

_SOURCE_ROOT = Path(__file__).parents[3]
"""The directory that contains the ``meshlab`` package."""
_NEUTRAL_CWD = Path("/")
"""A working directory that contains no pod files."""


@dataclass(frozen=True)
class Backoff:
    """The kubelet's restart back-off.

    The first restart is immediate. The delay then starts at ``initial_s`` and doubles up to ``limit_s``. It
    resets once a container has run for ``reset_s``.
    """

    initial_s: float = 10.0
    limit_s: float = 300.0
    reset_s: float = 600.0


@dataclass(frozen=True)
class ContainerContext:
    """The pod, machine, directories and environment in which a container runs.

    Parameters
    ----------
    folders
        The host directory of each volume.
    scratch
        A private directory for the container's generated files and log.
    shared
        A directory shared by all containers of the pod.
    address_of
        Returns a pod's cluster address, given "namespace/name".
    expose
        Forwards pod ports to ports on 127.0.0.1, given {pod port: internal port}.
    chain_speed
        The speed-up factor for blockchain node startup and sync.
    cloud
        The environment variables that point Vault at the cloud API.
    account, proxy
        The pod's service account, and the local proxy port through which Vault calls Kubernetes as that account.
    """

    namespace: str
    pod_name: str
    machine: str
    folders: Mapping[str, Path]
    scratch: Path
    shared: Path
    variables: Mapping[str, str]
    address_of: Callable[[str], str]
    expose: Callable[[dict[int, int]], Awaitable[None]]
    chain_speed: float
    cloud: Mapping[str, str]
    account: str = "default"
    proxy: int = 0


@dataclass(frozen=True)
class _LaunchSpec:
    argv: list[str]
    env: dict[str, str]
    ports: dict[int, int]
    cwd: Path


class Container:
    """A supervised container process. A placeholder container has no process and always counts as running.

    `policy` is the pod's ``restartPolicy``. If `seccomp_failure` is set, every start fails with it.
    """

    def __init__(
        self,
        spec: Spec,
        context: ContainerContext,
        processes: ProcessTable,
        *,
        policy: str,
        backoff: Backoff,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        seccomp_failure: StartupFailure | None = None,
    ) -> None:
        self._seccomp_failure = seccomp_failure
        self.name = str(spec["name"])
        self.image = str(spec.get("image", ""))
        self.kind = classify_image(self.image)
        self.log = context.scratch / f"{self.name}.log"
        self.output = ContainerLog(self.log)
        self.restarts = 0
        self.previous_exit_code: int | None = None
        self.started_at: float | None = None
        self.running = False
        self.exit_code: int | None = None
        self.message = ""
        self.account = f"{context.namespace}:{context.account}"
        self.active_label = ""
        """The pod label that marks the active Vault server; empty without Kubernetes service registration."""
        self._last_launch_spec: _LaunchSpec | None = None
        self._spec = spec
        self._context = context
        self._processes = processes
        self._restart_policy = policy
        self._backoff = backoff
        self._sleep = sleep
        self._readiness: ProbeTracker | None = None
        self._startup_probe_passed = False
        self._ports: dict[int, int] = {}
        """Maps pod ports to ports on 127.0.0.1. For Vault, the lowest pod port is taken to be the API."""
        self._tasks: list[asyncio.Task[None]] = []
        self._launch_lock = asyncio.Lock()

    @property
    def process_name(self) -> str:
        """Name of the process in the process table."""
        return f"pod-{self._context.namespace}-{self._context.pod_name}-{self.name}"

    @property
    def started(self) -> bool:
        """Whether it runs and its startup probe, if any, has passed."""
        return self.running and (self._startup_probe_passed or "startupProbe" not in self._spec)

    @property
    def ready(self) -> bool:
        """Whether it has started and its readiness probe, if any, passes."""
        return self.started and (self._readiness is None or self._readiness.passing)

    @property
    def finished(self) -> bool:
        """Whether the container has exited and will not restart."""
        return self.exit_code is not None

    async def start(self) -> None:
        """Start the container and its restart loop."""
        self._context.scratch.mkdir(parents=True, exist_ok=True, mode=0o700)
        if self.kind is ContainerKind.PLACEHOLDER:
            klog_prefix = time.strftime("I%m%d %H:%M:%S.000000       1 main.go:1]", time.gmtime())
            self.log.write_text(
                f"{klog_prefix} {self.image or 'no image'}: emulator placeholder; runs nothing\n"
            )
            mounts = resolve_mounts(self._spec, self._context.folders, self._context.variables)
            self.exit_code = 0 if commands.run_find_delete(self._spec, mounts) else None
            self.running = not self.finished
            self._startup_probe_passed = True
            self.started_at = time.time()
            return
        self._tasks.append(asyncio.create_task(self._supervise(), name=f"{self.process_name} restarts"))

    async def _supervise(self) -> None:
        wait_s = 0.0
        while True:
            started_at = time.monotonic()
            code = await self._run_once()
            self.running = False
            if code is not None and not self._should_restart(code):
                self.exit_code = code
                self.message = f"exited with status {code}"
                return
            if time.monotonic() - started_at > self._backoff.reset_s:
                wait_s = 0.0
            if wait_s:
                reason = (
                    f'ImagePullBackOff: Back-off pulling image "{self.image}"'
                    if is_discontinued(self.image)
                    else f"CrashLoopBackOff: back-off {wait_s:g}s restarting failed container={self.name} "
                    f"pod={self._context.pod_name}"
                )
                self.message = f"{reason}; {self.message}"
                await self._sleep(wait_s)
            wait_s = min(max(2 * wait_s, self._backoff.initial_s), self._backoff.limit_s)
            self.restarts += 1
            self.previous_exit_code = code
            self.output.mark_restart()

    def _should_restart(self, code: int) -> bool:
        return self._restart_policy == "Always" or (self._restart_policy == "OnFailure" and code != 0)

    async def _run_once(self) -> int | None:
        """Run the process and return its exit status, or None if it could not be started."""
        if is_discontinued(self.image):
            self.message = f"ErrImagePull: failed to pull image {self.image}: not found"
            return None
        try:
            failure = check_command(self._spec) or self._seccomp_failure
            if failure is not None:
                return self._record_failure(failure)
            async with self._launch_lock:
                launch = await self._build_launch_spec()
                self._last_launch_spec, self._ports = launch, launch.ports
                child = await self._processes.spawn(
                    self.process_name,
                    launch.argv,
                    env=launch.env,
                    log=self.log,
                    machine=self._context.machine,
                    cwd=launch.cwd,
                )
                await self._context.expose(launch.ports)
                await self._start_maintenance_script(launch, child.pid)
        except kms_seal.SealError as error:
            text = (
                f'Error configuring seal "awskms": error fetching AWS KMS wrapping key information: {error}'
            )
            return self._record_failure(StartupFailure(1, text))
        except (OSError, ValueError, binaries.MissingBinary) as error:
            kind = "RunContainerError" if isinstance(error, NoSuchProgram) else "CreateContainerError"
            self.message = f"{kind}: {error}"
            return None
        readiness = self._spec.get("readinessProbe")
        # Set this before the container counts as running, or it would briefly appear ready.
        self._readiness = ProbeTracker(ProbeTiming.from_spec(readiness)) if readiness else None
        self._startup_probe_passed = False
        self.running = True
        self.started_at = time.time()
        self.message = ""
        probe_task = asyncio.create_task(self._run_probes(), name=f"{self.process_name} probes")
        try:
            code = await child.wait()
        finally:
            await cancel_and_wait(probe_task)
        await self._processes.kill(self._maintenance_process_name)
        self.message = f"killed by signal {-code}" if code < 0 else f"exited with status {code}"
        return code

    def _record_failure(self, failure: StartupFailure) -> int:
        with self.log.open("a") as log:
            log.write(failure.text + "\n")
        self.started_at, self.message = time.time(), f"exited with status {failure.status}"
        return failure.status

    @property
    def _maintenance_process_name(self) -> str:
        return f"keeper-{self._context.namespace}-{self._context.pod_name}-{self.name}"

    async def _start_maintenance_script(self, launch: _LaunchSpec, server_pid: int) -> None:
        """Start Vault's maintenance script if the container's command includes it."""
        argv = (
            build_maintenance_command(self._spec, launch.cwd, launch.argv[0], server_pid)
            if self.kind is ContainerKind.VAULT
            else None
        )
        if argv is not None:
            env = {name: launch.env.get(name, "") for name in ("PATH", "HOME", "VAULT_API_ADDR")}
            machine = self._context.machine
            await self._processes.spawn(
                self._maintenance_process_name, argv, env=env, log=self.log, machine=machine, cwd=launch.cwd
            )

    async def _build_launch_spec(self) -> _LaunchSpec:
        env = {"PATH": os.environ.get("PATH", os.defpath), "HOME": str(self._context.scratch)}
        if self.kind is ContainerKind.VAULT:
            return await self._build_vault_launch_spec(env | dict(self._context.cloud))
        # an installed package is already importable
        if _SOURCE_ROOT.name not in ("site-packages", "dist-packages"):
            env["PYTHONPATH"] = str(_SOURCE_ROOT)
        confinement.require_data_volume(self._spec)
        program, options = parse_command(self._spec)
        client = CLIENT_BY_PROGRAM.get(program, CLIENT_BY_KIND[self.kind])
        data = self._find_data_dir() / self.kind
        # A client with a folder of its own keeps its data there, unless an earlier release has put it beside that.
        if len(folder := PurePosixPath(options.get(client.data_option, "")).parts) > 2 and not data.exists():
            data = data.with_name(folder[2])
        internal_port = free_port()
        ports = confinement.list_exposed_ports(self._spec, self._context.variables)
        if ports is None:
            ports = [port for _, port in list_declared_ports(self._spec)] or [
                CLIENT_BY_KIND[self.kind].rpc_port
            ]
        # -P prevents imports from the working directory.
        argv = [sys.executable, "-P", "-s", "-m", "meshlab.emulate.pods.chain.node"]
        chain = CHAIN_BY_KIND[self.kind]
        argv += [f"--chain={chain}", f"--data={data}", f"--listen=127.0.0.1:{internal_port}"]
        argv += [f"--speed={self._context.chain_speed}"]
        if client.get_network_id:
            argv += [f"--network-id={client.get_network_id(options)}"]
        argv += build_engine_args(
            self.kind,
            self._spec,
            self.prepare_mounts(),
            self._context.shared,
        )
        return _LaunchSpec(argv, env, dict.fromkeys(ports, internal_port), _NEUTRAL_CWD)

    def run(self, command: Sequence[str]) -> ExecResult:
        """Run a command in the container. This may block for several seconds."""
        cli_name = "bao" if is_openbao(self.image) else "vault"
        if (
            self.kind is ContainerKind.VAULT
            and self._last_launch_spec
            and list(command) == [cli_name, "status"]
        ):
            address = f"https://127.0.0.1:{self._ports[min(self._ports)]}"
            return commands.run_vault_status(
                self._last_launch_spec.argv[0], self._last_launch_spec.env | {"VAULT_ADDR": address}
            )
        mounts = resolve_mounts(self._spec, self._context.folders, self._context.variables)
        return commands.run(command, mounts, lambda number: self._processes.send(self.process_name, number))

    async def is_vault_active(self) -> bool | None:
        """Return whether the container's Vault server is the active node, or None if it does not respond."""
        port = self._ports[min(self._ports)]
        status = await fetch_http_status(port, "/v1/sys/health", https=True, timeout_s=5.0)
        return None if status is None else status == 200

    def _find_data_dir(self) -> Path:
        """Return the first writable volume's directory, or a scratch directory that is deleted with the pod."""
        for mount in self._spec.get("volumeMounts", []):
            if mount["name"] in self._context.folders and not mount.get("readOnly", False):
                return self._context.folders[mount["name"]]
        return self._context.scratch / "data"

    def prepare_mounts(self) -> list[tuple[str, Path]]:
        """Return (mount path, host path) pairs. Like the kubelet, create missing directories."""
        mounts = resolve_mounts(self._spec, self._context.folders, self._context.variables)
        for _, host_path in mounts:
            if not host_path.exists():
                host_path.mkdir(parents=True)
        return mounts

    async def _build_vault_launch_spec(self, env: dict[str, str]) -> _LaunchSpec:
        context = self._context
        openbao = is_openbao(self.image)
        server = binaries.select_vault_name(openbao=openbao)
        mounts = self.prepare_mounts()
        source = self._find_vault_config(mounts)
        config = build_local_config(
            rewrite_mount_paths(source.read_text(), mounts),
            pod_name=context.pod_name,
            namespace=context.namespace,
            environment=context.variables,
            address_of=context.address_of,
            allocate_port=free_port,
        )
        text = kms_seal.remove_plugin(config.text) if openbao else config.text
        vault_limits.validate_config(text, [context.scratch, *(folder for _, folder in mounts)])
        declares_plugin = text != config.text
        if server == "bao" and (declares_plugin or not lacks_kms_seal(self.image)):
            text = await asyncio.to_thread(kms_seal.provide_seal, text, context.cloud)
        if server == "bao" and not openbao:
            text += VAULT_COMPATIBILITY_CONFIG
        config_path = context.scratch / "config.hcl"
        private_file.write(config_path, text)
        for name, value in vault_limits.filter_environment(context.variables).items():
            env[name] = rewrite_to_loopback(
                rewrite_mount_paths(value, mounts),
                pod_name=context.pod_name,
                namespace=context.namespace,
                address_of=context.address_of,
            )
        if re.search(SERVICE_REGISTRATION_PATTERN, source.read_text()):
            self.active_label = "openbao-active" if openbao else "vault-active"
        if context.proxy:
            env["HTTPS_PROXY"] = f"http://{self.account}@127.0.0.1:{context.proxy}"
        argv = [str(binaries.find(server)), "server", f"-config={config_path}"]
        folder = prepare_working_directory(self._spec, mounts, context.scratch)
        return _LaunchSpec(
            argv, env, {mapping.port: mapping.internal_port for mapping in config.ports}, folder
        )

    def _find_vault_config(self, mounts: list[tuple[str, Path]]) -> Path:
        """Return the ``-config`` file, or else the first mounted HCL file. Raise `ValueError` if neither exists."""
        argv = " ".join([*self._spec.get("command", []), *self._spec.get("args", [])]).split()
        for argument in argv:
            if argument.startswith(("-config=", "--config=")):
                host_path = resolve_host_path(argument.partition("=")[2], mounts)
                config_file = _find_config_file(host_path) if host_path is not None else None
                if config_file is not None:
                    return config_file
        for _, folder in sorted(mounts):
            config_file = _find_config_file(folder)
            if config_file is not None:
                return config_file
        raise ValueError(
            f"container {self.name} of {self._context.pod_name} mounts no HCL file to configure Vault"
        )

    async def _run_probes(self) -> None:
        readiness = self._spec.get("readinessProbe")
        liveness = self._spec.get("livenessProbe")
        startup = self._spec.get("startupProbe")
        if startup and not await self._run_startup_probe(startup):
            await self._terminate_unhealthy("startup")
            return
        self._startup_probe_passed = True
        async with asyncio.TaskGroup() as group:
            if readiness and self._readiness is not None:
                group.create_task(self._repeat_probe(readiness, self._readiness, None))
            if liveness:
                group.create_task(
                    self._repeat_probe(liveness, ProbeTracker(ProbeTiming.from_spec(liveness)), "liveness")
                )

    async def _run_startup_probe(self, startup: Spec) -> bool:
        """Repeat the startup probe until it reaches a threshold, and return whether it passed."""
        tracker = ProbeTracker(ProbeTiming.from_spec(startup))
        await asyncio.sleep(tracker.timing.initial_delay_s)
        while not tracker.record(await self._probe_once(startup)):  # noqa: ASYNC110 (polls another process)
            await asyncio.sleep(tracker.timing.period_s)
        return tracker.passing

    async def _repeat_probe(self, probe: Spec, tracker: ProbeTracker, fatal_probe_name: str | None) -> None:
        await asyncio.sleep(tracker.timing.initial_delay_s)
        while True:
            if tracker.record(await self._probe_once(probe)) and fatal_probe_name and not tracker.passing:
                await self._terminate_unhealthy(fatal_probe_name)
                return
            await asyncio.sleep(tracker.timing.period_s)

    async def _probe_once(self, probe: Spec) -> bool:
        image = str(self._spec.get("image", ""))
        named_ports = dict(list_declared_ports(self._spec))
        failure = await run_probe(
            probe, ProbeTarget(self.kind, image, self._context.variables, named_ports, self._ports)
        )
        if self.running:
            self.message = f"probe failed: {failure}" if failure else ""
        return not failure

    async def _terminate_unhealthy(self, probe: str) -> None:
        """Terminate the process after a probe failure. The restart policy then applies as usual."""
        self.message = f"{probe} probe failed"
        child = self._processes.get(self.process_name)
        if child is not None and child.running:
            termination = asyncio.create_task(self._processes.terminate(self.process_name, 30.0))
            self._tasks.append(termination)

    async def stop(self, grace_s: float) -> None:
        """Send SIGTERM, then SIGKILL after ``grace_s`` seconds. With 0, send SIGKILL immediately."""
        async with self._launch_lock:  # do not cancel between spawning a process and registering it
            tasks, self._tasks = self._tasks, []
            for task in tasks:
                task.cancel()
        await self._processes.kill(self._maintenance_process_name)
        if grace_s > 0:
            await self._processes.terminate(self.process_name, grace_s)
        else:
            await self._processes.kill(self.process_name)
        await asyncio.gather(*tasks, return_exceptions=True)
        self.running = False


def _find_config_file(host_path: Path) -> Path | None:
    """Return the path itself if it is a configuration file, or the first HCL file in a directory."""
    if host_path.is_file():
        return host_path if host_path.suffix in (".hcl", ".json") else None
    files = sorted(host_path.glob("*.hcl")) if host_path.is_dir() else []
    return files[0] if files else None
