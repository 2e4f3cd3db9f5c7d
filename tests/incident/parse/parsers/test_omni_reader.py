"""Parsing of Omni's server log, audit log, web UI text and omnictl output."""

from __future__ import annotations

import io
import json
from typing import Any

import pytest
import yaml
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.omni import OmniParser
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser
from meshlab.incident.pipeline import analyse_files


def read_located(text: str) -> list[LocatedRecord]:
    parser = FileParser(READERS)
    records = list(parser.read(io.BytesIO(text.encode())))
    assert parser.counts.listed == []
    return records


def read(text: str) -> list[LogRecord]:
    return [located.record for located in read_located(text)]


def make_log_line(msg: str, **more: object) -> str:
    item = {
        "level": "info",
        "ts": 1777691045.25,
        "caller": "omni/x.go:7",
        "msg": msg,
        "component": "omni_runtime",
    }
    return json.dumps(item | more)


def test_etcd_member_removal_is_critical() -> None:
    (record,) = read(make_log_line("etcd audit: removed orphan", cluster="prod", id="5d00ab"))
    assert (record.kind, record.level, record.fields["member"]) == ("membership", "critical", "5d00ab")
    assert record.timestamp is not None and record.timestamp.seconds == 1777691045.25


def test_embedded_etcd_is_not_cluster_etcd() -> None:
    line = make_log_line("5d became leader at term 4").replace(
        '"component":', '"component": "server", "component":'
    )
    (record,) = read(line.replace("omni_runtime", "embedded_etcd"))
    assert (record.program, record.kind) == ("omni", "")


def test_compose_prefix_is_unwrapped() -> None:
    (located,) = read_located(
        "omni  | " + make_log_line("peer(aB3x) - Failed to send handshake initiation: no known endpoint")
    )
    assert (located.record.kind, located.wrappers[0].program) == ("peer-lost", "omni")


def test_wrapped_json_is_one_record() -> None:
    line = make_log_line("teardown cluster machine", machine="m-1")
    (located,) = read_located(line[:70] + "\n" + line[70:] + "\n")
    assert (located.record.kind, located.record.subject, located.lines) == ("change", "m-1", 2)


def test_ui_line_is_attributed_to_its_service() -> None:
    gone = "the member has been permanently removed from the cluster"
    (located,) = read_located(f"[warn] server error caller=etcdserver/server.go:9 error={gone}")
    assert (located.record.program, located.record.kind, located.record.timestamp) == (
        "etcd",
        "membership",
        None,
    )
    (record,) = read(
        "[error] controller failed controller=k8s.NodeApplyController error=dial tcp: i/o timeout"
    )
    assert (record.program, record.kind) == ("talos", "timeout")


@pytest.mark.parametrize(
    ("date", "seconds", "lacks"),
    [
        ("23/11/2026 10:00:05", 1795428005.0, "zone"),
        ("11/23/2026 10:00:05", 1795428005.0, "zone"),
        ("05/06/2026 10:00:05", 946720805.0, "date"),
        ("06/06/2026 10:00:05", 1780740005.0, "zone"),
    ],
)
@pytest.mark.parametrize("between", [" ", "\n"])
def test_ui_date_is_used_only_if_unambiguous(date: str, seconds: float, lacks: str, between: str) -> None:
    (located,) = read_located(f"{date}{between}[talos] service[etcd](Running): Health check successful\n")
    assert located.record.kind == "healthy"
    assert located.wrappers[0].timestamp is not None
    assert located.wrappers[0].timestamp[::2] == (seconds, lacks)


def test_1970_date_is_discarded() -> None:
    (located,) = read_located("01/01/1970 00:01:05\n[talos] setting hostname\n")
    assert (located.record.timestamp, located.wrappers[0].timestamp) == (None, None)


def make_audit_line(kind: str, **more: object) -> str:
    session = {"email": "ann@example.org", "role": "Operator", "fingerprint": "f00d"}
    return json.dumps(
        {"event_type": kind, "event_ts": 1777691045250, "event_data": {"session": session}} | more
    )


REBOOT = {"full_method_name": "/machine.MachineService/Reboot", "machine_ip": "10.8.0.4"}
DELETE = {"full_method_name": "DELETE /api/v1/nodes/m1", "command": "kubectl delete", "cluster_name": "prod"}


@pytest.mark.parametrize(
    ("line", "kind", "text"),
    [
        (
            make_audit_line("destroy", resource_type="MachineSetNodes.omni.sidero.dev", resource_id="m-1"),
            "deleted",
            "ann@example.org: destroy MachineSetNodes m-1",
        ),
        (
            make_audit_line("create", resource_type="PublicKeys.omni.sidero.dev", resource_id="f00d"),
            "",
            "ann@example.org: create PublicKeys f00d",
        ),
        (
            make_audit_line("talos_access", event_data={"talos_access": REBOOT}),
            "change",
            "Omni itself called /machine.MachineService/Reboot of 10.8.0.4",
        ),
        (
            make_audit_line("k8s_access", event_data={"k8s_access": DELETE}),
            "deleted",
            "Omni itself called kubectl delete DELETE /api/v1/nodes/m1 of prod",
        ),
    ],
)
def test_audit_event_has_actor_and_action(line: str, kind: str, text: str) -> None:
    (record,) = read(line)
    assert (record.kind, record.text) == (kind, text)
    assert record.timestamp is not None and record.timestamp.seconds == 1777691045.25


STATUS = """\
metadata:
    namespace: default
    type: ClusterMachineStatuses.omni.sidero.dev
    id: m-1
    updated: 2026-05-02T03:04:05Z
    labels:
        omni.sidero.dev/cluster: prod
        omni.sidero.dev/hostname: master-2
        omni.sidero.dev/connected:
spec:
    ready: false
    stage: 7
    lastconfigerror: ""
"""


def test_numeric_stage_becomes_label() -> None:
    (record,) = read(STATUS)
    assert (record.subject, record.fields["stage"], record.fields["cluster"], record.level) == (
        "master-2",
        "rebooting",
        "prod",
        "warning",
    )


def test_cluster_tree_flags_unready_entries() -> None:
    cluster, balancer, machine = read(
        'Cluster "prod" RUNNING Not Ready (5/6) (healthy/total)\n'
        "├── Load Balancer Ready\n"
        '│   └── Machine "m-1" "master-2" REBOOTING Not Ready\n'
    )
    assert [record.level for record in (cluster, balancer, machine)] == ["warning", "info", "warning"]
    assert cluster.fields == {"cluster": "prod", "phase": "RUNNING"}


LINES = (
    "2026-05-02T03:04:05Z [warn] server error caller=etcdserver/server.go:9 error=gone for ever a=b",
    "23/11/2026 10:00:05 [talos] text",
    "omni-1 | {}",
    '2026-05-02T03:04:05.250Z\tINFO\tomni/x.go:5\tmessage\t{"component": "omni_runtime"}',
    '│   └── Machine "m-1" "master-2" REBOOTING Not Ready',
)
ITEMS: tuple[dict[str, Any], ...] = (
    json.loads(make_log_line("etcd audit: removed orphan", id="5d", error="x")),
    json.loads(
        make_audit_line(
            "talos_access", event_data={"talos_access": {"full_method_name": "a"}, "session": {"email": "b"}}
        )
    ),
    {
        "metadata": {"type": "EtcdAuditResults.omni.sidero.dev", "labels": {"a": 1}},
        "spec": {"etcdmemberids": [5]},
    },
    {
        "metadata": {"type": "ClusterStatuses.omni.sidero.dev", "id": "a"},
        "spec": {"phase": 3, "machines": {"total": 1}},
    },
)


@given(corrupted_lines(LINES))
def test_malformed_lines_do_not_raise(line: str) -> None:
    OmniParser().parse_line(line)


@given(mistyped_objects(ITEMS))
def test_malformed_objects_do_not_raise(item: dict[str, Any]) -> None:
    list(OmniParser().parse_item(item) or ())


@pytest.mark.parametrize("is_connected", [True, False])
def test_statuses_without_a_hostname_belong_to_their_own_machines(tmp_path, is_connected):
    statuses = []
    for name, is_ready in (("worker-1", True), ("worker-2", False)):
        metadata = {"id": f"78d54f29-346a-462b-b847-9617ee33dfc{name[-1]}", "updated": "2026-05-02T03:04:05Z"}
        machine = {"connected": is_ready or is_connected, "network": {"hostname": name}}
        member = {"ready": is_ready, "stage": "running"}
        statuses += [
            {"metadata": metadata | {"type": "MachineStatuses.omni.sidero.dev"}, "spec": machine},
            {"metadata": metadata | {"type": "ClusterMachineStatuses.omni.sidero.dev"}, "spec": member},
        ]
    (tmp_path / "omni.yaml").write_text(yaml.safe_dump_all(statuses))

    checks = analyse_files([tmp_path / "omni.yaml"], tmp_path / "incident").to_dict()["capture"]["checks"]

    assert sorted((check["name"], check["healthy"]) for check in checks) == [
        ("worker-1", True),
        ("worker-2", False),
    ]
