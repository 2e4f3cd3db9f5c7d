"""Following a rule's fix removes the finding, adds no error, and gives a spec that `plan` accepts.

`fixes/` has, for each rule, one patch to its failing example for each alternative in the fix. In these patches, null
also removes a key. A rule whose fix is not a change to the spec has the reason instead.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from examples import HERE, apply_patch, design, load_examples, read_yaml
from fix_checks import check_fix, complete

import meshlab
from fakes.fake_operations import make_fast_target
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.vault.steps import add_vault_steps
from meshlab.review import RULES, review

EXAMPLES = load_examples()
FIXES = {
    rule: fixes
    for file in sorted(HERE.glob("fixes/*.yaml"))
    for rule, fixes in read_yaml(f"fixes/{file.name}").items()
}
CASES = [
    (rule, index) for rule, fixes in FIXES.items() if isinstance(fixes, list) for index in range(len(fixes))
]


def test_every_rule_has_a_tested_fix() -> None:
    assert {rule for rule, fixes in FIXES.items() if fixes} == {rule.id for rule in RULES}
    # A warning or an error that no spec can remove would fail every review.
    assert all("info" in EXAMPLES[rule] for rule, fixes in FIXES.items() if isinstance(fixes, str))


@pytest.mark.parametrize(("rule", "index"), CASES)
def test_fix_works(rule: str, index: int, tmp_path: Path) -> None:
    (severity,) = set(EXAMPLES[rule]) - {"sound"}
    faulty = apply_patch(read_yaml("small.yaml"), EXAMPLES[rule][severity])
    fixed = apply_patch(faulty, FIXES[rule][index])

    check_fix(rule, complete(faulty, rule), complete(fixed, rule), tmp_path)


@pytest.mark.parametrize(
    "image", ["openbao/openbao:2.7.2", "openbao/openbao", "openbao/openbao:2.6.2", "hashicorp/vault:2.0.4"]
)
def test_kms_seal_is_advised_for_every_image(image: str, tmp_path: Path) -> None:
    cluster = meshlab.reference().update("vault-server", image=image)
    changed = cluster.update("vault-server", seal="awskms").topology
    (finding,) = (f for f in review(cluster.topology) if f.rule == "shamir-seal-needs-people")

    assert "seal: awskms" in finding.fix
    check_fix(finding.rule, cluster.topology, changed, tmp_path)


def test_kms_seal_is_neither_advised_nor_planned_outside_ec2(tmp_path: Path) -> None:
    cluster = meshlab.reference().update("master-3", site="dc-1", address="10.40.0.99")
    changed = cluster.update("vault-server", seal="awskms").topology
    (finding,) = (f for f in review(cluster.topology) if f.rule == "shamir-seal-needs-people")

    assert "seal: awskms" not in finding.fix
    with pytest.raises(CannotPlan, match="master-3; set `seal: shamir`"):
        add_vault_steps(PlanBuilder(changed, make_fast_target(tmp_path)))


@pytest.mark.parametrize("budget", [{"min-available": 3}, {"min-available": "100%"}, {"max-unavailable": 0}])
def test_a_replica_is_advised_only_if_it_unblocks_the_drain(budget: dict[str, Any]) -> None:
    def list_fixes(replicas: int) -> list[str]:
        topology = design({"applications": {"web": {"replicas": replicas, "disruption-budget": budget}}})
        return [finding.fix for finding in review(topology) if finding.rule == "budget-blocks-drain"]

    assert ("replica" in list_fixes(3)[0]) == (not list_fixes(4))


@pytest.mark.parametrize("kubernetes", ["v1.28.0", "v1.30.0"])
def test_only_talos_versions_that_a_plan_accepts_are_advised(kubernetes: str, tmp_path: Path) -> None:
    cluster = meshlab.reference().update("versions", kubernetes=kubernetes)
    (finding,) = (f for f in review(cluster.topology) if f.rule == "kubernetes-talos-mismatch")
    for_kubernetes, _, for_talos = finding.fix.partition("Talos")

    for key, text in (("kubernetes", for_kubernetes), ("talos", for_talos)):
        for minor in re.findall(r"\d+\.\d+", text):
            check_fix(
                finding.rule,
                cluster.topology,
                cluster.update("versions", **{key: f"v{minor}.0"}).topology,
                tmp_path,
            )
