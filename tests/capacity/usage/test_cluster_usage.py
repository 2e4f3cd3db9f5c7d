"""Usage from a snapshot: the metrics API, Service discovery and the service proxy."""

import json
import threading
from contextlib import contextmanager
from pathlib import Path

import kubernetes
import pytest
from prometheus_servers import make_range_result, scripted_server
from shop_cluster import EXPECTED_DAYS, GIB, TIMES, analyse_capacity, days_left, make_exporter_series, shop
from shop_snapshot import service, snapshot

from meshlab.api.live.usage import read_usage, save_usage
from meshlab.importers.snapshot import Coverage, Outcome, Snapshot
from meshlab.live.kubernetes import Timeouts
from meshlab.live.kubernetes_bound import BoundKubernetesApi
from meshlab.prometheus.client import TOKEN_VARIABLE, Prometheus
from meshlab.prometheus.services import find_services
from support import lone_api_server

PROMETHEUS = service("prometheus-k8s", 9090)


@contextmanager
def api_server(respond):
    with (
        scripted_server(respond) as (url, requests),
        kubernetes.client.ApiClient(kubernetes.client.Configuration(host=url)) as client,
    ):
        yield BoundKubernetesApi(client, Timeouts()), requests


def volume_history(request, nodes=({"node": "wk-1"},)):
    [query] = request.form["query"]
    if query.startswith("count"):
        return 200, make_range_result([(labels, [1]) for labels in nodes], TIMES[-1:])
    return 200, make_range_result(
        [pair for pair in make_exporter_series()[:2] if pair[0]["__name__"] in query], TIMES
    )


def sources(usage):
    return {series.file for series in usage.series}


@pytest.mark.parametrize("saved", [False, True])
def test_one_sample_is_current_use_without_growth(saved, tmp_path):
    usage = read_usage(snapshot(), None)
    cluster = shop().with_inputs(usage=save_usage(usage, tmp_path) if saved else usage)
    result = analyse_capacity(cluster)
    table = result.usage()
    assert table["peak"]["wk-2"].to_dict() == pytest.approx({"cores": 1.5, "memory": 5 * GIB})
    assert table["peak"]["web"].to_dict() == pytest.approx({"cores": 0.2, "memory": GIB})
    assert set(table["pattern"]) == {"current"}
    assert table["growth_per_day"].isna().all()
    assert days_left(result) == days_left(analyse_capacity())
    assert result.headroom.date is None
    totals = {
        measurement.resource: measurement.trend.level
        for measurement in cluster.inputs.measurements
        if measurement.subject == "web"
    }
    assert totals == pytest.approx({"cores": 1.2, "memory": 6 * GIB})
    assert all(any(note.lower() in shown.lower() for shown in result.notes) for note in usage.notes)
    assert result.plot().axes


def test_denied_sources_become_notes(tmp_path):
    kinds = ("Service", "NodeMetrics", "PodMetrics")
    denied = Snapshot([], [Coverage(kind, Outcome.DENIED, detail=f"{kind}-denied") for kind in kinds])
    with api_server(volume_history) as (api, requests):
        usage = read_usage(denied, api)
    notes = " ".join(analyse_capacity(usage=usage).notes)
    assert all(f"{kind}-denied" in notes for kind in kinds)
    assert not requests
    assert save_usage(usage, tmp_path) is None


def test_an_invalid_quantity_is_not_counted_as_zero():
    damaged = snapshot()
    pod = damaged.get_records("PodMetrics")[0]
    pod.data["containers"][0]["usage"]["memory"] = "lots"
    usage = read_usage(damaged, None, False)
    assert [series.name for series in usage.series if series.labels.get("pod") == pod.name] == [
        "pod cpu cores"
    ]
    assert "1 of 6" in usage.notes[0]


def test_only_query_services_are_discovered():
    services = [
        service("vmselect-main", 8481),
        service("thanos-query", 9090, "http"),
        service("vmsingle-stack", 8429),
        service("prometheus-operated", 9090, "web", "prometheus"),
        service("prometheus-server", 80, 9090, "prometheus"),
        service("kps-kube-prometheus-stack-prometheus", 9090, app="prometheus"),
        service("kube-prometheus-stack-alertmanager", 9093, app="alertmanager"),
        service("kube-prometheus-stack-operator", 443, port_name="https"),
        service("kube-prometheus-stack-coredns", 9153),
        service("kube-prometheus-stack-thanos-discovery", 10902, app="prometheus"),
        service("prometheus-node-exporter", 9100, app="prometheus"),
        service("prometheus-pushgateway", 9091, app="prometheus"),
        service("rabbitmq-prometheus", 15692, app="rabbitmq"),
        service("thanos-compactor", 9090, app="thanos"),
        service("thanos-query-grpc", 10901, app="thanos"),
        service("vmagent-stack", 8429),
        {"metadata": {"name": "prometheus"}, "spec": {"ports": None}},
    ]
    assert [str(address).removeprefix("monitoring/") for address in find_services(services)] == [
        "kps-kube-prometheus-stack-prometheus:9090",
        "prometheus-server:80",
        "prometheus-operated:9090",
        "vmsingle-stack:8429",
        "thanos-query:9090",
        "vmselect-main:8481/select/0/prometheus",
    ]


def test_a_server_without_our_nodes_is_skipped(monkeypatch):
    def respond(request):
        return volume_history(request, [{"node": "wk-1" if "thanos" in request.path else "elsewhere"}])

    monkeypatch.setenv(TOKEN_VARIABLE, "for-another-server")
    with api_server(respond) as (api, requests):
        both = snapshot(PROMETHEUS, service("thanos-query", 9090))
        usage = read_usage(both, api, Prometheus(headers={"X-Scope-OrgID": "ops"}))
    assert sources(usage) == {"monitoring/thanos-query:9090", "metrics API"}
    assert {(sent.headers["X-Scope-OrgID"], sent.headers["Authorization"]) for sent in requests} == {
        ("ops", None)
    }


def test_clusters_with_the_same_node_names_are_not_guessed():
    nodes = [{"node": "wk-1", "cluster": name} for name in ("a", "b")]
    with api_server(lambda request: volume_history(request, nodes)) as (api, _):
        usage = read_usage(snapshot(PROMETHEUS), api)
    assert sources(usage) == {"metrics API"}
    assert '"a", "b"' in usage.notes[0]


def test_a_failed_query_keeps_the_other_results():
    def respond(request):
        too_large = "container_cpu" in request.form["query"][0]
        return (422, {"error": "too many samples"}) if too_large else volume_history(request)

    with api_server(respond) as (api, _):
        result = analyse_capacity(usage=read_usage(snapshot(), api, "monitoring/custom:web/prefix"))
    assert days_left(result)["db", "volume data-db-0"] == pytest.approx(100, rel=0.01)
    assert result.usage()["pattern"]["web", "cores"] == "current"
    assert any("too many samples" in note for note in result.notes)


@pytest.mark.timeout(60)
def test_a_hanging_server_does_not_block_the_read():
    released = threading.Event()

    def hang(request):
        released.wait()
        return 0, b""

    with api_server(hang) as (api, _):
        try:
            usage = read_usage(snapshot(), api, "monitoring/prometheus:9090", within_s=0.2)
        finally:
            released.set()
    assert sources(usage) == {"metrics API"}


def test_disabled_prometheus_sends_no_request():
    with api_server(volume_history) as (api, requests):
        assert sources(read_usage(snapshot(PROMETHEUS), api, False)) == {"metrics API"}
    assert not requests


@pytest.mark.long
def test_history_through_real_service_proxy(tmp_path):
    lone_api_server.run_script(Path(__file__).with_name("proxied_cluster.py"), tmp_path)

    denied = analyse_capacity(usage=tmp_path / "denied" / "usage.json")
    assert set(denied.usage()["pattern"]) == {"current"}
    assert any("--resource-name=prometheus-server:80" in note for note in denied.notes)
    days = days_left(analyse_capacity(usage=tmp_path / "allowed" / "usage.json"))
    assert {key: days[key] for key in EXPECTED_DAYS} == pytest.approx(EXPECTED_DAYS, rel=0.02)
    events = map(json.loads, (tmp_path / "audit.log").read_text().splitlines())
    assert {(event["verb"], event["objectRef"]["subresource"]) for event in events} == {("get", "proxy")}
