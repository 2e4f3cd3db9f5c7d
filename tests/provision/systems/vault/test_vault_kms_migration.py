"""End to end with HashiCorp Vault on an emulated cluster: bring-up, then seal migration to or from AWS KMS."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.aws import keys as on_aws
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import dump, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.rotation.seal import plan_reseal
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from support.doc_snippets import run_example
from support.e2e_cluster import (
    CRASH_POINTS,
    FULL_CRASH_MATRIX,
    load_isolated_reference,
    run_through_crashes,
    skip_read_only_crashes,
    start,
)
from support.vault_servers import IMAGES, require_server_binary

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.vendor]
PODS = ["vault-0", "vault-1", "vault-2"]


@pytest.fixture
def moved(tmp_path: Path) -> Topology:
    """The reference cluster's control plane, without workers."""
    require_server_binary("vault")
    full_cluster = load_isolated_reference(tmp_path)
    chains = [component.name for component in full_cluster.workloads if component.role != "vault"]
    path = tmp_path / "masters.yaml"
    path.write_text(
        dump(
            full_cluster.without("workers", *chains, *(component.name for component in full_cluster.workers))
        )
    )
    return load(path)


@pytest.fixture
def embedded(moved: Topology, tmp_path: Path) -> Iterator[Target]:
    yield lifecycle.up(Path(moved.origin), state=tmp_path / "state")
    lifecycle.down(tmp_path / "state")


def with_seal(cluster: Topology, seal: str) -> Topology:
    """The cluster with HashiCorp's image, this seal, and elections of 2 s."""
    workload = next(component for component in cluster.workloads if component.role == "vault")
    group = next(component for component in cluster.raft_groups if component.name == workload.group)
    cluster = cluster.with_component(replace(group, heartbeat=2.0, election=2.0, lease=1.0))
    return cluster.with_component(replace(workload, image=IMAGES["vault"], seal=seal))


@pytest.mark.parametrize(("first", "then"), [("shamir", "awskms"), ("awskms", "shamir")])
def test_seal_migration_survives_runner_kills(
    moved: Topology, embedded: Target, first: str, then: str, fake_runner: tuple[str, ...], tmp_path: Path
) -> None:
    """The runner is killed three times per step; in the full matrix five times, with API faults."""
    before = with_seal(moved, first)
    after = with_seal(moved, then)
    run = start(plan_bringup(before, embedded), before, embedded)
    assert run.wait() is Outcome.DONE, run.text

    plan = plan_reseal(after, embedded)
    second = [step.id for step in plan if step.operation == "vault.start-anew"][1]
    marks = tmp_path / "marks"
    refusals = []
    marks.mkdir()

    def replan() -> Plan:
        with Journal(Workspace.ensure(embedded, plan.cluster).journal) as journal:
            begun = bool(journal.read_step_records(second))
        if begun and not refusals:
            with pytest.raises(StepFailed, match="seal migration is unfinished") as refused:
                plan_bringup(before, embedded)
            refusals.append(refused)
        return plan_reseal(after, embedded)

    control = SupervisorClient.load(embedded.directory)
    spared = skip_read_only_crashes(plan, marks)
    control.call("/fault", {"fault": "weather", "seed": 3 if FULL_CRASH_MATRIX else None})
    with pytest.MonkeyPatch.context() as patched:
        patched.setenv(
            "MESHLAB_TEST_KILL_EACH",
            CRASH_POINTS if FULL_CRASH_MATRIX else "before-intent after-intent after-effect",
        )
        patched.setenv("MESHLAB_TEST_KILL_MARK", str(marks))
        run_through_crashes(plan, after, embedded, fake_runner, marks, replan)
    control.call("/fault", {"fault": "weather"})
    print(f"{len(list(marks.iterdir())) - spared} kills in {len(plan)} steps")
    assert refusals

    with open_context(embedded, moved.name) as context:
        with connect_to_active(context, PODS) as client:
            assert (client.read_seal().kind, client.audit_devices()) == (then, ("file/", "stdout/"))
        assert bool(keys.get_current_keys(context.secret_store).recovery_keys) == (then == "awskms")
        assert on_aws.role_exists(context.connections.aws, f"{moved.name}-vault") == (then == "awskms")
    with pytest.raises(CannotPlan, match=f"already uses the {then} seal"):
        plan_reseal(after, embedded)
    remaining = {step.id for step in plan_bringup(after, embedded).changes if step.intent == "ensure"}
    assert remaining == {"aws/launch-template"}


def test_documented_migration(
    moved: Topology, embedded: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = with_seal(moved, "shamir")
    run = start(plan_bringup(before, embedded), before, embedded)
    assert run.wait() is Outcome.DONE, run.text
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").write_text(dump(with_seal(moved, "awskms")))
    embedded.save("prod.json")

    run_example("--migrate-seal")

    with open_context(embedded, moved.name) as context, connect_to_active(context, PODS) as client:
        assert client.read_seal().kind == "awskms"
