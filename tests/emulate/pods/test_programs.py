"""Validate container commands and exec probes against `data/programs.csv` and `data/images.csv`."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Sequence
from typing import Any

import pytest

from meshlab.emulate.pods.programs import NoSuchProgram, check, image_of, insist, refusal
from meshlab.emulate.pods.questions import ask
from meshlab.model.spec import reference
from meshlab.provision.manifests.chains import CHAINS, stateful_set

IMAGES = {workload.role: workload.image for workload in reference().workloads}


def containers(role: str) -> list[dict[str, Any]]:
    manifest = stateful_set(
        role, name=role, machine="worker-1", image=IMAGES[role], storage=1, cores=4, memory=8192
    )
    return list(manifest["spec"]["template"]["spec"]["containers"])


class Node:
    """Serves each chain's RPC for the time of the latest block."""

    def __init__(self, age_s: float) -> None:
        self.moment = time.time() - age_s
        self.asked: list[int] = []

    async def __call__(self, port: int, method: str, path: str, body: str) -> tuple[int, str]:
        self.asked.append(port)
        if path == "/wallet/getnowblock":
            return 200, json.dumps({"block_header": {"raw_data": {"timestamp": self.moment * 1000}}})
        if "getAccountInfo" in body:
            clock = {"data": {"parsed": {"info": {"unixTimestamp": int(self.moment)}}}}
            return 200, json.dumps({"result": {"value": clock}})
        return 200, json.dumps({"result": {"timestamp": hex(int(self.moment))}})


def asked(command: Sequence[str], node: Node, image: str) -> str:
    return asyncio.run(ask(command, node, image_of(image), {"POD_IP": "10.40.0.11"}))


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_every_command_of_our_manifests_is_one_that_its_program_takes(role: str) -> None:
    for container in containers(role):
        image = image_of(container["image"])
        assert image is not None
        assert refusal(container) is None
        if "lifecycle" in container:
            insist(image, container["lifecycle"]["preStop"]["exec"]["command"][0])


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_a_node_is_ready_by_the_age_of_its_head_whatever_it_says_of_itself(role: str) -> None:
    container = containers(role)[0]
    command = container["readinessProbe"]["exec"]["command"]
    node = Node(age_s=20)
    assert asked(command, node, container["image"]) == ""
    assert node.asked == [CHAINS[role].port]
    assert asked(command, Node(age_s=600), container["image"]) != ""


@pytest.mark.parametrize("role", sorted(CHAINS))
def test_nothing_ends_a_node_for_being_behind(role: str) -> None:
    for container in containers(role):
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
def test_a_command_line_is_refused_as_the_program_would(
    program: str, words: list[str], status: int, message: str
) -> None:
    failure = check(program, words)
    assert failure is not None
    assert (failure.status, message in failure.text) == (status, True), failure.text


def test_a_program_that_is_not_in_the_image_cannot_be_started() -> None:
    with pytest.raises(NoSuchProgram, match='exec: "java-tron": executable file not found'):
        refusal({"image": "tronprotocol/java-tron:x", "command": ["java-tron", "-d", "/data"]})
    with pytest.raises(NoSuchProgram, match="no command specified"):
        refusal({"image": "agave:v4"})


def test_an_image_that_nobody_listed_is_not_judged() -> None:
    assert refusal({"image": "hyperledger/besu:25.11", "args": ["--anything"]}) is None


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
def test_a_probe_whose_command_could_not_run_fails_with_the_reason(
    command: list[str], image: str, message: str
) -> None:
    assert message in asked(command, Node(0), image)
