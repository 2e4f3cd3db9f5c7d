"""Vault pods: configuration rewriting, allowlists, and real Vault and OpenBao clusters behind the emulated network."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import itertools
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import hvac
import pytest

from fakes.certificates import FileCA
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods import vault_limits
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.pods.vault import PortMapping, build_local_config, expand
from meshlab.emulate.processes.processes import ProcessTable, find_orphans
from meshlab.provision.manifests.vault import build_recovery_config, build_stateful_set, render_server_config
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S
from support.vault_servers import IMAGES, SERVERS, require_server_binary

CONFIG = """
ui = false
disable_mlock = true
api_addr = "https://$(HOSTNAME).vault-internal:8200"
cluster_addr = "https://$(HOSTNAME).vault-internal:8201"
listener "tcp" {
  address = "[::]:8200"      # all { interfaces
  cluster_address = "[::]:8201"
  tls_cert_file = "/vault/tls/tls.crt"
  tls_key_file = "/vault/tls/tls.key"
  telemetry {
    unauthenticated_metrics_access = true
  }
}
storage "raft" {
  path = "/vault/data"
  node_id = "${HOSTNAME}"
  retry_join { leader_api_addr = "https://vault-0.vault-internal:8200", leader_ca_cert_file = "/vault/tls/ca.crt" }
  retry_join {
    leader_api_addr = "https://vault-1.vault-internal.vault.svc.cluster.local:8200"
    leader_ca_cert_file = "/vault/tls/ca.crt"
  }
  retry_join {
    leader_api_addr = "https://vault-2.vault-internal:8200"
    leader_ca_cert_file = "/vault/tls/ca.crt"
    leader_tls_servername = "vault-2.vault-internal"
  }
}
service_registration "kubernetes" {}
""".replace('8200", leader_ca', '8200"\n leader_ca').replace('ca.crt" }', 'ca.crt"\n }')


def rewrite_config(text: str, **changes: Any) -> Any:
    ports = itertools.count(30001)
    arguments: dict[str, Any] = {
        "pod_name": "vault-0",
        "namespace": "vault",
        "environment": {"HOSTNAME": "vault-0", "POD_IP": "10.244.1.5"},
        "address_of": lambda key: f"10.244.9.{int(key[-1])}" if key.startswith("vault/") else "10.244.8.8",
        "allocate_port": lambda: next(ports),
    } | changes
    return build_local_config(text, **arguments)


def test_listeners_move_to_internal_ports() -> None:
    config = rewrite_config(CONFIG)
    assert config.ports == [PortMapping(8200, 30001), PortMapping(8201, 30002)]
    assert '  address = "127.0.0.1:30001"      # all { interfaces\n' in config.text
    assert '  cluster_address = "127.0.0.1:30002"\n' in config.text
    assert "unauthenticated_metrics_access = true" in config.text


def test_listener_without_address_uses_default_ports() -> None:
    config = rewrite_config('listener "tcp" { tls_disable = true }')
    assert config.ports == [PortMapping(8200, 30001), PortMapping(8201, 30002)]
    assert "tls_disable = true" in config.text


def test_pod_names_become_loopback_addresses() -> None:
    text = rewrite_config(CONFIG).text
    assert 'api_addr = "https://127.244.9.0:8200"' in text
    assert 'cluster_addr = "https://127.244.9.0:8201"' in text
    assert 'leader_api_addr = "https://127.244.9.1:8200"' in text
    assert 'node_id = "vault-0"' in text


def test_tls_verifies_configured_name() -> None:
    text = rewrite_config(CONFIG).text
    assert text.count('leader_tls_servername = "vault-0.vault-internal"') == 1
    assert text.count('leader_tls_servername = "vault-1.vault-internal.vault.svc.cluster.local"') == 1
    assert text.count("leader_tls_servername") == 3


def test_kubernetes_registration_is_removed() -> None:
    assert "service_registration" not in rewrite_config(CONFIG).text


def test_helm_placeholders_are_expanded() -> None:
    assert (
        expand('api_addr = "https://POD_IP:8200"', {"POD_IP": "10.244.1.5"})
        == 'api_addr = "https://10.244.1.5:8200"'
    )
    assert (
        'api_addr = "https://127.244.1.5:8200"'
        in rewrite_config('api_addr = "https://POD_IP:8200"\nlistener "tcp" {}').text
    )


def test_disable_mlock_is_not_added() -> None:
    """HashiCorp Vault 1.20+ requires this setting with Raft storage, and the emulator must not hide its absence."""
    assert "disable_mlock" not in rewrite_config('listener "tcp" {}').text


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"listener": {}}', "is JSON"),
        ("ui = true", "no listener"),
        ('ui = true\nlistener "tcp" {\n address = "x}"', "line 2 .* never closed"),
    ],
)
def test_unsupported_config_raises_clear_error(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        rewrite_config(text)


def check_limits(text: str) -> None:
    vault_limits.validate_config(text, [Path("/volumes/data"), Path("/volumes/tls")])


def test_bringup_and_helm_configs_are_allowed() -> None:
    text = render_server_config(3, seal="awskms", openbao=True, region="us-east-1", key="k").replace(
        "/vault/", "/volumes/"
    )
    check_limits(text.replace('service_registration "kubernetes" {}', ""))
    check_limits(
        'ui = true\nlistener "tcp" {\n tls_disable = 1\n telemetry {\n  disable_hostname = true\n }\n}\n'
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('plugin_directory = "/volumes/data"', "plugin_directory"),
        ('"plugin_directory" = "/volumes/data"', "plugin_directory"),
        ('ui = true, plugin_directory = "/volumes/data"', "plugin_directory"),
        ('/* x */ plugin_directory = "/volumes/data" // y', "plugin_directory"),
        ('seal "pkcs11" {\n lib = "/volumes/data/evil.so"\n}', "seal pkcs11"),
        ('plugin "secret" "x" {\n command = "evil"\n}', "plugin secret x"),
        ('log_file = "/volumes/data/x"', "log_file"),
        ('pid_file = "/etc/passwd"', "pid_file"),
        ('storage "raft" {\n path = "/root/.ssh"\n}', "outside the container"),
        ('storage "raft" {\n path = "/volumes/data/../../root"\n}', "outside the container"),
        ('storage "raft" {\n path = "../../x"\n}', "outside the container"),
        ('audit "file" "a" {\n options {\n  file_path = "/root/.bashrc"\n }\n}', "outside the container"),
        ('audit "socket" "a" {}', "audit socket"),
        ('seal "static" {\n current_key = "file:///root/secret"\n}', "outside the container"),
        ('listener "tcp" {\n tls_key_file = "/root/.ssh/id_ed25519"\n}', "outside the container"),
        ('api_addr = "${x}"', "template"),
        ("cluster_name = <<EOF\nx\nEOF", "line 1 cannot be read"),
        ("ui = true # x\rplugin_directory = 1", "character"),
        ('"plugin\\u005fdirectory" = "x"', "line 1 cannot be read"),
        ('ui = { plugin_directory = "x" }', "ui"),
        ('listener "tcp" {', "unexpected end"),
    ],
)
def test_unsafe_settings_are_rejected(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        check_limits(text)


def test_unsafe_variables_are_filtered() -> None:
    environment = {
        "VAULT_ADDR": "a",
        "HOSTNAME": "h",
        "LD_PRELOAD": "x",
        "AWS_CONFIG_FILE": "x",
        "GODEBUG": "x",
    }
    assert vault_limits.filter_environment(environment | {"VAULT_PLUGIN_TMPDIR": "x", "PATH": "x"}) == {
        "VAULT_ADDR": "a",
        "HOSTNAME": "h",
    }


MACHINES = {f"master-{i}": f"{network(0)}.50.{i}" for i in range(3)}


def make_vault_pod(i: int, image: str) -> dict[str, Any]:
    probe = {"httpGet": {"path": "/v1/sys/health?standbyok=true", "port": "https", "scheme": "HTTPS"}}
    return {
        "metadata": {"name": f"vault-{i}", "namespace": "vault"},
        "spec": {
            "volumes": [{"name": "config"}, {"name": "tls"}, {"name": "data"}],
            "containers": [
                {
                    "name": "vault",
                    "image": image,
                    "args": ["server", "-config=/vault/config/vault.hcl"],
                    "ports": [{"name": "https", "containerPort": 8200}],
                    "env": [{"name": "HOSTNAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
                    "volumeMounts": [
                        {"name": "config", "mountPath": "/vault/config"},
                        {"name": "tls", "mountPath": "/vault/tls"},
                        {"name": "data", "mountPath": "/vault/data"},
                    ],
                    "readinessProbe": probe | {"periodSeconds": 1},
                }
            ],
        },
    }


class VaultPodCluster:
    """Three Vault pods on three machines. Call the blocking clients in threads: the event loop carries the traffic."""

    def __init__(self, directory: Path, config: str, image: str) -> None:
        self.directory = directory
        self.image = image
        ca = FileCA(directory)
        self.network = EmulatedNetwork(MACHINES)
        self.processes = ProcessTable(directory / "state", self.network)
        self.pods = LocalPodRuntime(
            self.network, self.processes, directory / "state", MACHINES, pod_network=f"{network(0)}.128.0/17"
        )
        hosts = [loopback(self.pods.address(f"vault/vault-{i}")) for i in range(3)]
        tls = ca.issue("vault", hosts, ["*.vault-internal", "*.vault-internal.vault.svc.cluster.local"])
        self.files = {
            "config": {"vault.hcl": config.encode()},
            "tls": {
                "ca.crt": tls.ca.read_bytes(),
                "tls.crt": tls.cert.read_bytes(),
                "tls.key": tls.key.read_bytes(),
            },
        }
        self.clients = [hvac.Client(url=f"https://{h}:8200", verify=str(tls.ca), timeout=60) for h in hosts]
        self.keys: list[str] = []

    async def start(self, i: int) -> None:
        disk = self.directory / f"disk-{i}"
        disk.mkdir(exist_ok=True)
        await self.pods.start(f"master-{i}", make_vault_pod(i, self.image), {"data": disk}, self.files)

    async def wait_for(self, query: Callable[[], Any]) -> Any:
        """Poll a blocking call until it returns a truthy value, ignoring errors."""
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while True:
                with contextlib.suppress(Exception):  # a starting server raises many kinds of errors
                    if result := await asyncio.to_thread(query):
                        return result
                await asyncio.sleep(0.05)

    async def initialise(self) -> None:
        first = self.clients[0]
        await self.wait_for(lambda: first.sys.read_init_status())
        reply = await asyncio.to_thread(first.sys.initialize, secret_shares=1, secret_threshold=1)
        self.keys = reply["keys"]
        for client in self.clients:
            client.token = reply["root_token"]

    def unseal(self, i: int) -> bool:
        self.clients[i].sys.submit_unseal_key(self.keys[0])
        return not self.clients[i].sys.read_seal_status()["sealed"]

    def list_voters(self, i: int) -> dict[str, bool]:
        servers = self.clients[i].sys.read_raft_config()["data"]["config"]["servers"]
        return {server["node_id"]: server["voter"] for server in servers}

    def find_active(self, among: tuple[int, ...] = (0, 1, 2)) -> str | None:
        """Return the pod whose health endpoint returns 200."""
        for i in among:
            try:
                health = self.clients[i].sys.read_health_status(method="GET")
            except Exception:
                continue
            if isinstance(health, dict) or health.status_code == 200:
                return f"vault-{i}"
        return None

    async def close(self) -> None:
        for client in self.clients:
            client.adapter.close()
        await self.pods.close(grace_s=0)
        await self.processes.close(grace_s=0)
        await self.network.close()
        assert find_orphans(self.directory / "state") == []
        self.clients.clear()
        gc.collect()


async def assert_single_node_recovery(cluster: VaultPodCluster, survivor: str) -> None:
    """Lose two servers, then recover the survivor as the only voter with bring-up's init container."""
    for lost in (1, 2):
        await cluster.pods.lose_power(f"master-{lost}")
    await cluster.pods.stop("master-0", f"vault/{survivor}")
    template = build_stateful_set(3, image=cluster.image, openbao=True, storage=1, cores=1, memory=1)["spec"][
        "template"
    ]
    (init_container,) = template["spec"]["initContainers"]
    pod = make_vault_pod(0, cluster.image)
    data = {"name": "data", "mountPath": "/vault/data"}
    mounted = [data, {"name": "recovery", "mountPath": "/vault/recovery"}]
    pod["spec"]["initContainers"] = [init_container | {"env": [], "volumeMounts": mounted}]
    pod["spec"]["volumes"].append({"name": "recovery"})
    files = {name: text.encode() for name, text in build_recovery_config([survivor])["data"].items()}
    await cluster.pods.start(
        "master-0", pod, {"data": cluster.directory / "disk-0"}, cluster.files | {"recovery": files}
    )
    await cluster.wait_for(lambda: cluster.unseal(0))
    assert await cluster.wait_for(lambda: cluster.find_active((0,))) == survivor
    assert await cluster.wait_for(lambda: cluster.list_voters(0) == {survivor: True})


# urllib3 leaves a socket that was reset in its TLS handshake to the garbage collector
@pytest.mark.long
@pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning")
@pytest.mark.parametrize("server", SERVERS)
def test_cluster_survives_loss_of_active_pod(tmp_path: Path, server: str) -> None:
    """Servers become voters after 10 s of stabilization. Failover takes 5-20 s with performance multiplier 5.

    This test uses multiplier 1, which shortens elections to 1-2 s but does not affect stabilization.
    """

    require_server_binary(server)

    async def scenario() -> None:
        fast = CONFIG.replace('path = "/vault/data"', 'path = "/vault/data"\n  performance_multiplier = 1')
        cluster = VaultPodCluster(tmp_path, fast, IMAGES[server])
        try:
            await asyncio.gather(*(cluster.start(i) for i in range(3)))
            await cluster.initialise()
            for i in range(3):
                await cluster.wait_for(lambda i=i: cluster.unseal(i))
            all_voters = {f"vault-{i}": True for i in range(3)}
            await cluster.wait_for(lambda: cluster.list_voters(0) == all_voters)
            raft = {(f.source, f.target) for f in cluster.network.connections if f.port == 8201}
            assert {("master-0", "master-1"), ("master-0", "master-2")} <= raft
            await cluster.wait_for(lambda: cluster.pods.state("vault/vault-2").ready)
            path = "/v1/sys/storage/raft/autopilot/state"
            await cluster.wait_for(
                lambda: cluster.clients[0].adapter.get(path)["data"]["failure_tolerance"] == 1
            )

            active = await cluster.wait_for(cluster.find_active)
            index = int(active[-1])
            others = tuple(i for i in range(3) if i != index)
            cluster.network.power(f"master-{index}", False)
            await cluster.pods.lose_power(f"master-{index}")
            assert cluster.pods.running(f"master-{index}") == []
            successor = await cluster.wait_for(lambda: cluster.find_active(others))
            assert successor in {f"vault-{i}" for i in others}
            system = cluster.clients[int(successor[-1])].sys
            await cluster.wait_for(
                lambda: system.create_or_update_policy("after", "# needs quorum") is not None
            )

            cluster.network.power(f"master-{index}", True)
            await cluster.start(index)
            await cluster.wait_for(lambda: cluster.unseal(index))
            await cluster.wait_for(lambda: cluster.list_voters(index) == all_voters)
            await assert_single_node_recovery(cluster, "vault-0")
        finally:
            await cluster.close()

    asyncio.run(scenario())


@pytest.mark.nightly
@pytest.mark.long
@pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning")  # as above
def test_openbao_fallback_allows_api_audit_devices(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_VAULT", str(tmp_path / "none"))

    async def scenario() -> None:
        cluster = VaultPodCluster(tmp_path, CONFIG, IMAGES["vault"])
        try:
            await cluster.start(0)
            await cluster.initialise()
            await cluster.wait_for(lambda: cluster.unseal(0) and cluster.find_active((0,)))
            system = cluster.clients[0].sys
            await asyncio.to_thread(system.enable_audit_device, "file", options={"file_path": "stdout"})
            assert list((await asyncio.to_thread(system.list_enabled_audit_devices))["data"]) == ["file/"]
        finally:
            await cluster.close()

    asyncio.run(scenario())


@pytest.mark.parametrize("server", SERVERS)
def test_server_parses_bringup_config(tmp_path: Path, server: str) -> None:
    written = render_server_config(3, seal="shamir", openbao=server == "bao", multiplier=1)
    text = rewrite_config(written).text.replace("/vault/", f"{tmp_path}/")
    (tmp_path / "data").mkdir()
    tls = FileCA(tmp_path / "data").issue("vault", ["127.0.0.1"])
    (tmp_path / "tls").mkdir()
    for source, name in ((tls.ca, "ca.crt"), (tls.cert, "tls.crt"), (tls.key, "tls.key")):
        (tmp_path / "tls" / name).write_bytes(source.read_bytes())
    (tmp_path / "vault.hcl").write_text(text)
    argv = [
        str(require_server_binary(server)),
        "operator",
        "diagnose",
        f"-config={tmp_path / 'vault.hcl'}",
        "-skip=listener",
    ]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False)
    output = re.sub(r"\x1b\[\d+m", "", result.stdout)
    assert "[ success ] Parse Configuration" in output, output
