"""Modelling, import, connect, triage, plan previews and `meshlab lab` work without the POSIX-only names.

`as_windows/sitecustomize.py` removes them. Nothing here runs on Windows; `make lint-platforms` complements it.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from fakes import pki
from fakes.probe_samples import write_leader_failure
from fakes.sample_evidence import write_evidence
from support.api_servers import ApiServerGroup
from support.exports import save_without_backups

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[3]
SPEC = str(ROOT / "data/reference.yaml")
NODE = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "node-1", "labels": {"node-role.kubernetes.io/control-plane": ""}},
}
WORKING = {
    "init": ["init", "project"],
    "review": ["review", SPEC, "--fail-on", "never"],
    "availability": ["availability", SPEC],
    "capacity": ["capacity", SPEC],
    "report": ["report", SPEC, "-o", "plan.html", "--samples", "100"],
    "simulate": [
        "simulate",
        SPEC,
        "--scenario",
        str(ROOT / "data/scenarios/lose-master.yaml"),
        "--replicates",
        "5",
    ],
    "import": ["import", str(ROOT / "tests/data/design.md"), "-o", "imported.yaml"],
    "snapshot": ["snapshot", "--kubeconfig", "kubeconfig", "-o", "snapshot.zip"],
    "connect": ["init", "connected", "--from-cluster", "--kubeconfig", "kubeconfig"],
    "triage": ["triage", "evidence"],
    "ingest": ["incident", "ingest", "evidence", "-o", "night"],
    "explain": ["incident", "explain", "recording", "--spec", SPEC, "--report", "incident.html"],
    "export": ["export", "exported.yaml"],
    "lab": ["lab", "project/notebooks", "--version"],
}
REFUSED = {
    "emulator": ["emulate", "up"],
    "demo": ["demo"],
    "validate": ["validate", "etcd"],
}
RUN_COMMANDS = """
import json, sys
from base_only import run
with open("results.json", "w", encoding="utf-8") as file:
    json.dump([run(command) for command in json.loads(sys.argv[1])], file)
"""


def run_as_windows(code: str, *arguments: str, folder: Path, stdin: str = "") -> str:
    here = Path(__file__).parent
    search_path = [str(here / "as_windows"), str(here), os.environ.get("PYTHONPATH", "")]
    environment = os.environ | {
        "PYTHONPATH": os.pathsep.join(filter(None, search_path)),
        "PYTHONWARNDEFAULTENCODING": "1",
        "MESHLAB_STATE": str(folder / "state"),
    }
    command = [sys.executable, "-c", code, *arguments]
    result = subprocess.run(command, cwd=folder, env=environment, input=stdin, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("windows")


@pytest.fixture(scope="module")
def results(folder: Path) -> dict[str, tuple[int, str, str]]:
    """Each command's exit code, standard output and standard error."""
    write_evidence(folder / "evidence")
    save_without_backups("reference", folder / "exported.yaml")
    write_leader_failure(folder / "recording")
    commands = WORKING | REFUSED
    servers = ApiServerGroup()
    try:
        with closing(servers.connect()) as api:
            api.apply(NODE)
        (folder / "kubeconfig").write_text(json.dumps(servers.kubeconfig()))
        run_as_windows(RUN_COMMANDS, json.dumps(list(commands.values())), folder=folder)
    finally:
        servers.close()
    return dict(zip(commands, json.loads((folder / "results.json").read_text()), strict=True))


@pytest.mark.parametrize("name", WORKING)
def test_command_works(name: str, results: dict[str, tuple[int, str, str]]) -> None:
    code, _, err = results[name]
    assert code == 0, err


@pytest.mark.parametrize("name", REFUSED)
def test_command_names_the_platform_that_it_needs(
    name: str, results: dict[str, tuple[int, str, str]]
) -> None:
    code, _, err = results[name]
    assert (code, "WSL" in err) == (2, True), err


def test_previews_work_and_a_run_is_refused_before_it_writes(tmp_path: Path) -> None:
    code = """
import meshlab, pytest
from meshlab.live.target import Target, state_root
from meshlab.base.environment import extras
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.run.attach import start_or_attach

assert extras.sys.platform == "win32"
cluster = meshlab.load("-")
assert len(cluster.plan().to_frame()) > 0
target = Target("here", state_root() / "here")
plan = plan_bringup(cluster, target, compare_live=False)
with pytest.raises(extras.UnsupportedPlatform):
    start_or_attach(plan, cluster, target)
assert not state_root().exists()
"""
    run_as_windows(code, folder=tmp_path, stdin=Path(SPEC).read_text())


def test_modules_import(tmp_path: Path) -> None:
    source = ROOT / "src"
    modules = [
        ".".join(path.relative_to(source).with_suffix("").parts)
        for package in ("commands", "api", "provision", "live", "incident")
        for path in sorted((source / "meshlab" / package).rglob("[a-z]*.py"))
    ]
    run_as_windows(
        "import sys\nfor name in sys.stdin.read().split(): __import__(name)",
        folder=tmp_path,
        stdin=" ".join(modules),
    )


def test_talos_tunnel_serves_only_its_own_channel(tmp_path: Path) -> None:
    pair = pki.get_shared_ca().issue_serving_tls()
    server = grpc.server(ThreadPoolExecutor(1))
    echo = grpc.unary_unary_rpc_method_handler(lambda request, _: request)
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", {"Echo": echo})])
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(pair.key, pair.certificate)]))
    code = """
import grpc, pytest, sys
from meshlab.live.talos.tls_tunnel import TlsTunnel, tls_context

def create_tunnel():
    return TlsTunnel("127.0.0.1", int(sys.argv[1]), tls_context(None), None, connect_timeout_s=120)

def echo(channel):
    return channel.unary_unary("/test/Echo")(b"hello", timeout=120)

tunnel = create_tunnel()
assert tunnel.target.startswith("ipv4:127.0.0.1:")
assert echo(tunnel.open_channel([("grpc.default_authority", "10.0.0.1")])) == b"hello"
server_only = grpc.ssl_channel_credentials(tunnel._endpoint._ca_pem.encode())
name = [("grpc.ssl_target_name_override", "tunnel.meshlab.invalid")]
for channel in (grpc.insecure_channel(tunnel.target), grpc.secure_channel(tunnel.target, server_only, name)):
    with pytest.raises(grpc.RpcError):
        echo(channel)
"""
    server.start()
    try:
        run_as_windows(code, str(port), folder=tmp_path)
    finally:
        server.stop(0).wait()


def test_archive_names_stay_inside_the_output_folder(tmp_path: Path) -> None:
    code = """
import json, sys
from meshlab.incident.collect.files.names import sanitize_path
print(json.dumps([sanitize_path(name) for name in sys.argv[1:]]))
"""
    expected = {
        "..\\..\\etcd.log": ".._.._etcd.log",
        "C:/logs/12:00.log": "C_/logs/12_00.log",
        "node/nul.txt": "node/_nul.txt",
        "node./console.log": "node_/console.log",
    }
    assert json.loads(run_as_windows(code, *expected, folder=tmp_path)) == list(expected.values())
