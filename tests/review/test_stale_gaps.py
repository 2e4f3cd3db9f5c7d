"""A gap that the design has outgrown neither hides nor downgrades a finding."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
import yaml

import meshlab
from meshlab.model.assumptions.gaps import drop_stale_gaps
from meshlab.model.components import is_specified
from meshlab.model.spec import dump, parse
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.review import review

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


def test_reasons_do_not_change_what_is_assumed() -> None:
    reworded = NEW
    for component in NEW.topology:
        fields = (gap.partition(":")[0] for gap in component.gaps)
        gaps = tuple(f"{field}: the file gives no role; left unknown" for field in fields)
        reworded = reworded.with_component(replace(component, gaps=gaps))

    assert is_specified(reworded["worker-1"], "role")
    assert review(reworded.topology) == review(NEW.topology)
    assert parse(dump(reworded.topology))["worker-1"] == reworded["worker-1"]


@pytest.mark.parametrize("has_recorded_values", [True, False], ids=["current", "0.3.0"])
@pytest.mark.parametrize(("field", "value"), [("memory", "8GiB"), ("address", "10.40.0.99")])
def test_value_edited_in_the_file_is_no_longer_assumed(
    has_recorded_values: bool, field: str, value: str
) -> None:
    spec = yaml.safe_load(dump(NEW.topology)) if has_recorded_values else to_spec_dict(NEW.topology)
    spec["machines"][-1][field] = value

    edited = meshlab.load(parse(json.dumps(spec)))

    assert {(gap.component, gap.field) for gap in set(NEW.gaps) - set(edited.gaps)} == {("worker-2", field)}


def test_address_of_a_copied_machine_stays_assumed() -> None:
    topology = NEW.topology.with_component(replace(NEW["worker-2"], name="worker-3", address="10.40.0.99"))

    for text in (dump(topology), dump(topology, compact=True), json.dumps(to_spec_dict(topology))):
        assert not is_specified(parse(text)["worker-3"], "address")


def test_cost_says_how_to_confirm_an_assumed_instance_type() -> None:
    assumed = meshlab.starter().update("cp-1", gaps=["instance-type: not specified"])

    assert "`gaps`" in str(assumed.cost().to_dict())
    assert "`gaps`" not in str(assumed.update("cp-1", gaps=None).cost().to_dict())
