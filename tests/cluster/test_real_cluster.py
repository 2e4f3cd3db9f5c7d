"""Tests of the test cluster itself: its faults take effect, and the host is left alone."""

from __future__ import annotations

import json
from pathlib import Path

import psutil
import pytest

from support.clock import until
from support.processes import spawn_python
from support.real_cluster import programs, sandbox
from support.real_cluster.cluster import BUSYBOX
from support.real_cluster.node_init import KUBELET_SYSCTLS


@pytest.fixture(scope="module")
def can_reach(real_cluster):
    """Run a web server with a Service on each node. Return whether one's pod gets an answer from another's."""
    kubectl = real_cluster.kubectl
    kubectl("create", "namespace", "echo")
    until(lambda: real_cluster.get("-n", "echo", "serviceaccounts"), "the service account", pause_s=0.5)
    for name in real_cluster.nodes:
        overrides = json.dumps({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 1}})
        server = ("httpd", "-f", "-p", "8080", "-h", "/etc")
        kubectl("-n", "echo", "run", name, f"--image={BUSYBOX}", f"--overrides={overrides}", "--", *server)
        kubectl("-n", "echo", "expose", "pod", name, "--port=8080")

    def request(client, server):
        command = f"timeout 3 wget -qO- http://{server}:8080/group | cat"
        return "root" in kubectl("-n", "echo", "exec", client, "--", "sh", "-c", command, check=False)

    for name in ("cp-1", "w-2"):
        until(lambda name=name: request("w-1", name), f"the Service {name}", pause_s=1)
    yield request
    kubectl("delete", "namespace", "echo")


def test_partition_separates_only_two_nodes(real_cluster, can_reach):
    with real_cluster.partition("w-1", "w-2"):
        assert not can_reach("w-1", "w-2")
        until(lambda: can_reach("w-1", "cp-1"), "an answer from the third node")
    until(lambda: can_reach("w-1", "w-2"), "an answer after the partition")


def test_dropped_port_leaves_other_ports_open(real_cluster, can_reach):
    with real_cluster.drop_port(8080):
        assert not can_reach("w-1", "w-2")
    with real_cluster.drop_port(8081):
        until(lambda: can_reach("w-1", "w-2"), "an answer on the open port")


def test_stopped_node_keeps_its_disk_and_restarts_its_pods(real_cluster, can_reach):
    node = real_cluster.nodes["w-2"]
    node.path("/var/tmp/note").write_text("kept")
    with real_cluster.stop_node("w-2"):
        assert not can_reach("w-1", "w-2")
    until(lambda: can_reach("w-1", "w-2") and can_reach("w-2", "w-1"), "answers after the boot", pause_s=1)

    def count_restarts():
        [pod] = real_cluster.get("-n", "echo", "pod", "w-2")
        return pod["status"]["containerStatuses"][0]["restartCount"]

    until(count_restarts, "the report of the restart", pause_s=1)
    assert node.path("/var/tmp/note").read_text() == "kept"


def test_network_has_no_link_to_the_host(real_cluster):
    links = {link["ifname"] for link in json.loads(programs.run("ip", "-json", "link", "show", "up")) if link}
    assert links == {"lo", "br0", *real_cluster.nodes}
    assert programs.run("ip", "route", "show", "default") == ""


def test_nodes_cannot_write_host_wide_settings(real_cluster):
    mounts = {
        fields[1]: (fields[2], fields[3].split(",")[0])
        for fields in map(str.split, real_cluster.nodes["w-1"].run("cat", "/proc/mounts").splitlines())
    }
    assert {mounts[f"/proc/sys/{name}"] for name in KUBELET_SYSCTLS} == {("tmpfs", "rw")}
    assert {mounts[f"/proc/sys/{name}"] for name in ("vm", "kernel", "fs")} == {("proc", "ro")}


def test_next_run_removes_only_what_a_killed_run_left(real_cluster, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[1]))
    code = """
from support.real_cluster.bootstrap import boot_nodes
with boot_nodes(workers=0) as cluster:
    print(cluster.folder, flush=True)
    input()
"""
    with spawn_python(code) as owner:
        folder = Path(owner.stdout.readline().strip())
        created = [folder, *sandbox.read_cgroups(folder).values()]
        assert all(path.exists() for path in created)
        init = psutil.Process(int((folder / "cp-1/pid").read_text()))
    until(lambda: not init.is_running(), "the node to exit with its owner")
    with sandbox.create_sandbox():
        until(lambda: not any(path.exists() for path in created), "the removal")
    real_cluster.wait_until_ready(3, "nodes")
