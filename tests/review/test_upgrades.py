"""Tests of the upgrade review: step order, and an affected and an unaffected design for each vendor change."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from examples import design, merged, read

from meshlab.importers import import_design
from meshlab.live.talos.config_schema.minors import MINORS
from meshlab.model import Topology
from meshlab.model.errors import InputError
from meshlab.model.spec import reference
from meshlab.review import Finding
from meshlab.review.upgrade import CHANGES, Rehearsal, rehearse
from meshlab.review.versions.compatibility import numbers, span

HERE = Path(__file__).parent
EXAMPLES = {
    id: example
    for file in sorted((HERE / "upgrade").glob("*.yaml"))
    for id, example in read(f"upgrade/{file.name}").items()
}
BY_ID = {change.id: change for change in CHANGES}
OMNI = {"versions": {"omni": "v1.14.0"}, "orchestrator": {"name": "omni", "hosted": "self"}}
CAREFUL = {"networks": {"time-servers": ["time.small.example"]}, **OMNI}
"""The small design needs an explicit time server and a recent Omni to upgrade without warnings."""


def careful(*changes: dict[str, Any]) -> Topology:
    """Return the upgrade-ready design with these patches applied in order."""
    patch: dict[str, Any] = CAREFUL
    for change in changes:
        patch = merged(patch, change)
    return design(patch)


def of(id: str, kind: str) -> list[Finding]:
    """Return a change's findings for its ``concerned`` or ``sound`` example."""
    example = EXAMPLES[id]
    versions = {"versions": example.get("versions", {})}
    return [
        f for f in rehearse(careful(versions, example.get(kind, {})), example["to"]).findings if f.rule == id
    ]


def refused(to: str, topology: Topology | None = None) -> list[str]:
    """Return the error messages of a rejected upgrade."""
    with pytest.raises(InputError) as error:
        rehearse(topology or careful(), to)
    return [problem.message for problem in error.value.problems]


def steps(rehearsal: Rehearsal) -> list[str]:
    return [str(step) for step in rehearsal.steps]


def test_every_change_has_a_source_and_its_examples_or_is_said_as_not_judged() -> None:
    assert len(BY_ID) == len(CHANGES)
    assert set(EXAMPLES) == {change.id for change in CHANGES if change.concerns}
    assert all(change.source.startswith("https://") for change in CHANGES)
    assert all(change.why and change.fix for change in CHANGES if change.concerns)


@pytest.mark.parametrize("id", sorted(EXAMPLES))
def test_a_change_is_found_in_a_design_that_it_concerns(id: str) -> None:
    (finding,) = of(id, "concerned")

    assert finding.severity == BY_ID[id].severity
    assert finding.components
    assert finding.evidence
    assert "{" not in finding.message


@pytest.mark.parametrize("id", sorted(EXAMPLES))
def test_a_change_is_not_said_to_a_design_that_it_does_not_concern(id: str) -> None:
    assert of(id, "sound") == []


def test_a_careful_design_goes_to_the_newest_of_all_without_a_warning() -> None:
    rehearsal = rehearse(careful(), "talos=1.14,kubernetes=1.37")

    assert [f for f in rehearsal.findings if f.severity != "info"] == []


def test_one_goes_minor_by_minor_and_talos_before_the_kubernetes_that_it_must_run() -> None:
    old = careful({"versions": {"talos": "v1.12.8", "kubernetes": "v1.35.4"}})

    assert steps(rehearse(old, "kubernetes=1.37,talos=1.14.6")) == [
        "talos 1.12.8 to 1.13, with etcd 3.6.12",
        "talos 1.13 to 1.14.6, with etcd 3.7.1",
        "kubernetes 1.35.4 to 1.36",
        "kubernetes 1.36 to 1.37",
    ]


def test_kubernetes_goes_first_where_the_new_talos_would_find_it_too_old() -> None:
    old = careful({"versions": {"talos": "v1.13.9", "kubernetes": "v1.31.4"}})

    assert [step.software for step in rehearse(old, "talos=1.14,kubernetes=1.32").steps] == [
        "kubernetes",
        "talos",
    ]


def test_a_kubernetes_that_the_new_talos_does_not_run_is_an_error_of_that_step() -> None:
    old = careful({"versions": {"talos": "v1.12.8", "kubernetes": "v1.30.4"}})

    findings = {f.rule: f for f in rehearse(old, "talos=1.14").findings}

    assert (findings["kubernetes-talos-mismatch"].severity, findings["kubernetes-talos-mismatch"].step) == (
        "error",
        1,
    )


def test_omni_goes_first_where_it_must_know_the_new_talos() -> None:
    old = careful({"versions": {"omni": "v1.10.4"}})
    rehearsal = rehearse(old, "talos=1.14,omni=1.11")

    assert [step.software for step in rehearsal.steps] == ["omni", "talos"]
    assert "omni-does-not-offer-talos" not in {f.rule for f in rehearsal.findings}


def test_what_must_be_done_before_is_a_step_of_its_own() -> None:
    old = careful({"versions": {"talos": "v1.10.5", "kubernetes": "v1.33.4"}})
    rehearsal = rehearse(old, "talos=1.11")

    assert steps(rehearsal) == ["talos 1.10.5 to 1.10.9", "talos 1.10.9 to 1.11, with etcd 3.6.5"]
    assert {f.rule: f.step for f in rehearsal.findings}["etcd-members-that-come-back"] == 1


def test_an_etcd_of_ones_own_goes_its_own_way() -> None:
    rehearsal = rehearse(careful({"versions": {"etcd": "3.5.21"}}), "etcd=3.7")

    assert steps(rehearsal) == ["etcd 3.5.21 to 3.5.26", "etcd 3.5.26 to 3.6", "etcd 3.6 to 3.7"]
    assert {f.rule for f in rehearsal.findings if f.severity != "info"} == {"etcd-members-that-come-back"}


def test_what_a_spec_cannot_say_is_said_once_as_not_judged() -> None:
    old = careful({"versions": {"talos": "v1.13.9", "kubernetes": "v1.32.4"}})

    (last,) = [f for f in rehearse(old, "talos=1.14,kubernetes=1.36").findings if f.rule == "not-judged"]

    assert "Kubernetes 1.33" in last.message  # meshlab has no release notes for 1.33.
    assert all(BY_ID[id].message in last.message for id in ("no-flexvolume", "no-git-repo-volumes"))
    assert BY_ID["selinux-labels-of-whole-volumes"].message not in last.message  # Applies from 1.37.


@pytest.mark.parametrize(
    ("to", "expected"),
    [
        ("talos=1.12", "current 1.13.9"),
        ("kubernetes=1.36.1", "current 1.36.3"),
        ("omni=1.13", "cannot be undone"),
        ("talos=1.99", "unknown Talos version"),
        ("talos=2.0", "unknown Talos version"),
        ("nomad=1.9", "unknown software 'nomad'"),
        ("talos", "SOFTWARE=VERSION"),
        ("talos=newest", "SOFTWARE=VERSION"),
        (f"talos=1.{'9' * 5000}", "SOFTWARE=VERSION"),
        ("talos=1.14,talos=1.13.9", "twice"),
        ("etcd=3.7", "specify the current etcd"),
        ("vault=1.20", "specify the current Vault"),
    ],
)
def test_invalid_target_is_rejected(to: str, expected: str) -> None:
    (reason,) = refused(to)

    assert expected in reason


def test_all_that_is_wrong_is_said_at_once() -> None:
    assert len(refused("talos=1.12,nomad=1.9,kubernetes=9.9")) == 3


def test_omni_as_a_service_is_upgraded_by_its_vendor() -> None:
    assert "current Omni" in refused("omni=1.14", careful({"orchestrator": {"hosted": "saas"}}))[0]


def test_versions_that_an_import_assumed_are_said_to_be(tmp_path: Path) -> None:
    drawing = tmp_path / "design.md"
    drawing.write_text("```mermaid\nflowchart LR\n  a[k8s-control-01] --> b[worker-1]\n```\n")

    findings = rehearse(import_design(drawing).topology, "talos=1.14").findings

    assert "assumed" in findings[-1].message


def test_where_meshlab_itself_does_not_follow_is_said() -> None:
    known = {f"v{major}.{minor}.0" for major, minor in MINORS}
    row = span("meshlab", "talos")
    assert row
    assert {
        talos for talos in ("v1.11.0", "v1.12.0", "v1.13.0", "v1.14.0") if row.has(numbers(talos))
    } == known

    old = careful({"versions": {"talos": "v1.12.8", "kubernetes": "v1.35.4"}})
    findings = {f.rule: f.step for f in rehearse(old, "talos=1.14").findings}
    assert findings["meshlab-does-not-configure-it"] == 2


def test_where_one_is_already_there_is_no_way_to_go() -> None:
    rehearsal = rehearse(reference(), "talos=1.13,kubernetes=1.36")

    assert (rehearsal.steps, rehearsal.findings) == ((), ())


def test_a_rehearsal_is_plain_data() -> None:
    document = json.loads(json.dumps(rehearse(reference(), "talos=1.14").as_json()))

    assert document["steps"] == [
        {"software": "talos", "from": "1.13.9", "to": "1.14", "brings": {"etcd": "3.7.1"}}
    ]
    assert {"rule", "severity", "components", "message", "why", "evidence", "fix", "source", "step"} == set(
        document["findings"][0]
    )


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
def test_arguments_in_an_omni_template_are_found_with_their_lines(used: bool, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text(TEMPLATE.replace("USED", str(used).lower()))

    rehearsal = rehearse(import_design(file).topology, "talos=1.14,kubernetes=1.35")

    findings = {f.rule: f.evidence for f in rehearsal.findings}
    assert "shop.yaml:10" in findings["etcd-experimental-arguments-gone"]
    assert "shop.yaml:9" in findings["ipvs-is-on-its-way-out"]
    assert ("kernel-arguments-are-dropped" in findings) is not used
