"""Three real OpenBao or HashiCorp Vault servers, for testing Vault steps without Kubernetes."""

from __future__ import annotations

import shutil
import signal
import ssl
import subprocess
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.vault import InitKeys, VaultClient, VaultError
from meshlab.provision.manifests.vault_maintenance import AUDIT_FILE
from support import clock, needs

SERVERS = ("bao", pytest.param("vault", marks=pytest.mark.vendor))
"""Parameters that run a test against both implementations."""
IMAGES = {"bao": "openbao/openbao:2.7.2", "vault": "hashicorp/vault:2.0.4"}
_CONFIG = """
disable_mlock = true
api_addr = "https://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{cluster_port}"
listener "tcp" {{
  address = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_cert_file = "{folder}/tls.crt"
  tls_key_file = "{folder}/tls.key"
}}
storage "raft" {{
  path = "{data}"
  node_id = "vault-{number}"
  performance_multiplier = 1
  autopilot_reconcile_interval = "200ms"
  autopilot_update_interval = "200ms"
  {joins}
}}
"""
_AUDIT = 'audit "file" "stdout" {\n  options {\n    file_path = "stdout"\n  }\n}\n'
_AUDIT += f'audit "file" "file" {{\n  options {{\n    file_path = "{AUDIT_FILE}"\n  }}\n}}\n'


def require_server_binary(server: str) -> Path:
    """Return the path of ``bao`` or ``vault``, or skip the test if it is missing."""
    try:
        return find(server)
    except MissingBinary as error:
        if server == "bao":
            needs.skip("OpenBao", str(error))
        needs.skip("HashiCorp Vault")


@dataclass
class VaultSite:
    """Manages the servers `vault-0` to `vault-2` and creates their clients."""

    folder: Path
    server: str
    ports: list[int] = field(default_factory=lambda: [free_port() for _ in range(3)])
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)
    authority: pki.CertificateAndKey = field(
        default_factory=lambda: pki.create_ca("ecdsa", organization="vault")
    )

    def start(self) -> None:
        self.install_certificate(
            pki.issue(
                self.authority,
                usage="both",
                common_name="vault",
                addresses=["127.0.0.1"],
                names=["localhost", "vault"],
            )
        )
        (self.folder / "ca.crt").write_text(self.authority.certificate)
        cluster_ports = [free_port() for _ in range(3)]
        for number in range(3):
            joins = "\n".join(
                f'retry_join {{\n leader_api_addr = "https://127.0.0.1:{port}"\n'
                f' leader_ca_cert_file = "{self.folder}/ca.crt"\n}}'
                for other, port in enumerate(self.ports)
                if other != number
            )
            data = self.folder / f"data-{number}"
            data.mkdir()
            text = _CONFIG.format(
                port=self.ports[number],
                cluster_port=cluster_ports[number],
                folder=self.folder,
                data=data,
                number=number,
                joins=joins,
            )
            (self.folder / f"{number}.hcl").write_text(text + (_AUDIT if self.server == "bao" else ""))
            self.processes.append(self._run(number))

    def install_certificate(self, pair: pki.CertificateAndKey) -> None:
        """Write the servers' shared TLS files, as the kubelet does for a Secret."""
        (self.folder / "tls.crt").write_text(pair.certificate)
        (self.folder / "tls.key").write_text(pair.key.reveal())

    def _run(self, number: int) -> subprocess.Popen[bytes]:
        with (self.folder / f"{number}.log").open("ab") as log:
            argv = [str(require_server_binary(self.server)), "server", f"-config={self.folder}/{number}.hcl"]
            return subprocess.Popen(argv, stdout=log, stderr=log, cwd=self.pod(number))

    def pod(self, number: int) -> Path:
        """Return a server's working directory, laid out like a pod's volume mounts."""
        folder = self.folder / f"pod-{number}"
        if not folder.exists():
            for name in ("audit", "snapshots"):
                (folder / name).mkdir(parents=True)
            (folder / "tls").symlink_to(self.folder)
        return folder

    def restart(self, number: int) -> None:
        """Kill a server and restart it with its data. It comes back sealed."""
        self.processes[number].kill()
        self.processes[number].wait()
        self.processes[number] = self._run(number)

    def wipe(self, numbers: Sequence[int] = (0, 1, 2)) -> None:
        """Kill servers and restart them with empty storage."""
        for number in numbers:
            self.processes[number].kill()
            self.processes[number].wait()
        for number in numbers:
            shutil.rmtree(self.folder / f"data-{number}")
            (self.folder / f"data-{number}").mkdir()
            self.processes[number] = self._run(number)

    def send_sighup(self, number: int) -> None:
        """Make a server reload its certificate."""
        self.processes[number].send_signal(signal.SIGHUP)

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    @property
    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.authority.certificate)

    def client(self, number: int, token: Secret[str] | None = None) -> VaultClient:
        url = f"https://127.0.0.1:{self.ports[number]}"
        return VaultClient(url, name=f"vault-{number}", token=token, tls=self.tls, timeout_s=60.0)

    def initialize(
        self, keep: Callable[[Secret[bytes]], None], shares: int = 3, threshold: int = 2
    ) -> InitKeys:
        """Initialize the first server and wait until all three are unsealed voters."""
        with self.client(0) as client:
            until(lambda: client.health().code == 501)
            keys = client.initialize(keep, shares=shares, threshold=threshold)

        def unseal(number: int) -> None:
            with self.client(number) as client:
                until(lambda: _try_unseal(client, keys))

        unseal(0)
        with ThreadPoolExecutor() as pool:  # Each of the others waits seconds for its next attempt to join.
            list(pool.map(unseal, (1, 2)))
        with self.client(0, keys.root_token) as client:
            client.configure_autopilot(server_stabilization_time="1s", min_quorum=3)
            until(lambda: len(client.autopilot().voters) == 3)
        return keys

    def wait_for_voters(self, token: Secret[str]) -> None:
        """Wait until all three servers are voters. Until then, losing one can break quorum."""

        until(lambda: len(self.client(self.find_active(), token).autopilot().voters) == 3)

    def find_active(self) -> int:
        """Wait for an active server, and return its number. On a busy host, another can take over at any time."""
        running = [number for number, process in enumerate(self.processes) if process.poll() is None]
        return until(lambda: [number for number in running if self.client(number).health().active])[0]

    @property
    def connections(self) -> Any:
        """A fake `Connections` that resolves pod names to these servers."""

        @contextmanager
        def vault(pod: str, token: Secret[str] | None = None) -> Iterator[VaultClient]:
            with self.client(int(pod[-1]), token) as client:
                yield client

        api = SimpleNamespace(list=lambda *_: [])
        return SimpleNamespace(
            vault=vault, probe_session=nullcontext, kubernetes=api, pod_streams=lambda _: nullcontext(api)
        )


@contextmanager
def start_vault_site(folder: Path, server: str) -> Iterator[VaultSite]:
    """Run three uninitialized servers. Skip the test if the binary is missing."""
    site = VaultSite(folder, server)
    try:
        site.start()
        yield site
    finally:
        site.stop()


@contextmanager
def provide_auto_seal(server: str, folder: Path) -> Iterator[tuple[str, str]]:
    """Yield the type and the HCL settings of an auto-unseal mechanism."""
    if server == "bao":
        (folder / "seal.key").write_bytes(b"k" * 32)
        yield "static", f'current_key_id = "one"\ncurrent_key = "file://{folder}/seal.key"'
        return
    address = f"127.0.0.1:{free_port()}"
    argv = [
        str(require_server_binary(server)),
        "server",
        "-dev",
        "-dev-no-store-token",
        "-dev-root-token-id=keeper",
    ]
    (folder / "keeper.hcl").write_text("disable_clustering = true")  # or it also binds the next port
    argv += [f"-dev-listen-address={address}", f"-config={folder}/keeper.hcl"]
    with (folder / "keeper.log").open("wb") as log, subprocess.Popen(argv, stdout=log, stderr=log) as process:
        try:
            with VaultClient(f"http://{address}", token=Secret("keeper")) as client:
                until(lambda: b"secret/" in _read_mounts(client))
                client.enable_engine("transit", "transit")
            connection = f'address = "http://{address}"\ntoken = "keeper"\ndisable_renewal = "true"'
            yield "transit", f'{connection}\nmount_path = "transit/"\nkey_name = "pods"'
        finally:
            process.kill()


def _read_mounts(client: VaultClient) -> bytes:
    """Return the mounts, or nothing yet: a dev server responds before its token is valid."""
    try:
        return client.request_secret("GET", "sys/mounts").reveal()
    except VaultError:
        return b""


def _try_unseal(client: VaultClient, keys: InitKeys) -> bool:
    try:
        return client.unseal(keys.unseal_keys) or not client.health().sealed
    except VaultError as error:
        assert error.kind in ("not-initialised", "invalid", "failed", "sealed"), error
        return False


def until[T](condition: Callable[[], T]) -> T:
    """Poll a condition and return its first true value. Retry on any Vault error except permission denied."""
    values: list[T] = []

    def check() -> bool:
        try:
            values.append(condition())
        except VaultError as error:
            assert error.kind != "denied", error
            return False
        return bool(values[-1])

    clock.until(check, "a state of Vault", pause_s=0.1)
    return values[-1]
