"""Validate container commands and exec probes against `data/programs.csv` and `data/images.csv`."""

from __future__ import annotations

import asyncio
import json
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
from meshlab.model.spec import reference
from meshlab.provision.manifests.chains import CHAINS

IMAGES = {workload.role: workload.image for workload in reference().workloads}


def build_containers(role: str) -> list[dict[str, Any]]:
    manifest = build_chain_stateful_set(
        role, name=role, machine="worker-1", image=IMAGES[role], storage=1, cores=4, memory=8192
    )
    return list(manifest["spec"]["template"]["spec"]["containers"])


class FakeChainNode:
    """Serves each chain's RPC for the time of the latest block."""

    def __init__(self, age_s: float) -> None:
        self.block_time = time.time() - age_s
        self.requested_ports: list[int] = []

    async def __call__(self, port: int, method: str, path: str, body: str) -> tuple[int, str]:
        self.requested_ports.append(port)
        if path == "/wallet/getnowblock":
            return 200, json.dumps({"block_header": {"raw_data": {"timestamp": self.block_time * 1000}}})
        if "getAccountInfo" in body:
            clock = {"data": {"parsed": {"info": {"unixTimestamp": int(self.block_time)}}}}
            return 200, json.dumps({"result": {"value": clock}})
        return 200, json.dumps({"result": {"timestamp": hex(int(self.block_time))}})


def probe_node(command: Sequence[str], node: FakeChainNode, image: str) -> str:
    return asyncio.run(run_exec_probe(command, node, find_image(image), {"POD_IP": "10.40.0.11"}))


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_manifest_commands_are_valid(role: str) -> None:
    for container in build_containers(role):
        image = find_image(container["image"])
        assert image is not None
        assert check_command(container) is None
        if "lifecycle" in container:
            require_program(image, container["lifecycle"]["preStop"]["exec"]["command"][0])


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_readiness_depends_on_head_age(role: str) -> None:
    container = build_containers(role)[0]
    command = container["readinessProbe"]["exec"]["command"]
    node = FakeChainNode(age_s=20)
    assert probe_node(command, node, container["image"]) == ""
    assert node.requested_ports == [CHAINS[role].port]
    assert probe_node(command, FakeChainNode(age_s=600), container["image"]) != ""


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
        ("FullNode", ["--datadir=/data"], 1, "Unknown option: --datadir"),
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
