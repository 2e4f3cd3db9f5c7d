"""From a spec with `monitoring` to an alert, a triage and a report, with real geth, Vault, etcd and Prometheus."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import threading
import time
import urllib.request
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.model.alerts import SCRAPE_INTERVAL_S
from support import needs
from support.clock import until
from support.real_cluster import prometheus
from support.real_cluster.private_chain import PrivateChain, build_geth_image, build_lighthouse_image
from support.real_workloads import apply, removing_workloads, write_vault_spec

OLD, NEW = (f"example/client-go:{tag}" for tag in ("old", "new"))
LIGHTHOUSE = "example/lighthouse:test"
HEALTHY_S = float(os.environ.get("MESHLAB_TEST_HEALTHY_S", 20 * 60))
MAX_AGE_S = 5.0
"""The age up to which the client counts a block as current."""
NODE, REPLICA, POD = "w-2", "ethereum-1", "ethereum-1-0"

pytestmark = pytest.mark.nightly


def write_monitored_spec(cluster, folder, *workloads):
    path = write_vault_spec(cluster, folder / "cluster.yaml", "vault")
    spec = yaml_text.load(path.read_text())
    spec["workloads"] += workloads
    path.write_text(yaml_text.dump(spec | {"monitoring": {"namespace": prometheus.NAMESPACE}}))
    return path


def run_meshlab(cluster, folder, *words):
    environment = os.environ | {
        "KUBECONFIG": str(cluster.kubeconfig),
        "MESHLAB_STATE": str(folder / "cli-state"),
    }
    command = [sys.executable, "-m", "meshlab", *map(str, words)]
    result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    with (folder / "commands.log").open("a") as log:
        print("$ meshlab", *words, f"# {result.returncode}\n{result.stdout}{result.stderr}", file=log)
    return result


def export_prometheus_files(cluster, spec):
    """An export is for a Talos cluster, whose volumes have no `storage-path`."""
    document = yaml_text.load(spec.read_text())
    for workload in document["workloads"]:
        del workload["storage-path"]
    (spec.parent / "talos.yaml").write_text(yaml_text.dump(document))
    result = run_meshlab(cluster, spec.parent, "export", "talos.yaml", "--mode=direct", "--output=export")
    assert result.returncode == 0, result.stderr
    return spec.parent / "export/prometheus"


@contextmanager
def record_heads(address, path):
    """Yield a growing list of the time and the head's age, from a client that asks one replica every second."""
    body = {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": ["latest", False]}
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{address}:8545", json.dumps(body).encode(), headers)
    record = []
    stop = threading.Event()

    def poll():
        while not stop.wait(1):
            with suppress(OSError), urllib.request.urlopen(request, timeout=5) as reply:
                timestamp = int(json.load(reply)["result"]["timestamp"], 16)
                record.append((time.time(), time.time() - timestamp))

    thread = threading.Thread(target=poll)
    thread.start()
    try:
        yield record
    finally:
        stop.set()
        thread.join()
        path.write_text(json.dumps(record))


def measure_outage_s(record):
    """Return the time from the last block before the longest gap to the first current one after it."""
    current = [(at, age) for at, age in record if age <= MAX_AGE_S]
    return max(end - (start - age) for (start, age), (end, _) in pairwise(current))


def list_fired(url):
    """Return the name and replica of every alert that has fired since Prometheus started."""
    series = prometheus.query(url, 'max_over_time(ALERTS{alertstate="firing"}[2h])')
    return {(item["metric"]["alertname"], item["metric"].get("replica")) for item in series}


def count(url, expression):
    return len(prometheus.query(url, expression))


def stay_quiet_after_a_rollout(url, live):
    up = 'up{job!="meshlab-kubelet"}'  # This Prometheus has no token.
    until(lambda: count(url, f"{up} == 1") == count(url, up) == 4 + 3 + 1, "all targets", pause_s=2)
    assert count(url, "etcd_server_has_leader == 1") == 1

    apply(live.update("ethereum", image=NEW).update("vault-server", memory="600MiB"))

    until(lambda: count(url, "meshlab:replica_synced == 1") == 2, "synced replicas", pause_s=2)
    end = time.time() + HEALTHY_S
    until(lambda: list_fired(url) or time.time() > end, "the healthy period", HEALTHY_S + 60, pause_s=10)
    assert list_fired(url) == set()
    until(lambda: count(url, "vault_core_unsealed == 1") == 3, "unsealed servers", pause_s=2)


def cut_off_a_replica(cluster, chain, url, folder):
    """Leave the alert, the evidence during the fault and after it, and the client's record in `folder`."""
    [pod] = cluster.get(f"pod/{POD}", "--namespace=chains")
    (folder / "live.json").write_text(json.dumps({"name": "live", "kubeconfig": str(cluster.kubeconfig)}))
    collect = (
        "incident",
        "collect",
        "cluster.yaml",
        "--target=live.json",
        f"--prometheus={url}",
        "--since=15m",
    )
    with record_heads(pod["status"]["podIP"], folder / "client.json") as record:
        until(lambda: record, "the client's first answer", pause_s=1)
        cut_at = time.time()
        with chain.cut_off(NODE):
            until(lambda: list_fired(url), "an alert", 600, pause_s=2)
            (folder / "alert.json").write_text(json.dumps(alerts := prometheus.fetch(url, "alerts")))
            options = ("--alert=alert.json", f"--prometheus={url}", "--json")
            triage = run_meshlab(cluster, folder, "triage", "--from-cluster", *options)
            (folder / "triage.json").write_text(triage.stdout)
            [alert] = (item for item in alerts["data"]["alerts"] if item["state"] == "firing")
            advised = run_meshlab(cluster, folder, *shlex.split(alert["annotations"]["command"])[1:])
            run_meshlab(cluster, folder, *collect, "--output=during")
        (folder / "fault.json").write_text(json.dumps([cut_at, time.time()]))
        until(lambda: record[-1][1] <= MAX_AGE_S, "the catch-up", pause_s=1)
        end = time.time() + 2 * SCRAPE_INTERVAL_S
        until(lambda: time.time() > end and not count(url, "ALERTS"), "the alert's end", pause_s=2)
    run_meshlab(cluster, folder, *collect, "--output=after")
    export_series(url, folder / "exports", cut_at - 4 * SCRAPE_INTERVAL_S)
    assert advised.returncode == 0, advised.stderr


def export_series(url, folder, start):
    """Save range queries as a team would, without meshlab."""
    folder.mkdir()
    for name in ("ALERTS", "up", "chain_head_block", "vault_core_active", "etcd_server_has_leader"):
        period = {"start": start, "end": time.time(), "step": SCRAPE_INTERVAL_S}
        (folder / f"{name}.json").write_text(
            json.dumps(prometheus.fetch(url, "query_range", query=name, **period))
        )


@pytest.mark.timeout(3000)
def test_an_alert_leads_to_the_replica_and_its_outage(real_cluster, tmp_path):
    geth = Path(needs.find_program("geth") or needs.skip("geth"))
    program = Path(needs.find_program("prometheus") or needs.skip("Prometheus"))
    real_cluster.load_image(build_geth_image(geth), OLD, NEW)
    real_cluster.load_image(build_lighthouse_image(tmp_path), LIGHTHOUSE)
    with removing_workloads(real_cluster), PrivateChain(geth, real_cluster, tmp_path).run() as chain:
        workload = {"name": "ethereum", "role": "ethereum", "image": OLD, "consensus-image": LIGHTHOUSE}
        workload |= {
            "replicas": 2,
            "machines": ["w-1", NODE],
            "cores": 1,
            "memory": "2GiB",
            "storage": "1GiB",
        }
        spec = write_monitored_spec(real_cluster, tmp_path, workload | chain.settings)
        files = export_prometheus_files(real_cluster, spec)
        # The commands share this state, because they need its CA to read Vault.
        state = tmp_path / "cli-state/bound"
        live = meshlab.load(spec).bind(kubernetes=real_cluster.kubeconfig, state_dir=state)
        apply(live)
        with prometheus.run_prometheus(real_cluster, program, files, tmp_path / "prometheus-data") as url:
            stay_quiet_after_a_rollout(url, live)
            check = run_meshlab(real_cluster, tmp_path, "status", spec, "--from-cluster", "--check")
            cut_off_a_replica(real_cluster, chain, url, tmp_path)
            assert list_fired(url) == {("MeshlabReplicaBehind", REPLICA)}
            capacity = run_meshlab(real_cluster, tmp_path, "capacity", spec, f"--prometheus={url}", "--json")
            (tmp_path / "capacity.json").write_text(capacity.stdout)
    real_cluster.kubectl("delete", "--ignore-not-found", "pv/ethereum-w-1", "pv/ethereum-w-2")
    assert check.returncode == 0 and capacity.returncode == 0, check.stderr + capacity.stderr
    check_conclusions(tmp_path)
    check_post_mortem(tmp_path)


def check_conclusions(folder):
    during = meshlab.load_incident(folder / "during", alert=folder / "alert.json").replicas()
    assert set(during[during.state == "stalled"].replica) == {POD}
    after = meshlab.load_incident(folder / "after").replicas()
    out = after[(after.replica == POD) & ~after.state.isin(["following", "unknown"])]
    measured_s = measure_outage_s(json.loads((folder / "client.json").read_text()))
    reported_s = (out.end - out.start).sum().total_seconds()
    assert reported_s == pytest.approx(measured_s, rel=0.1, abs=2 * SCRAPE_INTERVAL_S)


def check_post_mortem(folder):
    """Use only Prometheus's exports and a statement."""
    cut_at, restored_at = json.loads((folder / "fault.json").read_text())
    record = json.loads((folder / "client.json").read_text())
    start, at, end = (
        datetime.fromtimestamp(round(time), UTC).isoformat()
        for time in (cut_at - SCRAPE_INTERVAL_S, cut_at, record[-1][0])
    )
    incident = meshlab.load_incident(folder / "exports", folder / "cluster.yaml").with_period(start, end)
    right, *wrong = (
        incident.with_faults([{"at": at, "fail": name, "for": f"{round(restored_at - cut_at)}s"}])
        for name in (POD, "ethereum-0-0", "ethereum")
    )
    impact = right.outages().to_frame()
    print(f"The client saw {measure_outage_s(record):.0f} s", impact.to_string(), right.replay(), sep="\n")
    assert impact.verdict[["ethereum", "vault", "etcd"]].tolist() == ["degraded", "served", "served"]
    assert impact.observed_s["ethereum"] == 0
    assert impact.degraded_s["ethereum"] == pytest.approx(
        measure_outage_s(record), rel=0.1, abs=2 * SCRAPE_INTERVAL_S
    )
    assert right.replay().matches
    assert [one.replay().matches for one in wrong] == [False, False]
    pages = right.report(folder / "post-mortem.md").read_text()
    assert "MeshlabReplicaBehind" in pages + (folder / "post-mortem-appendix.md").read_text()


def test_monitoring_is_turned_on_and_off_in_a_running_cluster(real_cluster, tmp_path):
    monitored = meshlab.load(write_monitored_spec(real_cluster, tmp_path))
    on, off = (
        cluster.bind(kubernetes=real_cluster.kubeconfig, state_dir=tmp_path / "state")
        for cluster in (monitored, monitored.update(monitored.name, monitoring=None))
    )
    crds = prometheus.build_operator_crds()
    objects = ("podmonitors,prometheusrules", "--all-namespaces")
    with removing_workloads(real_cluster):
        apply(off)
        real_cluster.kubectl("create", "namespace", prometheus.NAMESPACE)
        real_cluster.apply(*crds)
        real_cluster.kubectl("wait", "--for=condition=Established", "crds", "--all")

        apply(on)
        assert {item["metadata"]["name"] for item in real_cluster.get(*objects)} == {
            "meshlab-vault",
            "meshlab-alerts",
        }
        assert on.plan(only="workloads").empty

        apply(off)
        assert real_cluster.get(*objects) == [] and off.plan(only="workloads").empty
    names = (f"crd/{crd['metadata']['name']}" for crd in crds)
    real_cluster.kubectl("delete", f"namespace/{prometheus.NAMESPACE}", *names)
