"""A gap that the design has outgrown neither hides nor downgrades a finding."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.review import review
from meshlab.review.stale_gaps import drop_stale_gaps

NEW = meshlab.new_cluster("x", workers=2)
TWO_SITES = NEW.add_site("b").add_link("dc-1", "b", latency="4ms").update("x", overlay={"name": "kubespan"})


def list_severities(cluster: meshlab.Cluster, rule: str) -> list[str]:
    return [finding.severity for finding in review(cluster.topology) if finding.rule == rule]


def test_two_sites_behind_nat_are_an_error_although_one_site_was_assumed() -> None:
    cluster = TWO_SITES.update("worker-1", nat=True).update("worker-2", site="b", nat=True)
    assert list_severities(cluster, "nat-peers-cannot-meet") == ["error"]
    assert not {"site", "overlay"} & {gap.field for gap in cluster.gaps}
    assert list_severities(cluster.with_component(NEW["dc-1"]), "nat-peers-cannot-meet") == ["error"]


def test_two_sites_behind_nat_are_a_warning_while_a_site_is_assumed() -> None:
    cluster = TWO_SITES
    for machine in cluster.machines:
        cluster = cluster.update(machine, nat=True)
    cluster = cluster.update("worker-2", site="b", gaps=["site: not specified; assuming b"])
    assert list_severities(cluster, "nat-peers-cannot-meet") == ["warning"]


@pytest.mark.parametrize(
    ("name", "fields", "rule"),
    [
        ("dc-1--dc-1", {"mtu": 1400}, "underlay-mtu-too-small"),
        ("dc-1--dc-1", {"loss": 0.3}, "link-loses-much"),
        ("control-plane-1", {"cores": 1}, "below-talos-minimum"),
    ],
)
def test_value_counts_whether_or_not_its_gap_was_removed(
    name: str, fields: dict[str, float], rule: str
) -> None:
    edited = replace(TWO_SITES[name], **fields)
    expected = list_severities(TWO_SITES.with_component(replace(edited, gaps=())), rule)
    assert set(expected) - {"info"}
    assert list_severities(TWO_SITES.with_component(edited), rule) == expected
    assert list_severities(TWO_SITES.update(name, **fields), rule) == expected


def test_changed_version_is_no_longer_assumed() -> None:
    edited_file = replace(NEW, versions=replace(NEW.versions, kubernetes="v1.25.0"))
    for cluster in (drop_stale_gaps(edited_file), NEW.update("versions", kubernetes="v1.25.0")):
        assert {gap.field for gap in NEW.gaps} - {gap.field for gap in cluster.gaps} == {"kubernetes"}


def test_current_gaps_stay() -> None:
    starter = meshlab.starter()
    for cluster in (NEW, starter.update("cp-3", site="on-prem"), starter.update("worker-1", site="cloud")):
        assert drop_stale_gaps(cluster.topology) == cluster.topology
