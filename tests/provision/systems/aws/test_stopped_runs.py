"""A stopped run reports what AWS bills, and an AWS-only destroy ends those charges without Omni."""

from __future__ import annotations

import asyncio
import json
import socket
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.omni_site import OmniSite, start_omni_site
from fakes.talos_site import call
from meshlab.api.provisioning.options import build_request
from meshlab.api.provisioning.runs import Run
from meshlab.commands import cli
from meshlab.commands.output import print_error
from meshlab.live import private_file
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target
from meshlab.model import InputError, LiveError, Topology
from meshlab.provision.bringup import destroy
from meshlab.provision.notices import format_destroy_notices
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan, Purpose
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.interactive import watch
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.views.panels.components.run_status import get_idle_billing, render_billing
from support.provision.aws_account import EmulatedAccount, build_aws_steps, instant

__all__ = ["instant"]
NODE_USD_PER_MONTH = 0.192 * 730.5 + 0.005 * 730.5 + 100 * 0.08
"""USD per month for an m6i.xlarge, a public IPv4 address and 100 GiB of gp3 in us-east-1."""


def record_stopped_run(
    cluster: Topology,
    target: Target,
    rows: dict[str, RecordKind],
    outcome: Outcome,
    purpose: Purpose = "bring-up",
) -> RunHandle:
    """Record a run that stopped after these journal rows."""
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        plan_steps = build_aws_steps(cluster, target, purpose)
        plan = Plan("test", purpose, "hybrid", "live", "direct", plan_steps, serial=journal.next_serial())
        journal.begin(plan.run, plan.hash, purpose, plan.serial)
        for step, kind in rows.items():
            journal.add(plan.run, step, kind, data={"id": f"id-of-{step}"})
        journal.set_outcome(plan.run, outcome, "stopped")
    return RunHandle(plan, cluster, target)


def get_charges(run: RunHandle) -> dict[str, tuple[float, bool]]:
    resources = Run(run).billing["resources"]
    return {
        resource["step"]: (round(resource["usd_per_month"], 2), resource["confirmed"])
        for resource in resources
    }


@pytest.mark.parametrize("outcome", [Outcome.FAILED, Outcome.RUNNING, Outcome.NEEDS_YOU])
def test_stopped_run_reports_charges_everywhere(
    cluster: Topology,
    target: Target,
    outcome: Outcome,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    done = dict.fromkeys(
        ("aws/vpc", "aws/disk-key", "aws/master-1", "aws/address-master-1"), RecordKind.RESULT
    )
    run = record_stopped_run(cluster, target, done | {"aws/master-2": RecordKind.INTENT}, outcome)
    assert get_charges(run) == {
        "aws/disk-key": (1.0, True),
        "aws/master-1": (151.91, True),
        "aws/master-2": (151.91, False),
    }

    with pytest.raises(LiveError) as caught:
        Run(run, progress=False).wait()
    monkeypatch.setattr(sys, "argv", ["meshlab", "--json"])
    print_error(caught.value)
    out, err = capsys.readouterr()
    assert json.loads(out)["billing"] == run.read_status().to_dict()["billing"]
    assert json.loads(out)["billing"]["usd_per_hour"] == pytest.approx((2 * NODE_USD_PER_MONTH + 1) / 730.5)
    for text in (err, " ".join(Run(run).notes), render_billing(get_idle_billing(run.read_status()))):
        assert all(value in text for value in ("304.82", "id-of-aws/master-1", "meshlab destroy"))


def test_ctrl_c_reports_the_charges(cluster: Topology, target: Target) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    lines: list[str] = []
    with pytest.raises(KeyboardInterrupt):
        watch(
            record_stopped_run(cluster, target, {"aws/master-1": RecordKind.RESULT}, Outcome.RUNNING),
            lines.append,
            interrupt,
            "",
        )
    assert "151.91" in " ".join(lines)


def test_charges_span_runs_and_end_with_each_removal(cluster: Topology, target: Target) -> None:
    assert (
        get_charges(record_stopped_run(cluster, target, {"aws/vpc": RecordKind.RESULT}, Outcome.FAILED)) == {}
    )
    created = dict.fromkeys(("aws/master-1", "aws/address-master-1", "aws/master-2"), RecordKind.RESULT)
    assert Run(record_stopped_run(cluster, target, created, Outcome.DONE)).billing is None
    partial = record_stopped_run(
        cluster, target, {"remove/aws/master-1": RecordKind.RESULT}, Outcome.FAILED, "destroy"
    )
    assert get_charges(partial) == {"aws/master-2": (151.91, True), "aws/address-master-1": (3.65, True)}
    record_stopped_run(cluster, target, {"verify/nothing-left": RecordKind.RESULT}, Outcome.DONE, "destroy")
    assert get_charges(record_stopped_run(cluster, target, {}, Outcome.FAILED)) == {}


def test_instances_are_unconfirmed_after_a_terminated_launch(cluster: Topology, target: Target) -> None:
    created = dict.fromkeys(("aws/disk-key", "aws/master-1", "aws/master-2"), RecordKind.RESULT)
    run = record_stopped_run(cluster, target, created, Outcome.FAILED)
    for step, kind, text, unconfirmed in (
        ("aws/running", RecordKind.FAILED, "the run was stopped", []),
        ("aws/running", RecordKind.FAILED, "i-1 is terminated: KMS", ["aws/master-1", "aws/master-2"]),
        ("aws/master-1", RecordKind.RESULT, "", ["aws/master-2"]),
        ("aws/running", RecordKind.RESULT, "", []),
    ):
        with Lease(Workspace.ensure(target, "hybrid")) as journal:
            journal.add(run.plan.run, step, kind, text)
        assert [name for name, (_, confirmed) in get_charges(run).items() if not confirmed] == unconfirmed
    assert "--destroy --policy" in Run(run).billing["how_to_stop"]


def test_the_destroy_policy_is_available_without_permissions(
    instant: EmulatedAccount, cluster: Topology, tmp_path: Path
) -> None:
    assert instant.execute(instant.plan(cluster, only="aws/vpc")) is Outcome.DONE
    instant.cloud.caller.policy = {"Statement": []}
    with pytest.raises(StepFailed, match="--destroy --policy"):
        destroy(cluster, instant.target, aws_only=True)
    instant.target.save(tmp_path / "target.json")
    files = ["--target", str(tmp_path / "target.json"), "-o", str(tmp_path / "policies")]
    cli.app(["plan", "reference", "--destroy", "--policy", *files], standalone_mode=False)
    instant.cloud.caller.policy = json.loads((tmp_path / "policies/iam.json").read_text())
    assert instant.execute(destroy(cluster, instant.target, aws_only=True)) is Outcome.DONE, (
        instant.last_run_message
    )


def test_an_unreachable_omni_suggests_an_aws_only_destroy(
    instant: EmulatedAccount, cluster: Topology
) -> None:
    assert instant.execute(instant.plan(cluster, only="aws/vpc")) is Outcome.DONE
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        target = replace(
            instant.target, mode="omni", omni_endpoint=f"http://127.0.0.1:{closed.getsockname()[1]}"
        )
        private_file.write(
            target.directory / KEY_FILE, ServiceAccount.generate("key").environment_value().reveal()
        )
        assert "--aws-only" in " ".join(format_destroy_notices(destroy(cluster, target), ()))
        plan = destroy(cluster, target, aws_only=True)
    assert not plan.unreachable_steps and [step.id for step in plan.changes] == ["remove/aws/vpc"]


@pytest.mark.parametrize("options", [{}, {"destroy": True, "leave_out": "worker-1"}])
def test_aws_only_needs_a_plain_destroy(cluster: Topology, options: dict[str, Any]) -> None:
    with pytest.raises(InputError, match="aws_only"):
        build_request(cluster, {"aws_only": True, **options})


@pytest.mark.long
def test_aws_only_destroy_works_without_omni_access(
    instant: EmulatedAccount, cluster: Topology, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert instant.execute(instant.plan(cluster)) is Outcome.DONE

    def scenario(omni: OmniSite) -> None:
        instant.target = target = replace(omni.configure_target(instant.target), mode="omni")
        (target.directory / KEY_FILE).write_text(
            ServiceAccount.generate("expired").environment_value().reveal()
        )
        with pytest.raises(StepFailed, match="--aws-only"):
            destroy(cluster, target)
        preview = destroy(cluster, target, aws_only=True, compare_live=False)
        assert (
            PlanRequest.from_plan(preview, cluster).format_command("spec")
            == "meshlab destroy spec --aws-only"
        )

        target.save(tmp_path / "target.json")
        arguments = [
            "destroy",
            "reference",
            "--target",
            str(tmp_path / "target.json"),
            "--aws-only",
            "--yes",
            "--json",
        ]
        cli.app(arguments, standalone_mode=False)

        result = json.loads(capsys.readouterr().out)
        assert (result["outcome"], result["billing"]) == ("done", None)
        assert all(name in " ".join(result["remains"]) for name in ("Omni", "worker-1", "worker-3"))
        assert not any(instant.find_resources(kind) for kind in ("instance", "elastic-ip", "volume", "vpc"))
        with pytest.raises(StepFailed, match="meshlab destroy"):
            instant.compare_plan(instant.plan(cluster, only="aws/preflight"))

        omni.configure_target(target)
        assert instant.execute(destroy(cluster, target)) is Outcome.DONE, instant.last_run_message
        assert instant.compare_plan(instant.plan(cluster, only="aws/preflight")).empty

    async def run_with_emulator() -> None:
        async with start_omni_site(tmp_path / "site", 187) as omni:
            await call(scenario, omni)

    (tmp_path / "site").mkdir()
    asyncio.run(run_with_emulator())
