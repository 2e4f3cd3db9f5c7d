"""Test NetworkPolicy evaluation against the examples in "Network Policies" on kubernetes.io."""

from __future__ import annotations

from typing import Any

import pytest

from meshlab.emulate.kubernetes.node.policies import End, allowed


def pod(role: str, namespace: str = "default", **of_namespace: str) -> End:
    spec = {"containers": [{"ports": [{"name": "redis", "containerPort": 6379}]}]}
    metadata = {"name": role, "namespace": namespace, "labels": {"role": role}}
    return End("10.244.0.7", {"metadata": metadata, "spec": spec}, of_namespace)


def policy(**spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"namespace": "default"},
        "spec": {"podSelector": {"matchLabels": {"role": "db"}}} | spec,
    }


FRONTEND = {"podSelector": {"matchLabels": {"role": "frontend"}}}
PROJECT = {"namespaceSelector": {"matchLabels": {"project": "ours"}}}
BLOCK = {"ipBlock": {"cidr": "172.17.0.0/16", "except": ["172.17.1.0/24"]}}
DATABASE = policy(
    ingress=[{"from": [BLOCK, PROJECT, FRONTEND], "ports": [{"protocol": "TCP", "port": 6379}]}]
)


@pytest.mark.parametrize(
    ("source", "port", "passes"),
    [
        (pod("frontend"), 6379, True),
        (pod("frontend"), 6380, False),
        (pod("frontend", "other"), 6379, False),
        (pod("any", "other", project="ours"), 6379, True),
        (pod("any"), 6379, False),
        (End("172.17.0.9"), 6379, True),
        (End("172.17.1.9"), 6379, False),
    ],
)
def test_a_selected_pod_takes_what_a_rule_names_and_nothing_else(
    source: End, port: int, passes: bool
) -> None:
    assert allowed([DATABASE], "Ingress", source, pod("db"), port) is passes


def test_what_no_policy_selects_is_open_in_that_direction() -> None:
    assert allowed([DATABASE], "Ingress", pod("any"), pod("web"), 80)
    assert allowed([DATABASE], "Ingress", pod("any"), pod("db", "other"), 80)
    assert allowed([DATABASE], "Egress", pod("db"), pod("web"), 80)
    assert not allowed([policy(policyTypes=["Egress"])], "Egress", pod("db"), pod("web"), 80)


def test_two_selectors_of_one_peer_must_both_fit() -> None:
    policies = [policy(ingress=[{"from": [PROJECT | FRONTEND]}])]
    assert allowed(policies, "Ingress", pod("frontend", "other", project="ours"), pod("db"), 1)
    assert not allowed(policies, "Ingress", pod("any", "other", project="ours"), pod("db"), 1)
    assert not allowed(policies, "Ingress", pod("frontend"), pod("db"), 1)


def test_policies_add_to_each_other() -> None:
    assert not allowed([policy()], "Ingress", pod("any"), pod("db"), 1)
    assert allowed([policy(), policy(ingress=[{}])], "Ingress", pod("any"), pod("db"), 1)


@pytest.mark.parametrize(
    ("rule", "passes"),
    [
        ({"port": "redis"}, True),
        ({"port": "other"}, False),
        ({"port": 6000, "endPort": 7000}, True),
        ({"port": 6379, "protocol": "UDP"}, False),
        ({"protocol": "TCP"}, True),
    ],
)
def test_a_port_is_named_by_number_name_or_range(rule: dict[str, Any], passes: bool) -> None:
    assert allowed([policy(ingress=[{"ports": [rule]}])], "Ingress", pod("any"), pod("db"), 6379) is passes
