"""`review`, `doctor` and `plan` agree about a version that is newer or older than meshlab knows."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.checks import check_version
from meshlab.model import Topology
from meshlab.model.components.settings import AcceptedRisk
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.review import review
from meshlab.review.tested_versions import UNTESTED_RISK, check_untested_versions
from support.exports import export_files

NEWEST_KNOWN = {"talos": "v1.14.7", "kubernetes": "v1.37.4", "omni": "v1.15.2"}
NEWER = [
    {"talos": "v1.15.0"},
    {"talos": "v1.15.0", "kubernetes": "v1.38.0"},
    {"talos": "v1.99.0", "kubernetes": "v1.99.0"},
    {"omni": "v1.99.0"},
]


def design(versions: dict[str, str], *, accepted: bool = False) -> Topology:
    topology = reference()
    risks = (AcceptedRisk(UNTESTED_RISK, "Rehearsed."),) if accepted else ()
    return replace(
        topology, versions=replace(topology.versions, **NEWEST_KNOWN | versions), accepted_risks=risks
    )


@pytest.mark.parametrize("versions", NEWER, ids=str)
def test_all_three_flag_a_newer_version(versions: dict[str, str], tmp_path: Path) -> None:
    topology = design(versions)
    target = make_fast_target(tmp_path)
    findings = list(check_untested_versions.check(topology))
    checks = [check_version(software, version, topology) for software, version in versions.items()]

    assert {finding.severity for finding in findings} == {"warning"}
    assert {check.status for check in checks} == {"unknown"}
    assert [finding.message for finding in findings] == [check.detail for check in checks]
    with pytest.raises(CannotPlan, match=re.escape(findings[0].message)):
        plan_bringup(topology, target, compare_live=False)
    with pytest.raises(CannotPlan, match=re.escape(findings[0].message)):
        plan_upgrade(topology, target, "talos", compare_live=False)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("versions", NEWER[1:], ids=str)
def test_all_three_pass_an_accepted_version(versions: dict[str, str], mode: Mode, tmp_path: Path) -> None:
    topology = design(versions, accepted=True)
    target = replace(make_fast_target(tmp_path), mode=mode)
    findings = [finding for finding in review(topology) if finding.rule == UNTESTED_RISK]
    plan = plan_bringup(topology, target, compare_live=False)

    assert [bool(finding.accepted) for finding in findings] == [True] * len(versions)
    assert {check_version(*item, topology).status for item in versions.items()} == {"pass"}
    assert {finding.message for finding in findings} <= set(format_approval_notices(plan, topology))
    assert plan_upgrade(topology, target, "talos", compare_live=False).steps
    assert plan_upgrade(topology, target, "kubernetes", compare_live=False).steps


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_an_accepted_version_is_configured_like_the_newest_known(mode: Mode, tmp_path: Path) -> None:
    target = make_fast_target(tmp_path)
    newer = export_files(design(NEWER[1], accepted=True), target, mode)
    known = export_files(design({}), target, mode)

    def with_known_versions(text: str) -> str:
        return text.replace("v1.15.0", NEWEST_KNOWN["talos"]).replace("v1.38.0", NEWEST_KNOWN["kubernetes"])

    del newer["README.md"], known["README.md"]
    assert {name: with_known_versions(text) for name, text in newer.items()} == known


@pytest.mark.parametrize(
    "versions",
    [{"talos": "v1.11.6", "kubernetes": "v1.34.4"}, {"kubernetes": "v1.38.0"}],
    ids=["old Talos", "Kubernetes that Talos rejects"],
)
def test_accepting_the_risk_does_not_allow_what_cannot_work(versions: dict[str, str], tmp_path: Path) -> None:
    topology = design(versions, accepted=True)
    rules = (UNTESTED_RISK, "kubernetes-talos-mismatch")

    assert [finding for finding in review(topology) if finding.rule in rules and not finding.accepted]
    with pytest.raises(CannotPlan):
        plan_bringup(topology, make_fast_target(tmp_path), compare_live=False)


@pytest.mark.parametrize("version", ["v1.99.0", "latest", ""])
def test_advice_names_no_version_of_omni(version: str) -> None:
    result = check_version("omni", version)

    assert result.status == "unknown"
    assert not re.search(r"\d", result.fix)
