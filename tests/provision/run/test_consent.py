"""No run starts without its consent, and no step acts without asking the guards.

`test_start.py` takes the refusals through every entry point, with real runners.
"""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.fake_operations import make_plan, make_step
from meshlab.live.checks import CheckResult
from meshlab.provision.doctor.checklist import Checklist
from meshlab.provision.doctor.preflight import Preflight, PreflightFailed
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.data_loss import DataLoss
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.run import attempt, start
from meshlab.provision.state.approval import NotApproved, format_approval_phrase
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.talos.disks import OccupiedDisk
from support.provision.guard_plans import make_reboot_step
from support.provision.operation_context import make_context

QUOTA = CheckResult("aws.quota", "fail", "too few vCPUs", "raise the quota")
DISK = OccupiedDisk("disk.contents/worker-1", "fail", "not empty", "name it", "worker-1:sda:S4X9")
REBOOT = make_reboot_step(Path(), "master-1")
PLAN = make_plan(
    REBOOT, purpose="maintenance", losses=(DataLoss(REBOOT.id, "master-1", "shop/db", "volume"),)
)
PHRASE = format_approval_phrase(PLAN)
CONSENT = f"{PHRASE} wipe shop/db"
WRONG = "apply 00000000 wipe shop/db"


@pytest.fixture
def try_start(cluster, target, monkeypatch):
    """A function that starts `PLAN`, without a runner. `typed` answers the prompt; None forbids the prompt."""
    monkeypatch.setattr(start, "_require_current_state", lambda *_: None)
    monkeypatch.setattr(start, "_approve_and_start", lambda *_: None)

    def call(typed, *, failed_checks=(), down=(), **options):
        checks = Preflight(Checklist(failed_checks), failed_checks)
        monkeypatch.setattr(start, "preflight", lambda *_: checks)
        monkeypatch.setattr(start, "open_live_guard", lambda *_: nullcontext(Guard(cluster, lambda: down)))

        def prompt(_):
            assert typed is not None, "the user was asked to approve a plan that cannot start"
            return typed

        handle = SimpleNamespace(plan=PLAN, topology=cluster, target=target, started=False)
        return start.start_if_new(handle, prompt, start.PauseOptions(), **options)

    return call


def test_a_wrong_phrase_at_the_prompt_is_refused(try_start):
    with pytest.raises(NotApproved):
        try_start(WRONG)


def test_a_wrong_phrase_in_advance_is_refused_before_the_checks(try_start):
    with pytest.raises(NotApproved):
        try_start(None, offered_phrase=WRONG, failed_checks=(QUOTA,))


def test_a_failed_check_is_refused_before_the_prompt(try_start):
    with pytest.raises(PreflightFailed):
        try_start(None, failed_checks=(QUOTA,))


def test_a_last_copy_must_be_named(try_start):
    with pytest.raises(NotApproved):
        try_start(PHRASE)
    assert try_start(CONSENT)


def test_an_occupied_disk_must_be_named(try_start):
    with pytest.raises(PreflightFailed):
        try_start(CONSENT, failed_checks=(DISK,))
    assert try_start(f"{CONSENT} wipe {DISK.disk}", failed_checks=(DISK,))


def test_a_risk_to_quorum_needs_the_override_phrase(try_start):
    with pytest.raises(Refused):
        try_start(CONSENT, down=["master-2"])
    with pytest.raises(NotApproved):
        try_start(CONSENT, down=["master-2"], override="override 00000000")
    assert try_start(CONSENT, down=["master-2"], override=format_approval_phrase(PLAN, "override"))


@pytest.mark.parametrize("guard", ["quorum", "application", "destroy", "data"])
def test_a_step_does_not_act_if_a_guard_refuses(fake_cloud, target, monkeypatch, guard):
    def refuse(*_, **__):
        raise StepFailed(guard, "needs-you")

    gate = SimpleNamespace(admit=refuse, check=refuse)
    arguments = {
        "quorum": {"gate": gate},
        "application": {"application_gate": gate},
        "destroy": {"destroy_gate": gate},
        "data": {},
    }
    if guard == "data":
        monkeypatch.setattr(attempt, "guard_data", refuse)
    step = make_step(fake_cloud.path, "wipe", "named")
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        context = make_context(target, journal)
        with pytest.raises(StepFailed, match=guard):
            attempt.StepAttempt("run", step, context, journal, lambda *_: None, **arguments[guard]).execute()
    assert fake_cloud.log() == []
