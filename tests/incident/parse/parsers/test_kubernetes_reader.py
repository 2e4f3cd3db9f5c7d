"""Parsing of Kubernetes logs, events, audit entries, objects and kubectl output."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.parsers.host import Host
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.kubernetes import Kubernetes
from meshlab.incident.parse.records import Piece, Pieces

KLOG = "0305 07:01:09.250000       1 a.go:7] "


def said(line: str) -> LogRecord:
    record = Kubernetes().line(line)
    assert record is not None
    return record


def read(text: str) -> list[Piece]:
    return list(Pieces([Kubernetes(), Host()]).read(io.BytesIO(text.encode())))


def items(item: dict[str, Any]) -> list[LogRecord]:
    return list(Kubernetes().item(item) or ())


def when(found: LogRecord) -> tuple[str, str] | None:
    stamp = found.stamp
    return stamp and (f"{datetime.fromtimestamp(stamp.seconds, UTC):%Y-%m-%d %H:%M:%S.%f}"[:23], stamp.lacks)


@pytest.mark.parametrize(
    ("message", "kind", "subject", "fields"),
    [
        (
            "successfully acquired lease kube-system/kube-scheduler",
            "lease",
            "",
            {"lease": "kube-system/kube-scheduler"},
        ),
        ('"Failed to renew lease" lock="a/b" err="context deadline exceeded"', "lease", "", {"lock": "a/b"}),
        ('"Failed to update lease" err="dial tcp 192.0.2.1:6443: i/o timeout"', "lease", "", {}),
        (
            "Node node-a is unresponsive as of 2026-03-05 07:01:09.25 +0000 UTC m=+9.5. Adding",
            "unhealthy",
            "node-a",
            {},
        ),
        ('node "node-a" not found', "state", "node-a", {}),
        ('"Recording event message for node" node="node-a" event="NodeNotReady"', "unhealthy", "node-a", {}),
        ("Recording NodeReady event message for node node-a", "healthy", "node-a", {}),
        ('"Recording event message for node" node="node-a" event="NodeHasNoDiskPressure"', "", "node-a", {}),
        ("deleting node since it is no longer present in cloud provider: node-a", "deleted", "node-a", {}),
        ('"Skipping pod synchronization" err="PLEG is not healthy: 3m9s ago"', "unhealthy", "", {}),
        (
            '"SyncLoop (PLEG): event for pod" pod="x/a-0" event={"ID":"1","Type":"ContainerDied"}',
            "stopped",
            "pod/a-0",
            {},
        ),
        (
            '"Error syncing pod, skipping" err="failed: CrashLoopBackOff: \\"x\\"" pod="x/a-0"',
            "crash",
            "pod/a-0",
            {},
        ),
        (
            '"Probe failed" probeType="Liveness" pod="x/a-0" output="EOF"',
            "unhealthy",
            "pod/a-0",
            {"output": "EOF"},
        ),
        (
            '"m" containerMessage="Container a failed liveness probe, will be restarted"',
            "killed",
            "",
            {"probe": "liveness"},
        ),
        ('"Eviction manager: must evict pod(s) to reclaim" resourceName="memory"', "evicted", "", {}),
        (
            '"Controller detected that zone is now in new state" newState="FullDisruption"',
            "unhealthy",
            "",
            {},
        ),
        ('"Updated" count=3', "", "", {"count": "3"}),
    ],
)
def test_what_is_logged_has_a_kind_and_what_it_is_about(message, kind, subject, fields):
    record = said("E" + KLOG + message)
    assert (record.kind, record.of, when(record)) == (kind, subject, ("2000-03-05 07:01:09.250", "year"))
    assert {name: record.fields[name] for name in fields} == fields


def test_the_error_is_told_with_the_message_and_names_who_refused():
    record = said(
        "W"
        + KLOG
        + '"Watch failed" err="Get \\"https://a\\": dial tcp 192.0.2.1:1: connect: connection refused" n=1'
    )
    assert (
        record.text == 'Watch failed: Get "https://a": dial tcp 192.0.2.1:1: connect: connection refused, n 1'
    )
    assert (record.kind, record.level, record.fields["peer"]) == ("refused", "warning", "192.0.2.1:1")


def test_a_fatal_line_is_a_crash_with_its_cause():
    record = said("F" + KLOG + "cannot start: open /a: no space left on device")
    assert (record.kind, record.level, record.fields["cause"]) == ("crash", "critical", "nospace")


def test_the_source_file_tells_the_program():
    assert said("I0305 07:01:09.250000       1 kubelet.go:7] x").program == "kubelet"
    assert said("I" + KLOG + "x").program == ""


def test_a_trace_is_one_record_that_says_how_long_it_took():
    text = 'Trace[77]: "Update" url:/api (05-Mar-2026 07:01:07.250) (total time: 2001ms):\nTrace[77]: ---"Written" 9ms'
    (located,) = read(f"I{KLOG}{text}\nTrace[77]: [2.001s] [2.001s] END")
    assert (located.said.kind, located.said.took, located.lines) == ("slow", 2.001, 3)


def test_a_value_over_several_lines_is_whole():
    (located,) = read(f'I{KLOG}"done" out=<\n\tfirst\n\tsecond\n > pod="x/a-0"')
    assert (located.said.fields["out"], located.said.of) == ("first\nsecond", "pod/a-0")


@pytest.mark.parametrize("ts", [1772694069250.5, 1772694069.2505, "2026-03-05T07:01:09.250Z"])
def test_klog_as_json_has_no_level(ts):
    item = {"ts": ts, "caller": "kubelet/kubelet.go:7", "msg": "Failed to update lease", "err": "i/o timeout"}
    (record,) = items(item)
    assert (record.program, record.level, record.kind, when(record)) == (
        "kubelet",
        "error",
        "lease",
        ("2026-03-05 07:01:09.250", ""),
    )


def test_lines_of_controllers_are_read_with_their_fields():
    (located,) = read(
        '2026-03-05T07:01:09Z\tERROR\tReconciler error\t{"name": "a", "error": "x509: certificate has expired"}\n'
        "example.io/pkg/controller.(*Controller).Start\n\t/go/controller.go:7\n"
    )
    assert (located.said.kind, located.said.level, located.said.fields["name"]) == (
        "certificate",
        "error",
        "a",
    )
    assert located.said.text == "Reconciler error: x509: certificate has expired, name a"
    assert located.lines == 3


@pytest.mark.parametrize(
    ("line", "stamp"),
    [
        ("2026/03/05 07:01:09 ready", ("2026-03-05 07:01:09.000", "zone")),
        ("INFO: 2026/03/05 07:01:09.250000 ready", ("2026-03-05 07:01:09.250", "zone")),
        ("2026-03-05 07:01:09.250000001 +0000 UTC m=+9.500000001 ready", ("2026-03-05 07:01:09.250", "")),
    ],
)
def test_gos_own_stamps_are_read(line, stamp):
    assert (said(line).text, when(said(line))) == ("ready", stamp)


ABOUT = {"kind": "Pod", "name": "a-0", "namespace": "x"}


@pytest.mark.parametrize(
    ("item", "stamps"),
    [
        ({"lastTimestamp": "2026-03-05T07:01:09Z", "eventTime": None}, ["09.000"]),
        ({"eventTime": "2026-03-05T07:01:09.250000Z", "lastTimestamp": None}, ["09.250"]),
        ({"metadata": {"creationTimestamp": "2026-03-05T07:01:09Z"}}, ["09.000"]),
        (
            {
                "eventTime": "2026-03-05T07:01:02Z",
                "series": {"count": 4, "lastObservedTime": "2026-03-05T07:01:09Z"},
            },
            ["02.000", "09.000"],
        ),
        (
            {"firstTimestamp": "2026-03-05T07:01:02Z", "lastTimestamp": "2026-03-05T07:01:09Z", "count": 4},
            ["02.000", "09.000"],
        ),
        ({"deprecatedLastTimestamp": "2026-03-05T07:01:09Z", "deprecatedCount": 1}, ["09.000"]),
    ],
)
@pytest.mark.parametrize("family", [("involvedObject", "message"), ("regarding", "note")])
def test_an_event_is_dated_by_whichever_stamps_it_has(item, stamps, family):
    records = items(
        {
            **item,
            family[0]: ABOUT,
            family[1]: "Readiness probe failed",
            "reason": "Unhealthy",
            "type": "Warning",
        }
    )
    assert [str(when(record))[19:25] for record in records] == stamps
    assert {(record.kind, record.of, record.level) for record in records} == {
        ("unhealthy", "pod/a-0", "warning")
    }
    assert records[-1].text.startswith("pod a-0: Unhealthy: Readiness probe failed")


def test_an_event_is_the_same_wherever_it_is_written():
    message = "Deleting node node-a because it does not exist in the cloud provider"
    reference = 'Event(v1.ObjectReference{Kind:"Node", Namespace:"", Name:"node-a"})'
    logged = f"{reference}: type: 'Normal' reason: 'DeletingNode' {message}"
    structured = f'"Event occurred" object="node-a" kind="Node" type="Normal" reason="DeletingNode" message="{message}"'
    table = f"LAST SEEN   TYPE   REASON   OBJECT   MESSAGE\n3m2s   Normal   DeletingNode   node/node-a   {message}"
    headerless_row = f"3m2s   Normal   DeletingNode   node/node-a   {message}"
    for text in (logged, f"I{KLOG}{logged}", f"I{KLOG}{structured}", table, headerless_row):
        (located,) = read(text)
        assert (located.said.kind, located.said.of, located.said.text) == (
            "deleted",
            "node-a",
            f"node node-a: DeletingNode: {message}",
        )


def test_a_table_of_events_has_ages_and_no_time():
    (located,) = read(
        "LAST SEEN   TYPE   REASON   OBJECT   MESSAGE\n"
        "2m58s (x3 over 4m28s)   Warning   BackOff   pod/a-0   Back-off restarting"
    )
    assert (located.said.kind, located.said.stamp) == ("crash", None)
    assert {name: located.said.fields[name] for name in ("age", "count", "first_age")} == {
        "age": 178,
        "count": 3,
        "first_age": 268,
    }


def audit(verb: str, uri: str, code: int = 200, **more: Any) -> LogRecord:
    entry = {
        "apiVersion": "audit.k8s.io/v1",
        "auditID": "1",
        "stage": "ResponseComplete",
        "verb": verb,
        "requestURI": uri,
    }
    times = {
        "requestReceivedTimestamp": "2026-03-05T07:01:09.250000Z",
        "stageTimestamp": "2026-03-05T07:01:09.750000Z",
    }
    (record,) = items(
        {**entry, **times, "user": {"username": "eve"}, "responseStatus": {"code": code}, **more}
    )
    return record


@pytest.mark.parametrize(
    ("record", "kind", "subject", "text"),
    [
        (audit("delete", "/api/v1/nodes/node-a"), "deleted", "node-a", "eve deleted node node-a"),
        (
            audit("patch", "/apis/apps/v1/namespaces/x/deployments/a"),
            "change",
            "deployment/a",
            "eve patched deployment a in x",
        ),
        (audit("get", "/api/v1/nodes/node-a"), "", "node-a", "eve read node node-a"),
        (
            audit("update", "/apis/coordination.k8s.io/v1/namespaces/x/leases/a"),
            "",
            "lease/a",
            "eve updated lease a in x",
        ),
        (
            audit("delete", "/api/v1/nodes/node-a", 403),
            "",
            "node-a",
            "eve asked to delete node node-a: refused with 403",
        ),
        (
            audit(
                "create", "/api/v1/pods", objectRef={"resource": "pods", "name": "a-0", "subresource": "exec"}
            ),
            "command",
            "pod/a-0",
            "eve created pod a-0/exec",
        ),
    ],
)
def test_the_audit_log_says_who_did_what(record, kind, subject, text):
    assert (record.kind, record.of, record.text, record.fields["actor"], record.took) == (
        kind,
        subject,
        text,
        "eve",
        0.5,
    )


def test_an_audit_entry_that_was_cut_says_what_is_whole():
    entry = {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "auditID": "1",
        "requestURI": "/api/v1/nodes/node-a",
    }
    (located,) = read(
        json.dumps({**entry, "verb": "delete", "user": {"username": "eve", "groups": ["a"]}})[:-15]
    )
    assert (located.said.text, located.said.stamp) == ("eve asked to delete node node-a", None)


POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "a-0", "namespace": "x"},
    "spec": {"nodeName": "node-a"},
    "status": {
        "phase": "Running",
        "containerStatuses": [
            {
                "name": "a",
                "ready": False,
                "restartCount": 4,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {
                    "terminated": {
                        "exitCode": 137,
                        "reason": "OOMKilled",
                        "finishedAt": "2026-03-05T07:01:09Z",
                    }
                },
            }
        ],
    },
}
NODE = """apiVersion: v1
kind: Node
metadata:
  name: node-a
spec:
  unschedulable: true
status:
  conditions:
  - type: Ready
    status: Unknown
    lastTransitionTime: "2026-03-05T07:01:09Z"
    reason: NodeStatusUnknown
    message: Kubelet stopped posting node status.
"""


def test_a_pod_says_how_it_stands_and_how_it_ended_before():
    state, terminated = items(POD)
    assert (state.kind, state.stamp, state.fields["restarts"]) == ("state", None, 4)
    assert state.text == "pod a-0 on node-a: Running, CrashLoopBackOff, 0 of 1 ready, 4 restarts"
    assert (terminated.kind, terminated.of, when(terminated)) == (
        "oom-kill",
        "pod/a-0",
        ("2026-03-05 07:01:09.000", ""),
    )


def test_a_node_says_since_when_nobody_has_heard_of_it():
    state, transition = [located.said for located in read(NODE)]
    assert (state.kind, state.fields["ready"], state.fields["cordoned"]) == ("state", "Unknown", True)
    assert (transition.kind, transition.of, when(transition)) == (
        "unhealthy",
        "node-a",
        ("2026-03-05 07:01:09.000", ""),
    )


def test_documents_that_three_dashes_part_are_read_one_by_one():
    parser = Pieces([Kubernetes()])
    records = list(parser.read(io.BytesIO(f"{NODE}---\n{NODE}".encode())))
    assert [located.line for located in records] == [1, 1, 15, 15]
    assert parser.tally.not_understood == 0


def test_a_lease_is_as_old_as_its_last_renewal():
    spec = {"holderIdentity": "node-a", "renewTime": "2026-03-05T07:01:09.250000Z"}
    meta = {"name": "node-a", "namespace": "kube-node-lease"}
    (record,) = items(
        {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta, "spec": spec}
    )
    assert (record.of, record.fields["holder"], when(record)) == (
        "node-a",
        "node-a",
        ("2026-03-05 07:01:09.250", ""),
    )


DESCRIBED = """Name:           a-0
Namespace:      x
Node:           node-a/192.0.2.1
Status:         Running
Containers:
  a:
    State:          Waiting
      Reason:       CrashLoopBackOff
    Last State:     Terminated
      Reason:       OOMKilled
      Exit Code:    137
      Finished:     Thu, 05 Mar 2026 08:01:09 +0100
    Ready:          False
    Restart Count:  4
Events:
  Type     Reason   Age                  From     Message
  ----     ------   ----                 ----     -------
  Warning  BackOff  9s (x12 over 2m23s)  kubelet  Back-off restarting failed container
"""


def test_a_description_says_what_the_object_says():
    state, terminated, event = read(DESCRIBED)
    expected_texts = [items(POD)[0].text, items(POD)[1].text]
    assert [state.said.text, terminated.said.text] == expected_texts
    assert when(terminated.said) == ("2026-03-05 07:01:09.000", "")
    assert (event.said.kind, event.said.of, event.said.fields["count"], event.line) == (
        "crash",
        "pod/a-0",
        12,
        18,
    )


@pytest.mark.parametrize(
    ("table", "subject", "level", "fields"),
    [
        (
            "NAME   READY   STATUS   RESTARTS   AGE\na-0   0/1   Running   4 (5m ago)   6d14h",
            "pod/a-0",
            "warning",
            {"restarts": 4, "restarted": 300},
        ),
        (
            "NAME   STATUS   ROLES   AGE   VERSION\nnode-a   NotReady,SchedulingDisabled   <none>   6d   v1",
            "node-a",
            "error",
            {"ready": False, "cordoned": True},
        ),
        (
            "NAMESPACE   NAME   TYPE   AGE\nx   a   ClusterIP   6d",
            "",
            "info",
            {"type": "ClusterIP", "age": 518400},
        ),
    ],
)
def test_a_table_says_how_things_stood_at_a_time_that_it_does_not_say(table, subject, level, fields):
    (located,) = read(table)
    assert (located.said.kind, located.said.of, located.said.level, located.said.stamp) == (
        "state",
        subject,
        level,
        None,
    )
    assert {name: located.said.fields[name] for name in fields} == fields


def test_a_command_under_a_table_is_no_row_of_it():
    records = read(
        "NAME          STATUS   ROLES   AGE   VERSION\nnode-a        Ready    <none>  6d    v1\n$ kubectl get svc -A"
    )
    assert [located.said.kind for located in records] == ["state", "command"]


@pytest.mark.parametrize(
    ("line", "kind", "subject"),
    [
        ('node "node-a" deleted', "deleted", "node-a"),
        ("node/node-a cordoned", "change", "node-a"),
        ("evicting pod x/a-0", "evicted", "pod/a-0"),
        ("deployment.apps/a unchanged", "", "deployment/a"),
        (
            "The connection to the server 192.0.2.1:6443 was refused - did you specify the right host or port?",
            "refused",
            "",
        ),
        ("Unable to connect to the server: dial tcp 192.0.2.1:6443: i/o timeout", "timeout", ""),
        (
            'error when evicting pods/"a-0" -n "x" (will retry after 5s): Cannot evict pod',
            "pending",
            "pod/a-0",
        ),
        ("[-]etcd failed: reason withheld", "unhealthy", ""),
        ("[+]ping ok", "healthy", ""),
        (
            "[ERROR] plugin/errors: 2 example.com. A: read udp 192.0.2.1:5->192.0.2.2:53: i/o timeout",
            "dns",
            "",
        ),
    ],
)
def test_what_is_printed_says_what_was_done_or_why_not(line, kind, subject):
    assert (said(line).kind, said(line).of) == (kind, subject)


@pytest.mark.parametrize(
    "line",
    [
        "INFO [03-05|07:01:09.250] ready",
        "2026-03-05 07:01:09.250000 I | raft: ready",
        "2026-03-05T07:01:09.250000Z  INFO ready",
        "2026-03-05T07:01:09.250Z [INFO]  core: ready",
        "Error: no such thing",
        "13:01:09.250 ERROR [a] [b](C.java:1) ready",
        "  goes on",
    ],
)
def test_the_lines_of_others_are_left_to_them(line):
    assert Kubernetes().line(line) is None


SOME = [
    f"I{KLOG}",
    f'E{KLOG}"a" b=',
    "2026-03-05T07:01:09Z\tINFO\t",
    "Event(v1.ObjectReference{",
    "3m2s  Normal  A  a/b ",
    "",
]


@given(st.sampled_from(SOME), st.text(max_size=200) | st.text('a="\\{[<\n >:}', max_size=2_000))
def test_no_line_is_too_spoiled_to_be_read(begin, rest):
    Kubernetes().line(begin + rest)


KEYS = [
    *(
        "metadata",
        "spec",
        "status",
        "name",
        "conditions",
        "containerStatuses",
        "state",
        "terminated",
        "series",
        "user",
    ),
    *("Name", "Containers", "Node", "Roles", "Conditions", ":rows", "State"),
]
LEAVES = st.none() | st.booleans() | st.integers() | st.text(max_size=9) | st.floats()
TREES = st.recursive(
    LEAVES,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(KEYS), inner, max_size=5),
)


@given(
    st.sampled_from(["Pod", "Node", "Lease", "Event", "A", None]),
    st.dictionaries(st.sampled_from(KEYS), TREES),
    st.data(),
)
def test_no_object_is_too_spoiled_to_be_read(kind, item, data):
    key = data.draw(st.sampled_from(["apiVersion", "involvedObject", "auditID", "description", "ts"]))
    for record in (
        Kubernetes().item({"kind": kind, "verb": "a", "msg": 1, "caller": 2, **item, key: data.draw(TREES)})
        or ()
    ):
        assert isinstance(record.text, str)


@pytest.mark.parametrize(("word", "level"), [("ERROR", "error"), (" WARN", "warning"), ("INF", "info")])
def test_the_level_may_stand_behind_the_time(word: str, level: str) -> None:
    record = said(f"2026/05/02 03:04:05 {word} hm")
    assert (record.text, record.level) == ("hm", level)


def test_a_controller_may_log_json_with_a_level() -> None:
    line = {
        "level": "ERROR",
        "time": "2026-05-02T03:04:05.196Z",
        "logger": "controller",
        "message": "no machine",
    }
    (record,) = Kubernetes().item({**line, "error": "none left"}) or ()
    assert (record.text, record.level, record.program) == (
        "no machine: none left",
        "error",
        "controller-runtime",
    )
    assert record.stamp
