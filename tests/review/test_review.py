"""Tests of the design review. Every rule has a failing and a passing example."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from examples import design, load_examples

from meshlab.importers import import_design
from meshlab.model import Discovery, Distribution, Firewall, FirewallRule, Link, Machine, Topology
from meshlab.model.spec import reference
from meshlab.review import RULES, Finding, review
from meshlab.review.quorum import check_even_voters

REFERENCE_RULES = (
    "overlay-slash-24",
    "asg-around-etcd",
    "shared-fate-vault-etcd",
    "single-replica-local-disk",
    "etcd-edge-to-workers",
    "nat-peers-cannot-meet",
    "shamir-seal-needs-people",
    "omni-kms-reboot",
    "api-public",
    "wireguard-port-closed",
    "mtu-pod-overlay",
)
BY_ID = {rule.id: rule for rule in RULES}
EXAMPLES = load_examples()
DIAGRAM_PATH = Path(__file__).parents[1] / "data" / "design.md"
CLUSTER = reference()
MASTERS = ("master-1", "master-2", "master-3")
AT_LEAST_AS_SEVERE = {
    "error": ("error",),
    "warning": ("error", "warning"),
    "info": ("error", "warning", "info"),
}


def edit_component(name: str, **changes: Any) -> Topology:
    return CLUSTER.with_component(replace(CLUSTER[name], **changes))


def with_firewall_rules(*entries: tuple[str, int, str]) -> Topology:
    """Return the reference cluster with only these (protocol, port, source) rules on the control plane."""
    ingress = tuple(FirewallRule(p, (port, port), (source,)) for p, port, source in entries)  # type: ignore[arg-type]
    return edit_component("control-plane-firewall", rules=ingress)


def run_rule(rule: str, topology: Topology, *severities: str) -> list[Finding]:
    """Return a rule's findings, optionally filtered by severity."""
    return [f for f in BY_ID[rule].check(topology) if not severities or f.severity in severities]


def get_example_severity(rule: str) -> str:
    (severity,) = set(EXAMPLES[rule]) - {"sound"}
    return severity


def test_every_rule_has_examples_and_a_source() -> None:
    assert set(EXAMPLES) == set(BY_ID)
    for rule in RULES:
        assert rule.__doc__
        assert rule.sources
        assert all(source.startswith("https://") for source in rule.sources), rule.id


@pytest.mark.parametrize("rule", sorted(BY_ID))
def test_rule_flags_its_failing_example(rule: str) -> None:
    severity = get_example_severity(rule)
    faulty = design(EXAMPLES[rule][severity])

    findings = run_rule(rule, faulty, severity)

    assert findings
    for finding in findings:
        assert finding.rule == rule
        assert finding.components
        assert all(name in faulty for name in finding.components)
        assert all((finding.message, finding.why, finding.evidence, finding.fix))


@pytest.mark.parametrize("rule", sorted(BY_ID))
def test_rule_accepts_its_passing_example(rule: str) -> None:
    sound = design(EXAMPLES[rule].get("sound"))

    assert run_rule(rule, sound, *AT_LEAST_AS_SEVERE[get_example_severity(rule)]) == []


def test_small_design_has_no_warnings() -> None:
    assert [f for f in review(design()) if f.severity != "info"] == []


@pytest.mark.parametrize("rule", REFERENCE_RULES)
def test_reference_design_has_expected_findings(rule: str) -> None:
    assert rule in {finding.rule for finding in review(CLUSTER)}


@pytest.mark.parametrize(
    "rule", ["api-public", "wireguard-port-closed", "omni-kms-reboot", "nat-peers-cannot-meet"]
)
def test_passed_checks_are_reported_as_info(rule: str) -> None:
    (finding,) = [f for f in review(CLUSTER) if f.rule == rule]

    assert finding.severity == "info"
    assert finding.message.startswith("checked: ")
    assert "unless" in finding.fix or "would" in finding.fix


@pytest.mark.parametrize(
    "rule",
    [
        "api-public",
        "wireguard-port-closed",
        "omni-kms-reboot",
        "nat-peers-cannot-meet",
        "shamir-seal-needs-people",
    ],
)
def test_values_missing_from_a_diagram_warn(rule: str) -> None:
    (finding,) = [f for f in review(import_design(DIAGRAM_PATH).topology) if f.rule == rule]

    assert finding.severity == "warning"
    assert "specif" in finding.message


@pytest.mark.parametrize("rule", REFERENCE_RULES)
def test_imported_diagram_has_expected_findings(rule: str) -> None:
    assert rule in {finding.rule for finding in review(import_design(DIAGRAM_PATH).topology)}


def test_wireguard_on_tcp_is_explained() -> None:
    (finding,) = run_rule("wireguard-port-closed", with_firewall_rules(("tcp", 51820, "0.0.0.0/0")))

    assert finding.severity == "error"
    assert "TCP" in finding.message


def test_private_wireguard_source_blocks_peers_behind_nat() -> None:
    (finding,) = run_rule("wireguard-port-closed", with_firewall_rules(("udp", 51820, "10.40.0.0/24")))

    assert finding.severity == "error"
    assert "worker-1" in finding.components


def test_wide_port_range_exposes_apis() -> None:
    firewall = CLUSTER["control-plane-firewall"]
    assert isinstance(firewall, Firewall)
    wide = FirewallRule("tcp", (1, 65535), ("0.0.0.0/0",))

    findings = review(CLUSTER.with_component(replace(firewall, rules=(*firewall.rules, wide))))

    assert {"api-public", "talos-api-public", "etcd-ports-public"} <= {
        f.rule for f in findings if f.severity != "info"
    }


def test_election_timeout_below_ten_rtts_is_an_error() -> None:
    slow_link = Link(
        name="us-east-1--dc-1", a="us-east-1", b="dc-1", latency=Distribution.lognormal(0.08, 0.2)
    )
    topology = CLUSTER.with_component(slow_link).with_component(
        replace(CLUSTER.raft_group("etcd"), voters=("master-1", "master-2", "worker-1"))
    )

    (finding,) = run_rule("etcd-over-slow-link", topology)

    assert finding.severity == "error"
    assert "us-east-1--dc-1" in finding.components


@pytest.mark.parametrize("name", ["etcd", "vault"])
def test_the_advised_timeouts_suit_the_slow_link(name: str) -> None:
    slow_link = Link(
        name="us-east-1--dc-1", a="us-east-1", b="dc-1", latency=Distribution.lognormal(0.3, 0.2)
    )
    group = replace(CLUSTER.raft_group(name), voters=("master-1", "master-2", "worker-1"))
    topology = CLUSTER.with_component(slow_link).with_component(group)
    (finding,) = run_rule("etcd-over-slow-link", topology)

    heartbeat, election = (int(ms) / 1000 for ms in re.findall(r"(\d+) ms", finding.fix))

    assert heartbeat >= group.heartbeat
    fixed = topology.with_component(replace(group, heartbeat=heartbeat, election=election))
    assert not run_rule("etcd-over-slow-link", fixed)


def test_private_peer_is_unreachable_from_nat() -> None:
    (finding,) = run_rule("nat-peers-cannot-meet", edit_component("master-2", public_address=False))

    assert finding.severity == "warning"
    assert "master-2" in finding.components


def test_findings_are_sorted_and_deterministic() -> None:
    order = [f.severity for f in review(CLUSTER)]

    assert order == sorted(order, key=["error", "warning", "info"].index)
    assert review(CLUSTER) == review(reference())


def test_finding_json_fields() -> None:
    for finding in review(CLUSTER):
        document = json.loads(json.dumps(finding.as_json()))
        assert set(document) == {
            "rule",
            "severity",
            "components",
            "message",
            "fix",
            "why",
            "evidence",
            "lacks_input",
            "accepted",
        }
        assert isinstance(document["components"], list)


def test_findings_name_existing_components() -> None:
    for finding in review(CLUSTER):
        assert all(name in CLUSTER for name in finding.components), finding.rule


@pytest.mark.parametrize("gone", [c.name for c in CLUSTER if not isinstance(c, Machine)] + list(MASTERS))
def test_review_tolerates_a_missing_component(gone: str) -> None:
    assert isinstance(review(CLUSTER.without(gone)), tuple)


def test_embedded_discovery_finding_mentions_nat() -> None:
    (finding,) = run_rule(
        "discovery-embedded", CLUSTER.with_component(Discovery(name="discovery", within="omni"))
    )

    assert "NAT" in finding.why


def test_nlb_preserves_client_ip_by_default() -> None:
    def check_hairpin(technology: str) -> list[Finding]:
        balancer = {"technology": technology, "targets": list(MASTERS)}
        return run_rule("load-balancer-hairpin", design({"load-balancers": {"api": balancer}}))

    (finding,) = check_hairpin("aws-nlb")
    assert "may get" in finding.message
    assert not check_hairpin("haproxy")


def test_a_rule_can_be_called_as_its_function() -> None:
    topology = design(EXAMPLES["even-voters"]["warning"])

    (finding,) = check_even_voters.check(topology)

    assert list(check_even_voters(topology)) == [finding]
    assert check_even_voters.__name__ == "check_even_voters"
