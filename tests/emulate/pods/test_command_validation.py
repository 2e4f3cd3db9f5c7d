"""Validate container commands and exec probes against `data/programs.csv` and `data/images.csv`."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import time
from collections.abc import Sequence
from typing import Any

import pytest

from fakes.manifests import build_chain_stateful_set
from meshlab.emulate.pods.command_validation import (
    NoSuchProgram,
    check_arguments,
    check_command,
    find_image,
    require_program,
)
from meshlab.emulate.pods.exec_probes import run_exec_probe
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.spec import reference
from meshlab.provision.manifests.chains import CHAINS
from support import needs

IMAGES = {workload.role: workload.image for workload in reference().workloads}


def build_containers(role: str) -> list[dict[str, Any]]:
    manifest = build_chain_stateful_set(
        role, name=role, machine="worker-1", image=IMAGES[role], storage=1, cores=4, memory=8192
    )
    return list(manifest["spec"]["template"]["spec"]["containers"])


class FakeChainNode:
    """Serves each chain's RPC for the time of the latest block."""

    def __init__(self, age_s: float, height: int = 93) -> None:
        seconds = int(time.time() - age_s)
        header = {"number": height, "timestamp": seconds * 1000} if height else {}
        clock = {"data": {"parsed": {"info": {"slot": height, "unixTimestamp": seconds}}}}
        result = {"value": clock, "number": hex(height), "timestamp": hex(seconds)}
        self.reply = json.dumps({"block_header": {"raw_data": header}, "result": result})
        self.requested_ports: list[int] = []

    async def __call__(self, port: int, method: str, path: str, body: str) -> tuple[int, str]:
        self.requested_ports.append(port)
        return 200, self.reply


def probe_node(command: Sequence[str], node: FakeChainNode, image: str) -> str:
    return asyncio.run(run_exec_probe(command, node, find_image(image), {"POD_IP": "10.40.0.11"}))


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_manifest_commands_are_valid(role: str) -> None:
    for container in build_containers(role):
        image = find_image(container["image"])
        assert image is not None
        assert check_command(container) is None
        if hook := container["lifecycle"]["preStop"].get("exec"):
            require_program(image, hook["command"][0])


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_readiness_depends_on_head_age(role: str) -> None:
    container = build_containers(role)[0]
    command = container["readinessProbe"]["exec"]["command"]
    node = FakeChainNode(age_s=get_max_head_age_s(role) - 15)
    assert probe_node(command, node, container["image"]) == ""
    assert node.requested_ports == [CHAINS[role].port]
    for unready in (FakeChainNode(age_s=get_max_head_age_s(role)), FakeChainNode(age_s=0, height=0)):
        assert probe_node(command, unready, container["image"]) != ""


RELEASED_PROBES = {
    "ethereum": """geth attach --exec 'Date.now() / 1000 - eth.getBlock("latest").timestamp < 120' geth.ipc""",
    "solana": "curl -sf -d '{}' http://$POD_IP:8899 | jq -e '.result.value.data.parsed.info.unixTimestamp > now - 120'",
    "tron": "curl -sf http://127.0.0.1:8090/ | jq -e '.block_header.raw_data.timestamp / 1000 > now - 120'",
}


@pytest.mark.parametrize("role", RELEASED_PROBES)
@pytest.mark.parametrize("age_s", [90, 150])
def test_probes_of_earlier_releases_still_run(role: str, age_s: float) -> None:
    command = ["sh", "-c", f"{RELEASED_PROBES[role]} | grep -qx true"]
    assert (probe_node(command, FakeChainNode(age_s), IMAGES[role]) == "") is (age_s < 120)


@pytest.mark.parametrize("shell", ["sh", "busybox sh"])
@pytest.mark.parametrize("role", ["solana", "tron"])
def test_readiness_probe_agrees_with_a_real_shell(tmp_path, shell: str, role: str) -> None:
    name, *options = shell.split()
    if not needs.find_program("jq"):
        needs.skip("jq")
    program = needs.find_program(name) or needs.skip("BusyBox")
    command = build_containers(role)[0]["readinessProbe"]["exec"]["command"]
    nodes = [FakeChainNode(-30), FakeChainNode(3), FakeChainNode(500), FakeChainNode(0, height=0)]
    for reply in ("", "{}", "<html>"):
        nodes.append(FakeChainNode(0))
        nodes[-1].reply = reply
    runs = []
    for index, node in enumerate(nodes):
        script = command[-1].replace("/tmp/", f"{tmp_path}/{index}-")  # Each is a container's first probe.
        argv = [str(program), *options, "-c", f"curl() {{ cat; }}; {script}"]
        runs.append(subprocess.run(argv, input=node.reply, text=True, capture_output=True, check=False))
    assert [run.returncode for run in runs] == [0, 0, 1, 1, 1, 1, 1]
    assert re.search(r"\b5\d\d s", runs[2].stdout)
    for node, run in zip(nodes, runs, strict=True):
        emulated = probe_node(command, node, IMAGES[role]).partition("\n")[0]
        assert re.sub(r"\d+", "", emulated) == re.sub(
            r"\d+", "", run.stdout.strip() if run.returncode else ""
        )


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_probes_do_not_kill_lagging_node(role: str) -> None:
    for container in build_containers(role):
        assert "livenessProbe" not in container
        startup = container["startupProbe"]
        assert startup["periodSeconds"] * startup["failureThreshold"] >= 86400


@pytest.mark.parametrize(
    ("program", "words", "status", "message"),
    [
        ("agave-validator", ["--no-voting"], 1, "--entrypoint argument is required"),
        (
            "agave-validator",
            ["--tpu-enable-udp"],
            1,
            "Found argument '--tpu-enable-udp' which wasn't expected",
        ),
        ("agave-validator", ["--identity"], 1, "'--identity' requires a value"),
        ("geth", ["--light.serve", "1"], 1, "flag provided but not defined: --light.serve"),
        ("lighthouse", ["bn", "--http"], 2, "not provided:\n  --execution-endpoint"),
        ("lighthouse", ["bn", "--eth1"], 2, "unexpected argument '--eth1'"),
        ("FullNode", ["--datadir", "/data"], 1, 'Invalid inetSocketAddress: "--datadir"'),
        ("FullNode", ["--rpc-thread=2"], 1, 'Invalid inetSocketAddress: "--rpc-thread=2"'),
    ],
)
def test_invalid_arguments_produce_real_usage_error(
    program: str, words: list[str], status: int, message: str
) -> None:
    failure = check_arguments(program, words)
    assert failure is not None
    assert (failure.status, message in failure.text) == (status, True), failure.text


def test_missing_program_cannot_start() -> None:
    with pytest.raises(NoSuchProgram, match='exec: "java-tron": executable file not found'):
        check_command({"image": "tronprotocol/java-tron:x", "command": ["java-tron", "-d", "/data"]})
    with pytest.raises(NoSuchProgram, match="no command specified"):
        check_command({"image": "agave:v4"})


def test_unlisted_image_is_not_checked() -> None:
    assert check_command({"image": "hyperledger/besu:25.11", "args": ["--anything"]}) is None


@pytest.mark.parametrize(
    ("command", "image", "message"),
    [
        (["curl", "http://127.0.0.1:5052/"], "sigp/lighthouse:v8", 'exec: "curl": executable file not found'),
        (["sh", "-c", "curl -sf http://127.0.0.1:8090/x; true"], "java-tron", "not support ;"),
        (["sh", "-c", "jq -e '.a | length'"], "java-tron", "not support the jq filter"),
        (["sh", "-c", "grep -q x |"], "java-tron", "syntax error"),
        (["python3", "-c", "pass"], "besu", "not support python3"),
    ],
)
def test_unsupported_probe_fails_with_reason(command: list[str], image: str, message: str) -> None:
    assert message in probe_node(command, FakeChainNode(0), image)
