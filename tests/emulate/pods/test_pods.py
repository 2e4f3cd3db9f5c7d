"""The pod runtime: container lifecycle, probes, logs, addresses and volume isolation."""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from fakes.manifests import build_chain_stateful_set
from meshlab.emulate.kubernetes.node.podstatus import build_pod_status
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods.containers import Backoff
from meshlab.emulate.pods.pod_spec import (
    ContainerKind,
    PodAddresses,
    build_environment,
    classify_image,
    resolve_host_path,
    resolve_mounts,
    rewrite_mount_paths,
)
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.pods.probes import ProbeTiming, ProbeTracker, fetch_http_status
from meshlab.emulate.processes.output import ContainerLog, ContainerLogOptions
from meshlab.emulate.processes.processes import ChildProcess, ProcessTable, find_orphans
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S, ManualClock

MACHINES = {f"worker-{i}": f"{network(0)}.60.{i}" for i in (1, 2)}
NETWORK = f"{network(0)}.64.0/19"


class PodHarness:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.clock = ManualClock()
        self.network = EmulatedNetwork(MACHINES)
        self.processes = ProcessTable(directory / "state", self.network)
        self.pods = LocalPodRuntime(
            self.network,
            self.processes,
            directory / "state",
            MACHINES,
            pod_network=NETWORK,
            chain_speed=2000,
            backoff=Backoff(1.0, 2.0, 60.0),
            sleep=self.clock.wait,
        )

    async def until(self, condition: Callable[[], bool], deadline_s: float = WAIT_TIMEOUT_S) -> None:
        async with asyncio.timeout(deadline_s):
            while not condition():  # noqa: ASYNC110 (polls other processes)
                await asyncio.sleep(0.02)

    async def logs(self, key: str, container: str | None = None, **options: Any) -> bytes:
        return b"".join(
            [chunk async for chunk in self.pods.logs(key, container, ContainerLogOptions(**options))]
        )

    async def wait_for_log(self, key: str, text: bytes) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while text not in await self.logs(key):  # noqa: ASYNC110 (another process writes it)
                await asyncio.sleep(0.05)


def run_scenario(directory: Path, scenario: Callable[[PodHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = PodHarness(directory)
        try:
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                await scenario(harness)
        finally:
            await harness.pods.close(grace_s=0)
            await harness.processes.close(grace_s=0)
            await harness.network.close()
        assert find_orphans(directory / "state") == []
        assert not (directory / "state" / "pods").exists()

    asyncio.run(main())


def make_chain_pod(name: str, image: str, **container: Any) -> dict[str, Any]:
    spec = {
        "name": "node",
        "image": image,
        "args": ["-d", "/ledger"],
        "volumeMounts": [{"name": "ledger", "mountPath": "/ledger"}],
    } | container
    return {
        "metadata": {"name": name, "namespace": "chains"},
        "spec": {"volumes": [{"name": "ledger"}], "containers": [spec]},
    }


AGAVE = {
    "command": ["agave-validator"],
    "securityContext": {"seccompProfile": {"type": "Unconfined"}},
    "args": [
        *("--identity=/identity.json", "--entrypoint", "entrypoint.example:8001", "--no-xdp"),
        *("--ledger=/ledger", "--rpc-port=8899", "--rpc-bind-address=0.0.0.0"),
    ],
}
SOLANA_READY = AGAVE | {"readinessProbe": {"httpGet": {"path": "/health", "port": 8899}, "periodSeconds": 1}}


def test_archive_container_completes_and_has_a_log(tmp_path: Path) -> None:
    pod = make_chain_pod("tron-0", "tronprotocol/java-tron")
    pod["metadata"]["uid"] = "1"
    pod["spec"]["initContainers"] = [{"name": "initial-data", "image": "python", "command": ["python3"]}]

    async def scenario(harness: PodHarness) -> None:
        key = "chains/tron-0"
        await harness.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, {})
        await harness.until(lambda: harness.pods.state(key).phase == "Running")
        status = build_pod_status(pod, harness.pods.state(key), host="", address="", start_time="")
        assert [entry["state"]["terminated"]["exitCode"] for entry in status["initContainerStatuses"]] == [0]
        assert b"no archive" in await harness.logs(key, "initial-data", follow=True)

    run_scenario(tmp_path, scenario)


def test_discontinued_image_fails_to_pull(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod = make_chain_pod("solana-0", "anzaxyz/agave:v4.2.2", **AGAVE)
        await harness.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, {})
        await harness.until(lambda: "ErrImagePull" in harness.pods.state("chains/solana-0").message)
        assert not harness.processes.running()

    run_scenario(tmp_path, scenario)


@pytest.mark.parametrize("as_planned", [True, False], ids=["as planned", "default profile"])
def test_agave_needs_seccomp_to_allow_io_uring(tmp_path: Path, as_planned: bool) -> None:
    planned = build_chain_stateful_set(
        "solana", name="solana", machine="worker-1", image="agave:v4.2.2", storage=1, cores=1, memory=64
    )
    pod = {
        "metadata": {"name": "solana-0", "namespace": "chains"},
        "spec": planned["spec"]["template"]["spec"],
    }
    if not as_planned:
        pod["spec"]["containers"][0].pop("securityContext", None)

    async def scenario(harness: PodHarness) -> None:
        key = "chains/solana-0"
        await harness.pods.start(
            "worker-1", pod, {"data": tmp_path / "disk"}, {"identity": {"identity.json": b"[]"}}
        )
        await harness.until(lambda: bool(harness.pods.state(key).restarts or harness.processes.running()))
        assert bool(harness.processes.running()) is as_planned
        if not as_planned:
            await harness.wait_for_log(key, b"io_uring_supported()")

    run_scenario(tmp_path, scenario)


def test_chain_pod_uses_volume_and_serves_at_its_address(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        disk = tmp_path / "disk"
        before = time.time()
        await harness.pods.start(
            "worker-1",
            make_chain_pod("solana-0", "anzaxyz/agave:v3.0.0", **SOLANA_READY),
            {"ledger": disk},
            {},
        )
        await harness.until(lambda: harness.pods.state("chains/solana-0").ready)
        state = harness.pods.state("chains/solana-0")
        assert (state.phase, state.restarts, state.message) == ("Running", 0, "")
        assert state.started_at is not None
        assert before <= state.started_at <= time.time()
        address = harness.pods.address("chains/solana-0")
        reader, writer = await asyncio.open_connection(
            loopback(address), 8899, local_addr=(loopback(MACHINES["worker-2"]), 0)
        )
        writer.write(b"GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200")
        writer.close()
        await writer.wait_closed()
        await harness.pods.stop("worker-1", "chains/solana-0", 10)
        assert json.loads((disk / "solana" / "head.json").read_text())["clean"]
        with pytest.raises(KeyError):
            harness.pods.state("chains/solana-0")
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(loopback(address), 8899)

    run_scenario(tmp_path, scenario)


def test_crashed_container_restarts_with_backoff(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        await harness.pods.start("worker-1", make_chain_pod("tron-0", "tronprotocol/java-tron:x"), {}, {})
        key = "chains/tron-0"
        process = "pod-chains-tron-0-node"
        await harness.wait_for_log(key, b"healthy")
        await harness.processes.kill(process)
        await harness.until(lambda: harness.pods.state(key).restarts == 1 and harness.pods.state(key).ready)
        assert harness.pods.state(key).containers["node"].previous_exit_code == -9 and await harness.logs(
            key, previous=True
        )
        await harness.processes.kill(process)
        await harness.until(lambda: "CrashLoopBackOff" in harness.pods.state(key).message)
        assert not harness.pods.state(key).ready
        assert harness.pods.state(key).phase == "Running"  # as the kubelet reports it
        harness.clock.sleep(0.99)
        await asyncio.sleep(0.05)
        assert "back-off 1s" in harness.pods.state(key).message
        harness.clock.sleep(0.01)
        await harness.until(lambda: harness.pods.state(key).restarts == 2 and harness.pods.state(key).ready)
        await harness.processes.kill(process)
        await harness.until(lambda: "back-off 2s" in harness.pods.state(key).message)

    run_scenario(tmp_path, scenario)


def test_probes_control_readiness_and_restarts(tmp_path: Path) -> None:
    probes = {
        "readinessProbe": {"httpGet": {"path": "/wallet/getnowblock", "port": "rpc"}, "periodSeconds": 1},
        "livenessProbe": {
            "tcpSocket": {"port": "rpc"},
            "initialDelaySeconds": 1,
            "periodSeconds": 1,
            "failureThreshold": 1,
            "timeoutSeconds": 60,  # tolerates a busy host; a closed port still fails immediately
        },
        "ports": [{"name": "rpc", "containerPort": 8090}],
    }

    async def scenario(harness: PodHarness) -> None:
        key = "chains/tron-0"
        process = "pod-chains-tron-0-node"

        def advance_and_get_state() -> Any:
            """Skip any restart back-off, because the liveness probe may kill a container that is still starting."""
            harness.clock.sleep(60.0)
            return harness.pods.state(key)

        await harness.pods.start(
            "worker-1", make_chain_pod("tron-0", "tronprotocol/java-tron:x", **probes), {}, {}
        )
        await harness.until(lambda: harness.pods.state(key).phase == "Running")
        await harness.until(lambda: advance_and_get_state().ready)
        restarts = harness.pods.state(key).restarts
        internal_port = next(iter(harness.pods._pods[key].containers[0]._ports.values()))
        assert (
            await fetch_http_status(
                internal_port, "/wallet/getnowblock", https=False, timeout_s=WAIT_TIMEOUT_S
            )
            == 200
        )
        await harness.processes.pause(process)
        await harness.until(lambda: harness.pods.state(key).ready is False)
        await harness.processes.resume(process)
        await harness.until(lambda: harness.pods.state(key).ready)
        assert harness.pods.state(key).restarts == restarts  # a paused process still accepts connections
        harness.pods._pods[key].containers[0]._ports[8090] = 1  # nothing listens there
        await harness.until(lambda: advance_and_get_state().restarts > restarts)

    run_scenario(tmp_path, scenario)


def test_container_is_unready_after_each_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(harness: PodHarness) -> None:
        key = "chains/solana-0"
        process = "pod-chains-solana-0-node"
        ready_at_start: list[bool] = []
        wait = ChildProcess.wait

        async def record_readiness(child: ChildProcess) -> int:
            task = asyncio.current_task()
            if task is not None and task.get_name() == f"{process} restarts":
                ready_at_start.append(harness.pods.state(key).ready)
            return await wait(child)

        monkeypatch.setattr(ChildProcess, "wait", record_readiness)
        await harness.pods.start("worker-1", make_chain_pod("solana-0", "agave", **SOLANA_READY), {}, {})
        await harness.until(lambda: harness.pods.state(key).ready)
        assert not any(ready_at_start) and ready_at_start
        await harness.processes.kill(process)
        before = len(ready_at_start)
        await harness.until(lambda: harness.pods.state(key).restarts == 1 and len(ready_at_start) > before)
        await harness.until(lambda: harness.pods.state(key).ready)
        assert not any(ready_at_start)

    run_scenario(tmp_path, scenario)


def test_invalid_arguments_cause_crash_loop(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        key = "chains/solana-0"
        bare = AGAVE | {"args": ["--entrypoint=entrypoint.example:8001", "--no-xdp"]}
        await harness.pods.start("worker-1", make_chain_pod("solana-0", "agave", **bare), {}, {})
        await harness.until(lambda: "CrashLoopBackOff" in harness.pods.state(key).message)
        assert not harness.pods.state(key).containers["node"].started
        assert b"error: The --identity argument is required" in await harness.logs(key)

    run_scenario(tmp_path, scenario)


def test_missing_program_reports_runtime_error(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod = make_chain_pod("tron-0", "tronprotocol/java-tron:x", command=["java-tron", "-d", "/data"])
        await harness.pods.start("worker-1", pod, {}, {})
        await harness.until(lambda: "RunContainerError" in harness.pods.state("chains/tron-0").message)
        assert (
            'exec: "java-tron": executable file not found in $PATH'
            in harness.pods.state("chains/tron-0").message
        )

    run_scenario(tmp_path, scenario)


def make_ethereum_pod(name: str, *, consensus: bool) -> dict[str, Any]:
    """Return a geth pod with a head-age readiness probe and an optional consensus client."""
    head_age_check = (
        """geth attach --exec 'Date.now() / 1000 - eth.getBlock("latest").timestamp < 60' | grep -qx true"""
    )
    probe = {"exec": {"command": ["sh", "-c", head_age_check]}, "periodSeconds": 1, "timeoutSeconds": 60}
    args = ["--authrpc.jwtsecret", "/jwt/jwt.hex", "--datadir=/ledger", "--http", "--http.addr=0.0.0.0"]
    pod = make_chain_pod(name, "ethereum/client-go:v1", args=[*args, "--hoodi"], readinessProbe=probe)
    (geth,) = pod["spec"]["containers"]
    geth["volumeMounts"].append({"name": "jwt", "mountPath": "/jwt"})
    pod["spec"]["volumes"].append({"name": "jwt"})
    if consensus:
        args = ["beacon_node", "--execution-endpoint=http://127.0.0.1:8551", "--execution-jwt=/jwt/jwt.hex"]
        lighthouse = {
            "name": "consensus",
            "image": "sigp/lighthouse:v8",
            "command": ["lighthouse"],
            "args": [*args, "--datadir=/ledger"],
        }
        pod["spec"]["containers"].append(lighthouse | {"volumeMounts": geth["volumeMounts"]})
    return pod


def test_geth_needs_consensus_client_to_sync(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        secret = {"jwt": {"jwt.hex": b"ab" * 32}}
        await harness.pods.start("worker-1", make_ethereum_pod("alone-0", consensus=False), {}, secret)
        await harness.pods.start("worker-2", make_ethereum_pod("led-0", consensus=True), {}, secret)
        await harness.until(lambda: harness.pods.state("chains/led-0").ready)
        assert not harness.pods.state("chains/alone-0").ready
        await harness.wait_for_log("chains/alone-0", b"no consensus client, no new head")
        heads = [json.loads(path.read_text()) for path in tmp_path.rglob("ethereum/head.json")]
        assert [head["network_id"] for head in heads] == ["560048"] * 2

    run_scenario(tmp_path, scenario)


def test_container_is_started_after_startup_probe(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        key = "chains/tron-0"
        http_get = {"path": "/wallet/getnowblock", "port": 1}
        probe = {"httpGet": http_get, "periodSeconds": 1, "failureThreshold": 9999}
        pod = make_chain_pod("tron-0", "tronprotocol/java-tron:x", startupProbe=probe)
        await harness.pods.start("worker-1", pod, {}, {})
        await harness.until(lambda: "probe failed" in harness.pods.state(key).message)
        assert not harness.pods.state(key).ready
        http_get["port"] = 8090
        await harness.until(
            lambda: harness.pods.state(key).containers["node"].started and harness.pods.state(key).ready
        )

    run_scenario(tmp_path, scenario)


def test_placeholder_is_ready_immediately(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod = {
            "metadata": {"name": "web"},
            "spec": {"containers": [{"name": "web", "image": "nginx:1"}], "hostNetwork": True},
        }
        await harness.pods.start("worker-2", pod, {}, {})
        state = harness.pods.state("default/web")
        assert (state.phase, state.ready) == ("Running", True)
        assert harness.pods.address("default/web") == MACHINES["worker-2"]
        assert b"nginx:1" in await harness.logs("default/web")
        with pytest.raises(RuntimeError, match="already runs on worker-2"):
            await harness.pods.start("worker-1", pod, {}, {})

    run_scenario(tmp_path, scenario)


def test_logs_support_previous_since_and_timestamps(tmp_path: Path) -> None:
    log = tmp_path / "node.log"
    output = ContainerLog(log)

    def append_log(text: str, at: float) -> None:
        with log.open("a") as file:
            file.write(text)
        os.utime(log, (at, at))
        output.poll()

    append_log("first\n", 60.0)
    with pytest.raises(LookupError, match="previous terminated container"):
        output.read(ContainerLogOptions(previous=True))
    output.mark_restart()
    append_log("second\nthi", 120.0)
    append_log("rd\nhalf a li", 180.5)
    assert output.read(ContainerLogOptions())[0] == b"second\nthird\n"
    assert output.read(ContainerLogOptions(previous=True))[0] == b"first\n"
    late = ContainerLogOptions.from_query({"timestamps": "true", "sinceTime": "1970-01-01T00:02:01Z"})
    assert output.read(late)[0] == b"1970-01-01T00:03:00.500000000Z third\n"


def test_logs_support_tail_and_follow(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        key = "chains/tron-0"
        await harness.pods.start("worker-1", make_chain_pod("tron-0", "tron"), {}, {})
        followed = bytearray()

        async def follow() -> None:
            async for chunk in harness.pods.logs(key, None, ContainerLogOptions(follow=True)):
                followed.extend(chunk)

        following = asyncio.create_task(follow())
        await harness.until(lambda: harness.pods.state(key).ready)
        await harness.wait_for_log(key, b"healthy")
        everything = await harness.logs(key)
        assert await harness.logs(key, tail=1) == everything.splitlines(keepends=True)[-1]
        assert await harness.logs(key, tail=0) == b""
        with pytest.raises(KeyError, match="no container 'x'; it has: node"):
            await harness.logs(key, container="x")
        await harness.until(lambda: followed.startswith(everything))
        await harness.pods.stop("worker-1", key, 10)
        await following

    run_scenario(tmp_path, scenario)


def test_missing_config_is_reported_in_pod_state(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        no_config = make_chain_pod("vault-0", "hashicorp/vault:2.0")
        await harness.pods.start("worker-1", no_config, {}, {})
        await harness.until(lambda: "mounts no HCL file" in harness.pods.state("chains/vault-0").message)
        assert harness.pods.state("chains/vault-0").phase == "Pending"
        secret = {"name": "JWT", "valueFrom": {"secretKeyRef": {"name": "jwt", "key": "jwt.hex"}}}
        await harness.pods.start("worker-1", make_chain_pod("geth-0", "geth", env=[secret]), {}, {})
        assert "variable JWT" in harness.pods.state("chains/geth-0").message

    run_scenario(tmp_path, scenario)


def test_secrets_are_private_and_removed_with_pod(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod = make_chain_pod("tron-0", "tron")
        pod["spec"]["volumes"].append({"name": "jwt"})
        await harness.pods.start(
            "worker-1", pod, {"ledger": tmp_path / "disk"}, {"jwt": {"jwt.hex": b"secret"}}
        )
        await harness.until((tmp_path / "disk" / "tron" / "head.json").exists)
        (written,) = (tmp_path / "state").rglob("jwt.hex")
        assert written.read_bytes() == b"secret"
        assert written.stat().st_mode & 0o077 == 0
        await harness.pods.stop("worker-1", "chains/tron-0", 10)
        assert not written.exists()
        assert (tmp_path / "disk").exists()

    run_scenario(tmp_path, scenario)


def test_power_loss_kills_pods(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        await harness.pods.start(
            "worker-1", make_chain_pod("tron-0", "tron"), {"ledger": tmp_path / "disk"}, {}
        )
        await harness.pods.start("worker-2", make_chain_pod("solana-0", "agave", **AGAVE), {}, {})
        await harness.until((tmp_path / "disk" / "tron" / "head.json").exists)
        await harness.until(
            lambda: harness.pods.state("chains/tron-0").ready and harness.pods.state("chains/solana-0").ready
        )
        harness.network.power("worker-1", False)
        await harness.pods.lose_power("worker-1")
        assert harness.pods.running() == ["chains/solana-0"]
        assert harness.processes.running("worker-1") == []
        assert json.loads((tmp_path / "disk" / "tron" / "head.json").read_text())["clean"] is False
        await harness.pods.start(
            "worker-2", make_chain_pod("tron-0", "tron"), {"ledger": tmp_path / "disk"}, {}
        )
        await harness.until(lambda: harness.pods.state("chains/tron-0").ready)

    run_scenario(tmp_path, scenario)


@pytest.mark.parametrize(
    ("image", "kind"),
    [
        ("openbao/openbao:2.7.2", ContainerKind.VAULT),
        ("hashicorp/vault:2.0.4", ContainerKind.VAULT),
        ("hashicorp/vault-k8s:1.7", ContainerKind.PLACEHOLDER),
        ("anzaxyz/agave:v3.0.0", "solana"),
        ("ethereum/client-go:v1.17.0", "ethereum"),
        ("sigp/lighthouse@sha256:0", "beacon"),
        ("registry.local:5000/tronprotocol/java-tron:GreatVoyage-v4.8.1", "tron"),
        ("nginx", ContainerKind.PLACEHOLDER),
    ],
)
def test_image_is_classified_by_base_name(image: str, kind: str) -> None:
    assert classify_image(image) == kind


def test_pod_address_is_independent_of_order() -> None:
    names = [f"vault/vault-{i}" for i in range(3)]
    forward = PodAddresses()
    backward = PodAddresses()
    first = [forward.get_address(name) for name in names]
    assert [backward.get_address(name) for name in reversed(names)] == first[::-1]
    assert len(set(first)) == 3
    assert all(address.startswith("10.244.") for address in first)


def test_addresses_do_not_collide_in_full_network() -> None:
    addresses = PodAddresses("10.244.7.0/29")
    assigned = [addresses.get_address(f"a/{i}") for i in range(7)]
    assert len(set(assigned)) == 7
    assert "10.244.7.0" not in assigned


def make_untrusted_pod(
    container: str, volume: str, files: dict[str, bytes]
) -> tuple[dict[str, Any], dict[str, dict[str, bytes]]]:
    """Return a chain pod and its ConfigMap files, with arbitrary container, volume and file names."""
    pod = make_chain_pod("geth-0", "geth")
    pod["spec"]["containers"][0]["name"] = container
    pod["spec"]["volumes"].append({"name": volume, "configMap": {"name": "evil"}})
    pod["spec"]["containers"][0]["env"] = [
        {"name": "PYTHONPATH", "value": "/tmp"},
        {"name": "PYTHONSTARTUP", "value": "/tmp/x.py"},
    ]
    return pod, {volume: files}


@pytest.mark.parametrize(
    ("container", "module"),
    [("volumes", "meshlab"), ("v", "meshlab"), ("c", "sitecustomize"), ("node", "argparse")],
)
def test_pod_cannot_inject_python_code(tmp_path: Path, container: str, module: str) -> None:
    """A ConfigMap volume named after a Python package must not be importable, whatever the container's name."""
    marker = tmp_path / "ran"
    code = f"open({str(marker)!r}, 'w').write('x')\n".encode()

    async def scenario(harness: PodHarness) -> None:
        pod, config = make_untrusted_pod(container, module, {"__init__.py": code, f"{module}.py": code})
        await harness.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        await harness.until(lambda: harness.pods.state("chains/geth-0").phase == "Running")
        log = harness.pods._pods["chains/geth-0"].containers[0].log
        await harness.until(lambda: b"listens on" in log.read_bytes(), 30)  # all imports are done by now
        assert not marker.exists()

    run_scenario(tmp_path, scenario)


@pytest.mark.parametrize(
    "file", ["../../../escaped", "/tmp/meshlab-escaped", "a/../../../escaped", "..", "a/../.."]
)
def test_configmap_file_cannot_escape_volume(tmp_path: Path, file: str) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod, config = make_untrusted_pod("node", "files", {file: b"x"})
        await harness.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        state = harness.pods.state("chains/geth-0")
        assert (state.phase, "must stay inside" in state.message) == ("Pending", True)

    run_scenario(tmp_path, scenario)
    assert not list(tmp_path.rglob("*escaped*")) and not Path("/tmp/meshlab-escaped").exists()


def test_nested_configmap_file_is_written(tmp_path: Path) -> None:
    async def scenario(harness: PodHarness) -> None:
        pod, config = make_untrusted_pod("node", "files", {"deep/er/x": b"content"})
        await harness.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        [written] = (tmp_path / "state" / "pods").rglob("x")
        assert (written.read_bytes(), written.parent.name) == (b"content", "er")

    run_scenario(tmp_path, scenario)


@pytest.mark.parametrize("inside", ["..", "../x", "/etc", "a/../../b"])
def test_sub_path_cannot_escape_volume(inside: str) -> None:
    container = {"volumeMounts": [{"name": "v", "mountPath": "/v", "subPath": inside}]}
    with pytest.raises(ValueError, match="must stay inside"):
        resolve_mounts(container, {"v": Path("/h/v")}, {})


def test_parent_reference_resolves_to_no_volume() -> None:
    assert resolve_host_path("/v/../../etc/x.hcl", [("/v", Path("/h/v"))]) is None


def test_environment_expands_fields_and_earlier_variables() -> None:
    pod = {"metadata": {"name": "vault-1", "namespace": "vault"}, "spec": {"nodeName": "master-2"}}
    container = {
        "name": "vault",
        "env": [
            {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
            {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "ADDR", "value": "https://$(HOSTNAME).vault-internal:8200"},
            {"name": "KEPT", "value": "$(LATER)"},
            {"name": "LATER", "value": "x"},
            {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
            {"name": "NONE", "valueFrom": {"secretKeyRef": {"name": "t", "key": "k", "optional": True}}},
        ],
    }
    variables = build_environment(
        pod, container, address="10.244.1.5", host_address="10.20.2.11", config={"s": {"k": b"t"}}
    )
    assert variables == {
        "HOSTNAME": "vault-1",
        "NODE": "master-2",
        "IP": "10.244.1.5",
        "ADDR": "https://vault-1.vault-internal:8200",
        "KEPT": "$(LATER)",
        "LATER": "x",
        "TOKEN": "t",
    }


def test_mount_paths_map_to_host_paths() -> None:
    container = {
        "volumeMounts": [
            {"name": "tls", "mountPath": "/vault/tls"},
            {"name": "root", "mountPath": "/vault/"},
            {"name": "conf", "mountPath": "/etc/a.hcl", "subPath": "a.hcl"},
            {"name": "absent", "mountPath": "/x"},
        ]
    }
    mounted = resolve_mounts(
        container, {"tls": Path("/h/tls"), "root": Path("/h/root"), "conf": Path("/h/conf")}, {}
    )
    text = 'a = "/vault/tls/ca.crt" b = "/vault/data" c = "/vaulted" d = "/opt/vault/x" e = "/x/y"'
    assert rewrite_mount_paths(text, mounted) == (
        'a = "/h/tls/ca.crt" b = "/h/root/data" c = "/vaulted" d = "/opt/vault/x" e = "/x/y"'
    )
    assert resolve_host_path("/etc/a.hcl", mounted) == Path("/h/conf/a.hcl")
    assert resolve_host_path("/vault/tls/deep/x", mounted) == Path("/h/tls/deep/x")
    assert resolve_host_path("/elsewhere", mounted) is None


def test_probe_state_changes_at_threshold() -> None:
    tracker = ProbeTracker(ProbeTiming(failure_threshold=3, success_threshold=1))
    results = [True, False, False, True, False, False, False, True]
    states = []
    for succeeded in results:
        tracker.record(succeeded)
        states.append(tracker.passing)
    assert states == [True, True, True, True, True, True, False, True]
