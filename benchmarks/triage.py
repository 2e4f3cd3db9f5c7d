"""Benchmark the whole `meshlab triage` command against grep on generated support bundles.

Budget: 10 CPU seconds and 500 MiB for 364,000 lines, and at most twelve times as long for ten times the lines.

One node has the proportions of a real bundle of 364,000 lines: 34,000 log lines, 24,000 lines of status objects, and
306,000 lines of manifests and file contents, which triage skips. The second case has ten such nodes, and the third
has 364,000 lines of logs alone. Each has one etcd disk stall, which triage must find. CPU time includes start-up and
worker processes; memory is that of the largest process.

Two further cases are kubectl dumps of 1,000 and 10,000 pods, with a Deployment and a Service for every five. One node
is down, which triage must find, and every tenth Deployment is in a crash loop and has a log. Budget: twelve times as
long for ten times the pods.

The last two are 1,000 and 10,000 Prometheus series of 1,000 points, in one response. One pod leaks memory,
which triage must find. Budget: twelve times the time and memory for ten times the series.

`--small` runs one case of each kind at a reduced size.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import orjson
from common import Document, Row, parse_options, print_results
from kube_scheduler import running

START = datetime(2026, 3, 2, tzinfo=UTC)
DURATION_S = 2 * 86_400
LOGS = {
    "controller-runtime.log": (
        7_500,
        '%(ms)s DEBUG reconciled {"component": "controller-runtime", "controller": "k8s.Nodes", "size": %(n)d}',
    ),
    "dmesg.log": (1_300, "kern:    info: [%(iso)s]: veth%(id).7s: entered promiscuous mode"),
    "service-logs/auditd.log": (6_100, "type=BPF msg=audit(%(unix).3f:%(n)d): prog-id=%(n)d op=LOAD"),
    "service-logs/machined.log": (
        6_200,
        "%(go)s machined/authz/authorizer authorized ([os:admin] includes [os:admin])",
        "%(go)s machined OK [/machine.MachineService/Memory] 1.%(n)dms unary Success (:authority=localhost)",
    ),
    "service-logs/etcd.log": (
        3_000,
        '{"level":"info","ts":"%(iso)s","caller":"mvcc/index.go:214","msg":"compact tree index","revision":%(n)d}',
    ),
    "service-logs/cri.log": (1_100, '{"level":"info","msg":"StopPodSandbox for %(id)s","time":"%(iso)s"}'),
    "service-logs/kubelet.log": (
        500,
        '{"ts":%(unix).0f000.5,"caller":"kubelet/kubelet.go:90","msg":"RemoveContainer","v":0,"id":"%(id)s"}',
    ),
    "kubernetes-logs/kube-system/cilium-agent.log": (
        4_900,
        '%(iso)s stderr F time="%(iso)s" level=info msg="Endpoint updated" containerID=%(id)s endpointID=%(n)d',
    ),
    "kubernetes-logs/kube-system/kube-controller-manager.log": (
        3_400,
        '%(iso)s stderr F I%(klog)s       1 replica_set.go:67] "Finished syncing" key="shop/web-%(id).9s"',
        '%(iso)s stderr F E%(klog)s       1 horizontal.go:27] "Sync failed" err="no metrics for web-%(id).9s"',
    ),
}
"""The number of lines in each log of one node, and their formats."""
STALL = '{"level":"warn","ts":"%(iso)s","caller":"wal/wal.go:805","msg":"slow fdatasync","took":"4.%(n)ds"}'
POD = """- metadata:
    name: agent-{node}-{number}
  status:
    phase: Running
    containerStatuses:
    - {{name: agent, ready: true}}
  spec:
    containers:
    - name: agent
      env:
""" + "".join(f"      - name: SETTING_{n}\n        value: v{n}\n" for n in range(195))


def format_line(template: str, seconds: float, rng: random.Random) -> str:
    time = START + timedelta(seconds=seconds + rng.random() / 100)
    iso = f"{time:%Y-%m-%dT%H:%M:%S.%f}"
    timestamps = {"iso": f"{iso}Z", "ms": f"{iso[:-3]}Z", "go": iso.replace("-", "/").replace("T", " ")}
    values = {"unix": time.timestamp(), "n": rng.randrange(1, 99_999), "id": rng.randbytes(32).hex()}
    return template % {**timestamps, **values, "klog": f"{time:%m%d} {iso[11:]}"} + "\n"


def write_bundle(folder: Path, nodes: int, logs: float, resources: float) -> int:
    """Write a bundle whose logs and resources are scaled by these factors, and return its number of lines."""
    rng = random.Random(0)
    total = 0
    for node in range(1, nodes + 1):
        files = {}
        for name, (count, *templates) in LOGS.items():
            size = round(count * logs)
            events = [(n * DURATION_S / size, templates[n % len(templates)]) for n in range(size)]
            if node == 1 and "etcd" in name:
                events = sorted(events + [(DURATION_S / 2 + 5 * n, STALL) for n in range(60)])
            files[f"10.0.0.{node}/{name}"] = "".join(
                format_line(template, seconds, rng) for seconds, template in events
            )
        if resources:
            pods = (POD.format(node=node, number=n) for n in range(round(60 * resources)))
            files["kubernetesResources/systemPods.yaml"] = "items:\n" * (node == 1) + "".join(pods)
            contents = "spec:\n    contents:\n" + "        - 104\n" * round(306_000 * resources)
            files[f"10.0.0.{node}/resources/etcfilespecs.files.talos.dev.yaml"] = contents
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            with (folder / name).open("a", encoding="utf-8") as file:
                file.write(text)
            total += text.count("\n")
    return total


def write_dump(folder: Path, pod_count: int) -> None:
    """Write the objects and logs of a cluster with 25 pods on each worker."""
    workers = [f"node-{number}" for number in range(3, 4 + pod_count // 25)]
    objects = list(running.nodes(3 + len(workers)))
    objects[3]["status"]["conditions"][0].update(
        status="Unknown", message="Kubelet stopped posting node status."
    )
    folder.mkdir()
    for number in range(pod_count // 5):
        name = f"app-{number}"
        namespace = f"team-{number // 20}"
        hosts = [workers[(5 * number + replica) % len(workers)] for replica in range(5)]
        deployment, replica_set, *pods = running.deployment(namespace, name, hosts)
        spec = {"selector": {"app": name}, "clusterIP": f"10.96.{number // 250}.{number % 250}"}
        metadata = {"name": name, "namespace": namespace, "uid": name}
        service = {
            "kind": "Service",
            "metadata": metadata,
            "spec": {**spec, "ports": [{"port": 80, "targetPort": 8080}]},
        }
        objects += (deployment, replica_set, service, *pods)
        if number % 10 == 1:
            deployment["status"]["readyReplicas"] = 0
            for pod in pods:
                waiting = {"waiting": {"reason": "CrashLoopBackOff"}}
                pod["status"]["containerStatuses"][0].update(ready=False, restartCount=9, state=waiting)
                log = f"2026-01-05T10:00:00Z FATAL the setting {name} is invalid\n"
                (folder / f"{pod['metadata']['name']}.log").write_text(log, encoding="utf-8")
    for item in objects:
        item["apiVersion"] = "apps/v1" if item["kind"] in ("Deployment", "ReplicaSet") else "v1"
    document = {"apiVersion": "v1", "items": objects, "kind": "List"}
    (folder / "objects.json").write_text(json.dumps(document, indent=4), encoding="utf-8")


def write_series(file: Path, count: int) -> None:
    """Write noisy memory series, of which the first grows in its second half."""
    rng = random.Random(0)
    start = int(START.timestamp())

    def build_series(number: int) -> dict[str, object]:
        growth = 0 if number else 4_000_000
        values = [
            [start + 15 * n, str(int(2e8 + 4e7 * rng.random()) + growth * max(n - 500, 0))]
            for n in range(1_000)
        ]
        return {
            "metric": {"__name__": "container_memory_working_set_bytes", "pod": f"app-{number}"},
            "values": values,
        }

    with file.open("wb") as stream:
        stream.write(b'{"status":"success","data":{"resultType":"matrix","result":[')
        for number in range(count):
            stream.write((b"," if number else b"") + orjson.dumps(build_series(number)))
        stream.write(b"]}}")


def measure_series(count: int) -> tuple[float, float]:
    """Return the CPU seconds and peak MiB for the triage of this many series."""
    with tempfile.TemporaryDirectory() as directory:
        write_series(Path(directory, "series.json"), count)
        seconds, peak, output = run(
            [sys.executable, "-m", "meshlab", "triage", "series.json", "--json"], Path(directory)
        )
    if [finding["component"] for finding in json.loads(output)["findings"]] != ["app-0"]:
        raise SystemExit(f"{count} series: triage did not name only the leaking pod")
    return seconds, peak


def run(command: list[str], folder: Path) -> tuple[float, float, bytes]:
    """Return the CPU seconds, the peak memory in MiB and the output of a command."""
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        usage = os.wait4(process.pid, 0)[2]
    return (
        usage.ru_utime + usage.ru_stime,
        usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10),
        output,
    )


def measure(small: bool) -> list[Document]:
    cases = {"one node": (1, 1.0, 1.0), "ten nodes": (10, 1.0, 1.0), "logs only": (1, 364 / 34, 0.0)}
    rows = []
    memory = {}
    for name, size in ({"one node": (1, 0.01, 0.01)} if small else cases).items():
        with tempfile.TemporaryDirectory() as directory:
            folder = Path(directory)
            lines = write_bundle(folder / "support", *size)
            triage_s, peak, output = run(
                [sys.executable, "-m", "meshlab", "triage", "support", "--json"], folder
            )
            if b"slow-disk" not in json.dumps(json.loads(output)["causes"][:1]).encode():
                raise SystemExit(f"{name}: triage did not rank the slow disk first")
            grep_s, _, matches = run(["grep", "-riE", "error|fail|warn", "support"], folder)
        memory[name] = round(peak)
        note = f"grep -riE 'error|fail|warn', which prints {len(matches.splitlines()):,} lines"
        rows.append(Row(f"triage of {lines:,} lines, {name}", triage_s, grep_s, "s", note=note))
    for pod_count in (100,) if small else (1_000, 10_000):
        with tempfile.TemporaryDirectory() as directory:
            folder = Path(directory)
            write_dump(folder / "dump", pod_count)
            triage_s, peak, output = run(
                [sys.executable, "-m", "meshlab", "triage", "dump", "--json"], folder
            )
            if json.loads(output)["causes"][0].get("object") != "Node node-3":
                raise SystemExit(f"{pod_count} pods: triage did not name the failed node first")
            grep_s, _, matches = run(["grep", "-riE", "error|fail|warn|fatal|backoff", "dump"], folder)
        memory[f"{pod_count} pods"] = round(peak)
        note = f"grep for error words, which prints {len(matches.splitlines()):,} lines"
        rows.append(Row(f"triage of {pod_count:,} pods", triage_s, grep_s, "s", note=note))
    for count in (100,) if small else (1_000, 10_000):
        triage_s, peak = measure_series(count)
        memory[f"{count} series"] = round(peak)
        rows.append(Row(f"triage of {count:,} series", triage_s, None, "s", note="budget: linear growth"))
    return [{"benchmark": "triage", "peak_memory_mib": memory, "rows": rows}]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "orjson", "pyarrow")
