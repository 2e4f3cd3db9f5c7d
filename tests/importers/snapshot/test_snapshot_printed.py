"""States from kubectl tables and descriptions, in the layouts of kubectl 1.34."""

import json

import pytest

from meshlab.importers.snapshot.files import read_snapshot, snapshot_from_exports
from meshlab.importers.snapshot.files.kubectl import has_objects, parse_export

NODES = "NAME  STATUS  ROLES  AGE  VERSION\n"
PODS = "NAME  READY  STATUS  RESTARTS  AGE\n"
CONTROLLER = "Name:  web\nNamespace:  shop\nPod Template:\n  Labels:  a=b\n"
POD = """\
Name:         web
Namespace:    shop
Node:         n1/10.0.0.1
Status:       Running
Containers:
  app:
    Args:
      --password
      hunter2
    State:       Waiting
      Reason:    CrashLoopBackOff
    Last State:  Terminated
      Reason:    OOMKilled
      Message:   first line
Error: second line

      Exit Code:    137
      Started:      Mon, 01 Jan 0001 00:00:00 +0000
      Finished:     Thu, 01 Jan 2026 02:00:00 +0200
    Ready:          False
    Restart Count:  3
    Environment:
      A:  hunter2
Events:
  Type     Reason     Age                From     Message
  ----     ------     ----               ----     -------
  Warning  Unhealthy  34m (x4 over 94m)  kubelet  probe failed
second line
  Warning  BackOff    3m                          Back-off  restarting
"""
NODE = """\
Name:   n1
Roles:  <none>
Conditions:
  Type   Status  LastHeartbeatTime                 LastTransitionTime                Reason        Message
  ----   ------  -----------------                 ------------------                ------        -------
  Ready  True    Thu, 01 Jan 2026 00:05:00 +0000   Thu, 01 Jan 2026 00:00:00 +0000   KubeletReady  is ready
Non-terminated Pods:  (1 in total)
  Namespace  Name  CPU Requests  CPU Limits  Memory Requests  Memory Limits  Age
  shop       web   100m (2%)     0 (0%)      1Gi (12%)        0 (0%)         1d
"""
EVENTS = """\
NAMESPACE   LAST SEEN   TYPE      REASON      OBJECT    MESSAGE
shop        34m         Warning   Unhealthy   Pod/web   probe failed
second line
shop        3m          Warning   BackOff     Pod/web   Back-off  restarting
"""


def parse(*texts):
    assert all(has_objects(text) for text in texts)
    return snapshot_from_exports(parse_export(text, f"file-{number}") for number, text in enumerate(texts))


@pytest.mark.parametrize(
    ("text", "kind", "state"),
    [
        (NODES + "a  Ready,SchedulingDisabled  <none>  1d  v1.34.0", "Node", "up"),
        (NODES + "a  NotReady  <none>  1d  v1.34.0", "Node", "down"),
        (NODES + "a  Unknown  <none>  1d  v1.34.0", "Node", "unknown"),
        ("NAME  READY  UP-TO-DATE  AVAILABLE  AGE\ndeployment.apps/a  0/1  1  0  1d", "Deployment", "down"),
        ("NAME  READY  AGE\na  2/3  1d", "StatefulSet", "degraded"),
        ("NAME  DESIRED  CURRENT  READY  AGE\na  2  2  2  1d", "ReplicaSet", "up"),
        ("NAME  DESIRED  READY  NODE SELECTOR  AGE\na  3  2  <none>  1d", "DaemonSet", "degraded"),
        ("NAME  COMPLETIONS  DURATION  AGE\na  1/1  5s  1d", "Job", "finished"),
        ("Name:  a\nRoles:  <none>\n", "Node", "unknown"),
        ("Name:  a\nStatus:  Running\nContainers:\n  a:\n    State:  Running\n", "Pod", "unknown"),
        (
            CONTROLLER + "StrategyType:  Recreate\nReplicas:  3 desired | 1 available",
            "Deployment",
            "degraded",
        ),
        (
            CONTROLLER + "Volume Claims:\nReplicas:  3 desired\nPods Status:  3 Running",
            "StatefulSet",
            "unknown",
        ),
        (CONTROLLER + "Volume Claims:\nReplicas:  3 desired\nPods Status:  0 Running", "StatefulSet", "down"),
    ],
)
def test_state(text, kind, state):
    (record,) = parse(text)
    assert (record.kind, record.health.state) == (kind, state)


@pytest.mark.parametrize(
    ("cells", "health"),
    [
        ("2/2  Running  0", ("up", "Running")),
        ("1/2  Running  0", ("down", "NotReady")),
        ("0/1  CrashLoopBackOff  7 (2m ago)", ("down", "CrashLoopBackOff")),
        ("0/1  Init:0/2  0", ("down", "Init:0/2")),
        ("0/1  Error  4", ("down", "Error")),
        ("0/1  Evicted  0", ("finished", "Evicted")),
        ("0/1  Completed  0", ("finished", "Completed")),
    ],
)
def test_pod_row_carries_its_status(cells, health):
    (record,) = parse(f"{PODS}web  {cells}  1d")
    assert record.health[:2] == health


def test_pod_that_may_be_on_a_failed_node_is_unknown():
    snapshot = parse(NODES + "a  NotReady  <none>  1d  v1.34.0", PODS + "web  1/1  Running  0  1d")
    assert snapshot.health(snapshot.get_records("Pod")[0]).state == "unknown"


def test_described_pod_with_multiline_messages():
    snapshot = parse(POD)
    (pod,) = snapshot.get_records("Pod")
    (container,) = pod.status["containerStatuses"]
    assert pod.health[:2] == ("down", "CrashLoopBackOff")
    assert container["restartCount"] == 3
    assert container["lastState"]["terminated"] == {
        "reason": "OOMKilled",
        "message": "first line\nError: second line",
        "exitCode": 137,
        "finishedAt": "2026-01-01T00:00:00Z",
    }
    assert [(event.get("count"), event.line) for event in snapshot.events(pod)] == [(4, 27), (None, 29)]
    assert "hunter2" not in json.dumps(pod.data)
    assert not snapshot.covers("Event", "shop")


def test_described_node_does_not_show_the_state_of_its_pods():
    node, pod = parse(NODE)
    assert node.health == ("up", "Ready", "is ready", 1767225600)
    assert pod.health.state == "unknown"
    snapshot = parse(NODE, PODS + "web  0/1  ErrImagePull  0  1d")
    (pod,) = snapshot.get_records("Pod")
    assert snapshot.health(pod).reason == "ErrImagePull"


def test_folder_of_text_files_has_one_record_per_object(tmp_path):
    event = {
        "kind": "Event",
        "metadata": {"name": "web.1", "namespace": "shop"},
        "involvedObject": {"kind": "Pod", "name": "web"},
        "reason": "Unhealthy",
        "message": "probe failed\nsecond line",
    }
    for number, text in enumerate([POD, EVENTS, PODS + "web  0/1  Error  3  1d", json.dumps(event)]):
        (tmp_path / f"{number}.txt").write_text(text)
    snapshot = read_snapshot(tmp_path)
    assert sorted(record.kind for record in snapshot) == ["Event", "Event", "Pod"]
    assert snapshot.covers("Event")
    assert not snapshot.source_notes


def test_table_has_a_namespace_only_if_its_command_was_saved():
    table = PODS + "web  1/1  Running  0  1d"
    assert not parse(table).covers("Pod", "default")
    snapshot = parse("me@host:~$ kubectl -n shop get pods\n" + table)
    assert snapshot.find("Pod", "shop", "web").line == 3
    assert (snapshot.covers("Pod", "shop"), snapshot.covers("Pod")) == (True, False)


def test_top_yields_metrics():
    node, unmeasured, pod = parse(
        "NAME  CPU(cores)  CPU(%)  MEMORY(bytes)  MEMORY(%)\nn1  250m  6%  900Mi  11%\nn2"
        + "  <unknown>" * 4,
        "POD  NAME  CPU(cores)  MEMORY(bytes)\nweb  app  5m  20Mi\nweb  proxy  1m  8Mi",
    )
    assert (node.kind, node.get("usage")) == ("NodeMetrics", {"cpu": "250m", "memory": "900Mi"})
    assert unmeasured.get("usage") == {}
    assert {container["name"]: container["usage"]["cpu"] for container in pod.get("containers")} == {
        "app": "5m",
        "proxy": "1m",
    }


@pytest.mark.parametrize(
    "output", ["NAME  READY  AGE\nissuer  True  1d", "\nName:  a\nType:  Opaque", "\npod/web"]
)
def test_unsupported_output_is_named(output):
    export = parse_export(output, "out.txt")
    assert not export.records
    assert export.notes[0].startswith("out.txt:2:")
