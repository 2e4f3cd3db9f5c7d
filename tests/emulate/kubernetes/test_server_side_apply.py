"""What server-side apply removes, and what a dry run checks.

Each case runs on the emulated API server and, nightly, on kube-apiserver.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from typing import Any

import pytest

from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.secret import Secret
from support.api_server_pair import emulated_and_real
from support.api_servers import LONG_TIMEOUTS, ApiServerGroup
from support.needs import format_skip_reason

__all__ = ["emulated_and_real"]

Object = dict[str, Any]
REAL = [
    pytest.mark.vendor,
    pytest.mark.nightly,
    pytest.mark.skipif(find_api_server_binary() is None, reason=format_skip_reason("kube-apiserver")),
]
NAMESPACE = "applied"
NUMBERS = count()
HTTP_PROBE = {"httpGet": {"port": 80}}
EXEC_PROBE = {"exec": {"command": ["true"]}}


@pytest.fixture(scope="module", params=["emulated", pytest.param("real", marks=REAL)])
def api(request) -> Iterator[KubernetesApi]:
    with closing(ApiServerGroup()) as emulated:
        servers = request.getfixturevalue("emulated_and_real")[1] if request.param == "real" else emulated
        with connect(Secret(json.dumps(servers.kubeconfig())), timeouts=LONG_TIMEOUTS) as api:
            labels = {"pod-security.kubernetes.io/enforce": "baseline"}
            api.apply(
                {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}
            )
            api.apply(build_object("v1", "ServiceAccount", "default"))
            yield api


@pytest.fixture
def name() -> str:
    return f"object-{next(NUMBERS)}"


def build_object(api_version: str, kind: str, name: str, **fields: Any) -> Object:
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE},
        **fields,
    }


def build_pod_spec(container: Object | None = None, **fields: Any) -> Object:
    return {"containers": [{"name": "a", "image": "a:1", **(container or {})}], **fields}


def build_stateful_set(name: str, pod: Object, **fields: Any) -> Object:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod}
    spec = {"serviceName": "a", "selector": {"matchLabels": {"a": "b"}}, "template": template, **fields}
    return build_object("apps/v1", "StatefulSet", name, spec=spec)


def get_container(stateful_set: Object) -> Object:
    return stateful_set["spec"]["template"]["spec"]["containers"][0]


def get_status(call, *arguments: Any, **options: Any) -> int:
    with pytest.raises(KubernetesError) as caught:
        call(*arguments, **options)
    return caught.value.status


POD_EDITS = {
    "probe handler": (
        build_pod_spec({"startupProbe": HTTP_PROBE}),
        build_pod_spec({"startupProbe": EXEC_PROBE}),
    ),
    "whole probe": (build_pod_spec({"readinessProbe": HTTP_PROBE}), build_pod_spec()),
    "probe setting": (
        build_pod_spec({"readinessProbe": HTTP_PROBE | {"periodSeconds": 5}}),
        build_pod_spec({"readinessProbe": HTTP_PROBE}),
    ),
    "volume source": (
        build_pod_spec(volumes=[{"name": "a", "configMap": {"name": "a"}}]),
        build_pod_spec(volumes=[{"name": "a", "emptyDir": {}}]),
    ),
    "variable source": (
        build_pod_spec({"env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]}),
        build_pod_spec({"env": [{"name": "A", "value": "a"}]}),
    ),
    "last list entry": (build_pod_spec({"ports": [{"containerPort": 80}]}), build_pod_spec()),
    "defaulted struct": (build_pod_spec(securityContext={"runAsUser": 1}), build_pod_spec()),
}


@pytest.mark.parametrize("edit", POD_EDITS)
def test_an_edited_object_equals_a_new_one(api: KubernetesApi, name: str, edit: str) -> None:
    before, after = POD_EDITS[edit]
    api.apply(build_stateful_set(name, before))
    edited = api.apply(build_stateful_set(name, after))
    assert edited["spec"] == api.apply(build_stateful_set(f"{name}-new", after))["spec"]


def test_an_object_outlives_its_last_label(api: KubernetesApi, name: str) -> None:
    manifest = build_object("v1", "ConfigMap", name)
    api.apply(manifest | {"metadata": manifest["metadata"] | {"labels": {"a": "b"}}, "data": {"a": "b"}})
    live = api.apply(manifest)
    assert (live["metadata"]["name"], live["metadata"].get("labels"), live.get("data")) == (name, None, None)


def test_another_managers_field_keeps_its_struct(api: KubernetesApi, name: str) -> None:
    manifest = build_stateful_set(name, build_pod_spec({"startupProbe": HTTP_PROBE}))
    api.apply(manifest)
    change = build_pod_spec({"startupProbe": {"httpGet": {"port": 81}}})
    api.merge(manifest, {"spec": {"template": {"spec": change}}})
    assert (
        get_status(api.apply, build_stateful_set(name, build_pod_spec({"startupProbe": EXEC_PROBE}))) == 422
    )


def test_another_managers_field_does_not_keep_its_list_entry(api: KubernetesApi, name: str) -> None:
    manifest = build_stateful_set(name, build_pod_spec({"env": [{"name": "A", "value": "a"}]}))
    api.apply(manifest)
    api.merge(
        manifest, {"spec": {"template": {"spec": build_pod_spec({"env": [{"name": "A", "value": "b"}]})}}}
    )
    live = api.apply(build_stateful_set(name, build_pod_spec()))
    assert "env" not in get_container(live)
    assert [entry["manager"] for entry in live["metadata"]["managedFields"]] == ["meshlab"]


def create_dry(api: KubernetesApi, manifest: Object) -> Object:
    path = api.path(manifest["apiVersion"], manifest["kind"], NAMESPACE)
    return api.request("POST", path, query={"dryRun": "All"}, body=manifest)


def apply_dry(api: KubernetesApi, manifest: Object) -> Object:
    return api.server_side_apply(manifest, dry_run=True)


def patch_dry(api: KubernetesApi, manifest: Object) -> Object:
    path = api.path(manifest["apiVersion"], manifest["kind"], NAMESPACE, manifest["metadata"]["name"])
    content_type = "application/merge-patch+json"
    return api.request("PATCH", path, query={"dryRun": "All"}, body=manifest, content_type=content_type)


@pytest.mark.parametrize("write", [create_dry, apply_dry])
def test_a_dry_run_admits_and_validates_a_new_pod(api: KubernetesApi, name: str, write) -> None:
    def build_pod(**fields: Any) -> Object:
        return build_object("v1", "Pod", name, spec=build_pod_spec(**fields))

    assert write(api, build_pod())["spec"]["serviceAccountName"] == "default"
    assert get_status(write, api, build_pod(hostNetwork=True)) == 403
    assert get_status(write, api, build_pod(serviceAccountName="missing")) == 403
    assert get_status(write, api, build_pod(restartPolicy="Sometimes")) == 422
    assert get_status(write, api, build_pod(container={"resources": {"requests": {"cpu": "-1"}}})) == 422
    assert get_status(write, api, build_pod(resources={"requests": {"cpu": "-1"}})) == 422
    assert api.read(build_pod()) is None


def test_a_negative_overhead_is_invalid(api: KubernetesApi, name: str) -> None:
    manifest = build_stateful_set(name, build_pod_spec(overhead={"cpu": "-1"}))
    assert get_status(apply_dry, api, manifest) == 422


def test_the_path_supplies_the_kind_of_a_new_event(api: KubernetesApi, name: str) -> None:
    event = {
        "metadata": {"name": name},
        "eventTime": "2026-01-01T00:00:00.000000Z",
        "regarding": {"kind": "Pod", "namespace": NAMESPACE, "name": name},
        "reportingController": "example.com/tests",
        "reportingInstance": "tests",
        "type": "Normal",
        "action": "Start",
        "reason": "Started",
    }
    path = f"/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events"
    assert api.request("POST", path, query={"dryRun": "All"}, body=event)["kind"] == "Event"


def test_a_dry_run_cannot_create_a_pod_twice_or_change_it(api: KubernetesApi, name: str) -> None:
    pod = build_object("v1", "Pod", name, spec=build_pod_spec())
    api.apply(pod)
    assert get_status(create_dry, api, pod) == 409
    assert get_status(apply_dry, api, pod | {"spec": build_pod_spec({"args": ["--a"]})}) == 422


@pytest.mark.parametrize("write", [apply_dry, patch_dry])
def test_a_dry_run_validates_an_update_and_stores_nothing(api: KubernetesApi, name: str, write) -> None:
    stored = api.apply(build_stateful_set(name, build_pod_spec()))
    changed = write(api, build_stateful_set(name, build_pod_spec({"image": "a:2"})))
    assert get_container(changed)["image"] == "a:2"
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    for immutable in (
        {"serviceName": "b"},
        {"podManagementPolicy": "Parallel"},
        {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]},
    ):
        assert get_status(write, api, build_stateful_set(name, build_pod_spec(), **immutable)) == 422
    assert api.read(stored) == stored
