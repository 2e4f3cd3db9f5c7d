"""One table of refusals, run through the Python API, the command line and the notebook panel."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fakes.fake_operations import FakeCloud, make_fast_target, make_plan, make_step
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.commands.cli import app
from meshlab.live.checks import CheckResult
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import InputError, State
from meshlab.model.spec import reference
from meshlab.provision.doctor import preflight
from meshlab.provision.doctor.checklist import Checklist
from meshlab.provision.doctor.preflight import PreflightFailed
from meshlab.provision.guard import live_membership
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.data_loss import DataLoss
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.plan import Action
from meshlab.provision.plan.step import Effect
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import runner
from meshlab.provision.run.attach import RunStillOpen, attach, list_open_runs
from meshlab.provision.state.approval import NotApproved
from meshlab.provision.systems.operations import OPERATIONS
from meshlab.provision.systems.talos.disks import OccupiedDisk

CLUSTER = reference()
QUOTA = CheckResult("aws.quota", "fail", "too few vCPUs", "raise the quota")
DISK = OccupiedDisk("disk.contents/worker-1", "fail", "not empty", "name it", "worker-1:sda:S4X9")
LAST_COPY = DataLoss("install", "master-1", "shop/data-db-0", "local volume")
WRONG = "apply 00000000"


@dataclass(frozen=True)
class Case:
    """A situation and its refusal. In `phrase`, ``{}`` stands for the plan's own phrase."""

    refusal: type[Exception] | None
    phrase: str = "{}"
    checks: tuple[CheckResult, ...] = ()
    skip: tuple[str, ...] = ()
    down: tuple[str, ...] = ()
    operation: str = "fake.named"
    other_run: bool = False
    losses: tuple[DataLoss, ...] = ()


CASES = {
    "approved": Case(None),
    "empty phrase": Case(NotApproved, ""),
    "another plan's phrase": Case(NotApproved, WRONG),
    "wipe without a name": Case(NotApproved, "{} wipe"),
    "failed check": Case(PreflightFailed, checks=(QUOTA,)),
    "skipped check": Case(None, checks=(QUOTA,), skip=("aws.quota",)),
    "misspelled check": Case(InputError, checks=(QUOTA,), skip=("aws.quote",)),
    "occupied disk": Case(PreflightFailed, checks=(DISK,)),
    "occupied disk skipped": Case(PreflightFailed, checks=(DISK,), skip=("disk.contents",)),
    "another disk named": Case(PreflightFailed, "{} wipe worker-1:sda:OTHER", checks=(DISK,)),
    "occupied disk named": Case(None, f"{{}} wipe {DISK.disk}", checks=(DISK,)),
    "last copy": Case(NotApproved, losses=(LAST_COPY,)),
    "other data named": Case(NotApproved, "{} wipe shop/data-db-1", losses=(LAST_COPY,)),
    "last copy named": Case(None, "{} wipe shop/data-db-0", losses=(LAST_COPY,)),
    "quorum at risk": Case(Refused, down=("master-2",)),
    "unbound client": Case(CannotPlan, operation="aws.vpc-dns"),
    "another run is paused": Case(RunStillOpen, other_run=True),
    "phrase before checks": Case(NotApproved, WRONG, checks=(QUOTA,)),
    "phrase before quorum": Case(NotApproved, WRONG, down=("master-2",)),
    "checks before quorum": Case(PreflightFailed, checks=(QUOTA,), down=("master-2",)),
    "quorum before wipe consent": Case(Refused, checks=(DISK,), down=("master-2",)),
}


def through_api(plan: ClusterPlan, phrase: str, skip: tuple[str, ...]) -> None:
    plan.apply(phrase, skip_checks=skip)


def through_command(plan: ClusterPlan, phrase: str, skip: tuple[str, ...]) -> None:
    words = ["apply", "reference", "--approve", phrase, *(f"--skip-check={name}" for name in skip)]
    assert CliRunner().invoke(app, words, catch_exceptions=False).exit_code == 0


def through_panel(plan: ClusterPlan, phrase: str, skip: tuple[str, ...]) -> None:
    plan.widget(skip_checks=skip).apply(phrase)


@pytest.fixture
def target(tmp_path: Path) -> Iterator[Target]:
    bound = replace(make_fast_target(tmp_path / "state"), clients=Clients())
    yield bound
    for run in list_open_runs(bound, CLUSTER.name):
        attach(bound, CLUSTER.name, run).end()


@pytest.mark.parametrize("start", [through_api, through_command, through_panel])
@pytest.mark.parametrize("case", CASES.values(), ids=list(CASES))
def test_every_entry_point_decides_alike(
    case: Case, start: Callable[..., None], target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if case.other_run:
        steps = (make_step(FakeCloud(tmp_path / name).path, name, "named") for name in "ab")
        other = ClusterPlan(make_plan(*steps), CLUSTER, target)
        other.apply(other.approval, step=True)
    monkeypatch.setattr(OPERATIONS[case.operation], "destroys", Destroys.INSTALL_DISK)
    cloud = FakeCloud(tmp_path / "cloud")
    reboot = Effect("master-1", during=State.BOOTING)
    step = make_step(cloud.path, "install", "named", operation=case.operation, effects=(reboot,))
    join = make_step(cloud.path, "join", "named", "install")
    actions = {"install": Action.CHANGE, "join": Action.CREATE}
    plan = ClusterPlan(make_plan(step, join, actions=actions, losses=case.losses), CLUSTER, target)
    monkeypatch.setattr(preflight, "check_plan", lambda *_: Checklist(case.checks))
    for module in (live_membership, runner):
        monkeypatch.setattr(module, "create_guard", lambda *_, **__: Guard(CLUSTER, lambda: case.down))
    monkeypatch.setattr(PlanRequest, "plan", lambda *_, **__: plan.plan)
    monkeypatch.setattr("meshlab.commands.bringup.options.resolve_target", lambda *_, **__: target)
    phrase = case.phrase.format(plan.approval)

    if case.refusal is None:
        start(plan, phrase, case.skip)
        assert (plan.run.wait().state, len(cloud.log())) == ("done", 2)
    else:
        with pytest.raises(case.refusal):
            start(plan, phrase, case.skip)
        assert (plan.run, cloud.log()) == (None, [])
