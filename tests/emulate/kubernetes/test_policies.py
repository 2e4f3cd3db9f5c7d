"""Test NetworkPolicy evaluation against the examples in "Network Policies" on kubernetes.io."""

from __future__ import annotations

from typing import Any

import pytest

from meshlab.emulate.kubernetes.node.policies import PolicyEndpoint, is_connection_allowed


def make_pod(role: str, namespace: str = "default", **namespace_labels: str) -> PolicyEndpoint:
    spec = {"containers": [{"ports": [{"name": "redis", "containerPort": 6379}]}]}
    metadata = {"name": role, "namespace": namespace, "labels": {"role": role}}
    return PolicyEndpoint("10.244.0.7", {"metadata": metadata, "spec": spec}, namespace_labels)


def make_policy(**spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"namespace": "default"},
        "spec": {"podSelector": {"matchLabels": {"role": "db"}}} | spec,
    }


FRONTEND = {"podSelector": {"matchLabels": {"role": "frontend"}}}
PROJECT = {"namespaceSelector": {"matchLabels": {"project": "ours"}}}
BLOCK = {"ipBlock": {"cidr": "172.17.0.0/16", "except": ["172.17.1.0/24"]}}
DATABASE = make_policy(
    ingress=[{"from": [BLOCK, PROJECT, FRONTEND], "ports": [{"protocol": "TCP", "port": 6379}]}]
)


@pytest.mark.parametrize(
    ("source", "port", "passes"),
    [
        (make_pod("frontend"), 6379, True),
        (make_pod("frontend"), 6380, False),
        (make_pod("frontend", "other"), 6379, False),
        (make_pod("any", "other", project="ours"), 6379, True),
        (make_pod("any"), 6379, False),
        (PolicyEndpoint("172.17.0.9"), 6379, True),
        (PolicyEndpoint("172.17.1.9"), 6379, False),
    ],
)
def test_selected_pod_accepts_only_matching_traffic(source: PolicyEndpoint, port: int, passes: bool) -> None:
    assert is_connection_allowed([DATABASE], "Ingress", source, make_pod("db"), port) is passes


def test_unselected_pod_allows_all_traffic() -> None:
    assert is_connection_allowed([DATABASE], "Ingress", make_pod("any"), make_pod("web"), 80)
    assert is_connection_allowed([DATABASE], "Ingress", make_pod("any"), make_pod("db", "other"), 80)
    assert is_connection_allowed([DATABASE], "Egress", make_pod("db"), make_pod("web"), 80)
    assert not is_connection_allowed(
        [make_policy(policyTypes=["Egress"])], "Egress", make_pod("db"), make_pod("web"), 80
    )


def test_peer_must_match_pod_and_namespace_selectors() -> None:
    policies = [make_policy(ingress=[{"from": [PROJECT | FRONTEND]}])]
    assert is_connection_allowed(
        policies, "Ingress", make_pod("frontend", "other", project="ours"), make_pod("db"), 1
    )
    assert not is_connection_allowed(
        policies, "Ingress", make_pod("any", "other", project="ours"), make_pod("db"), 1
    )
    assert not is_connection_allowed(policies, "Ingress", make_pod("frontend"), make_pod("db"), 1)


def test_policies_are_additive() -> None:
    assert not is_connection_allowed([make_policy()], "Ingress", make_pod("any"), make_pod("db"), 1)
    assert is_connection_allowed(
        [make_policy(), make_policy(ingress=[{}])], "Ingress", make_pod("any"), make_pod("db"), 1
    )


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
def test_port_matches_by_number_name_or_range(rule: dict[str, Any], passes: bool) -> None:
    assert (
        is_connection_allowed(
            [make_policy(ingress=[{"ports": [rule]}])], "Ingress", make_pod("any"), make_pod("db"), 6379
        )
        is passes
    )
