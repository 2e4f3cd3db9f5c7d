"""A chain's pod serves until it has left its Service, stays Ready while it is busy, and accepts its callers."""

from __future__ import annotations

import subprocess
import threading
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

import meshlab
from meshlab.base.parsing.hocon import get_setting, parse_hocon
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.request_settings import find_queued_probe
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import list_deployable_clients
from meshlab.model.profiles.deployment import PROBE_FAILURE_THRESHOLD, PROBE_PERIOD_S
from meshlab.model.profiles.readiness import MAX_SILENCE_S, STOPPING_FILE, build_readiness_script
from meshlab.model.tables.metrics import load_metrics
from meshlab.provision.manifests.chains import build_stateful_set
from support import needs

RETH = {"image": "ghcr.io/paradigmxyz/reth:v2.12.1"}
LODESTAR = {"consensus_image": "chainsafe/lodestar:v1.51.0"}
PODS = [("ethereum", {}), ("ethereum", RETH | LODESTAR), ("solana", {}), ("tron", {})]
RECENT, OLD, NO_ANSWER = "500 3", "500 90", ""


def get_replica(role, **settings):
    topology = meshlab.load("hardened").update(role, **settings).topology
    return list_replicas(topology, topology.workload(role))[0]


def build_pod(role, **settings):
    return build_stateful_set(get_replica(role, **settings))["spec"]["template"]["spec"]


def list_stop_actions(container):
    """Run a preStop hook, and return what it does: the seconds that it sleeps, and the text of anything else."""
    hook = container["lifecycle"]["preStop"]
    if "sleep" in hook:
        return [hook["sleep"]["seconds"]]
    script = hook["exec"]["command"][-1].replace(f"echo > {STOPPING_FILE}", "echo unready")
    script = "sleep() { echo $1; }; " + script.replace("exec ", "echo ")
    lines = subprocess.check_output(["sh", "-c", script], text=True).splitlines()
    return [int(line) if line.isdigit() else line for line in lines]


def list_delays(pod):
    actions = map(list_stop_actions, pod["containers"])
    return [sum(action for action in hook if isinstance(action, int)) for hook in actions]


@pytest.mark.parametrize(("role", "settings"), PODS)
def test_every_client_serves_on_and_the_consensus_client_stops_first(role, settings):
    assert list_delays(build_pod(role, **settings)) == ([6, 5] if role == "ethereum" else [5])


@pytest.mark.parametrize("proxy", [None, {"retries": 0}])
def test_a_consensus_client_needs_no_shell(proxy):
    assert "sleep" in build_pod("ethereum", proxy=proxy)["containers"][1]["lifecycle"]["preStop"]


def test_agave_is_told_to_exit_after_the_delay():
    [container] = build_pod("solana")["containers"]
    assert list_stop_actions(container) == [5, "agave-validator --ledger /data exit --force"]


@pytest.mark.parametrize("grace_s", [1, 2, 9, 600])
def test_the_delay_fits_the_grace_period(grace_s):
    """The API server refuses a longer sleep, and before Kubernetes 1.33 also one of zero."""
    pod = build_pod("ethereum", grace_period=f"{grace_s}s")
    assert pod["terminationGracePeriodSeconds"] == grace_s
    assert all(0 < delay_s <= grace_s for delay_s in list_delays(pod))


@pytest.mark.parametrize(("role", "settings"), PODS)
def test_behind_a_proxy_a_pod_is_unready_before_it_stops_and_keeps_its_time_to_exit(role, settings):
    plain, proxied = build_pod(role, **settings), build_pod(role, proxy={"retries": 0}, **settings)
    assert list_stop_actions(proxied["containers"][0])[0] == "unready"
    assert min(list_delays(proxied)) > PROBE_FAILURE_THRESHOLD * PROBE_PERIOD_S
    times_left = {pod["terminationGracePeriodSeconds"] - list_delays(pod)[0] for pod in (plain, proxied)}
    assert len(times_left) == 1


def test_a_proxy_that_one_workload_states_applies_to_its_whole_service():
    cluster = meshlab.load("hardened").update("ethereum", machines=["worker-2"])
    cluster = cluster.add_workload("second", like="ethereum", machines=["worker-5"])
    topology = cluster.update("ethereum", proxy={"retries": 0}).topology
    assert [
        list_replicas(topology, topology.workload(name))[0].stop_delay_s for name in ("ethereum", "second")
    ] == [45, 45]


@pytest.fixture(params=["sh", "busybox sh"])
def probe(request, tmp_path):
    """Return a function that runs one container's next probe, given the client's answer and its height."""
    name, *options = request.param.split()
    shell = needs.find_program(name) or needs.skip("BusyBox")

    def run(answer, height):
        script = build_readiness_script(f"echo {answer}", 36, f"echo {height}")
        command = [shell, *options, "-c", script.replace("/tmp/", f"{tmp_path}/")]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    return run


def is_removed(results):
    return "0" * PROBE_FAILURE_THRESHOLD in "".join(str(int(result)) for result in results)


@pytest.mark.parametrize("block_s", [1, 12, 19])
def test_a_replica_that_is_too_busy_to_answer_stays_ready_while_it_imports_blocks(probe, block_s):
    assert probe(RECENT, 0)
    assert not is_removed(probe(NO_ANSWER, now // block_s) for now in range(10, 200, PROBE_PERIOD_S))


@pytest.mark.parametrize("height", [501, ""])
def test_a_replica_that_hangs_is_removed_after_three_probes(probe, height):
    assert probe(RECENT, 500)
    assert not any(probe(NO_ANSWER, height) for _ in range(6))


def test_a_replica_that_imports_blocks_but_never_answers_is_removed_until_it_does(probe):
    silent_probes = MAX_SILENCE_S // PROBE_PERIOD_S
    assert probe(RECENT, 0)
    results = [probe(NO_ANSWER, height) for height in range(1, silent_probes + 7)]
    assert not is_removed(results[:silent_probes]) and not any(results[silent_probes:])
    assert [probe(RECENT, 100), probe(NO_ANSWER, 101), probe(NO_ANSWER, 102)] == [True, False, True]


def test_a_busy_replica_is_removed_once_it_stalls(probe):
    assert [probe(RECENT, 1), probe(NO_ANSWER, 2), probe(NO_ANSWER, 3)] == [True, False, True]
    assert not any(probe(NO_ANSWER, 3) for _ in range(6))


@pytest.mark.parametrize("answers", [[], [OLD], [RECENT, OLD], [RECENT, "0 3"]])
def test_new_blocks_do_not_make_a_syncing_replica_ready(probe, answers):
    for answer in answers:
        probe(answer, 1)
    assert not any(probe(NO_ANSWER, height) for height in range(2, 8))


def test_a_replica_that_is_still_indexing_is_not_ready(probe):
    assert not any(probe("500 indexing", height) for height in range(3))


def test_a_stopping_replica_is_not_ready(probe, tmp_path):
    (tmp_path / STOPPING_FILE.removeprefix("/tmp/")).touch()
    assert not probe(RECENT, 500)


@pytest.mark.parametrize(("role", "settings"), PODS[1:])
def test_the_simulator_removes_a_silent_replica_when_its_probe_does(role, settings, probe):
    """geth is probed through its IPC socket, which has no queue of users."""
    threshold = find_queued_probe(get_replica(role, **settings).workload).failure_threshold
    assert probe(RECENT, 0)
    results = [probe(NO_ANSWER, height) for height in range(1, threshold + 1)]
    assert is_removed(results) and not is_removed(results[:-1])


@pytest.mark.parametrize(
    "client",
    [client for role in CHAINS for client in list_deployable_clients(role) if client.head_command],
    ids=lambda client: client.program,
)
def test_the_height_command_prints_only_the_height(client):
    busybox = needs.find_program("busybox") or needs.skip("BusyBox")  # geth's image has its wget.
    if not needs.find_program("jq"):
        needs.skip("jq")
    port, reply, expected = client.port, '{"result": 500}', "500"
    if client.metrics:
        [name] = (
            row.name for row in load_metrics() if (row.program, row.quantity) == (client.program, "height")
        )
        port, expected = client.metrics.port, f"{name} 500"
        reply = f"# TYPE {name} gauge\n{expected}\n{name}_other 7\nuptime 9\n"

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.do_GET()

        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(reply.encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.timeout = 20
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        command = client.height_command.replace(str(port), str(server.server_port))
        command = command.replace("wget", f"{busybox} wget")
        script = f"export POD_IP=127.0.0.1 no_proxy=127.0.0.1; {command}"
        output = subprocess.check_output(["sh", "-c", script], text=True, timeout=20)
        thread.join()
    assert output == f"{expected}\n"


def read_tron_settings(replica):
    generated = replica.files["meshlab-mainnet.conf"].decode().splitlines()
    return parse_hocon("\n".join(line for line in generated if not line.startswith("include")), "generated")


@pytest.mark.parametrize(
    ("settings", "limit"),
    [
        ({}, "10000"),
        ({"proxy": {"max-in-flight": 64}}, "10000"),
        ({"proxy": {"max-in-flight": 10_000}}, "100000"),
        ({"requests_per_second": 20_000}, "100000"),
    ],
)
def test_the_connection_limits_fit_the_load_and_the_proxy(settings, limit):
    tron = read_tron_settings(get_replica("tron", **settings))
    assert get_setting(tron, "node.maxHttpConnectNumber") == limit
    reth = get_replica("ethereum", **RETH, **settings).arguments["ethereum"]
    assert reth[reth.index("--rpc.max-connections") + 1] == limit


def test_a_copy_of_the_vendors_file_keeps_the_probes_metrics_and_gets_a_note(tmp_path):
    path = tmp_path / "node.conf"
    path.write_text("node { maxHttpConnectNumber = 50, metrics.prometheus.enable = false }")
    replica = replace(get_replica("tron", files=[str(path)]), monitoring=None)
    assert replica.files["meshlab-mainnet.conf"].endswith(b"node.metrics.prometheus.enable = true\n")
    [note] = replica.configuration.notes
    assert "only 50 connections" in note
