"""Tests of the upgrade review: step order, and an affected and an unaffected design for each vendor change."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from examples import apply_patch, design, read_yaml

from meshlab.base.errors import InputError
from meshlab.importers import import_design
from meshlab.live.talos.config_schema.minors import MINORS
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.review import Finding
from meshlab.review.compatibility import find_compatibility_range, parse_version
from meshlab.review.upgrade import CHANGES, Rehearsal, rehearse

HERE = Path(__file__).parent
EXAMPLES = {
    id: example
    for file in sorted((HERE / "upgrade").glob("*.yaml"))
    for id, example in read_yaml(f"upgrade/{file.name}").items()
}
BY_ID = {change.id: change for change in CHANGES}
OMNI = {"versions": {"omni": "v1.14.0"}, "orchestrator": {"name": "omni", "hosted": "self"}}
UPGRADE_READY_PATCH = apply_patch(
    OMNI, {"networks": {"time-servers": ["time.small.example"]}, "versions": {"talos": "v1.13.9"}}
)
"""The small design needs an explicit time server and a recent Omni to upgrade without warnings."""


def build_ready_design(*changes: dict[str, Any]) -> Topology:
    """Return the upgrade-ready design with these patches applied in order."""
    patch: dict[str, Any] = UPGRADE_READY_PATCH
    for change in changes:
        patch = apply_patch(patch, change)
    return design(patch)


def rehearse_example(id: str, kind: str) -> list[Finding]:
    """Return a change's findings for its ``concerned`` or ``sound`` example."""
    example = EXAMPLES[id]
    versions = {"versions": example.get("versions", {})}
    return [
        f
        for f in rehearse(build_ready_design(versions, example.get(kind, {})), example["to"]).findings
        if f.rule == id
    ]


def collect_errors(to: str, topology: Topology | None = None) -> list[str]:
    """Return the error messages of a rejected upgrade."""
    with pytest.raises(InputError) as error:
        rehearse(topology or build_ready_design(), to)
    return [problem.message for problem in error.value.problems]


def describe_steps(rehearsal: Rehearsal) -> list[str]:
    return [str(step) for step in rehearsal.steps]


def test_changes_have_sources_and_examples() -> None:
    assert len(BY_ID) == len(CHANGES)
    assert set(EXAMPLES) == {change.id for change in CHANGES if change.concerns}
    assert all(change.source.startswith("https://") for change in CHANGES)
    assert all(change.why and change.fix for change in CHANGES if change.concerns)


@pytest.mark.parametrize("id", sorted(EXAMPLES))
def test_change_is_reported_for_affected_design(id: str) -> None:
    (finding,) = rehearse_example(id, "concerned")

    assert finding.severity == BY_ID[id].severity
    assert finding.components
    assert finding.evidence
    assert "{" not in finding.message


@pytest.mark.parametrize("id", sorted(EXAMPLES))
def test_change_is_omitted_for_unaffected_design(id: str) -> None:
    assert rehearse_example(id, "sound") == []


def test_ready_design_upgrades_without_warnings() -> None:
    rehearsal = rehearse(build_ready_design(), "talos=1.14,kubernetes=1.37")

    assert [f for f in rehearsal.findings if f.severity != "info"] == []


def test_steps_follow_minors_with_talos_first() -> None:
    old = build_ready_design({"versions": {"talos": "v1.12.8", "kubernetes": "v1.35.4"}})

    assert describe_steps(rehearse(old, "kubernetes=1.37,talos=1.14.6")) == [
        "talos 1.12.8 to 1.13, with etcd 3.6.14",
        "talos 1.13 to 1.14.6, with etcd 3.7.3",
        "kubernetes 1.35.4 to 1.36",
        "kubernetes 1.36 to 1.37",
    ]


def test_kubernetes_goes_first_if_too_old_for_talos() -> None:
    old = build_ready_design({"versions": {"talos": "v1.13.9", "kubernetes": "v1.31.4"}})

    assert [step.software for step in rehearse(old, "talos=1.14,kubernetes=1.32").steps] == [
        "kubernetes",
        "talos",
    ]


def test_version_mismatch_is_reported_at_its_step() -> None:
    old = build_ready_design({"versions": {"talos": "v1.12.8", "kubernetes": "v1.30.4"}})

    findings = {f.rule: f for f in rehearse(old, "talos=1.14").findings}

    assert (findings["kubernetes-talos-mismatch"].severity, findings["kubernetes-talos-mismatch"].step) == (
        "error",
        1,
    )


def test_omni_is_upgraded_before_talos() -> None:
    old = build_ready_design({"versions": {"omni": "v1.10.4"}})
    rehearsal = rehearse(old, "talos=1.14,omni=1.11")

    assert [step.software for step in rehearsal.steps] == ["omni", "talos"]
    assert "omni-does-not-offer-talos" not in {f.rule for f in rehearsal.findings}


def test_prerequisite_patch_is_a_separate_step() -> None:
    old = build_ready_design({"versions": {"talos": "v1.10.5", "kubernetes": "v1.33.4"}})
    rehearsal = rehearse(old, "talos=1.11")

    assert describe_steps(rehearsal) == ["talos 1.10.5 to 1.10.9", "talos 1.10.9 to 1.11, with etcd 3.6.5"]
    assert {f.rule: f.step for f in rehearsal.findings}["etcd-members-that-come-back"] == 1


def test_pinned_etcd_has_separate_steps() -> None:
    rehearsal = rehearse(build_ready_design({"versions": {"etcd": "3.5.21"}}), "etcd=3.7")

    assert describe_steps(rehearsal) == ["etcd 3.5.21 to 3.5.26", "etcd 3.5.26 to 3.6", "etcd 3.6 to 3.7"]
    assert {f.rule for f in rehearsal.findings if f.severity != "info"} == {"etcd-members-that-come-back"}


def test_uncheckable_changes_share_one_finding() -> None:
    old = build_ready_design({"versions": {"talos": "v1.13.9", "kubernetes": "v1.32.4"}})

    (last,) = [f for f in rehearse(old, "talos=1.14,kubernetes=1.36").findings if f.rule == "not-judged"]

    assert "Kubernetes 1.33" in last.message  # meshlab has no release notes for 1.33.
    assert all(BY_ID[id].message in last.message for id in ("no-flexvolume", "no-git-repo-volumes"))
    assert BY_ID["selinux-labels-of-whole-volumes"].message not in last.message  # Applies from 1.37.


@pytest.mark.parametrize(
    ("to", "expected"),
    [
        ("talos=1.12", "current 1.13.9"),
        ("kubernetes=1.36.1", "current 1.36."),
        ("omni=1.13", "cannot be undone"),
        ("talos=1.99", "unknown Talos version"),
        ("talos=2.0", "unknown Talos version"),
        ("nomad=1.9", "unknown software 'nomad'"),
        ("talos", "SOFTWARE=MAJOR.MINOR"),
        ("talos=newest", "SOFTWARE=MAJOR.MINOR"),
        (f"talos=1.{'9' * 5000}", "SOFTWARE=MAJOR.MINOR"),
        ("talos=1.14,talos=1.13.9", "twice"),
        ("etcd=3.7", "specify the current etcd"),
        ("vault=1.20", "specify the current Vault"),
    ],
)
def test_invalid_target_is_rejected(to: str, expected: str) -> None:
    (reason,) = collect_errors(to)

    assert expected in reason


def test_all_target_errors_are_reported() -> None:
    assert len(collect_errors("talos=1.12,nomad=1.9,kubernetes=9.9")) == 3


def test_saas_omni_cannot_be_upgraded() -> None:
    assert (
        "current Omni"
        in collect_errors("omni=1.14", build_ready_design({"orchestrator": {"hosted": "saas"}}))[0]
    )


def test_assumed_versions_are_disclosed(tmp_path: Path) -> None:
    drawing = tmp_path / "design.md"
    drawing.write_text("```mermaid\nflowchart LR\n  a[k8s-control-01] --> b[worker-1]\n```\n")

    findings = rehearse(import_design(drawing).topology, "kubernetes=1.37").findings

    assert "assumed" in findings[-1].message


def test_talos_unsupported_by_meshlab_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    known = {f"v{major}.{minor}.0" for major, minor in MINORS}
    row = find_compatibility_range("meshlab", "talos")
    assert row
    assert {
        talos for talos in ("v1.11.0", "v1.12.0", "v1.13.0", "v1.14.0") if row.includes(parse_version(talos))
    } == known

    old = build_ready_design({"versions": {"talos": "v1.12.8", "kubernetes": "v1.35.4"}})
    assert "meshlab-does-not-configure-it" not in {f.rule for f in rehearse(old, "talos=1.14").findings}
    earlier_range = replace(row, highest=(1, 13))
    monkeypatch.setattr("meshlab.review.upgrade.rehearsal.find_compatibility_range", lambda *_: earlier_range)
    findings = {f.rule: f.step for f in rehearse(old, "talos=1.14").findings}
    assert findings["meshlab-does-not-configure-it"] == 2


def test_current_versions_need_no_steps() -> None:
    rehearsal = rehearse(reference(), "talos=1.13,kubernetes=1.36")

    assert (rehearsal.steps, rehearsal.findings) == ((), ())


def test_rehearsal_is_json_serializable() -> None:
    document = json.loads(json.dumps(rehearse(reference(), "talos=1.14").as_json()))

    assert document["steps"] == [
        {"software": "talos", "from": "1.13.9", "to": "1.14", "brings": {"etcd": "3.7.5"}}
    ]
    assert {
        "rule",
        "severity",
        "components",
        "message",
        "why",
        "evidence",
        "fix",
        "source",
        "step",
        "lacks_input",
        "accepted",
    } == set(document["findings"][0])


TEMPLATE = """\
kind: Cluster
name: shop
kubernetes: {version: v1.34.2}
talos: {version: v1.13.0}
patches:
  - name: etcd
    inline:
      cluster:
        proxy: {mode: ipvs}
        etcd: {extraArgs: {experimental-max-learners: "2"}}
      machine:
        install: {extraKernelArgs: [console=ttyS0], grubUseUKICmdline: USED}
---
{kind: ControlPlane, machines: [m-1, m-2, m-3]}
"""


@pytest.mark.parametrize("used", [True, False])
def test_omni_template_flags_are_cited_by_line(used: bool, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text(TEMPLATE.replace("USED", str(used).lower()))

    rehearsal = rehearse(import_design(file).topology, "talos=1.14,kubernetes=1.35")

    findings = {f.rule: f.evidence for f in rehearsal.findings}
    assert "shop.yaml:10" in findings["etcd-experimental-arguments-gone"]
    assert "shop.yaml:9" in findings["ipvs-is-on-its-way-out"]
    assert ("kernel-arguments-are-dropped" in findings) is not used
