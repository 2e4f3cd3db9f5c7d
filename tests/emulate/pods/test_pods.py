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

from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.fabric import Fabric
from meshlab.emulate.pods.containers import Backoff
from meshlab.emulate.pods.pod_spec import (
    Kind,
    PodAddresses,
    environment,
    kind_of,
    local_path,
    local_paths,
    mounts,
)
from meshlab.emulate.pods.pods import Pods
from meshlab.emulate.pods.probes import Timing, Verdict, http_status
from meshlab.emulate.processes.output import Output, Wish
from meshlab.emulate.processes.processes import Child, ProcessTable, leftovers
from meshlab.provision.manifests import chains
from support.addresses import network
from support.clock import PATIENCE_S, HandClock

MACHINES = {f"worker-{i}": f"{network(0)}.60.{i}" for i in (1, 2)}
NETWORK = f"{network(0)}.64.0/19"


class World:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.clock = HandClock()
        self.fabric = Fabric(MACHINES)
        self.processes = ProcessTable(directory / "state", self.fabric)
        self.pods = Pods(
            self.fabric,
            self.processes,
            directory / "state",
            MACHINES,
            network=NETWORK,
            chain_speed=2000,
            backoff=Backoff(1.0, 2.0, 60.0),
            sleep=self.clock.wait,
        )

    async def until(self, condition: Callable[[], bool], deadline_s: float = PATIENCE_S) -> None:
        async with asyncio.timeout(deadline_s):
            while not condition():  # noqa: ASYNC110 (polls other processes)
                await asyncio.sleep(0.02)

    async def logs(self, key: str, container: str | None = None, **how: Any) -> bytes:
        return b"".join([chunk async for chunk in self.pods.logs(key, container, Wish(**how))])

    async def until_it_says(self, key: str, words: bytes) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while words not in await self.logs(key):  # noqa: ASYNC110 (another process writes it)
                await asyncio.sleep(0.05)


def run(directory: Path, scenario: Callable[[World], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = World(directory)
        try:
            async with asyncio.timeout(PATIENCE_S):
                await scenario(harness)
        finally:
            await harness.pods.close(grace_s=0)
            await harness.processes.close(grace_s=0)
            await harness.fabric.close()
        assert leftovers(directory / "state") == []
        assert not (directory / "state" / "pods").exists()

    asyncio.run(main())


def chain_pod(name: str, image: str, **container: Any) -> dict[str, Any]:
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


def test_an_image_that_is_published_no_more_is_not_pulled(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        pod = chain_pod("solana-0", "anzaxyz/agave:v4.2.2", **AGAVE)
        await it.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, {})
        await it.until(lambda: "ErrImagePull" in it.pods.state("chains/solana-0").message)
        assert not it.processes.running()

    run(tmp_path, scenario)


@pytest.mark.parametrize("as_planned", [True, False], ids=["as planned", "default profile"])
def test_agave_starts_only_where_seccomp_allows_io_uring(tmp_path: Path, as_planned: bool) -> None:
    planned = chains.stateful_set(
        "solana", name="solana", machine="worker-1", image="agave:v4.2.2", storage=1, cores=1, memory=64
    )
    pod = {
        "metadata": {"name": "solana-0", "namespace": "chains"},
        "spec": planned["spec"]["template"]["spec"],
    }
    if not as_planned:
        pod["spec"]["containers"][0].pop("securityContext", None)

    async def scenario(it: World) -> None:
        key = "chains/solana-0"
        await it.pods.start(
            "worker-1", pod, {"data": tmp_path / "disk"}, {"identity": {"identity.json": b"[]"}}
        )
        await it.until(lambda: bool(it.pods.state(key).restarts or it.processes.running()))
        assert bool(it.processes.running()) is as_planned
        if not as_planned:
            await it.until_it_says(key, b"io_uring_supported()")

    run(tmp_path, scenario)


def test_a_chain_pod_runs_a_node_on_its_volume_and_is_reached_at_its_address(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        disk = tmp_path / "disk"
        before = time.time()
        await it.pods.start(
            "worker-1", chain_pod("solana-0", "anzaxyz/agave:v3.0.0", **SOLANA_READY), {"ledger": disk}, {}
        )
        await it.until(lambda: it.pods.state("chains/solana-0").ready)
        state = it.pods.state("chains/solana-0")
        assert (state.phase, state.restarts, state.message) == ("Running", 0, "")
        assert state.started_at is not None
        assert before <= state.started_at <= time.time()
        address = it.pods.address("chains/solana-0")
        reader, writer = await asyncio.open_connection(
            loopback(address), 8899, local_addr=(loopback(MACHINES["worker-2"]), 0)
        )
        writer.write(b"GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200")
        writer.close()
        await writer.wait_closed()
        await it.pods.stop("worker-1", "chains/solana-0", 10)
        assert json.loads((disk / "solana" / "head.json").read_text())["clean"]
        with pytest.raises(KeyError):
            it.pods.state("chains/solana-0")
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(loopback(address), 8899)

    run(tmp_path, scenario)


def test_a_node_that_dies_is_started_again_at_once_and_then_with_growing_waits(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        await it.pods.start("worker-1", chain_pod("tron-0", "tronprotocol/java-tron:x"), {}, {})
        key = "chains/tron-0"
        process = "pod-chains-tron-0-node"
        await it.until_it_says(key, b"healthy")
        await it.processes.kill(process)
        await it.until(lambda: it.pods.state(key).restarts == 1 and it.pods.state(key).ready)
        assert it.pods.state(key).containers["node"].ended_before == -9 and await it.logs(key, previous=True)
        await it.processes.kill(process)
        await it.until(lambda: "CrashLoopBackOff" in it.pods.state(key).message)
        assert not it.pods.state(key).ready
        assert it.pods.state(key).phase == "Running"  # as the kubelet reports it
        it.clock.sleep(0.99)
        await asyncio.sleep(0.05)
        assert "back-off 1s" in it.pods.state(key).message
        it.clock.sleep(0.01)
        await it.until(lambda: it.pods.state(key).restarts == 2 and it.pods.state(key).ready)
        await it.processes.kill(process)
        await it.until(lambda: "back-off 2s" in it.pods.state(key).message)

    run(tmp_path, scenario)


def test_readiness_follows_the_probe_and_liveness_ends_the_container(tmp_path: Path) -> None:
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

    async def scenario(it: World) -> None:
        key = "chains/tron-0"
        process = "pod-chains-tron-0-node"

        def advance_and_get_state() -> Any:
            """Skip any restart back-off, because the liveness probe may kill a container that is still starting."""
            it.clock.sleep(60.0)
            return it.pods.state(key)

        await it.pods.start("worker-1", chain_pod("tron-0", "tronprotocol/java-tron:x", **probes), {}, {})
        await it.until(lambda: it.pods.state(key).phase == "Running")
        await it.until(lambda: advance_and_get_state().ready)
        restarts = it.pods.state(key).restarts
        internal_port = next(iter(it.pods._pods[key].containers[0]._ports.values()))
        assert (
            await http_status(internal_port, "/wallet/getnowblock", https=False, timeout_s=PATIENCE_S) == 200
        )
        await it.processes.pause(process)
        await it.until(lambda: it.pods.state(key).ready is False)
        await it.processes.resume(process)
        await it.until(lambda: it.pods.state(key).ready)
        assert it.pods.state(key).restarts == restarts  # a paused process still accepts connections
        it.pods._pods[key].containers[0]._ports[8090] = 1  # nothing listens there
        await it.until(lambda: advance_and_get_state().restarts > restarts)

    run(tmp_path, scenario)


def test_a_container_is_not_ready_before_its_probe_passed_nor_when_it_is_started_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(it: World) -> None:
        key = "chains/solana-0"
        process = "pod-chains-solana-0-node"
        ready_at_start: list[bool] = []
        wait = Child.wait

        async def record_readiness(child: Child) -> int:
            task = asyncio.current_task()
            if task is not None and task.get_name() == f"{process} restarts":
                ready_at_start.append(it.pods.state(key).ready)
            return await wait(child)

        monkeypatch.setattr(Child, "wait", record_readiness)
        await it.pods.start("worker-1", chain_pod("solana-0", "agave", **SOLANA_READY), {}, {})
        await it.until(lambda: it.pods.state(key).ready)
        assert not any(ready_at_start) and ready_at_start
        await it.processes.kill(process)
        before = len(ready_at_start)
        await it.until(lambda: it.pods.state(key).restarts == 1 and len(ready_at_start) > before)
        await it.until(lambda: it.pods.state(key).ready)
        assert not any(ready_at_start)

    run(tmp_path, scenario)


def test_a_command_that_the_real_program_refuses_ends_at_once_again_and_again(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        key = "chains/solana-0"
        bare = AGAVE | {"args": ["--entrypoint=entrypoint.example:8001", "--no-xdp"]}
        await it.pods.start("worker-1", chain_pod("solana-0", "agave", **bare), {}, {})
        await it.until(lambda: "CrashLoopBackOff" in it.pods.state(key).message)
        assert not it.pods.state(key).containers["node"].started
        assert b"error: The --identity argument is required" in await it.logs(key)

    run(tmp_path, scenario)


def test_a_program_that_the_image_has_not_is_named_as_the_container_runtime_does(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        pod = chain_pod("tron-0", "tronprotocol/java-tron:x", command=["java-tron", "-d", "/data"])
        await it.pods.start("worker-1", pod, {}, {})
        await it.until(lambda: "RunContainerError" in it.pods.state("chains/tron-0").message)
        assert (
            'exec: "java-tron": executable file not found in $PATH' in it.pods.state("chains/tron-0").message
        )

    run(tmp_path, scenario)


def ethereum_pod(name: str, *, consensus: bool) -> dict[str, Any]:
    """Return a geth pod with a head-age readiness probe and an optional consensus client."""
    head_age_check = (
        """geth attach --exec 'Date.now() / 1000 - eth.getBlock("latest").timestamp < 60' | grep -qx true"""
    )
    probe = {"exec": {"command": ["sh", "-c", head_age_check]}, "periodSeconds": 1, "timeoutSeconds": 60}
    args = ["--authrpc.jwtsecret", "/jwt/jwt.hex", "--datadir=/ledger", "--http", "--http.addr=0.0.0.0"]
    pod = chain_pod(name, "ethereum/client-go:v1", args=args, readinessProbe=probe)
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


def test_geth_follows_its_chain_only_with_a_consensus_client_beside_it(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        secret = {"jwt": {"jwt.hex": b"ab" * 32}}
        await it.pods.start("worker-1", ethereum_pod("alone-0", consensus=False), {}, secret)
        await it.pods.start("worker-2", ethereum_pod("led-0", consensus=True), {}, secret)
        await it.until(lambda: it.pods.state("chains/led-0").ready)
        assert not it.pods.state("chains/alone-0").ready
        await it.until_it_says("chains/alone-0", b"no consensus client, no new head")

    run(tmp_path, scenario)


def test_a_container_has_started_once_its_startup_probe_passed(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        key = "chains/tron-0"
        http_get = {"path": "/wallet/getnowblock", "port": 1}
        probe = {"httpGet": http_get, "periodSeconds": 1, "failureThreshold": 9999}
        pod = chain_pod("tron-0", "tronprotocol/java-tron:x", startupProbe=probe)
        await it.pods.start("worker-1", pod, {}, {})
        await it.until(lambda: "probe failed" in it.pods.state(key).message)
        assert not it.pods.state(key).ready
        http_get["port"] = 8090
        await it.until(lambda: it.pods.state(key).containers["node"].started and it.pods.state(key).ready)

    run(tmp_path, scenario)


def test_a_placeholder_simply_runs(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        pod = {
            "metadata": {"name": "web"},
            "spec": {"containers": [{"name": "web", "image": "nginx:1"}], "hostNetwork": True},
        }
        await it.pods.start("worker-2", pod, {}, {})
        state = it.pods.state("default/web")
        assert (state.phase, state.ready) == ("Running", True)
        assert it.pods.address("default/web") == MACHINES["worker-2"]
        assert b"nginx:1" in await it.logs("default/web")
        with pytest.raises(RuntimeError, match="already runs on worker-2"):
            await it.pods.start("worker-1", pod, {}, {})

    run(tmp_path, scenario)


def test_a_log_is_of_one_run_from_a_moment_on_and_has_stamps(tmp_path: Path) -> None:
    log = tmp_path / "node.log"
    output = Output(log)

    def append_log(text: str, at: float) -> None:
        with log.open("a") as file:
            file.write(text)
        os.utime(log, (at, at))
        output.look()

    append_log("first\n", 60.0)
    with pytest.raises(LookupError, match="previous terminated container"):
        output.read(Wish(previous=True))
    output.run_again()
    append_log("second\nthi", 120.0)
    append_log("rd\nhalf a li", 180.5)
    assert output.read(Wish())[0] == b"second\nthird\n"
    assert output.read(Wish(previous=True))[0] == b"first\n"
    late = Wish.of({"timestamps": "true", "sinceTime": "1970-01-01T00:02:01Z"})
    assert output.read(late)[0] == b"1970-01-01T00:03:00.500000000Z third\n"


def test_logs_can_be_cut_to_their_last_lines_and_followed_to_the_end(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        key = "chains/tron-0"
        await it.pods.start("worker-1", chain_pod("tron-0", "tron"), {}, {})
        followed = bytearray()

        async def follow() -> None:
            async for chunk in it.pods.logs(key, None, Wish(follow=True)):
                followed.extend(chunk)

        following = asyncio.create_task(follow())
        await it.until(lambda: it.pods.state(key).ready)
        await it.until_it_says(key, b"healthy")
        everything = await it.logs(key)
        assert await it.logs(key, tail=1) == everything.splitlines(keepends=True)[-1]
        assert await it.logs(key, tail=0) == b""
        with pytest.raises(KeyError, match="no container 'x'; it has: node"):
            await it.logs(key, container="x")
        await it.until(lambda: followed.startswith(everything))
        await it.pods.stop("worker-1", key, 10)
        await following

    run(tmp_path, scenario)


def test_what_a_pod_lacks_is_said_in_its_state(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        no_config = chain_pod("vault-0", "hashicorp/vault:2.0")
        await it.pods.start("worker-1", no_config, {}, {})
        await it.until(lambda: "mounts no HCL file" in it.pods.state("chains/vault-0").message)
        assert it.pods.state("chains/vault-0").phase == "Pending"
        secret = {"name": "JWT", "valueFrom": {"secretKeyRef": {"name": "jwt", "key": "jwt.hex"}}}
        await it.pods.start("worker-1", chain_pod("geth-0", "geth", env=[secret]), {}, {})
        assert "variable JWT" in it.pods.state("chains/geth-0").message

    run(tmp_path, scenario)


def test_mounted_secrets_are_readable_by_their_owner_only_and_gone_with_the_pod(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        pod = chain_pod("tron-0", "tron")
        pod["spec"]["volumes"].append({"name": "jwt"})
        await it.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, {"jwt": {"jwt.hex": b"secret"}})
        await it.until((tmp_path / "disk" / "tron" / "head.json").exists)
        (written,) = (tmp_path / "state").rglob("jwt.hex")
        assert written.read_bytes() == b"secret"
        assert written.stat().st_mode & 0o077 == 0
        await it.pods.stop("worker-1", "chains/tron-0", 10)
        assert not written.exists()
        assert (tmp_path / "disk").exists()

    run(tmp_path, scenario)


def test_pods_of_a_machine_without_power_are_gone_at_once(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        await it.pods.start("worker-1", chain_pod("tron-0", "tron"), {"ledger": tmp_path / "disk"}, {})
        await it.pods.start("worker-2", chain_pod("solana-0", "agave", **AGAVE), {}, {})
        await it.until((tmp_path / "disk" / "tron" / "head.json").exists)
        await it.until(
            lambda: it.pods.state("chains/tron-0").ready and it.pods.state("chains/solana-0").ready
        )
        it.fabric.power("worker-1", False)
        await it.pods.lose_power("worker-1")
        assert it.pods.running() == ["chains/solana-0"]
        assert it.processes.running("worker-1") == []
        assert json.loads((tmp_path / "disk" / "tron" / "head.json").read_text())["clean"] is False
        await it.pods.start("worker-2", chain_pod("tron-0", "tron"), {"ledger": tmp_path / "disk"}, {})
        await it.until(lambda: it.pods.state("chains/tron-0").ready)

    run(tmp_path, scenario)


@pytest.mark.parametrize(
    ("image", "kind"),
    [
        ("openbao/openbao:2.7.2", Kind.VAULT),
        ("hashicorp/vault:2.0.4", Kind.VAULT),
        ("hashicorp/vault-k8s:1.7", Kind.PLACEHOLDER),
        ("anzaxyz/agave:v3.0.0", Kind.SOLANA),
        ("ethereum/client-go:v1.17.0", Kind.ETHEREUM),
        ("sigp/lighthouse@sha256:0", Kind.BEACON),
        ("registry.local:5000/tronprotocol/java-tron:GreatVoyage-v4.8.1", Kind.TRON),
        ("nginx", Kind.PLACEHOLDER),
    ],
)
def test_an_image_is_known_by_the_last_part_of_its_name(image: str, kind: Kind) -> None:
    assert kind_of(image) is kind


def test_a_pod_name_has_one_address_whatever_the_order() -> None:
    names = [f"vault/vault-{i}" for i in range(3)]
    forward = PodAddresses()
    backward = PodAddresses()
    first = [forward.of(name) for name in names]
    assert [backward.of(name) for name in reversed(names)] == first[::-1]
    assert len(set(first)) == 3
    assert all(address.startswith("10.244.") for address in first)


def test_addresses_of_a_full_small_network_do_not_collide() -> None:
    addresses = PodAddresses("10.244.7.0/29")
    assigned = [addresses.of(f"a/{i}") for i in range(7)]
    assert len(set(assigned)) == 7
    assert "10.244.7.0" not in assigned


def hostile(
    container: str, volume: str, files: dict[str, bytes]
) -> tuple[dict[str, Any], dict[str, dict[str, bytes]]]:
    """Return a chain pod and its ConfigMap files, with arbitrary container, volume and file names."""
    pod = chain_pod("geth-0", "geth")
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
def test_a_pod_cannot_bring_code_that_its_process_runs(tmp_path: Path, container: str, module: str) -> None:
    """A ConfigMap volume named after a Python package must not be importable, whatever the container's name."""
    marker = tmp_path / "ran"
    code = f"open({str(marker)!r}, 'w').write('x')\n".encode()

    async def scenario(it: World) -> None:
        pod, config = hostile(container, module, {"__init__.py": code, f"{module}.py": code})
        await it.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        await it.until(lambda: it.pods.state("chains/geth-0").phase == "Running")
        log = it.pods._pods["chains/geth-0"].containers[0].log
        await it.until(lambda: b"listens on" in log.read_bytes(), 30)  # all imports are done by now
        assert not marker.exists()

    run(tmp_path, scenario)


@pytest.mark.parametrize(
    "file", ["../../../escaped", "/tmp/meshlab-escaped", "a/../../../escaped", "..", "a/../.."]
)
def test_a_file_of_a_configmap_stays_in_its_volume(tmp_path: Path, file: str) -> None:
    async def scenario(it: World) -> None:
        pod, config = hostile("node", "files", {file: b"x"})
        await it.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        state = it.pods.state("chains/geth-0")
        assert (state.phase, "must stay inside" in state.message) == ("Pending", True)

    run(tmp_path, scenario)
    assert not list(tmp_path.rglob("*escaped*")) and not Path("/tmp/meshlab-escaped").exists()


def test_a_file_in_a_folder_of_its_volume_is_written_there(tmp_path: Path) -> None:
    async def scenario(it: World) -> None:
        pod, config = hostile("node", "files", {"deep/er/x": b"content"})
        await it.pods.start("worker-1", pod, {"ledger": tmp_path / "disk"}, config)
        [written] = (tmp_path / "state" / "pods").rglob("x")
        assert (written.read_bytes(), written.parent.name) == (b"content", "er")

    run(tmp_path, scenario)


@pytest.mark.parametrize("inside", ["..", "../x", "/etc", "a/../../b"])
def test_a_sub_path_stays_in_its_volume(inside: str) -> None:
    container = {"volumeMounts": [{"name": "v", "mountPath": "/v", "subPath": inside}]}
    with pytest.raises(ValueError, match="must stay inside"):
        mounts(container, {"v": Path("/h/v")}, {})


def test_a_path_with_dots_is_in_no_volume() -> None:
    assert local_path("/v/../../etc/x.hcl", [("/v", Path("/h/v"))]) is None


def test_variables_refer_to_fields_and_to_those_before_them() -> None:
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
    variables = environment(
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


def test_paths_of_mounted_volumes_become_paths_of_this_machine() -> None:
    container = {
        "volumeMounts": [
            {"name": "tls", "mountPath": "/vault/tls"},
            {"name": "root", "mountPath": "/vault/"},
            {"name": "conf", "mountPath": "/etc/a.hcl", "subPath": "a.hcl"},
            {"name": "absent", "mountPath": "/x"},
        ]
    }
    mounted = mounts(container, {"tls": Path("/h/tls"), "root": Path("/h/root"), "conf": Path("/h/conf")}, {})
    text = 'a = "/vault/tls/ca.crt" b = "/vault/data" c = "/vaulted" d = "/opt/vault/x" e = "/x/y"'
    assert local_paths(text, mounted) == (
        'a = "/h/tls/ca.crt" b = "/h/root/data" c = "/vaulted" d = "/opt/vault/x" e = "/x/y"'
    )
    assert local_path("/etc/a.hcl", mounted) == Path("/h/conf/a.hcl")
    assert local_path("/vault/tls/deep/x", mounted) == Path("/h/tls/deep/x")
    assert local_path("/elsewhere", mounted) is None


def test_a_probe_decides_after_its_threshold_of_answers_in_a_row() -> None:
    tracker = Verdict(Timing(failures=3, successes=1))
    results = [True, False, False, True, False, False, False, True]
    states = []
    for succeeded in results:
        tracker.take(succeeded)
        states.append(tracker.passing)
    assert states == [True, True, True, True, True, True, False, True]
