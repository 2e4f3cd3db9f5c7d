"""`doctor` tries the servers that a spec names. All of them are on loopback here."""

from __future__ import annotations

import base64
import json
import socket
from dataclasses import replace
from functools import partialmethod

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.live.outside_hosts import OutsideHost
from meshlab.live.target import Target
from meshlab.provision import bringup
from meshlab.provision.doctor import checklist
from meshlab.provision.doctor.dependencies import check_outside_dependencies
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.request import PlanRequest
from support.archive_server import build_archive, format_checksum, serve_archive
from support.provision.operation_context import make_context

ARCHIVE = build_archive({"database/1.sst": b"data"})
KEY = "ca" * 64


@pytest.fixture(autouse=True)
def connections(monkeypatch):
    """The hosts to which connections were opened. Any other than loopback fails the test before it is resolved."""
    hosts, resolve = [], socket.getaddrinfo

    def record(host, *arguments, **options):
        assert host == "127.0.0.1"
        hosts.append(host)
        return resolve(host, *arguments, **options)

    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(socket, "getaddrinfo", record)
    return hosts


@pytest.fixture
def server():
    with serve_archive(ARCHIVE) as server:
        yield server


@pytest.fixture
def closed():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{unused.getsockname()[1]}"


def check(cluster, folder, **fields):
    target = replace(Target("live", folder), **fields)
    results = check_outside_dependencies(make_context(target), PlanBuilder(cluster.topology, target))
    return {result.id.removeprefix("outside."): result for result in results}


def with_secrets(server):
    return f"{server.url.replace('//', '//ann:hunter2@')}/hunter2.tgz?signature=hunter2$$"


def encode_record(*pairs):
    items = b"\xb8\x40" + bytes(64) + b"\x01" + b"".join(bytes([0x80 + len(item)]) + item for item in pairs)
    return "enr:" + base64.urlsafe_b64encode(bytes([0xF8, len(items)]) + items).decode().rstrip("=")


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("https://ann:secret@checkpoint.example/key", "checkpoint.example:443"),
        ("entrypoint.example:8001", "entrypoint.example:8001"),
        (f"enode://{KEY}@[2001:db8::1]:30303?discport=30301", "[2001:db8::1]:30303"),
        ("/ip4/192.0.2.1/tcp/9000/p2p/16Uiu2", "192.0.2.1:9000"),
        (encode_record(b"id", b"v4", b"ip", bytes([192, 0, 2, 1]), b"tcp", b"\x23\x28"), "192.0.2.1:9000"),
        (encode_record(b"id", b"v4", b"ip", bytes([192, 0, 2, 1]), b"udp", b"\x23\x28"), "None"),
        *(
            (text, "None")
            for text in ("enr:", "enr:-w", "enr:é", "/ip4/192.0.2.1/udp/9000", "a:99999", "host")
        ),
        (f"enode://{KEY}@192.0.2.1:0?discport=30301", "None"),
        ("https://ann:12/34@checkpoint.example", "None"),
    ],
)
def test_the_tcp_endpoint_of_an_address(address, expected):
    assert str(OutsideHost.parse(address)) == expected


def test_default_hosts_are_not_tried_offline_or_for_an_emulated_target(tmp_path, connections, monkeypatch):
    hardened = meshlab.load("hardened")
    [result] = check(hardened, tmp_path).values()
    assert (result.id, result.status) == ("outside.unchecked", "unknown")
    assert "checkpoint-sync-url/ethereum" in result.detail and "entrypoint/solana" in result.detail
    monkeypatch.delenv("MESHLAB_OFFLINE")
    assert check(hardened, tmp_path, real=False) == {}
    assert list(check(hardened, tmp_path, aws_endpoint="http://127.0.0.1:1")) == ["unchecked"]
    assert connections == []


def test_one_answering_server_of_a_list_is_enough(tmp_path, server, closed, monkeypatch):
    monkeypatch.delenv("MESHLAB_OFFLINE")
    cluster = (
        meshlab.load("hardened")
        .update("solana", args={"--entrypoint": [closed, f"127.0.0.1:{server.server_port}"]})
        .update("tron", initial_data={"url": with_secrets(server), "checksum": format_checksum(ARCHIVE)})
        .update(
            "ethereum",
            args={"--bootnodes": f"enode://{KEY}@{closed},enode://{KEY}@127.0.0.1:0"},
            consensus_args={"--checkpoint-sync-url": with_secrets(server)},
        )
    )
    results = check(cluster, tmp_path)
    assert {name: result.status for name, result in results.items()} == {
        "agave.entrypoint/solana": "pass",
        "initial-data/tron": "pass",
        "lighthouse.checkpoint-sync-url/ethereum": "pass",
        "geth.bootnodes/ethereum": "unknown",
    }
    assert closed in results["agave.entrypoint/solana"].detail
    assert all(
        "this computer" in result.detail and "hunter2" not in str(result) for result in results.values()
    )
    [(path, headers)] = server.requests
    assert path.endswith("signature=hunter2$$") and "Authorization" in headers


@pytest.mark.parametrize(("code", "is_usable"), [(404, True), (302, True), (403, False), (503, False)])
def test_a_refusal_is_not_an_answer(server, code, is_usable):
    server.faults = [code]
    assert (OutsideHost.parse(server.url).find_problem(10) == "") == is_usable


@pytest.mark.parametrize(("code", "status"), [(404, "fail"), (403, "unknown")])
def test_doctor_fails_only_for_an_archive_that_is_known_to_be_unusable(
    tmp_path, server, monkeypatch, code, status
):
    monkeypatch.setattr(checklist, "run_aws_checks", lambda *_: ())
    monkeypatch.setattr(checklist, "check_omni", lambda *_: ())
    monkeypatch.setattr(checklist, "_SPEC_CHECKS", {})
    server.check_fault = code
    archive = {"url": f"{server.url}/hunter2.tgz", "checksum": format_checksum(ARCHIVE)}
    topology = meshlab.load("hardened").update("tron", initial_data=archive).topology
    report = bringup.doctor(topology, Target("live", tmp_path), "omni").to_dict()
    [row] = (row for row in report["checks"] if row["id"] == "outside.initial-data/tron")
    assert row["status"] == status and row["fix"] and "hunter2" not in json.dumps(report)


def test_only_the_spec_holds_the_login_and_query_of_an_archive(tmp_path, server, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(PlanRequest, "plan", partialmethod(PlanRequest.plan, compare_live=False))
    Target.for_loopback(tmp_path / "state", aws_endpoint=server.url).save(tmp_path / "t.json")
    archive = {
        "url": with_secrets(server).replace("hunter2.tgz", "a.tgz"),
        "checksum": format_checksum(ARCHIVE),
    }
    meshlab.reference().update("tron", initial_data=archive).save("cluster.yaml")
    commands = (
        "plan --target t.json --json -o plan.json",
        "plan --target t.json --verbose --why",
        "export -o files",
    )
    results = [CliRunner().invoke(app, [*command.split(), "cluster.yaml"]) for command in commands]
    assert [result.exit_code == 0 for result in results] == [False, False, False]
    assert not [result for result in results if "hunter2" in f"{result.output}{result.exception}"]
    holders = {
        path.name for path in tmp_path.rglob("*.*") if path.is_file() and "hunter2" in path.read_text()
    }
    assert holders == {"cluster.yaml"}
