"""An emulated Talos machine: power, boot stages, configuration and services.

`Machine` is a state machine that calls hooks to start and stop real processes. `emulate.talos.api.server` serves its
API.
"""

import asyncio
import contextlib
import logging
import uuid
from pathlib import Path
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.image_catalog import find_pull_error
from meshlab.emulate.kubernetes.system_manifests import CONTROL_PLANE_PODS
from meshlab.emulate.kubespan.discovery import DiscoveryUnavailable
from meshlab.emulate.kubespan.identity import KubeSpanIdentity
from meshlab.emulate.kubespan.service import MeshNode
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos import components, readiness, status_resources
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.api.server import TalosApi
from meshlab.emulate.talos.api.upgrade import parse_installer_version, parse_schematic_id
from meshlab.emulate.talos.disk import Disk
from meshlab.emulate.talos.environment import Site, Stage
from meshlab.emulate.talos.etcd import EtcdNotRunningError, EtcdService
from meshlab.emulate.talos.hardware import Hardware, select_install_disk
from meshlab.emulate.talos.log import EventLog, KernelLog, ServiceTable, pb
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.emulate.talos.siderolink import SideroLink, find_siderolink, is_complete
from meshlab.live.secret import Secret
from meshlab.live.talos.config_schema.validation import ConfigError, validate
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.patch import parse_documents
from meshlab.live.talos.resources import ACTIVE_CONFIG, PERSISTENT_CONFIG, TALOS_TYPES
from meshlab.live.talos.volume_formats import read_volume_formats

_LOG = logging.getLogger(__name__)


class Machine:
    """An emulated Talos machine. Its disk persists in ``directory`` across power cycles.

    Parameters
    ----------
    site
        The state shared with other machines. The machine registers itself there.
    directory
        Holds the ``STATE`` and ``EPHEMERAL`` partitions.
    user_data
        A configuration supplied by the platform, as on EC2.

    Attributes
    ----------
    tunnel_cut
        Whether the SideroLink tunnel drops all packets. Registration with Omni uses HTTPS and still succeeds.
    """

    def __init__(
        self, hardware: Hardware, site: Site, directory: Path, *, user_data: Secret[str] | str | None = None
    ) -> None:
        self.hardware = hardware
        self.site = site
        self.directory = directory
        self.disk = Disk(directory, hardware)
        self.user_data = user_data
        self.name = hardware.name
        self.stage: Stage = "off"
        self.powered = False
        self.boot_id = ""
        self.boots = 0
        self.clock_ahead_s = 0.0
        """The injected clock skew that the machine reports until its next boot."""
        self.config: ConfigView | None = None
        self.config_text: Secret[str] | None = None
        self.mesh: MeshNode | None = None
        self.etcd: EtcdService | None = None
        self.ready = False
        self._node_ready = True
        self._omni_address = ""
        self.tunnel_cut = False
        self.problem = ""
        """The exception that crashed the emulated machine, or an empty string."""
        self.events = EventLog()
        self.kernel = KernelLog()
        self.store = ResourceStore(TALOS_TYPES)
        self.services = ServiceTable(self.events, self._update_status)
        self.api = TalosApi(self)
        self._requests: asyncio.Queue[LifecycleRequest] = asyncio.Queue()
        self._pending_request: LifecycleRequest | None = None
        self._lifecycle_task: asyncio.Task[None] | None = None
        self._background_tasks: set[asyncio.Task[None]] = set()
        self._rollback_task: asyncio.Task[None] | None = None
        self._stage_changed = asyncio.Event()
        self._restart_lock = asyncio.Lock()
        self.omni_hostname = ""
        """The hostname assigned by Omni to an unconfigured machine. Cleared at boot."""
        self.images: set[tuple[int, int, str]] = set()
        """The pulled images, as (containerd driver, containerd namespace, image name)."""
        site.machines[self.name] = self

    def __repr__(self) -> str:
        return f"Machine({self.name}, {self.stage})"

    # --- names

    @property
    def hostname(self) -> str:
        """The configured hostname, else the one from Omni, else a stable name derived from the UUID."""
        configured_hostname = self.config.hostname if self.config is not None else None
        return (
            configured_hostname
            or self.omni_hostname
            or f"talos-{self.hardware.uuid[:3]}-{self.hardware.uuid[-3:]}"
        )

    @property
    def restarting(self) -> bool:
        """Whether the kubelet or control plane is restarting after a configuration change."""
        return self._restart_lock.locked()

    @property
    def node_id(self) -> str:
        """The identity in the cluster."""
        return self.disk.node_id

    @property
    def talos_version(self) -> str:
        """The running Talos version."""
        return self.disk.version

    # --- power

    async def power_on(self) -> None:
        """Power on and boot in the background. Do nothing if already powered on."""
        if self.powered:
            return
        self.powered = True
        self.disk.format()
        self.problem = ""
        self._pending_request = None
        self._requests = asyncio.Queue()
        self._lifecycle_task = asyncio.create_task(self._run_lifecycle(), name=f"machine-{self.name}")

    async def power_off(self) -> None:
        """Cut the power, stopping all processes without a graceful shutdown."""
        if not self.powered:
            return
        self.powered = False
        await self._cancel_lifecycle()
        power_lost = getattr(self.site.hooks, "power_lost", None)
        if power_lost is not None:
            await power_lost(self)
        await self._stop_everything()
        self._set_stage("off")

    async def _cancel_lifecycle(self) -> None:
        task, self._lifecycle_task = self._lifecycle_task, None
        await cancel_and_wait(task)

    async def wait_for(self, stage: Stage, deadline_s: float = 30.0) -> None:
        """Wait until the machine reaches a stage. Raise `TimeoutError` after ``deadline_s``."""
        try:
            async with asyncio.timeout(deadline_s):
                while self.stage != stage:
                    self._stage_changed.clear()
                    await self._stage_changed.wait()
        except TimeoutError:
            detail = f" ({self.problem})" if self.problem else ""
            raise TimeoutError(
                f"{self.name} is {self.stage} after {deadline_s:g} s, not {stage}{detail}"
            ) from None

    # --- requests

    @property
    def busy(self) -> str | None:
        """The kind of the pending request, which blocks other requests; None if idle."""
        return self._pending_request.kind if self._pending_request is not None else None

    def request(self, request: LifecycleRequest) -> None:
        """Queue a lifecycle request, such as a reboot or reset."""
        self._pending_request = request
        self._requests.put_nowait(request)

    def validate_config(self, text: str) -> ConfigView:
        """Parse and validate a configuration for the running Talos version. Raise `ConfigError` if it is invalid."""
        return validate(text, mode="cloud" if self.disk.installed else "metal", version=self.talos_version)

    def configure(self, text: str, *, save: bool = True) -> None:
        """Apply a configuration immediately. If it is invalid, raise `ConfigError` and change nothing."""
        view = self.validate_config(text)
        if save:
            self.save_config(text)
        previous = self.config
        self._activate(view, text)
        if self.stage == "maintenance":
            self.request(LifecycleRequest("configured"))
        elif self.stage in ("booting", "running"):
            # A new volume is created at once. An existing one is left alone until the next boot.
            self.disk.formats = read_volume_formats(parse_documents(text)) | self.disk.formats
            self._mount_user_volumes(view)
            status_resources.publish(self)
            self.site.hooks.sync_node(self)
            self._spawn(self._install_api_certificate())
            if previous is not None:
                self._spawn(self._restart_changed_components(previous, view))
            if previous is None or status_resources.get_mesh_settings(
                previous
            ) != status_resources.get_mesh_settings(view):
                self._spawn(self._join_mesh())  # other changes must not interrupt the tunnels

    def _mount_user_volumes(self, config: ConfigView) -> None:
        for volume in config.get_documents("UserVolumeConfig"):
            self.disk.user_volume(str(volume["name"])).mkdir(parents=True, exist_ok=True, mode=0o700)

    def try_config(self, text: str, seconds: float) -> None:
        """Apply a configuration in try mode: roll it back after ``seconds``, unless the machine reboots first."""
        previous = self.config_text
        self.cancel_config_rollback()
        self.configure(text, save=False)

        async def restore(text: str) -> None:
            await asyncio.sleep(seconds)
            self.configure(text, save=False)

        if previous is not None:
            self._rollback_task = self._spawn(restore(previous.reveal()))

    def cancel_config_rollback(self) -> None:
        """Keep a configuration applied in try mode until the next boot."""
        if self._rollback_task is not None:
            self._rollback_task.cancel()
            self._rollback_task = None

    def save_config(self, text: str) -> None:
        """Write a configuration to STATE, for the next boot. Before installation there is no STATE."""
        if self.disk.installed:
            (self.disk.state / "config.yaml").touch(mode=0o600)
            (self.disk.state / "config.yaml").write_text(text)
        status_resources.publish_config(self.store, PERSISTENT_CONFIG, text)

    def _activate(self, view: ConfigView, text: str) -> None:
        self.config, self.config_text = view, Secret(text, name="machine configuration")
        status_resources.publish_config(self.store, ACTIVE_CONFIG, text)

    # --- lifecycle

    async def _run_lifecycle(self) -> None:
        try:
            while await self._boot():
                pass
        except Exception as error:
            self.problem = f"{type(error).__name__}: {error}"
            self.kernel.write(self.problem, level="crit")
            _LOG.exception("emulated machine %s crashed and is powered off", self.name)
        self.powered = False
        await self._stop_everything()
        self._set_stage("off")

    async def _boot(self) -> bool:
        """Run one boot cycle. Return True if the machine should boot again."""
        self._reset_boot_state()
        await asyncio.sleep(self.site.timings.boot_s)
        self.disk.boot()
        link = find_siderolink(self.hardware.kernel_arguments, self.user_data)
        self.kernel.log_controller("network.ResolverSpecController", "setting resolvers")
        self._load_config()
        await self.api.start()
        status_resources.publish(self)
        if link is not None:
            self._spawn(self._join_omni(link))
        request = (
            await self._run_maintenance_mode(tunnel_only=link is not None) if self.config is None else None
        )
        if request is None or request.kind == "configured":
            self._pending_request = None
            if not self.disk.installed:
                await self._install()
                return True
            await self._start_services()
            request = await self._requests.get()
        return await self._shut_down(request)

    def _reset_boot_state(self) -> None:
        self.boots += 1
        self.boot_id = str(uuid.uuid4())
        self.clock_ahead_s = 0.0
        self._pending_request = None
        self.events.close()
        self.events = EventLog()
        self.kernel = KernelLog()
        self.store = ResourceStore(TALOS_TYPES)
        self.services = ServiceTable(self.events, self._update_status)
        self.config = None
        self.config_text = None
        self._omni_address = self.omni_hostname = ""
        self.kernel.write(f"booting Talos {self.talos_version}", "kern")
        self._set_stage("booting")

    def _load_config(self) -> None:
        path = self.disk.state / "config.yaml"
        is_persisted = path.exists()
        text = path.read_text() if is_persisted else None
        if text is None and self.user_data is not None:
            text = self.user_data.reveal() if isinstance(self.user_data, Secret) else self.user_data
            if not is_complete(text):
                return  # partial configuration, e.g. SideroLink only: wait for the rest
        if text is None:
            return
        try:
            view = self.validate_config(text)
        except ConfigError as error:
            self.kernel.write(f"configuration is refused: {error}", level="err")
            self.events.publish(pb.ConfigValidationErrorEvent(error=str(error)))
            return
        self._activate(view, text)
        if not is_persisted:
            self.save_config(text)

    @property
    def siderolink_address(self) -> str:
        """The address on Omni's network for this boot; empty if not registered or the tunnel is down."""
        return "" if self.tunnel_cut else self._omni_address

    async def _join_omni(self, link: SideroLink) -> None:
        """Register with Omni, retrying until it succeeds. Every boot has a new key and must register again."""
        while self.site.join is not None and not self._omni_address:
            try:
                self._omni_address = await self.site.join(self, link.url, link.token)
            except Exception as error:
                self.kernel.write(f"siderolink: {error}", level="err")
                await asyncio.sleep(self.site.timings.siderolink_retry_s)

    async def _run_maintenance_mode(self, *, tunnel_only: bool) -> LifecycleRequest:
        """Wait in maintenance mode for a configuration or another request.

        A machine that joins Omni listens only on its SideroLink tunnel (v1.13.9 maintenance_config.go).
        """
        if not tunnel_only:
            self.api.enter_maintenance_mode()
        self.services.set("machined", "Running", "Service started", healthy=True)
        self.services.set("apid", "Running", "Service started", healthy=True)
        self.services.set("udevd", "Running", "Service started", healthy=True)
        self._set_stage("maintenance")
        return await self._requests.get()

    async def _install(self) -> None:
        self._set_stage("installing")
        self._emit_sequence_event("install", "START")
        self._spawn(self._install_api_certificate())
        await asyncio.sleep(self.site.timings.install_s)
        image = await self._pull_images("machine.install.image")
        assert self.config is not None and self.config_text is not None
        device = select_install_disk(self.hardware, self.config)
        self.disk.install(
            parse_installer_version(image) if image else self.hardware.talos,
            parse_schematic_id(image),
            device,
        )
        self.save_config(self.config_text.reveal())
        self._emit_sequence_event("install", "STOP")
        self._set_stage("rebooting")
        await self._stop_everything()

    async def _pull_images(self, *config_paths: str) -> str:
        """Wait until the images at these configuration paths can be pulled, and return the last one."""
        while True:
            images = [
                str(self.config.get_value(path) or "") for path in config_paths if self.config is not None
            ]
            errors = [error for image in images if image and (error := find_pull_error(image))]
            if not errors:
                return images[-1]
            self.kernel.write(f"failed to pull image {errors[0]}", level="err")
            await asyncio.sleep(self.site.timings.trustd_retry_s)

    async def _start_services(self) -> None:
        config = self.config
        assert config is not None and self.config_text is not None
        self.disk.open_volumes(read_volume_formats(parse_documents(self.config_text.reveal())))
        status_resources.publish(self)  # the hostname may have changed since maintenance mode
        self._set_stage("booting")
        self._emit_sequence_event("boot", "START")
        if self.disk.volume_errors.keys() & {"STATE", "EPHEMERAL"}:
            self.kernel.write(f"volumes failed: {self.disk.volume_errors}", level="err")
            return
        for name in ("machined", "containerd", "udevd", "syslogd", "auditd", "cri"):
            self.services.set(name, "Running", "Service started", healthy=True)
        if config.is_control_plane:
            self.services.set("trustd", "Running", "Service started", healthy=True)
        self.services.set("apid", "Waiting", "Waiting for a certificate")
        self._spawn(self._install_api_certificate())
        await self._join_mesh()
        self._mount_user_volumes(config)
        self.services.set("kubelet", "Preparing", "Running pre state")
        self._spawn(self._start_kubelet())
        if config.is_control_plane:
            self.etcd = EtcdService(self)
            self.etcd.start()
            self.start_control_plane(self.etcd)

    async def _install_api_certificate(self) -> None:
        """Issue and serve the Talos API certificate. A worker waits for trustd on a control-plane node."""
        while True:
            config = self.config
            ca = config.get_ca("machine.ca") if config is not None else None
            if config is not None and ca is None:
                ca = machine_pki.find_trustd_ca(self, config)
            if config is not None and ca is not None:
                certificate = machine_pki.issue_api_certificate(self, ca)
                self.api.enable_mutual_tls(certificate, client_ca=config.get_trusted_cas("machine"))
                self.services.set("apid", "Running", "Service started", healthy=True)
                return
            await asyncio.sleep(self.site.timings.trustd_retry_s)

    async def _join_mesh(self) -> None:
        config = self.config
        if self.mesh is not None:
            await self.mesh.stop()
            self.mesh = None
        if config is None or not config.discovery_enabled:
            return
        identity = None
        if config.kubespan.get("enabled"):
            key_file = self.disk.state / "kubespan-identity.yaml"
            identity = KubeSpanIdentity.load_or_create(key_file, config.cluster_id, self.hardware.mac)
            status_resources.publish_kubespan(self.store, config, identity)
        self.mesh = MeshNode(
            self.name,
            config.cluster_id,
            status_resources.build_affiliate(self, config, identity),
            identity,
            store=self.store,
            discovery=self.site.discovery,
            underlay=self.site,
            timings=self.site.timings,
        )
        status_resources.publish_addresses(self.store, self.hardware, identity)
        self.mesh.start()

    async def _start_kubelet(self) -> None:
        await self._pull_images("machine.kubelet.image")
        while not self.site.knows_api_server(self):  # noqa: ASYNC110 - polls external state
            await asyncio.sleep(self.site.timings.trustd_retry_s)
        await self.site.hooks.start_kubelet(self)
        self.services.set("kubelet", "Running", "Health check successful", healthy=True)

    async def restart_kubelet(self) -> None:
        """Restart the kubelet without stopping its pods."""
        self.services.set("kubelet", "Stopping", "Sending SIGTERM to task kubelet")
        await self._pull_images("machine.kubelet.image")
        await self.site.hooks.restart_kubelet(self)
        self.services.set("kubelet", "Running", "Health check successful", healthy=True)

    def start_control_plane(self, etcd: EtcdService) -> None:
        """Start the static pods once the local etcd is a voting member."""
        self._spawn(self._start_control_plane(etcd))

    async def _start_control_plane(self, etcd: EtcdService) -> None:
        await etcd.voting.wait()
        self.set_control_plane_ready(ready=False)
        await self._pull_images(*CONTROL_PLANE_PODS.values())
        assert self.config is not None
        if error := await asyncio.to_thread(components.find_api_server_error, self.config):
            status_resources.publish_control_plane_pods(self, ready=False, error=error)
            return
        await self.site.hooks.start_control_plane(self)
        self.set_control_plane_ready(ready=True)

    async def _restart_changed_components(self, previous: ConfigView, current: ConfigView) -> None:
        """Restart components whose settings or trusted CAs changed. The three static pods restart together."""
        async with self._restart_lock:
            if components.hash_kubelet_config(previous) != components.hash_kubelet_config(current):
                await self.restart_kubelet()
            old_pods, new_pods = map(components.hash_static_pod_config, (previous, current))
            if self.etcd is not None and self.etcd.voting.is_set() and old_pods != new_pods:
                # The old pods stay ready until the kubelet notices the change.
                await asyncio.sleep(self.site.timings.static_pod_poll_s)
                status_resources.withdraw_control_plane_pods(self)
                await self.site.hooks.stop_control_plane(self)
                await self._start_control_plane(self.etcd)

    async def _shut_down(self, request: LifecycleRequest) -> bool:
        """Run the reboot, shutdown or reset sequence. Return True if the machine should boot again."""
        stages: dict[str, Stage] = {"reboot": "rebooting", "shutdown": "shutting down", "reset": "resetting"}
        self._set_stage(stages[request.kind])
        self.site.hooks.sync_node(self)
        self._emit_sequence_event(request.kind, "START", request.actor_id)
        if request.kind == "reset" and request.graceful:
            await self._leave_cluster()
        pause_s = self.site.timings.shutdown_s / 2
        await asyncio.sleep(pause_s)  # pods stop first, which gives the client time to subscribe to events
        # `talosctl shutdown` and `talosctl reset` wait for this event.
        self.events.publish(pb.TaskEvent(task="stopAllServices", action="START"), request.actor_id)
        self._emit_sequence_event(request.kind, "STOP", request.actor_id)
        await asyncio.sleep(pause_s)  # let the events reach subscribers
        await self._stop_everything()
        if request.kind == "reset":
            self.disk.wipe(request.wipe)
            if not request.wipe and self.hardware.platform != "metal":
                return False  # a fully wiped cloud instance has nothing to boot from
        should_reboot = request.kind == "reboot" or (request.kind == "reset" and request.then == "reboot")
        if not should_reboot:
            self.site.on_shutdown(self)
        return should_reboot

    async def _leave_cluster(self) -> None:
        if self.etcd is not None:
            try:
                await self.etcd.leave()
            except (EtcdNotRunningError, EtcdUnavailable, EtcdError) as error:
                self.kernel.write(f"etcd: {error}", level="warning")
        if self.mesh is not None and self.config is not None:
            with contextlib.suppress(DiscoveryUnavailable):
                self.site.discovery.withdraw(self.config.cluster_id, self.node_id)

    async def _stop_everything(self) -> None:
        await cancel_and_wait(*self._background_tasks)
        await self.site.hooks.stop_kubelet(self)
        await self.site.hooks.stop_control_plane(self)
        if self.etcd is not None:
            await self.etcd.stop()
            self.etcd = None
        if self.mesh is not None:
            await self.mesh.stop()
            self.mesh = None
        self.events.close()
        await self.api.stop()

    def _spawn(self, coroutine: Any) -> asyncio.Task[None]:
        task: asyncio.Task[None] = asyncio.ensure_future(coroutine)
        self._background_tasks.add(task)
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._background_tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None:
            self.kernel.write(f"{type(error).__name__}: {error}", level="err")

    # --- status

    def _set_stage(self, stage: Stage) -> None:
        if stage != self.stage:
            self.stage = stage
            self.kernel.write(f"stage {stage}")
        self._update_status(force_event=True)
        self._stage_changed.set()

    def set_node_ready(self, ready: bool) -> None:
        """Record the Node's Ready condition, which machine readiness depends on (``nodeReadyCheck``)."""
        self._node_ready = ready
        self._update_status()

    def set_control_plane_ready(self, *, ready: bool) -> None:
        """Record static pod readiness, which machine readiness depends on (``staticPodsCheck``)."""
        status_resources.publish_control_plane_pods(self, ready=ready)
        self._update_status()

    def _update_status(self, *, force_event: bool = False) -> None:
        unmet_conditions = readiness.list_unmet_service_conditions(self)
        if (
            self.stage == "booting"
            and self.config is not None
            and self.boot_id
            and not unmet_conditions
            and self.services.get("apid")
        ):
            self.stage = "running"
            self._emit_sequence_event("boot", "STOP")
            force_event = True
            self._stage_changed.set()
        unmet_conditions += readiness.list_unmet_pod_conditions(self)
        if self.config is not None and not self._node_ready:
            unmet_conditions.append(("nodeReady", f'node "{self.hostname}" is not ready'))
        ready = self.stage in ("running", "booting", "maintenance") and not unmet_conditions
        if readiness.publish_status(self, ready, unmet_conditions) or force_event:
            self.ready = ready and self.stage != "maintenance"
            readiness.publish_status_event(self, ready, unmet_conditions)
        status_resources.publish_services(self.store, self.services)

    def _emit_sequence_event(self, name: str, action: str, actor_id: str = "") -> None:
        self.events.publish(pb.SequenceEvent(sequence=name, action=action), actor_id)
        self.kernel.write(f"{name} sequence: {action.lower()}")
