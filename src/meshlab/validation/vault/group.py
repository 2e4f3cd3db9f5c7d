"""Run a real OpenBao or Vault cluster with Raft storage on loopback addresses, for validation experiments."""

import asyncio
import os
import re
import secrets
import signal
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import LiveError
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.log_file import describe_tail
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.validation.etcd.group import NETWORK_PREFIX, allocate_address_block
from meshlab.validation.experiment import Experiment

if TYPE_CHECKING:
    import aiohttp

API_PORT = 8200
CLUSTER_PORT = 8201
HTTP_OK = 200
HTTP_STANDBY = 429
_LEADER_LOG_PATTERN = re.compile(r"^(\S+) .*entering leader state")

_SERVER_CONFIG_TEMPLATE = """
disable_mlock = true
api_addr = "http://{host}:{api}"
cluster_addr = "http://{host}:{cluster}"
listener "tcp" {{
  address = "{host}:{api}"
  cluster_address = "{host}:{cluster}"
  tls_disable = true
}}
storage "raft" {{
  path = "{data}"
  node_id = "{name}"
  performance_multiplier = {multiplier}
{joins}
}}
{stanzas}
"""
_TRANSIT_SEAL_CONFIG = """seal "transit" {{
  address = "http://{address}"
  mount_path = "transit/"
  key_name = "pods"
  disable_renewal = "true"
}}
"""


class VaultProcesses:
    """The server processes of one Vault cluster, indexed from 0.

    For auto-unseal, OpenBao uses a static seal with a key file, and HashiCorp Vault uses a transit seal backed
    by an extra Vault. `stanzas` is appended to each server's configuration.
    """

    def __init__(
        self, experiment: Experiment, folder: Path, *, auto_unseal: bool = True, stanzas: str = ""
    ) -> None:
        self.experiment = experiment
        self.folder = folder
        self.auto_unseal = auto_unseal
        self.stanzas = stanzas
        folder.mkdir(parents=True, exist_ok=True)
        block = allocate_address_block(API_PORT)
        self.names = [f"v{member}" for member in range(experiment.members)]
        self.hosts = [
            loopback(f"{NETWORK_PREFIX}.{block}.{member + 1}") for member in range(experiment.members)
        ]
        self.processes = ProcessTable(folder)
        self.program = binaries.find(experiment.server or "bao")
        self.token = ""
        self.unseal_keys: list[str] = []
        # The address and root token of the extra Vault that provides transit auto-unseal.
        self._transit_server = (
            f"{loopback(f'{NETWORK_PREFIX}.{block}.{experiment.members + 1}')}:{API_PORT}",
            secrets.token_hex(16),
        )
        self._session: aiohttp.ClientSession | None = None
        (folder / "seal.key").write_bytes(secrets.token_bytes(32))
        (folder / "seal.key").chmod(0o600)

    # Processes

    async def start(self, *, wait_for_voters: bool = True) -> None:
        """Start and initialise the cluster. Wait until all servers are unsealed and, optionally, promoted to voters."""
        if self.auto_unseal and self.experiment.server == "vault":
            await self._start_transit_server()
        await asyncio.gather(*(self.start_member(member) for member in range(len(self.names))))
        await self._wait_until(self._try_initialise, 30, "the first Vault pod was not initialised")
        await self._wait_until(self._try_join, 60, "the other Vault pods did not join")
        if wait_for_voters:
            await self._wait_until(
                self._are_all_voters, 90, "the other Vault pods were not promoted to voters"
            )

    async def start_member(self, member: int) -> None:
        host = self.hosts[member]
        name = self.names[member]
        data_dir = self.folder / name
        data_dir.mkdir(exist_ok=True)
        join_stanzas = "\n".join(
            f'  retry_join {{ leader_api_addr = "http://{peer}:{API_PORT}" }}'
            for peer in self.hosts
            if peer != host
        )
        config = self.folder / f"{name}.hcl"
        config.write_text(
            _SERVER_CONFIG_TEMPLATE.format(
                host=host,
                api=API_PORT,
                cluster=CLUSTER_PORT,
                data=data_dir,
                name=name,
                multiplier=round(self.experiment.heartbeat),
                joins=join_stanzas,
                stanzas=self._render_seal_stanza() + self.stanzas,
            )
        )
        argv = [str(self.program), "server", f"-config={config}", "-log-level=info"]
        environment = {"GOMAXPROCS": "2", "HOME": str(self.folder), "VAULT_TOKEN": self._transit_server[1]}
        await self.processes.spawn(name, argv, env=environment, log=self.get_log_path(member))

    def _render_seal_stanza(self) -> str:
        if not self.auto_unseal:
            return ""
        if self.experiment.server == "vault":
            return _TRANSIT_SEAL_CONFIG.format(address=self._transit_server[0])
        return f'seal "static" {{\n  current_key_id = "k1"\n  current_key = "file://{self.folder}/seal.key"\n}}\n'

    async def _start_transit_server(self) -> None:
        address, token = self._transit_server
        argv = [str(self.program), "server", "-dev", "-dev-no-store-token", f"-dev-listen-address={address}"]
        environment = {"HOME": str(self.folder), "VAULT_DEV_ROOT_TOKEN_ID": token}
        await self.processes.spawn("transit", argv, env=environment, log=self.folder / "transit.log")

        async def try_mount() -> bool:
            url = f"http://{address}/v1/sys/mounts/transit"
            await self._request("POST", url, token, {"type": "transit"}, 5)
            return (await self._request("GET", url, token, None, 5))[0] == HTTP_OK

        await self._wait_until(try_mount, 60, "the Vault that provides transit auto-unseal did not start")

    def get_log_path(self, member: int) -> Path:
        return self.folder / f"{self.names[member]}.log"

    def kill_members(self, members: Iterable[int]) -> float:
        """Send SIGKILL to members and return the monotonic time."""
        names = {self.names[member] for member in members}
        pids = [child.pid for child in self.processes.running() if child.name in names]
        killed_at = time.monotonic()
        for pid in pids:
            os.killpg(pid, signal.SIGKILL)
        return killed_at

    async def close(self) -> None:
        """Terminate all processes."""
        if self._session is not None:
            await self._session.close()
        await self.processes.close(0.0)

    # Queries

    async def call(
        self, member: int, method: str, path: str, body: Any = None, timeout_s: float = 1.0
    ) -> tuple[int, Any]:
        """Call a server's HTTP API. Return the status (0 without a response) and the JSON body."""
        return await self._request(
            method, f"http://{self.hosts[member]}:{API_PORT}/v1/{path}", self.token, body, timeout_s
        )

    async def _request(
        self, method: str, url: str, token: str, body: Any, timeout_s: float
    ) -> tuple[int, Any]:
        import aiohttp  # Simulating stored results needs no extra.

        if self._session is None:
            self._session = aiohttp.ClientSession(
                trust_env=False, connector=aiohttp.TCPConnector(force_close=True, limit=0)
            )
        headers = {"X-Vault-Token": token} if token else {}
        timeout = aiohttp.ClientTimeout(total=timeout_s)
        try:
            async with self._session.request(
                method, url, json=body, headers=headers, timeout=timeout
            ) as reply:
                with suppress(ValueError):
                    return reply.status, await reply.json(content_type=None)
                return reply.status, None
        except aiohttp.ClientError, OSError, TimeoutError:
            return 0, None

    async def fetch_health(self, member: int) -> int:
        """Return the health status: 200 active, 429 standby, 503 sealed, 0 unresponsive."""
        return (await self.call(member, "GET", "sys/health", timeout_s=0.5))[0]

    async def find_active(self) -> int | None:
        """Return the active server's index if all the others are standbys, otherwise None."""
        statuses = await asyncio.gather(*(self.fetch_health(member) for member in range(len(self.names))))
        if sorted(statuses) == [HTTP_OK] + [HTTP_STANDBY] * (len(statuses) - 1):
            return statuses.index(HTTP_OK)
        return None

    async def wait_until_settled(self, deadline_s: float = 90.0) -> int:
        """Wait for one active server with all the others on standby, and return its index."""
        deadline = time.monotonic() + deadline_s
        while time.monotonic() < deadline:
            active_member = await self.find_active()
            if active_member is not None:
                return active_member
            await asyncio.sleep(0.2)
        raise LiveError(
            f"Vault was not healthy within {deadline_s:g} s; {self.names[0]}: {describe_tail(self.get_log_path(0))}"
        )

    async def wait_for_active(self, candidates: Iterable[int], deadline: float) -> tuple[int, float] | None:
        """Poll until a server reports being active. Return (index, time), or None on timeout."""
        members = list(candidates)
        while time.monotonic() < deadline:
            start = time.monotonic()
            statuses = await asyncio.gather(*(self.fetch_health(member) for member in members))
            now = time.monotonic()
            if HTTP_OK in statuses:
                return members[statuses.index(HTTP_OK)], now
            await asyncio.sleep(max(0.0, start + self.experiment.poll - now))
        return None

    def find_election_time(self, candidates: Iterable[int], since: float) -> float | None:
        """Return the first Unix time after `since` at which a candidate logged becoming the Raft leader."""
        times = []
        for member in candidates:
            for line in self.get_log_path(member).read_text(errors="replace").splitlines():
                match = _LEADER_LOG_PATTERN.match(line)
                if match is not None:
                    timestamp = datetime.fromisoformat(match[1]).timestamp()
                    if timestamp > since:
                        times.append(timestamp)
        return min(times, default=None)

    async def unseal(self, member: int) -> bool:
        """Submit the unseal key and return whether the server is unsealed."""
        status, response = await self.call(member, "PUT", "sys/unseal", {"key": self.unseal_keys[0]}, 5)
        return status == HTTP_OK and response is not None and not response["sealed"]

    async def unseal_with_retry(self, member: int) -> None:
        await self._wait_until(
            lambda: self.unseal(member), 30, f"{self.names[member]} did not accept its unseal key"
        )

    # Startup

    async def _try_initialise(self) -> bool:
        if self.token:
            return True
        key_type = "recovery" if self.auto_unseal else "secret"
        status, response = await self.call(
            0, "PUT", "sys/init", {f"{key_type}_shares": 1, f"{key_type}_threshold": 1}, 20
        )
        if status != HTTP_OK:
            return False
        self.token, self.unseal_keys = (
            response["root_token"],
            response["keys"] or response.get("recovery_keys", []),
        )
        return True

    async def _try_join(self) -> bool:
        if not self.auto_unseal:
            for member in range(len(self.names)):
                await self.unseal(member)
        return await self.find_active() is not None and len(await self._list_raft_servers()) == len(
            self.names
        )

    async def _list_raft_servers(self) -> list[dict[str, Any]]:
        status, response = await self.call(0, "GET", "sys/storage/raft/configuration", timeout_s=3)
        return list(response["data"]["config"]["servers"]) if status == HTTP_OK else []

    async def _are_all_voters(self) -> bool:
        servers = await self._list_raft_servers()
        return len(servers) == len(self.names) and all(server["voter"] for server in servers)

    async def _wait_until(
        self, condition: Callable[[], Awaitable[bool]], deadline_s: float, failure_message: str
    ) -> None:
        deadline = time.monotonic() + deadline_s
        while time.monotonic() < deadline:
            if await condition():
                return
            await asyncio.sleep(0.1)
        raise LiveError(
            f"{failure_message} within {deadline_s:g} s; {self.names[0]}: {describe_tail(self.get_log_path(0))}"
        )
