"""Parsing of Kubernetes logs, events, audit entries, objects and kubectl output."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.host import HostLogParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.kubernetes import KubernetesParser
from meshlab.incident.parse.records import FileParser

KLOG = "0305 07:01:09.250000       1 a.go:7] "


def parse_line(line: str) -> LogRecord:
    record = KubernetesParser().parse_line(line)
    assert record is not None
    return record


def read(text: str) -> list[LocatedRecord]:
    return list(FileParser([KubernetesParser(), HostLogParser()]).read(io.BytesIO(text.encode())))


def parse_item(item: dict[str, Any]) -> list[LogRecord]:
    return list(KubernetesParser().parse_item(item) or ())


def format_timestamp(record: LogRecord) -> tuple[str, str] | None:
    stamp = record.timestamp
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
def test_klog_messages_have_kind_and_subject(message, kind, subject, fields):
    record = parse_line("E" + KLOG + message)
    assert (record.kind, record.subject, format_timestamp(record)) == (
        kind,
        subject,
        ("2000-03-05 07:01:09.250", "year"),
    )
    assert {name: record.fields[name] for name in fields} == fields


def test_error_is_appended_and_names_peer():
    record = parse_line(
        "W"
        + KLOG
        + '"Watch failed" err="Get \\"https://a\\": dial tcp 192.0.2.1:1: connect: connection refused" n=1'
    )
    assert (
        record.text == 'Watch failed: Get "https://a": dial tcp 192.0.2.1:1: connect: connection refused, n 1'
    )
    assert (record.kind, record.level, record.fields["peer"]) == ("refused", "warning", "192.0.2.1:1")


def test_a_fatal_line_is_a_crash_with_its_cause():
    record = parse_line("F" + KLOG + "cannot start: open /a: no space left on device")
    assert (record.kind, record.level, record.fields["cause"]) == ("crash", "critical", "nospace")


def test_source_file_identifies_program():
    assert parse_line("I0305 07:01:09.250000       1 kubelet.go:7] x").program == "kubelet"
    assert parse_line("I" + KLOG + "x").program == ""


def test_trace_is_one_record_with_duration():
    text = 'Trace[77]: "Update" url:/api (05-Mar-2026 07:01:07.250) (total time: 2001ms):\nTrace[77]: ---"Written" 9ms'
    (located,) = read(f"I{KLOG}{text}\nTrace[77]: [2.001s] [2.001s] END")
    assert (located.record.kind, located.record.duration_s, located.lines) == ("slow", 2.001, 3)


def test_multiline_value_is_joined():
    (located,) = read(f'I{KLOG}"done" out=<\n\tfirst\n\tsecond\n > pod="x/a-0"')
    assert (located.record.fields["out"], located.record.subject) == ("first\nsecond", "pod/a-0")


@pytest.mark.parametrize("ts", [1772694069250.5, 1772694069.2505, "2026-03-05T07:01:09.250Z"])
def test_klog_json_without_verbosity_is_error(ts):
    item = {"ts": ts, "caller": "kubelet/kubelet.go:7", "msg": "Failed to update lease", "err": "i/o timeout"}
    (record,) = parse_item(item)
    assert (record.program, record.level, record.kind, format_timestamp(record)) == (
        "kubelet",
        "error",
        "lease",
        ("2026-03-05 07:01:09.250", ""),
    )


def test_controller_runtime_fields_are_parsed():
    (located,) = read(
        '2026-03-05T07:01:09Z\tERROR\tReconciler error\t{"name": "a", "error": "x509: certificate has expired"}\n'
        "example.io/pkg/controller.(*Controller).Start\n\t/go/controller.go:7\n"
    )
    assert (located.record.kind, located.record.level, located.record.fields["name"]) == (
        "certificate",
        "error",
        "a",
    )
    assert located.record.text == "Reconciler error: x509: certificate has expired, name a"
    assert located.lines == 3


@pytest.mark.parametrize(
    ("line", "stamp"),
    [
        ("2026/03/05 07:01:09 ready", ("2026-03-05 07:01:09.000", "zone")),
        ("INFO: 2026/03/05 07:01:09.250000 ready", ("2026-03-05 07:01:09.250", "zone")),
        ("2026-03-05 07:01:09.250000001 +0000 UTC m=+9.500000001 ready", ("2026-03-05 07:01:09.250", "")),
    ],
)
def test_go_timestamps_are_parsed(line, stamp):
    assert (parse_line(line).text, format_timestamp(parse_line(line))) == ("ready", stamp)


POD_REFERENCE = {"kind": "Pod", "name": "a-0", "namespace": "x"}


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
def test_event_uses_available_timestamps(item, stamps, family):
    records = parse_item(
        {
            **item,
            family[0]: POD_REFERENCE,
            family[1]: "Readiness probe failed",
            "reason": "Unhealthy",
            "type": "Warning",
        }
    )
    (record,) = records
    assert str(format_timestamp(record))[19:25] == stamps[-1]
    assert record.duration_s == float(stamps[-1]) - float(stamps[0])
    assert {(record.kind, record.subject, record.level) for record in records} == {
        ("unhealthy", "pod/a-0", "warning")
    }
    assert records[-1].text.startswith("pod a-0: Unhealthy: Readiness probe failed")


@pytest.mark.parametrize("reason", ["Started", "NodeNotReady"])
def test_repeated_transition_is_two_instants(reason):
    times = {"firstTimestamp": "2026-03-05T07:01:02Z", "lastTimestamp": "2026-03-05T07:01:09Z"}
    records = parse_item({**times, "count": 2, "involvedObject": POD_REFERENCE, "reason": reason})
    assert [record.duration_s for record in records] == [0, 0]


def test_all_event_formats_give_same_record():
    message = "Deleting node node-a because it does not exist in the cloud provider"
    reference = 'Event(v1.ObjectReference{Kind:"Node", Namespace:"", Name:"node-a"})'
    logged = f"{reference}: type: 'Normal' reason: 'DeletingNode' {message}"
    structured = f'"Event occurred" object="node-a" kind="Node" type="Normal" reason="DeletingNode" message="{message}"'
    table = f"LAST SEEN   TYPE   REASON   OBJECT   MESSAGE\n3m2s   Normal   DeletingNode   node/node-a   {message}"
    headerless_row = f"3m2s   Normal   DeletingNode   node/node-a   {message}"
    for text in (logged, f"I{KLOG}{logged}", f"I{KLOG}{structured}", table, headerless_row):
        (located,) = read(text)
        assert (located.record.kind, located.record.subject, located.record.text) == (
            "deleted",
            "node-a",
            f"node node-a: DeletingNode: {message}",
        )


def test_event_table_has_ages_but_no_timestamp():
    (located,) = read(
        "LAST SEEN   TYPE   REASON   OBJECT   MESSAGE\n"
        "2m58s (x3 over 4m28s)   Warning   BackOff   pod/a-0   Back-off restarting"
    )
    assert (located.record.kind, located.record.timestamp) == ("crash", None)
    assert {name: located.record.fields[name] for name in ("age", "count", "first_age")} == {
        "age": 178,
        "count": 3,
        "first_age": 268,
    }


def parse_audit(verb: str, uri: str, code: int = 200, **more: Any) -> LogRecord:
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
    (record,) = parse_item(
        {**entry, **times, "user": {"username": "eve"}, "responseStatus": {"code": code}, **more}
    )
    return record


@pytest.mark.parametrize(
    ("record", "kind", "subject", "text"),
    [
        (parse_audit("delete", "/api/v1/nodes/node-a"), "deleted", "node-a", "eve deleted node node-a"),
        (
            parse_audit("patch", "/apis/apps/v1/namespaces/x/deployments/a"),
            "change",
            "deployment/a",
            "eve patched deployment a in x",
        ),
        (parse_audit("get", "/api/v1/nodes/node-a"), "", "node-a", "eve read node node-a"),
        (
            parse_audit("update", "/apis/coordination.k8s.io/v1/namespaces/x/leases/a"),
            "",
            "lease/a",
            "eve updated lease a in x",
        ),
        (
            parse_audit("delete", "/api/v1/nodes/node-a", 403),
            "",
            "node-a",
            "eve asked to delete node node-a: refused with 403",
        ),
        (
            parse_audit(
                "create", "/api/v1/pods", objectRef={"resource": "pods", "name": "a-0", "subresource": "exec"}
            ),
            "command",
            "pod/a-0",
            "eve created pod a-0/exec",
        ),
    ],
)
def test_audit_entry_has_actor_and_action(record, kind, subject, text):
    assert (record.kind, record.subject, record.text, record.fields["actor"], record.duration_s) == (
        kind,
        subject,
        text,
        "eve",
        0.5,
    )


def test_truncated_audit_entry_is_salvaged():
    entry = {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "auditID": "1",
        "requestURI": "/api/v1/nodes/node-a",
    }
    (located,) = read(
        json.dumps({**entry, "verb": "delete", "user": {"username": "eve", "groups": ["a"]}})[:-15]
    )
    assert (located.record.text, located.record.timestamp) == ("eve asked to delete node node-a", None)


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


def test_pod_yields_state_and_last_termination():
    state, terminated = parse_item(POD)
    assert (state.kind, state.timestamp, state.fields["restarts"]) == ("state", None, 4)
    assert state.text == "pod a-0 on node-a: Running, CrashLoopBackOff, 0 of 1 ready, 4 restarts"
    assert (terminated.kind, terminated.subject, format_timestamp(terminated)) == (
        "oom-kill",
        "pod/a-0",
        ("2026-03-05 07:01:09.000", ""),
    )


def test_unknown_node_has_transition_time():
    state, transition = [located.record for located in read(NODE)]
    assert (state.kind, state.fields["ready"], state.fields["cordoned"]) == ("state", "Unknown", True)
    assert (transition.kind, transition.subject, format_timestamp(transition)) == (
        "unhealthy",
        "node-a",
        ("2026-03-05 07:01:09.000", ""),
    )


def test_yaml_documents_are_parsed_separately():
    parser = FileParser([KubernetesParser()])
    records = list(parser.read(io.BytesIO(f"{NODE}---\n{NODE}".encode())))
    assert [located.line for located in records] == [1, 1, 15, 15]
    assert parser.counts.not_understood == 0


def test_lease_is_dated_by_last_renewal():
    spec = {"holderIdentity": "node-a", "renewTime": "2026-03-05T07:01:09.250000Z"}
    meta = {"name": "node-a", "namespace": "kube-node-lease"}
    (record,) = parse_item(
        {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta, "spec": spec}
    )
    assert (record.subject, record.fields["holder"], format_timestamp(record)) == (
        "node-a",
        "node-a",
        ("2026-03-05 07:01:09.250", ""),
    )


POD_DESCRIPTION = """Name:           a-0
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


def test_description_matches_api_object():
    state, terminated, event = read(POD_DESCRIPTION)
    expected_texts = [parse_item(POD)[0].text, parse_item(POD)[1].text]
    assert [state.record.text, terminated.record.text] == expected_texts
    assert format_timestamp(terminated.record) == ("2026-03-05 07:01:09.000", "")
    assert (event.record.kind, event.record.subject, event.record.fields["count"], event.line) == (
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
def test_table_rows_are_undated_state(table, subject, level, fields):
    (located,) = read(table)
    assert (located.record.kind, located.record.subject, located.record.level, located.record.timestamp) == (
        "state",
        subject,
        level,
        None,
    )
    assert {name: located.record.fields[name] for name in fields} == fields


def test_shell_prompt_ends_table():
    records = read(
        "NAME          STATUS   ROLES   AGE   VERSION\nnode-a        Ready    <none>  6d    v1\n$ kubectl get svc -A"
    )
    assert [located.record.kind for located in records] == ["state", "command"]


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
def test_kubectl_messages_are_classified(line, kind, subject):
    assert (parse_line(line).kind, parse_line(line).subject) == (kind, subject)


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
def test_other_formats_are_declined(line):
    assert KubernetesParser().parse_line(line) is None


LINE_PREFIXES = [
    f"I{KLOG}",
    f'E{KLOG}"a" b=',
    "2026-03-05T07:01:09Z\tINFO\t",
    "Event(v1.ObjectReference{",
    "3m2s  Normal  A  a/b ",
    "",
]


@given(st.sampled_from(LINE_PREFIXES), st.text(max_size=200) | st.text('a="\\{[<\n >:}', max_size=2_000))
def test_malformed_lines_do_not_raise(begin, rest):
    KubernetesParser().parse_line(begin + rest)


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
def test_malformed_objects_do_not_raise(kind, item, data):
    key = data.draw(st.sampled_from(["apiVersion", "involvedObject", "auditID", "description", "ts"]))
    for record in (
        KubernetesParser().parse_item(
            {"kind": kind, "verb": "a", "msg": 1, "caller": 2, **item, key: data.draw(TREES)}
        )
        or ()
    ):
        assert isinstance(record.text, str)


@pytest.mark.parametrize(("word", "level"), [("ERROR", "error"), (" WARN", "warning"), ("INF", "info")])
def test_level_after_timestamp_is_parsed(word: str, level: str) -> None:
    record = parse_line(f"2026/05/02 03:04:05 {word} hm")
    assert (record.text, record.level) == ("hm", level)


def test_controller_json_with_level() -> None:
    line = {
        "level": "ERROR",
        "time": "2026-05-02T03:04:05.196Z",
        "logger": "controller",
        "message": "no machine",
    }
    (record,) = KubernetesParser().parse_item({**line, "error": "none left"}) or ()
    assert (record.text, record.level, record.program) == (
        "no machine: none left",
        "error",
        "controller-runtime",
    )
    assert record.timestamp
