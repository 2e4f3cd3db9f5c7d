"""Parsing of Omni's server log, audit log, web UI text and omnictl output."""

from __future__ import annotations

import io
import json
from typing import Any

import pytest
from hypothesis import given

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.omni import Omni
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import Piece, Pieces


def pieces(text: str) -> list[Piece]:
    parser = Pieces(READERS)
    records = list(parser.read(io.BytesIO(text.encode())))
    assert parser.tally.listed == []
    return records


def read(text: str) -> list[LogRecord]:
    return [located.said for located in pieces(text)]


def logged(msg: str, **more: object) -> str:
    item = {
        "level": "info",
        "ts": 1777691045.25,
        "caller": "omni/x.go:7",
        "msg": msg,
        "component": "omni_runtime",
    }
    return json.dumps(item | more)


def test_a_member_that_omni_removes_is_the_gravest_thing_it_can_say() -> None:
    (record,) = read(logged("etcd audit: removed orphan", cluster="prod", id="5d00ab"))
    assert (record.kind, record.level, record.fields["member"]) == ("membership", "critical", "5d00ab")
    assert record.stamp is not None and record.stamp.seconds == 1777691045.25


def test_omnis_own_etcd_is_not_the_clusters() -> None:
    line = logged("5d became leader at term 4").replace('"component":', '"component": "server", "component":')
    (record,) = read(line.replace("omni_runtime", "embedded_etcd"))
    assert (record.program, record.kind) == ("omni", "")


def test_a_line_behind_the_name_of_its_container_is_read() -> None:
    (located,) = pieces(
        "omni  | " + logged("peer(aB3x) - Failed to send handshake initiation: no known endpoint")
    )
    assert (located.said.kind, located.outer[0].program) == ("peer-lost", "omni")


def test_an_object_that_a_terminal_broke_is_one() -> None:
    line = logged("teardown cluster machine", machine="m-1")
    (located,) = pieces(line[:70] + "\n" + line[70:] + "\n")
    assert (located.said.kind, located.said.of, located.lines) == ("change", "m-1", 2)


def test_a_service_line_as_a_page_shows_it_is_that_services_own() -> None:
    gone = "the member has been permanently removed from the cluster"
    (located,) = pieces(f"[warn] server error caller=etcdserver/server.go:9 error={gone}")
    assert (located.said.program, located.said.kind, located.said.stamp) == ("etcd", "membership", None)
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
def test_a_pages_date_counts_as_far_as_it_can_be_told(
    date: str, seconds: float, lacks: str, between: str
) -> None:
    (located,) = pieces(f"{date}{between}[talos] service[etcd](Running): Health check successful\n")
    assert located.said.kind == "healthy"
    assert located.outer[0].stamp is not None
    assert located.outer[0].stamp[::2] == (seconds, lacks)


def test_a_date_of_1970_is_none() -> None:
    (located,) = pieces("01/01/1970 00:01:05\n[talos] setting hostname\n")
    assert (located.said.stamp, located.outer[0].stamp) == (None, None)


def audited(kind: str, **more: object) -> str:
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
            audited("destroy", resource_type="MachineSetNodes.omni.sidero.dev", resource_id="m-1"),
            "deleted",
            "ann@example.org: destroy MachineSetNodes m-1",
        ),
        (
            audited("create", resource_type="PublicKeys.omni.sidero.dev", resource_id="f00d"),
            "",
            "ann@example.org: create PublicKeys f00d",
        ),
        (
            audited("talos_access", event_data={"talos_access": REBOOT}),
            "change",
            "Omni itself called /machine.MachineService/Reboot of 10.8.0.4",
        ),
        (
            audited("k8s_access", event_data={"k8s_access": DELETE}),
            "deleted",
            "Omni itself called kubectl delete DELETE /api/v1/nodes/m1 of prod",
        ),
    ],
)
def test_the_audit_log_says_who_did_what(line: str, kind: str, text: str) -> None:
    (record,) = read(line)
    assert (record.kind, record.text) == (kind, text)
    assert record.stamp is not None and record.stamp.seconds == 1777691045.25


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


def test_a_machines_status_is_told_in_words_where_omni_has_numbers() -> None:
    (record,) = read(STATUS)
    assert (record.of, record.fields["stage"], record.fields["cluster"], record.level) == (
        "master-2",
        "rebooting",
        "prod",
        "warning",
    )


def test_the_tree_of_a_cluster_says_what_is_not_ready() -> None:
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
    json.loads(logged("etcd audit: removed orphan", id="5d", error="x")),
    json.loads(
        audited(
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


@given(spoiled(LINES))
def test_no_line_breaks_the_reader(line: str) -> None:
    Omni().line(line)


@given(misfitting(ITEMS))
def test_no_object_breaks_the_reader(item: dict[str, Any]) -> None:
    list(Omni().item(item) or ())
