"""Without shared state: a copy that is behind is refused, and an outdated backup is reported."""

from __future__ import annotations

import pytest

from fakes.fake_operations import make_plan
from fakes.team import TOPOLOGY, Team
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.managed_state import read_managed_state
from meshlab.importers.snapshot import Snapshot
from meshlab.model import InputError
from meshlab.provision.notices import UNCHECKED_REVISION_MESSAGE, describe_unreachable_steps
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import handover, start
from meshlab.provision.state.backups import describe_outdated_backup, record_backup, restore_over
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.revision import Revision, StaleState
from meshlab.provision.state.secret_store import SecretStore
from support.clock import WAIT_TIMEOUT_S


@pytest.fixture
def team(tmp_path, monkeypatch):
    """Bob's store is a backup of Alice's."""
    team = Team(tmp_path, monkeypatch, shared=False)
    team.alice.apply("init")
    team.bob.workspace.create()
    team.alice.store.copy_to(team.bob.store)
    return team


@pytest.mark.parametrize("change", ["rekey", "reboot"])
def test_copy_that_is_behind_is_refused_until_a_newer_backup_is_restored(team, change, monkeypatch):
    plan = team.alice.plan("rekey")
    monkeypatch.setenv("LOGNAME", "bob")
    team.bob.apply(change)
    sent = len(team.requests)
    with pytest.raises(StaleState, match=f"bob@.*{Revision.read(team.bob.store).time}"):
        team.alice.plan("reboot")
    with pytest.raises(StaleState):
        team.alice.apply(plan=plan)
    with monkeypatch.context() as patch, pytest.raises(Busy):  # The runner has its own check.
        patch.setattr(start, "require_current", lambda *_: True)
        team.alice.apply(plan=plan)
    assert len(team.requests) == sent

    with pytest.raises(InputError):
        restore_over(team.bob.workspace, team.alice.store, [])
    before = team.alice.store.read_all()
    old_store = restore_over(team.alice.workspace, team.bob.store, [])
    assert SecretStore(old_store, team.alice.workspace.secret_store_key).read_all() == before
    assert team.alice.apply("reboot").steps() == {"reboot": "done"}


def test_backup_is_current_until_a_key_changes(team):
    assert describe_outdated_backup(team.alice.workspace)
    record_backup(team.alice.store, team.bob.store)
    team.alice.apply("reboot")
    assert not describe_outdated_backup(team.alice.workspace)
    assert handover.catch_up(TOPOLOGY, team.bob.target)
    team.alice.apply("rekey")
    assert "key 2" in describe_outdated_backup(team.alice.workspace)
    with pytest.raises(StaleState):
        team.bob.plan("reboot")


def test_accepting_the_loss_makes_the_other_copy_stale(team):
    team.bob.apply("reboot")
    handover.accept_loss(TOPOLOGY, team.alice.target)
    assert team.alice.apply("reboot").outcome is Outcome.DONE
    with pytest.raises(StaleState):
        team.bob.plan("reboot")


def test_recovery_without_the_lease_warns_and_its_copy_is_recognized_as_diverged(team):
    team.bob.apply("reboot")
    team.is_lease_reachable = False
    team.alice.apply("rekey", purpose="recovery")
    run = team.alice.apply("rekey", purpose="recovery")
    assert handover.NO_LEASE_WARNING in team.alice.warnings
    assert run.records()[0].kind is RecordKind.RUN
    team.is_lease_reachable = True
    assert Revision.read(team.alice.store).serial > Revision.read(team.bob.store).serial
    with pytest.raises(StaleState):
        team.alice.plan("reboot")


@pytest.mark.parametrize("is_reachable", [True, False])
def test_plan_and_status_say_when_the_revision_was_not_checked(team, monkeypatch, is_reachable):
    team.is_lease_reachable = is_reachable
    monkeypatch.setattr(PlanRequest, "_build_plan", lambda *_: make_plan())
    plan = PlanRequest().plan(TOPOLOGY, team.alice.target)
    managed = read_managed_state(TOPOLOGY, team.alice.target, Snapshot(), WAIT_TIMEOUT_S)
    for lines in (describe_unreachable_steps(plan), ClusterStatus(TOPOLOGY, Snapshot(), managed).notes):
        assert (UNCHECKED_REVISION_MESSAGE in lines) != is_reachable
