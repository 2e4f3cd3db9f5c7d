"""`connect`, `snapshot` and `init --from-cluster` on a real kube-apiserver, with the role that meshlab prints."""

import json
import subprocess
import zipfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from kubernetes import config

import meshlab
from fakes import user_clients
from fakes.running_objects import make_shop_objects, running, servers
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.live import kubernetes
from meshlab.live.kube_context import load_context
from meshlab.live.kubernetes_bound import BoundKubernetesApi
from meshlab.live.kubernetes_snapshot import list_kind
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.transport import PrometheusError
from support import needs
from support.clock import until
from support.warm_python import start_warm_python

state = user_clients.state
pytestmark = [pytest.mark.long, pytest.mark.usefixtures("state")]


def run(*arguments, code=0):
    result = subprocess.run(
        [*start_warm_python(), "-m", "meshlab", *map(str, arguments)], capture_output=True, text=True
    )
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def api_server(tmp_path_factory):
    if not servers.find("kube-apiserver"):
        needs.skip("kube-apiserver")
    audit_log = tmp_path_factory.mktemp("audit") / "log"
    with servers.control_plane(scheduler=False, audit_log=audit_log) as control_plane:
        control_plane.audit_log = audit_log
        control_plane.reader = control_plane.kubeconfigs["reader"]
        control_plane.grant(yaml.safe_load(run("snapshot", "--print-role")))
        for item in [{"kind": "Namespace", "metadata": {"name": "shop"}}, *make_shop_objects()]:
            control_plane.create(item)
        # The server accepts requests before its post-start hooks finish. One of them creates the PriorityClasses.
        api = BoundKubernetesApi(load_context(control_plane.reader), kubernetes.Timeouts(60, 60))
        until(api.ready, "the API server to be ready")
        yield control_plane


def write_kubeconfig(source, path, change):
    document = json.loads(Path(source).read_text())
    document["users"][0]["user"] = change(document["users"][0]["user"])
    path.write_text(json.dumps(document))
    return path


def test_live_saved_and_dumped_snapshots_agree(api_server, tmp_path):
    live = meshlab.connect(api_server.reader)
    captured = live.snapshot()
    kinds = ",".join(resource.plural for resource in WORKLOAD_KINDS.values())
    kubectl = [servers.find("kubectl"), f"--kubeconfig={api_server.reader}", f"--cache-dir={tmp_path}/cache"]
    files = [captured.save(tmp_path / "saved.zip")]
    for form in ("json", "yaml"):
        files.append(tmp_path / f"dump.{form}")
        files[-1].write_bytes(subprocess.check_output([*kubectl, "get", kinds, "-A", "-o", form]))

    def records(snapshot):
        return {
            record.key: (record.data, snapshot.health(record))
            for record in snapshot
            if record.kind in WORKLOAD_KINDS
        }

    def answers(cluster):
        return (
            dict(cluster.status().to_frame().state),
            cluster.drift().differences,
            dict(cluster.fail("node-5").to_frame().state),
            cluster.capacity(samples=100, on="2026-06-01").title.replace(cluster.name, ""),
            cluster.applications,
        )

    expected = answers(live)
    assert (expected[0]["web"], expected[1]) == ("up", ())
    for file in files:
        loaded = meshlab.load_snapshot(file)
        assert records(loaded) == records(captured)
        assert answers(loaded.cluster()) == expected


def test_the_commands_only_read_and_keep_no_credential_or_state(api_server, tmp_path, state):
    project = tmp_path / "project"
    access = ("--kubeconfig", api_server.reader, "--json")
    created = json.loads(run("init", project, "--from-cluster", *access))["created"]
    coverage = json.loads(run("snapshot", "-o", project / "now.zip", *access))["coverage"]
    status = json.loads(run("status", project / "cluster.yaml", "--from-cluster", "lab", *access))
    drift = json.loads(run("drift", project / "cluster.yaml", "--from-cluster", *access))
    run("init", project, "--from-cluster", *access, code=2)

    assert {"cluster.yaml", "snapshot.zip"} <= set(created)
    outcomes = {read["kind"]: read["outcome"] for read in coverage}
    assert [outcomes[kind] for kind in ("Pod", "PodMetrics", "EtcdMember")] == [
        "read",
        "not-served",
        "absent",
    ]
    assert not {"denied", "failed"} & set(outcomes.values())
    assert (status["components"]["web"]["state"], drift["drift"]) == ("up", [])
    connected = replace(
        meshlab.load(project / "cluster.yaml"), binding=meshlab.connect(api_server.reader).binding
    )
    assert (status, drift) == (connected.status().to_dict(), connected.drift().to_dict())
    with zipfile.ZipFile(project / "now.zip") as saved:
        written = b"".join(map(saved.read, saved.namelist())) + (project / "cluster.yaml").read_bytes()
    assert b"--name=web" in written
    assert running.PASSWORD.encode() not in written
    events = [json.loads(line) for line in api_server.audit_log.read_text().split("\n")[:-1]]
    assert {event["verb"] for event in events} == {"get", "list"}
    assert "secrets" not in {event.get("objectRef", {}).get("resource") for event in events}
    assert not state.exists()


def test_only_referenced_config_maps_are_read_and_no_value_is_kept(api_server):
    data = {"DB_URL": f"postgres://ann:{running.PASSWORD}@db:5432/orders"}
    for name in ("used", "unused"):
        api_server.call("POST", "namespaces/shop/configmaps", {"metadata": {"name": name}, "data": data})
    sources = [{"configMapRef": {"name": name}} for name in ("used", "deleted")]
    pod = {"restartPolicy": "Never", "containers": [{"name": "job", "image": "job", "envFrom": sources}]}
    spec = {"schedule": "@daily", "suspend": True, "jobTemplate": {"spec": {"template": {"spec": pod}}}}
    api_server.create({"kind": "CronJob", "metadata": {"name": "job", "namespace": "shop"}, "spec": spec})

    snapshot = meshlab.connect(api_server.reader).snapshot()
    (used,) = snapshot.get_records("ConfigMap")
    assert used.get("addresses") == [{"name": "DB_URL", "address": "db:5432"}]
    assert running.PASSWORD not in str(used.data)
    assert snapshot.covers("ConfigMap", "shop/deleted") and not snapshot.covers("ConfigMap", "shop/unused")


def test_lists_are_paged_with_progress(api_server, monkeypatch):
    monkeypatch.setattr(kubernetes, "PAGE_SIZE", 4)
    pages = []
    api = BoundKubernetesApi(load_context(api_server.reader), kubernetes.Timeouts(60, 60))
    listed = list_kind(api, "Node", progress=lambda _, count: pages.append(count))
    assert (pages, len(listed.get_records("Node"))) == ([4, 6], 6)


def test_denied_pods_are_unknown_and_denied_nodes_are_an_error(api_server, tmp_path):
    rules = [{"apiGroups": [""], "resources": ["nodes"], "verbs": ["list"]}]
    file = write_kubeconfig(
        api_server.kubeconfigs["admin"], tmp_path / "config", lambda user: {**user, "as": "intern"}
    )
    with pytest.raises(meshlab.LiveError, match="--print-role"):
        meshlab.connect(file)
    api_server.grant({"metadata": {"name": "nodes-only"}, "rules": rules}, "intern")
    limited = meshlab.connect(file)
    assert limited.snapshot().coverage().set_index("kind").outcome["Pod"] == "denied"
    assert limited.capacity(samples=100).headroom.status == "unknown"
    assert meshlab.connect(api_server.reader).bind(kubernetes=file).status()["web"].state == "unknown"


@pytest.mark.parametrize("expiry", ["2999-01-01T00:00:00Z", "2001-01-01T00:00:00Z"])
def test_the_credential_plugin_runs_once_for_all_parallel_reads(api_server, tmp_path, expiry):
    version = "client.authentication.k8s.io/v1"
    runs = tmp_path / "runs"

    def plugin(user):
        reply = {
            "apiVersion": version,
            "kind": "ExecCredential",
            "status": {**user, "expirationTimestamp": expiry},
        }
        script = f"echo run >> '{runs}'; echo '{json.dumps(reply)}'"
        return {"exec": {"apiVersion": version, "command": "sh", "args": ["-c", script]}}

    file = write_kubeconfig(api_server.reader, tmp_path / "config", plugin)
    live = meshlab.connect(file)
    assert runs.read_text().count("run") == 1
    for bound in (live, live.bind(kubernetes=config.new_client_from_config(str(file)))):
        runs.write_text("")
        assert bound.status()["web"].state == "up"
        assert runs.read_text().count("run") == (expiry < "2026")


def test_analyses_use_the_current_node_conditions(api_server):
    def set_ready(status):
        api_server.call(
            "PATCH", "nodes/node-0/status", {"status": {"conditions": [{"type": "Ready", "status": status}]}}
        )

    healthy = meshlab.connect(api_server.reader)
    set_ready("False")
    try:
        broken = meshlab.connect(api_server.reader)
        assert healthy.status()["node-0"].state == "down"
        assert healthy.fail("node-1").to_frame().state["etcd"] == "no-quorum"
    finally:
        set_ready("True")
    assert broken.fail("node-1").to_frame().state["etcd"] == "degraded"


def test_triage_asks_for_the_failing_pod_and_one_pod_per_workload(api_server, monkeypatch):
    def triage_json():
        return json.loads(run("triage", "--from-cluster", "--kubeconfig", api_server.reader, "--json"))

    def list_log_requests():
        events = (json.loads(line) for line in api_server.audit_log.read_text().split("\n")[:-1])
        objects = (event.get("objectRef", {}) for event in events)
        return {item["name"] for item in objects if item.get("subresource") == "log"}

    def serve_log(api, method, path, request=BoundKubernetesApi.text, **options):
        is_previous_log = path.endswith("/log") and options["query"].get("previous")
        return "FATAL no such table\n" if is_previous_log else request(api, method, path, **options)

    assert triage_json()["failing"] == []
    workloads = [guess_workload_name(name) for name in list_log_requests()]
    assert len(workloads) == len(set(workloads))
    pod = api_server.call("GET", "namespaces/shop/pods")["items"][0]
    path = f"namespaces/shop/pods/{pod['metadata']['name']}/status"
    container = {
        **pod["status"]["containerStatuses"][0],
        "ready": False,
        "started": False,
        "restartCount": 5,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"reason": "Error", "exitCode": 1}},
    }
    api_server.call("PATCH", path, {"status": {"containerStatuses": [container]}})
    try:
        document = triage_json()
        # No kubelet runs here to serve the log.
        monkeypatch.setattr(BoundKubernetesApi, "text", serve_log)
        incident = meshlab.connect(api_server.reader).triage()
    finally:
        api_server.call("PATCH", path, {"status": {"containerStatuses": pod["status"]["containerStatuses"]}})
    (cause,) = document["causes"]
    assert (cause["object"], cause["fault"]) == (f"Pod shop/{pod['metadata']['name']}", "ends-again")
    assert incident.ongoing and "FATAL no such table" in set(incident.logs(cause=1).text)
    assert pod["metadata"]["name"] in list_log_requests()
    # The printed role cannot read logs.
    assert any(pod["metadata"]["name"] in text for text in document["capture"]["coverage"]["not_covered"])


def test_triage_uses_metrics_and_reports_failed_queries(api_server, monkeypatch):
    def query_range(client, query, start, end, step, **options):
        if "cpu" in query:
            raise PrometheusError("too many samples", 422)
        values = [[end - step * age, "2e8" if age > 20 else "3e9"] for age in range(100, -1, -1)]
        series = {
            "metric": {"__name__": "container_memory_working_set_bytes", "pod": "ledger"},
            "values": values,
        }
        return SimpleNamespace(series=[series] if "working_set" in query else [], warnings=())

    monkeypatch.setattr(Prometheus, "query_range", query_range)
    cluster = meshlab.connect(api_server.reader, prometheus=False)
    page = cluster.triage(prometheus="http://prometheus.invalid")._repr_html_()
    assert "ledger" in page and "cause unknown" in page and "too many samples" in page
