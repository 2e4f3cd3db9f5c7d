"""Usage files from shared servers and from Grafana's node dashboard."""

import json

import pytest
from prometheus_servers import make_range_result, with_labels
from shop_cluster import (
    DAYS,
    EXPECTED_DAYS,
    GIB,
    TIMES,
    analyse_capacity,
    days_left,
    make_exporter_series,
    make_frame,
    shop,
)

import meshlab
from meshlab.capacity.inputs import with_inputs
from meshlab.incident.pipeline import analyse_files
from meshlab.model import InputError

SUFFIX = "-data-as-joinbyfield-2026-03-31 09_00_00.csv"
CPU = "Busy System,Busy User,Busy Iowait,Busy IRQs,Busy Other,Idle"


def save_series(path, series, times=TIMES, **extra_fields):
    path.write_text(json.dumps(make_range_result(series, times, **extra_fields)))
    return path


def check_dates(cluster):
    days = days_left(analyse_capacity(cluster))
    assert {key: days[key] for key in EXPECTED_DAYS} == pytest.approx(EXPECTED_DAYS, rel=0.01)


def get_peaks(cluster):
    return {
        (entry.subject, entry.part or entry.resource): entry.peak for entry in cluster.inputs.measurements
    }


@pytest.mark.parametrize(
    ("label", "value"), [("cluster", "db"), ("k8s_cluster", "a"), ("fleet", "a"), ("cluster", "")]
)
def test_clusters_in_one_file_are_never_merged(tmp_path, label, value):
    series = with_labels(make_exporter_series(), **{label: value}) + with_labels(
        make_exporter_series(), 3, **{label: "test"}
    )
    file = save_series(tmp_path / "all.json", series)
    with pytest.raises(InputError, match=f'label {label} .* "{value}", "test"'):
        with_inputs(shop(), usage=file)
    with pytest.raises(InputError, match='"test"'):
        with_inputs(shop(), usage=file, selector=f"{label}=typo")
    check_dates(with_inputs(shop(), usage=file, selector=f"{label}={value}"))


def test_clusters_in_separate_tables_are_never_merged():
    tables = [make_frame({"Cluster ID": number, "db disk (GB)": 100 * number}) for number in (1, 2)]
    with pytest.raises(InputError, match="cluster_id="):
        with_inputs(shop(), usage=tables)
    assert get_peaks(with_inputs(shop(), usage=tables, selector="cluster_id=1")) == {("db", "data"): 100e9}


def test_conflicting_unlabelled_files_are_rejected(tmp_path):
    prod = save_series(tmp_path / "prod.json", make_exporter_series())
    check_dates(
        with_inputs(shop(), usage=[prod, save_series(tmp_path / "again.json", make_exporter_series())])
    )
    with pytest.raises(InputError, match="data-db-0"):
        with_inputs(
            shop(), usage=[prod, save_series(tmp_path / "test.json", with_labels(make_exporter_series(), 3))]
        )


def test_ha_replicas_and_storage_backends_are_one_cluster(tmp_path):
    series = [
        entry
        for name in "ab"
        for entry in with_labels(make_exporter_series(), cluster="prod", prometheus_replica=name)
    ]
    series.append(({"__name__": "apiserver_storage_size_bytes", "cluster": "etcd-0"}, 1e9 + DAYS))
    cluster = with_inputs(
        shop(), usage=save_series(tmp_path / "ha.json", series, warnings=["store-7 is down"])
    )
    check_dates(cluster)
    assert get_peaks(cluster)["wk-1", "cores"] == pytest.approx(0.7)
    assert "store-7" in cluster.inputs.notes[0]


def test_a_cluster_label_that_was_added_later_is_one_cluster(tmp_path):
    before = save_series(tmp_path / "before.json", make_exporter_series(DAYS[:101]), TIMES[:101])
    after = save_series(
        tmp_path / "after.json", with_labels(make_exporter_series(DAYS[100:]), cluster="prod"), TIMES[100:]
    )
    check_dates(with_inputs(shop(), usage=[before, after]))


@pytest.mark.parametrize("other", ["prod", "test"])
def test_an_incident_does_not_use_metrics_of_several_clusters(tmp_path, other):
    metric = {"__name__": "etcd_server_has_leader"}
    series = [
        (metric | {"instance": "10.0.0.11:2381", "cluster": "prod"}, [1, 1, 1, 1]),
        (metric | {"instance": "10.0.0.12:2381", "cluster": other}, [1, 0, 0, 0]),
        ({"__name__": "vault_core_unsealed", "cluster": "vault-cluster-1f"}, [1, 1, 1, 1]),
    ]
    result = analyse_files(
        [save_series(tmp_path / "etcd.json", series, TIMES[:4])], tmp_path / "incident", topology=shop()
    )
    assert bool(result.findings) == (other == "prod")
    assert any('"prod", "test"' in note for note in result.incident.not_collected) == (other == "test")


def test_provisioned_pods_and_claims_match_their_workload(tmp_path):
    memory = {"__name__": "container_memory_working_set_bytes", "namespace": "vault"}
    volume = {"__name__": "kubelet_volume_stats_used_bytes", "namespace": "vault"}
    series = [
        (memory | {"pod": "vault-0"}, [1e8]),
        (memory | {"pod": "vault-agent-injector-5d8f7c9b6-x7k2p"}, [9e9]),
        (memory | {"pod": "solana-1-0", "namespace": "chains"}, [4e8]),
        (volume | {"persistentvolumeclaim": "data-vault-0"}, [2e8]),
        (volume | {"persistentvolumeclaim": "audit-vault-0"}, [3e8]),
    ]
    cluster = with_inputs(meshlab.reference(), usage=save_series(tmp_path / "u.json", series, TIMES[-1:]))
    expected = {"memory": 1e8, "data": 2e8, "audit": 3e8}
    assert get_peaks(cluster) == {("vault-server", part): value for part, value in expected.items()} | {
        ("solana", "memory"): 4e8
    }


def write_export(path, header, row):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"Time,{header}\n1774915200000,{row}\n1774915230000,{row}\n")
    return path


@pytest.mark.parametrize("prefix", ["wk-1 ", "10.0.0.21/"])
@pytest.mark.parametrize(
    ("panel", "header", "row", "part", "expected"),
    [
        ("CPU Basic", CPU, "0.05,0.18,0.1,0.01,0.01,0.65", "cores", 2),
        ("CPU Basic", CPU, "5%,18%,10%,1%,1%,65%", "cores", 2),
        ("CPU Basic", CPU, "40,144,80,8,8,520", "cores", 2),
        ("CPU Busy", "Value", "25", "cores", 2),
        ("RAM Used", '"{job=""node""}"', "25%", "memory", 4 * GIB),
        ("Root FS Used", "Value", "25", "/", 125e9),
        (
            "Memory Basic",
            "RAM Total,RAM Used,RAM Cache + Buffer,RAM Free,SWAP Used",
            "16e9,3e9,9e9,4e9,5e9",
            "memory",
            3e9,
        ),
        (
            "Memory Basic",
            "Total,Used,Cache + Buffer,Free,Swap used",
            "16 GiB,3 GiB,9 GiB,4 GiB,0 B",
            "memory",
            3 * GIB,
        ),
        ("Disk Space Used Basic", "/,/boot/efi,/run,/var,/system/state", "100,6,1,40,9", "/var", 200e9),
        ("Filesystem Used", "/,/run/lock", "200 GB,0 B", "/", 200e9),
        ("Filesystem Space Available", "/var", "100e9", "/var", 400e9),
        ("Filesystem space available", "/ - Available,/ - Free,/ - Size", "100e9,120e9,450e9", "/", 350e9),
    ],
)
def test_node_dashboard_panels(tmp_path, prefix, panel, header, row, part, expected):
    cluster = with_inputs(shop(), usage=write_export(tmp_path / f"{prefix}{panel}{SUFFIX}", header, row))
    assert get_peaks(cluster) == pytest.approx({("wk-1", part): expected})
    assert not cluster.inputs.notes


@pytest.mark.parametrize(
    ("name", "header", "row", "hint"),
    [
        ("wk-1 CPU Basic", "Busy System", "1.1%", "joined by time"),
        ("wk-1 Memory Basic", "Total", "16 GiB", "joined by time"),
        ("wk-1 Disk Space Used Basic", "/boot/efi", "6%", "joined by time"),
        ("CPU Basic", CPU, "5%,18%,10%,1%,1%,65%", "folder name"),
    ],
)
def test_an_incomplete_export_is_refused(tmp_path, name, header, row, hint):
    with pytest.raises(InputError, match=hint):
        with_inputs(shop(), usage=write_export(tmp_path / f"{name}{SUFFIX}", header, row))


@pytest.mark.parametrize("unit", ["(Mi B)", "[M i B]", "Mi B", "(in Mi B)", "(mebibytes)", "(Mi Bytes)"])
def test_spellings_of_a_size_unit(unit):
    assert get_peaks(with_inputs(shop(), usage=make_frame({f"db disk {unit}": 204_800}))) == {
        ("db", "data"): 200 * GIB
    }


@pytest.mark.parametrize("unit", ["(1000 B)", "(KiB/s)", "(1K-blocks)", "(pages)"])
def test_other_units_are_not_read_as_bytes(unit):
    with pytest.raises(InputError, match="cannot be measured"):
        with_inputs(shop(), usage=make_frame({f"db disk {unit}": 204_800}))
