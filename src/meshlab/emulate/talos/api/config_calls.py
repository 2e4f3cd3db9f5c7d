"""The emulated Talos API's ``machine.MachineService`` handlers for configuration, bootstrap and client credentials."""

import difflib
import gzip
import tarfile
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.api import maintenance
from meshlab.emulate.talos.api import roles as talos_roles
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.log import generate_actor_id
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.live import yaml_text
from meshlab.live._generated import common_pb2, machine_pb2
from meshlab.live.talos import pki
from meshlab.live.talos.apply_modes import IMMEDIATE_FEATURES, IMMEDIATE_MACHINE_KEYS
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.config_schema.validation import ConfigError
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.secrets_bundle import encode

pb: Any = machine_pb2
common: Any = common_pb2

TRY_TIMEOUT_S = 60.0
MODES = {"REBOOT": 0, "AUTO": 1, "NO_REBOOT": 2, "STAGED": 3, "TRY": 4}
MODE_DETAILS = {
    "REBOOT": "Applied configuration with a reboot",
    "NO_REBOOT": "Applied configuration without a reboot",
    "STAGED": "Staged configuration to be applied after the next reboot",
    "TRY": "Applied configuration without a reboot",
}


def list_changes_needing_reboot(current: ConfigView | None, desired: ConfigView) -> list[str]:
    """Return the changed configuration paths that require a reboot."""
    old, new = (view.get_value("machine") or {} if view else {} for view in (current, desired))
    return [
        *_iter_changed_paths(old, new, IMMEDIATE_MACHINE_KEYS | {"features"}, "machine"),
        *_iter_changed_paths(
            old.get("features") or {}, new.get("features") or {}, IMMEDIATE_FEATURES, "machine.features"
        ),
    ]


def _normalize_lines(text: str) -> list[str]:
    """Reformat a YAML configuration so that a diff ignores formatting."""
    return yaml_text.dump_all(yaml_text.load_all(text)).splitlines()


def _iter_changed_paths(
    old: Mapping[str, Any], new: Mapping[str, Any], ignored: frozenset[str], prefix: str
) -> Iterator[str]:
    for key in sorted((old.keys() | new.keys()) - ignored):
        if old.get(key) != new.get(key):
            yield f"{prefix}.{key}"


class ConfigCalls:
    """Handlers that apply a configuration, bootstrap etcd and issue client credentials."""

    _machine: MachineProtocol

    async def ApplyConfiguration(self, request: Any, caller: TalosCaller) -> Any:
        """Apply a configuration immediately, at the next boot or in try mode."""
        machine = self._machine
        in_maintenance = machine.api.in_maintenance
        if not in_maintenance and talos_roles.ADMIN not in caller.roles:
            raise TalosRpcError("PERMISSION_DENIED", "not authorized")
        if machine.busy not in (None, "configured") or machine.stage not in (
            "maintenance",
            "booting",
            "running",
        ):
            raise TalosRpcError("FAILED_PRECONDITION", f"the machine is {machine.stage}")
        mode = pb.ApplyConfigurationRequest.Mode.Name(request.mode)
        if mode != "TRY":
            machine.cancel_config_rollback()  # even if the call then fails
        legacy_api = in_maintenance and get_minor(machine.talos_version).separate_maintenance_api
        if legacy_api:
            maintenance.check_apply_mode(mode)
        try:
            text = request.data.decode()
            view = machine.validate_config(text)
        except (UnicodeDecodeError, ConfigError) as error:
            raise TalosRpcError("INVALID_ARGUMENT", str(error)) from None
        if in_maintenance:
            mode = "NO_REBOOT"
            reason = ""
        elif get_minor(machine.talos_version).reboots_to_apply:
            mode, reason = self._resolve_mode(mode, list_changes_needing_reboot(machine.config, view))
        elif mode == "REBOOT":
            raise TalosRpcError("UNIMPLEMENTED", "the REBOOT mode is not supported")
        else:
            mode, reason = self._resolve_mode(mode, [])
        reply = pb.ApplyConfiguration()
        if not legacy_api:
            reply.mode, reply.mode_details = MODES[mode], MODE_DETAILS[mode] + reason
        if request.dry_run:
            reply.mode_details = self._describe_dry_run(MODE_DETAILS[mode], text, legacy_api)
        else:
            self._apply(mode, text, request)
        return pb.ApplyConfigurationResponse(messages=[reply])

    @staticmethod
    def _resolve_mode(mode: str, changed_paths: list[str]) -> tuple[str, str]:
        reason = f"this config change can't be applied in immediate mode\ndiff: {', '.join(changed_paths)}"
        if mode in ("NO_REBOOT", "TRY") and changed_paths:
            raise TalosRpcError("INVALID_ARGUMENT", reason)
        if mode == "AUTO":
            return ("REBOOT", f": {reason}") if changed_paths else ("NO_REBOOT", "")
        return mode, ""

    def _describe_dry_run(self, details: str, text: str, legacy_api: bool) -> str:
        if legacy_api:
            return "Dry run summary:\nNode is running in maintenance mode and does not have a config yet."
        current = self._machine.config_text
        current_lines = _normalize_lines(current.reveal()) if current is not None else []
        lines = difflib.unified_diff(current_lines, _normalize_lines(text), "a", "b", lineterm="")
        diff = "\n".join(lines) or "No changes."
        return f"Dry run summary:\n{details} (skipped in dry-run).\nConfig diff:\n\n{diff}"

    def _apply(self, mode: str, text: str, request: Any) -> None:
        machine = self._machine
        if mode == "STAGED":
            machine.save_config(text)
        elif mode == "REBOOT":
            machine.save_config(text)
            machine.request(LifecycleRequest("reboot", generate_actor_id()))
        elif mode == "TRY":
            timeout_s = request.try_mode_timeout.ToTimedelta().total_seconds() or TRY_TIMEOUT_S
            machine.try_config(text, timeout_s)
        else:
            machine.configure(text)

    async def Bootstrap(self, request: Any, caller: TalosCaller) -> Any:
        """Bootstrap etcd. Requires a booted control-plane node with an empty data directory."""
        machine = self._machine
        if machine.config is not None and not machine.config.is_control_plane:
            raise TalosRpcError("UNIMPLEMENTED", "bootstrap can only be performed on a control plane node")
        etcd = machine.etcd
        if machine.config is None or etcd is None or machine.stage not in ("booting", "running"):
            raise TalosRpcError("FAILED_PRECONDITION", "bootstrap is not available yet")
        if etcd.has_data or etcd.running:
            raise TalosRpcError("ALREADY_EXISTS", "etcd data directory is not empty")
        etcd.bootstrap(recover=request.recover_etcd, skip_hash_check=request.recover_skip_hash_check)
        return pb.BootstrapResponse(messages=[pb.Bootstrap()])

    async def Kubeconfig(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream an admin kubeconfig as the gzipped tar archive that talosctl expects."""
        machine = self._machine
        if machine.config is None or not machine.config.is_control_plane:
            raise TalosRpcError("UNIMPLEMENTED", "kubeconfig is only available on control plane nodes")
        text = machine_pki.build_admin_kubeconfig(machine).reveal().encode()
        entry = tarfile.TarInfo("kubeconfig")
        entry.size, entry.mode, entry.mtime = len(text), 0o600, int(time.time())
        # Talos closes the gzip stream but not the archive, so there is no padding or end-of-archive marker.
        yield common.Data(bytes=gzip.compress(entry.tobuf() + text))

    async def GenerateClientConfiguration(self, request: Any, caller: TalosCaller) -> Any:
        """Issue a client certificate with the requested roles."""
        config = self._machine.config
        signing_ca = config.get_ca("machine.ca") if config is not None else None
        lifetime = request.crt_ttl.ToTimedelta()
        if signing_ca is None or config is None:
            raise TalosRpcError(
                "UNIMPLEMENTED", "client configuration can only be generated on control plane nodes"
            )
        if lifetime.total_seconds() <= 0:
            raise TalosRpcError("INVALID_ARGUMENT", "crt_ttl should be positive")
        pair = pki.issue(signing_ca, usage="client", organizations=list(request.roles), lifetime=lifetime)
        ca, crt, key = (encode(part) for part in (signing_ca.certificate, pair.certificate, pair.key))
        context = {"endpoints": [self._machine.hardware.address], "ca": ca, "crt": crt, "key": key}
        document = {"context": config.cluster_name, "contexts": {config.cluster_name: context}}
        reply = pb.GenerateClientConfiguration(
            ca=signing_ca.certificate.encode(),
            crt=pair.certificate.encode(),
            key=pair.key.reveal_bytes(),
            talosconfig=yaml_text.dump(document).encode(),
        )
        return pb.GenerateClientConfigurationResponse(messages=[reply])
