"""Records and coverage from JSON and YAML exports and from dumps."""

import gzip
import json

import pytest
import yaml

from meshlab.base.errors import InputError
from meshlab.importers.snapshot.files import (
    is_snapshot_source,
    read_snapshot,
    snapshot_from_exports,
)
from meshlab.importers.snapshot.files.inference import ASSUMED_ALL
from meshlab.importers.snapshot.files.kubectl import has_objects, parse_export

READY = [{"type": "Ready", "status": "True"}]
BUILT_IN = ["default", "kube-node-lease", "kube-public", "kube-system"]
LOG = b'==== START logs for container a of pod a/b ====\n{"kind": \xff\n==== END logs for container a of pod a/b ====\n'


def make_live_object(kind, name, namespace=None, **fields):
    metadata = {"name": name, "namespace": namespace, "uid": name}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields}


def pod(namespace, node="n1"):
    spec = {"nodeName": node, "containers": [{"name": "app"}]}
    return make_live_object(
        "Pod", "web", namespace, spec=spec, status={"phase": "Running", "conditions": READY}
    )


NODE = make_live_object("Node", "n1", status={"conditions": READY, "nodeInfo": {}})
OBJECTS = [NODE, pod("kube-system"), pod("shop")]


def test_export_that_is_not_utf8_is_reported(tmp_path):
    (tmp_path / "nodes.json").write_text(dump_list(NODE))
    (tmp_path / "shop.json").write_text(dump_list(pod("shop")), encoding="utf-16")
    assert any("shop.json" in note and "not UTF-8" in note for note in read_snapshot(tmp_path).source_notes)


def dump_list(*items, kind="List", **metadata):
    return (
        json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "items": items}, indent=4) + "\n"
    )


def as_yaml(text):
    return yaml.safe_dump(json.loads(text))


def parse(*texts):
    assert all(has_objects(text) for text in texts)
    return snapshot_from_exports(parse_export(text, f"file-{number}") for number, text in enumerate(texts))


def outcomes(snapshot, kind="Pod"):
    return {read.scope: read.outcome for read in snapshot.reads if read.kind == kind}


def without_kinds():
    items = [{key: item[key] for key in item.keys() - {"kind", "apiVersion"}} for item in OBJECTS]
    return json.dumps({"items": items, "metadata": {}})


FORMS = {
    "json": dump_list(*OBJECTS),
    "yaml": as_yaml(dump_list(*OBJECTS)),
    "array": json.dumps(OBJECTS),
    "json lines": "\n".join(map(json.dumps, OBJECTS)),
    "documents": yaml.safe_dump_all(OBJECTS),
    "json without kinds": without_kinds(),
    "yaml without kinds": as_yaml(without_kinds()),
    "concatenated": as_yaml(dump_list(NODE)) + as_yaml(dump_list(*OBJECTS[1:])),
    "mixed": dump_list(NODE) + as_yaml(dump_list(*OBJECTS[1:])),
    "windows": "\ufeff" + dump_list(*OBJECTS).replace("\n", "\r\n"),
}


@pytest.mark.parametrize("form", FORMS)
def test_every_form_yields_the_same_records_and_coverage(form):
    snapshot = parse(FORMS[form])
    assert [record.data for record in snapshot] == OBJECTS
    assert snapshot.covers("Node")
    assert [(read.scope, read.detail) for read in snapshot.reads if read.kind == "Pod"] == [("", ASSUMED_ALL)]
    assert outcomes(snapshot, "Deployment") == {"": "absent"}
    assert snapshot.at is None


@pytest.mark.parametrize(("form", "opening"), [("json", "        {"), ("yaml", "- apiVersion: v1")])
def test_records_have_their_line(form, opening):
    text = "$ kubectl get nodes,pods -A\nWarning: deprecated\n" + FORMS[form]
    expected = [number for number, line in enumerate(text.splitlines(), 1) if line == opening]
    assert [record.line for record in parse(text)] == expected


def test_credentials_never_reach_a_record():
    secret = {"anything": "hunter2"}
    status = {"conditions": READY, "history": [secret], "sync": {"status": "Synced", "comparedTo": secret}}
    snapshot = parse(
        dump_list(
            make_live_object("Secret", "a", data=secret),
            make_live_object("ConfigMap", "a", data=secret),
            make_live_object("HelmRelease", "a", spec={"values": secret}, status=status),
            make_live_object("Service", "a", spec=secret, apiVersion="serving.knative.dev/v1"),
            make_live_object("Pod", "a", spec={"containers": [{"env": [{"name": "A", "value": "hunter2"}]}]}),
        )
    )
    assert [record.kind for record in snapshot] == [
        "ConfigMap",
        "HelmRelease",
        "Service.serving.knative.dev",
        "Pod",
    ]
    assert snapshot.get_records("HelmRelease")[0].health.state == "up"
    assert "hunter2" not in json.dumps([record.data for record in snapshot])


@pytest.mark.parametrize("namespaces", [["kube-system"], ["kube-system", "default"], ["shop", "blog"]])
def test_partial_export_covers_only_its_namespaces(namespaces):
    assert outcomes(parse(dump_list(*map(pod, namespaces)))) == dict.fromkeys(namespaces, "read")


def test_lists_of_single_namespaces_do_not_add_up_to_the_cluster():
    assert not parse(dump_list(pod("kube-system")) + dump_list(pod("shop"))).covers("Pod")


@pytest.mark.parametrize("others", [[], ["shop"]])
def test_namespace_objects_show_whether_anything_is_left(others):
    namespaces = dump_list(*(make_live_object("Namespace", name) for name in BUILT_IN + others))
    assert parse(dump_list(pod("kube-system"), pod("default")), namespaces).covers("Pod") == (not others)


def test_other_objects_disprove_completeness():
    deployment = make_live_object("Deployment", "blog", "blog", status={"readyReplicas": 1})
    assert outcomes(parse(dump_list(*OBJECTS, deployment))) == {"kube-system": "read", "shop": "read"}
    assert not parse(dump_list(NODE, pod("shop", node="n2"))).covers("Node")


FORBIDDEN = (
    'Error from server (Forbidden): pods is forbidden: User "a" cannot list resource "pods" in API group ""'
)
CASES = {
    "empty typed list": (dump_list(kind="PodList"), {"": "read"}),
    "self link": (dump_list(kind="PodList", selfLink="/api/v1/namespaces/a/pods"), {"a": "read"}),
    "empty list": (dump_list(), {"": "absent"}),
    "single object": (json.dumps(pod("shop")), {"": "absent"}),
    "manifests": (dump_list({"kind": "Pod", "metadata": {"name": "a", "namespace": "a"}}), {"": "absent"}),
    "forbidden": (f"{dump_list(NODE)}{FORBIDDEN} at the cluster scope", {"": "denied"}),
    "forbidden namespace": (f'{FORBIDDEN} in the namespace "shop"', {"shop": "denied"}),
    "unreachable": ("$ kubectl get pods -A\nUnable to connect to the server: EOF", {"": "failed"}),
    "page": (dump_list(*OBJECTS, **{"continue": "token"}), {"": "failed"}),
    "truncated json": (FORMS["json"][:-80], {"": "failed"}),
    "truncated yaml": (FORMS["yaml"].partition("kind: List")[0], {"": "failed"}),
    "stated scope": ("$ kubectl get pods -A -o json\n" + dump_list(pod("kube-system")), {"": "read"}),
    "selector": ("$ kubectl get pods -A -l a=b -o json\n" + FORMS["json"], {"": "absent"}),
}


@pytest.mark.parametrize("case", CASES)
def test_pod_coverage(case):
    text, expected = CASES[case]
    assert outcomes(parse(text)) == expected


def dump_files(namespaces):
    files = {"nodes.json": dump_list(NODE, kind="NodeList").encode()}
    for namespace in namespaces:
        pods = [] if namespace in ("kube-public", "kube-node-lease") else [pod(namespace)]
        files[f"{namespace}/events.json"] = dump_list(kind="EventList").encode()
        files[f"{namespace}/daemonsets.json"] = dump_list(kind="DaemonSetList").encode()
        files[f"{namespace}/pods.json"] = dump_list(*pods, kind="PodList").encode()
        files[f"{namespace}/web/logs.txt"] = LOG
    return files


def write_dump(path, files, layout="folder"):
    if layout == "folder":
        for name, data in files.items():
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            (path / name).write_bytes(data)
    else:
        stream = b"".join(files.values())
        path.write_bytes(gzip.compress(stream) if layout == "gzip" else stream)
    return path


@pytest.mark.parametrize("layout", ["folder", "stream", "gzip"])
def test_dump_covers_the_namespaces_that_it_contains(tmp_path, layout):
    path = write_dump(tmp_path / "two", dump_files(["kube-system", "shop"]), layout)
    assert is_snapshot_source(path) == (layout != "stream")
    for kind in ("Pod", "DaemonSet"):
        assert outcomes(read_snapshot(path), kind) == {"kube-system": "read", "shop": "read"}
    assert read_snapshot(write_dump(tmp_path / "all", dump_files([*BUILT_IN, "shop"]), layout)).covers("Pod")


@pytest.mark.parametrize("tail", [LOG[:55], b'{\n    "kind": "Eve'])
def test_truncated_dump_does_not_cover_the_cluster(tmp_path, tail):
    snapshot = read_snapshot(write_dump(tmp_path / "dump", dump_files(BUILT_IN) | {"tail": tail}, "stream"))
    assert (snapshot.covers("Pod", "kube-system"), snapshot.covers("Pod")) == (True, False)


@pytest.mark.parametrize("content", [b"", b"<html>", b"\xff"])
def test_unreadable_file_is_named(tmp_path, content):
    path = write_dump(tmp_path / "dump", dump_files(["kube-system", "shop"]) | {"shop/pods.json": content})
    snapshot = read_snapshot(path)
    assert snapshot.covers("Pod", "kube-system")
    assert "shop/pods.json" in snapshot.why_unread("Pod", "shop")
    with pytest.raises(InputError, match=r"shop/pods\.json"):
        read_snapshot(path / "shop/pods.json")


def test_oversized_file_is_refused(tmp_path, monkeypatch):
    path = write_dump(tmp_path / "large.gz", {"all": FORMS["json"].encode() + b" " * 200_000}, "gzip")
    monkeypatch.setenv("MESHLAB_LIMITS", "size=100kB")
    with pytest.raises(InputError, match="--limits"):
        read_snapshot(path)
