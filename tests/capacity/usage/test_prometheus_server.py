"""The Prometheus client in capacity planning and incident collection, against real and scripted servers."""

import json
from pathlib import Path

import numpy as np
import pytest
from prometheus_servers import make_range_result, real_prometheus, remote_write, scripted_server, with_labels
from shop_cluster import (
    DAY,
    EXPECTED_DAYS,
    GIB,
    TIMES,
    analyse_capacity,
    days_left,
    make_exporter_series,
    shop,
)
from shop_snapshot import snapshot
from typer.testing import CliRunner

from meshlab.api.live.usage import read_usage
from meshlab.base.errors import InputError, LiveError
from meshlab.commands.cli import app
from meshlab.incident.collect.collection import FetchOutcome, collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.prometheus.client import TOKEN_VARIABLE, Prometheus
from meshlab.prometheus.transport import PrometheusError

DAYS = np.arange(-14 * 96, 1) / 96


@pytest.fixture(scope="module")
def shared_server_url(tmp_path_factory):
    """A Prometheus with two HA replicas of the cluster `prod`, and `test` with the same pods on another node."""
    series = with_labels(make_exporter_series(DAYS), cluster="prod", prometheus_replica="a")
    series += with_labels(make_exporter_series(DAYS), cluster="prod", prometheus_replica="b")
    series = [({"instance": "10.0.0.21:10250"} | labels, values) for labels, values in series]
    other = [pair for pair in make_exporter_series(DAYS) if not pair[0]["__name__"].startswith("etcd")]
    series += with_labels(other, 3.0, cluster="test", instance="10.9.0.1:9100")
    with real_prometheus(tmp_path_factory.mktemp("prometheus")) as url:
        remote_write(url, series, TIMES[-1] + DAYS * 86_400)
        yield url


def check_forecast(result, n_plus_one_days=150):
    assert {key: days_left(result)[key] for key in EXPECTED_DAYS} == pytest.approx(EXPECTED_DAYS, rel=0.02)
    peak = result.usage()["peak"]
    assert [peak["web", "memory"], peak["web", "cores"], peak["wk-1", "cores"]] == pytest.approx(
        [2 * GIB, 0.25, 0.7]
    )
    assert (result.headroom.pools[0].date - DAY).days == pytest.approx(n_plus_one_days, abs=3)


def collect_last_hour(server, folder):
    return collect(LiveSources(shop(), TIMES[-1] - 3_600, TIMES[-1], prometheus=server), folder)


@pytest.mark.long
def test_usage_is_read_from_a_real_prometheus(shared_server_url):
    check_forecast(analyse_capacity(prometheus=Prometheus(shared_server_url, selector={"cluster": "prod"})))


@pytest.mark.long
def test_a_shared_server_needs_a_selector(shared_server_url):
    with pytest.raises(InputError, match=r'label cluster .* "prod", "test"'):
        analyse_capacity(prometheus=shared_server_url)
    with pytest.raises(InputError, match='cluster="typo"'):
        analyse_capacity(prometheus=Prometheus(shared_server_url, selector="cluster=typo"))


@pytest.mark.long
def test_a_snapshot_selects_the_cluster_that_has_its_nodes(shared_server_url):
    # The snapshot adds the current use of two nodes: 17 GiB in all, which grows by 0.1 GiB a day.
    check_forecast(analyse_capacity(usage=read_usage(snapshot(), None, shared_server_url)), 130)


@pytest.mark.long
def test_incident_collection_takes_only_one_cluster(shared_server_url, tmp_path):
    refused = collect_last_hour(shared_server_url, tmp_path / "all")
    assert not refused.files
    assert '"prod", "test"' in refused.missing[0]
    selected = collect_last_hour(Prometheus(shared_server_url, selector="cluster=test"), tmp_path / "test")
    series = [entry for file in selected.files for entry in json.loads(file.read_text())["data"]["result"]]
    assert {entry["metric"]["cluster"] for entry in series if "cluster" in entry["metric"]} == {"test"}
    assert not selected.missing
    # Aggregated series have no cluster label. The other cluster's values are three times as large.
    prod = collect_last_hour(Prometheus(shared_server_url, selector="cluster=prod"), tmp_path / "prod")
    assert find_largest_aggregate(selected) == pytest.approx(3 * find_largest_aggregate(prod))


def find_largest_aggregate(collection):
    series = [entry for file in collection.files for entry in json.loads(file.read_text())["data"]["result"]]
    return max(float(entry["values"][-1][1]) for entry in series if "cluster" not in entry["metric"])


@pytest.mark.long
def test_a_cluster_label_of_any_name_is_found_on_a_server(tmp_path):
    volume = make_exporter_series(DAYS)[:2]
    with real_prometheus(tmp_path) as url:
        remote_write(
            url, with_labels(volume, fleet="a") + with_labels(volume, 3, fleet="b"), TIMES[-1] + DAYS * 86_400
        )
        with pytest.raises(InputError, match="label fleet"):
            analyse_capacity(prometheus=url)


@pytest.mark.long
def test_cpu_requests_cover_bursts_that_hourly_averages_hide(tmp_path):
    seconds = np.arange(-6 * 3_600, 1, 30)
    cores = np.where(seconds % 3_600 < 360, 0.9, 0.05)
    labels = {
        "__name__": "container_cpu_usage_seconds_total",
        "pod": "web-5d8f7c9b6-x7k2b",
        "container": "app",
    }
    with real_prometheus(tmp_path) as url:
        remote_write(url, [(labels, 30 * cores.cumsum())], TIMES[-1] + seconds)
        result = shop().rightsize(prometheus=url, on=DAY)
    assert result.fixed.workload("web").cores == pytest.approx(np.quantile(cores, 0.95))


def partial_response(request):
    wanted = "etcd_mvcc_db" in request.form["query"][0]
    series = [({"__name__": "etcd_mvcc_db_total_size_in_bytes"}, [1e9])] if wanted else []
    return 200, make_range_result(series, TIMES[-1:], warnings=["store-7 is down"])


@pytest.mark.parametrize("job", ["capacity", "incident"])
def test_options_are_sent_and_warnings_shown(job, tmp_path, monkeypatch):
    monkeypatch.setenv(TOKEN_VARIABLE, "hunter2")
    with scripted_server(partial_response) as (base, requests):
        url = f"{base}/prefix/graph?dedup=false&g0.expr=up&step=1"
        if job == "capacity":
            arguments = [
                "capacity",
                str(shop().save(tmp_path / "shop.yaml")),
                "--on",
                str(DAY),
                "--samples",
                "200",
            ]
            arguments += [
                "--prometheus",
                url,
                "--selector",
                "cluster=prod",
                "--prometheus-header",
                "X-Scope-OrgID: ops",
            ]
            output = CliRunner().invoke(app, arguments).output
        else:
            result = collect_last_hour(
                Prometheus(url, selector="cluster=prod", headers={"X-Scope-OrgID": "ops"}), tmp_path
            )
            assert [entry.outcome for entry in result.results if entry.size] == [FetchOutcome.CUT_SHORT]
            output = str(result.missing)
    assert "store-7" in output
    for request in requests:
        [query] = request.form["query"]
        assert (
            query.count('cluster="prod"') == query.count("{") >= max(1, query.count("[") - query.count(")["))
        )
        assert request.path == "/prefix/api/v1/query_range"
        assert request.form.keys() == {"query", "start", "end", "step", "dedup"}
        assert (request.headers["X-Scope-OrgID"], request.headers["Authorization"]) == (
            "ops",
            "Bearer hunter2",
        )


def test_range_query_parameters_are_formatted():
    with scripted_server(partial_response) as (url, requests):
        Prometheus(f"{url}/api/v1/query_range?query=old&step=1").query_range("up", 100.0, 160.5, 15.0)
    assert requests[0].form == {"query": ["up"], "start": ["100.000"], "end": ["160.500"], "step": ["15"]}


@pytest.mark.parametrize("status", [0, 400])
def test_error_response_differs_from_no_response(status):
    with (
        scripted_server(lambda _: (status, {"error": "parse error"})) as (url, _),
        pytest.raises(PrometheusError) as error,
    ):
        Prometheus(url).query_range("up{", 0, 1, 1)
    assert error.value.unresponsive == (status == 0)
    assert ("parse error" in str(error.value)) == (status == 400)


@pytest.mark.parametrize("status", [401, 302, 200])
def test_credentials_are_sent_once_and_never_shown(status):
    def echo(request):
        return status, f"{request.headers['Authorization']} {request.form['authKey']}".encode()

    with scripted_server(echo) as (url, requests):
        client = Prometheus(url.replace("//", "//me:hunter2@") + "?authKey=hunter3")
        with pytest.raises(LiveError) as error:
            analyse_capacity(prometheus=client)
    assert [request.headers["Authorization"] for request in requests] == ["Basic bWU6aHVudGVyMg=="]
    assert not any(secret in f"{error.value} {client!r}" for secret in ("hunter", "bWU6"))


@pytest.mark.parametrize(
    "arguments",
    [
        {"url": "localhost:9090"},
        {"url": "http://me:hunter2/x@prometheus.invalid"},
        {"url": "monitoring/prometheus:9090/../.."},
        {"url": "monitoring/prometheus:9090", "token": "hunter2"},
        {"headers": {"X-Key": "hunter2\nsecond line"}},
        {"selector": "prod"},
        {"selector": 'cluster="prod'},
        {"selector": 'cluster=~"("'},
    ],
)
def test_invalid_arguments_do_not_leak_credentials(arguments):
    with pytest.raises(InputError) as error:
        Prometheus(**arguments)
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize("kind", [str, Path])
def test_url_given_as_usage_file_is_not_shown(kind):
    with pytest.raises(InputError) as error:
        analyse_capacity(usage=kind("https://me:hunter2@prometheus.invalid"))
    assert error.value.problems[0].file == "usage"
    assert "hunter2" not in str(error.value)
