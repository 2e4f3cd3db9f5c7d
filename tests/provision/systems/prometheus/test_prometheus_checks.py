"""The labels and the advice for a Prometheus's selectors, and the checks of its rules and targets."""

from __future__ import annotations

import json
import os
import re
from dataclasses import replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.prometheus_operator import PrometheusServer
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.export.policies import collect_permissions
from meshlab.provision.manifests.monitoring import LABELS
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems import monitoring, verify
from meshlab.provision.systems.operations import create_operation
from support import lone_api_server, needs


def selecting(selector, name="main", namespace="monitoring", **spec):
    spec = {"podMonitorSelector": selector, "ruleSelector": selector} | spec
    spec = {key: value for key, value in spec.items() if value is not None}
    return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}


def release(name):
    return {"matchLabels": {"release": name}}


def expression(key, operator, *values):
    return {"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}


@cache
def load_hardened(settings="{}"):
    value = {"namespace": "monitoring"} | json.loads(settings)
    return meshlab.load("hardened").update("hardened", monitoring=value).topology


def plan(*servers, applied=None, **settings):
    """Return the builder, the PrometheusRule, its labels besides the default one, and the notices."""
    api = SimpleNamespace(
        ready=lambda: True,
        path=lambda *_: "",
        read=lambda _: applied,
        find=lambda *_: {},
        get=lambda *names: {"metadata": {"labels": {"kubernetes.io/metadata.name": names[-1]}}},
        list=lambda version, kind, namespace=None: [
            item for item in servers if namespace in (None, item["metadata"]["namespace"])
        ],
    )
    builder = PlanBuilder(load_hardened(json.dumps(settings)), Target.live())
    monitoring.add_monitoring_steps(
        builder, SimpleNamespace(connections=SimpleNamespace(systems=["kubernetes"], kubernetes=api))
    )
    rules = builder.steps[-1].settings["manifest"]
    verify.add_verification_step(builder)
    return SimpleNamespace(
        builder=builder,
        rules=rules,
        labels=dict(rules["metadata"]["labels"].items() - LABELS.items()),
        notices=monitoring.describe_unapplied_monitors(builder.steps, builder.topology),
    )


def find_settings(notice):
    """Return the values that a notice says to set, by key."""
    return [(key, yaml_text.load(value)) for key, value in re.findall(r"`([\w.]+): ([^`]+)`", notice)]


@pytest.mark.parametrize(
    ("selector", "labels"),
    [
        ({}, {}),
        (release("stack"), {"release": "stack"}),
        (expression("release", "In", "a", "b"), {"release": "a"}),
        (expression("release", "NotIn", "a"), {}),
        (expression("release", "DoesNotExist"), {}),
        (expression("team", "Exists"), {"team": "meshlab"}),
    ],
)
def test_the_objects_get_the_labels_that_the_selector_requires(selector, labels):
    result = plan(selecting(selector))
    assert (result.labels, result.notices) == (labels, [])


@pytest.mark.parametrize(
    "selector", [expression("app.kubernetes.io/part-of", "NotIn", "meshlab"), expression("a", "Equals", "b")]
)
def test_an_exclusion_or_an_invalid_selector_is_reported(selector):
    result = plan(selecting(selector))
    assert result.labels == {} and "spec.ruleSelector" in result.notices[0]


@pytest.mark.parametrize(
    ("servers", "settings"),
    [
        ([selecting(release("a"), "a"), selecting(release("b"), "b")], {}),
        ([selecting(release("a"))], {"labels": {"release": "wrong"}}),
        ([selecting(release("a"), namespace="observability")], {}),
    ],
)
def test_each_advised_change_of_the_spec_works(servers, settings):
    result = plan(*servers, **settings)
    advice = find_settings(*result.notices)
    assert result.labels == settings.get("labels", {}) and len(advice) == len(servers)
    for key, value in advice:
        assert plan(*servers, **{key.removeprefix("monitoring."): value}).notices == []


def test_a_stated_label_that_the_selector_excludes_must_be_removed():
    server = selecting(expression("old", "DoesNotExist"))
    assert "remove `monitoring.labels`" in plan(server, labels={"old": "yes"}).notices[0]
    assert plan(server).notices == []


@pytest.mark.parametrize("spec", [{"ruleSelector": None}, {"ignoreNamespaceSelectors": True}])
def test_the_advised_change_of_prometheus_works(spec):
    [(key, value)] = find_settings(*plan(selecting(release("a"), **spec)).notices)
    assert plan(selecting(release("a"), **{key.removeprefix("spec."): value})).notices == []


def test_a_prometheus_elsewhere_needs_a_selector_for_the_namespace():
    everywhere = {"podMonitorNamespaceSelector": {}, "ruleNamespaceSelector": {}}
    assert plan(selecting({}, namespace="other")).notices
    assert not plan(selecting({}, namespace="other", **everywhere)).notices


def test_derived_labels_stay_until_others_are_required():
    applied = plan(selecting(release("a"))).rules
    for servers in ([], [selecting({}, "all"), selecting(release("a"))]):
        assert plan(*servers, applied=applied).rules == applied
    assert plan(selecting(release("b")), applied=applied).labels == {"release": "b"}
    assert plan(applied=applied, labels={"release": "c"}).labels == {"release": "c"}


def test_a_plan_without_a_prometheus_object_says_that_it_has_not_checked():
    [notice] = plan().notices
    assert notice.startswith("not checked")


def test_the_policy_of_an_offline_plan_covers_the_steps_of_a_live_one(tmp_path):
    topology, target = load_hardened(), Target.for_loopback(tmp_path)
    granted = collect_permissions(plan_bringup(topology, target, "direct", compare_live=False), topology)
    steps = plan(selecting({})).builder.steps
    needed = {item for step in steps for item in create_operation(step).permissions()}
    needed = {item for item in needed if "monitoring" in item.namespace + item.resource + item.name}
    assert {item.resource.partition(".")[0] for item in needed} == {
        *("podmonitors", "prometheusrules", "prometheuses", "pods/proxy", "namespaces"),
        *("serviceaccounts", "secrets"),
    }
    assert all({item, replace(item, name="")} & granted for item in needed)
    assert not needed & collect_permissions(destroy(topology, target, compare_live=False), topology)


def test_each_shard_is_asked_through_a_replica_that_answers():
    def request(method, path, query):
        pod = re.fullmatch(r".*/pods/https:(.*):9090/proxy/api/v1/targets", path)[1]
        if pod == "prometheus-main-0":
            raise KubernetesError("unavailable", 503)
        return {"data": {"activeTargets": [{"pod": pod}]}}

    spec = {"shards": 2, "replicas": 2, "web": {"tlsConfig": {"certFile": "a"}}}
    targets = PrometheusServer("monitoring", "main", spec).read_targets(SimpleNamespace(request=request))
    assert [target["pod"] for target in targets] == ["prometheus-main-1", "prometheus-main-shard-1-0"]


@pytest.mark.parametrize("spec", [{}, {"replicas": 0}, {"listenLocal": True}])
def test_no_usable_answer_is_an_error_and_not_an_empty_list(spec):
    api = SimpleNamespace(request=lambda *_, **__: {"data": []})
    with pytest.raises(LiveError):
        PrometheusServer("monitoring", "main", spec).read_targets(api)


@pytest.mark.long
@pytest.mark.nightly
def test_selectors_and_targets_on_a_real_api_server_and_prometheus(tmp_path):
    lone_api_server.run_script(Path(__file__).with_name("operator_scenario.py"), tmp_path)


@pytest.mark.long
@pytest.mark.nightly
def test_the_real_operator_loads_the_monitors_and_rules(tmp_path):
    if not (needs.find_program("prometheus_operator") and os.environ.get("MESHLAB_OPERATOR_CRDS")):
        needs.skip("the Prometheus Operator")
    lone_api_server.run_script(Path(__file__).with_name("real_operator_scenario.py"), tmp_path)
