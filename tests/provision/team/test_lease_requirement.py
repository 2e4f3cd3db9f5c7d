"""Without shared state: a run that cannot reach the cluster's lease changes nothing, except in a recovery."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.fake_operations import make_plan, make_step
from fakes.talos_site import shared_bundle
from fakes.team import TOPOLOGY, Team
from meshlab.live.clients import Clients
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.distributed_lease import LEASE_S
from meshlab.provision.run.lease_backends import KubernetesLeaseBackend
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.state.records import Outcome

READ_LEASE = KubernetesLeaseBackend.read
"""`Team` replaces it."""


@pytest.fixture
def team(tmp_path, monkeypatch):
    team = Team(tmp_path, monkeypatch, shared=False)
    team.alice.target = replace(team.alice.target, timeouts=replace(team.alice.target.timeouts, retries=0.0))
    return team


def test_a_run_stops_until_the_lease_answers(team):
    team.is_lease_reachable = False
    run = team.alice.apply("reboot")
    assert (run.outcome, team.requests) == (Outcome.NEEDS_YOU, [])
    assert "--skip-check lease" in run.text

    team.is_lease_reachable = True
    assert team.alice.apply().outcome is Outcome.DONE


def test_a_run_that_loses_its_lease_starts_no_further_step(team):
    def cut_off(event):
        if event == "before request":
            team.is_lease_reachable = False
            team.clock.sleep(LEASE_S)

    team.on_event = cut_off
    run = team.alice.apply("reboot", "rekey")
    assert run.outcome is Outcome.FAILED
    assert {step for _, _, step in team.requests} == {"reboot"}


def test_a_recovery_needs_no_lease(team):
    team.is_lease_reachable = False
    assert team.alice.apply("reboot", purpose="recovery").outcome is Outcome.DONE


def test_only_the_first_bring_up_needs_no_lease(team):
    team.is_lease_reachable = False
    outcomes = []
    for serial in range(2):
        plan = make_plan(make_step("", "kubernetes/nodes", "team-reboot"), purpose="bring-up", serial=serial)
        outcomes.append(team.alice.apply(plan=plan).outcome)
    assert outcomes == [Outcome.DONE, Outcome.NEEDS_YOU]


@pytest.mark.parametrize("has_stopped", [False, True])
def test_the_operator_can_declare_one_run_a_repair(team, has_stopped):
    team.is_lease_reachable = False
    plan = team.alice.plan("reboot")
    if has_stopped:
        team.alice.apply(plan=plan)
    run = RunHandle(plan, TOPOLOGY, team.alice.target)
    if not start_if_new(run, lambda phrase: phrase, PauseOptions(), skip_checks=["lease"]):
        run.resume()
    assert run.outcome is Outcome.DONE
    assert team.alice.apply("reboot").outcome is Outcome.NEEDS_YOU


def test_a_run_with_only_a_talosconfig_stops(team, monkeypatch):
    monkeypatch.setattr(KubernetesLeaseBackend, "read", READ_LEASE)
    config = Talosconfig.issue(shared_bundle(), TOPOLOGY.name, endpoints=["127.0.0.1"])
    team.alice.target = replace(team.alice.target, clients=Clients(talos=config))
    run = team.alice.apply("reboot")
    assert (run.outcome, team.requests) == (Outcome.NEEDS_YOU, [])
    assert "pass kubernetes=" in run.text
