"""The preflight checklist against emulated AWS, Omni, Talos and a registry, checked by the calls they receive."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.disks import read_disks
from meshlab.live.talos.settings import UserVolume
from meshlab.model import InputError, MeshlabError
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.doctor.preflight import PreflightFailed, preflight
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.state.approval import NotApproved, format_approval_phrase
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.views.panels.bringup import BringUpPanel
from support.clock import WAIT_TIMEOUT_S, until
from support.doc_snippets import read_example
from support.e2e_cluster import run_through_crashes, start
from support.provision.doctor_lab import DATA_DISK, READ_ONLY_CALLS, SYSTEM_DISK, DoctorLab, lab

__all__ = ["lab"]

WIPE = "rack-1:sda:S4X9"
NIGHTLY = [pytest.mark.long, pytest.mark.nightly]


def join_another_cluster(lab: DoctorLab) -> None:
    lab.site.insecure(21).apply_configuration(lab.site.config("theirs"))
    until(lambda: lab.rack.services.get("etcd"), "the other cluster's node")


def pin_wrong_fingerprint(lab: DoctorLab) -> None:
    lab.target = replace(lab.target, fingerprints={lab.site.address(21): "A" * 43 + "="})


OCCUPIED: dict[str, Any] = {"system": {"holds": ("postgres",)}}
INJECTED_PROBLEMS: dict[str, tuple[str, dict[str, Any]]] = {
    "vCPU quota": ("aws.quota.vcpus", {"aws": {"standard_vcpus": 2}}),
    "Elastic IP quota": ("aws.quota.addresses", {"aws": {"addresses": 0}}),
    "VPC quota": ("aws.quota.vpcs", {"aws": {"vpcs": 1}}),
    "no AMI": ("aws.image", {"aws": {}, "edit": ("talos: v1.13.9", "talos: v1.13.77")}),
    "zone id": ("aws.zones", {"aws": {}, "edit": ("use1-az1", "use1-az5")}),
    "no right to launch": (
        "aws.rights",
        {"aws": {}, "then": lambda lab: lab.cloud.faults.deny("RunInstances")},
    ),
    "small EBS volume": ("volume.size spec.plan", {"aws": {}, "edit": ("10GiB", "45GiB")}),
    "seal": (
        "vault.seal spec.plan",
        {"aws": {}, "edit": ("[cp-1], storage", "[rack-1], seal: awskms, storage")},
    ),
    "Omni role": (
        "omni.role",
        {
            "omni": True,
            "then": lambda lab: lab.omni.accounts.roles.update({lab.account.identity: "Operator"}),
        },
    ),
    "Omni key": (
        "omni.access",
        {"omni": True, "then": lambda lab: lab.sign_as(ServiceAccount.generate("other"))},
    ),
    "occupied disk through Omni": ("disk.contents", {"omni": True, **OCCUPIED}),
    "occupied disk": ("disk.contents", OCCUPIED),
    "MBR install disk": ("disk.contents", {"system": {"mbr_partitions": 2}}),
    "MBR install disk through Omni": ("disk.contents", {"omni": True, "system": {"mbr_partitions": 2}}),
    "MBR on a second data disk": (
        "disk.data",
        {"disks": (SYSTEM_DISK, DATA_DISK, replace(DATA_DISK, name="nvme1n1", mbr_partitions=1))},
    ),
    "LVM on the install disk": ("disk.contents", {"system": {"signature": "lvm2-pv"}}),
    "no install disk": ("disk.install", {"system": {"name": "vda"}}),
    "read-only install disk": ("disk.install", {"system": {"readonly": True}}),
    "tiny install disk": ("disk.install", {"system": {"size": 4 * 10**9}}),
    "no data disk": ("disk.data", {"disks": (SYSTEM_DISK,)}),
    "SATA instead of NVMe": ("disk.data", {"data": {"transport": "sata"}}),
    "formatted data disk": ("disk.data", {"data": {"signature": "xfs"}}),
    "full data disk": ("disk.data", {"data": {"holds": ("backup",), "free": 10**12}}),
    "powered off": ("talos.reachable", {"then": lambda lab: lab.loop.run(lab.rack.power_off())}),
    "in another cluster": ("talos.reachable", {"then": join_another_cluster}),
    "wrong fingerprint": ("talos.fingerprint", {"then": pin_wrong_fingerprint}),
    "old boot media": ("talos.version", {"talos": "v1.12.11"}),
    "no such image": ("image.pull", {"edit": ("v1.17.12", "v1.17.99")}),
    "private image": ("image.pull", {"then": lambda lab: setattr(lab.registry, "password", "secret")}),
}


def list_failed_checks(live: Any) -> set[str]:
    frame = live.doctor().to_frame()
    assert all(frame.query("status != 'pass'")["fix"])
    return {check.partition("/")[0] for check in frame.query("status == 'fail'").index}


@pytest.mark.parametrize(
    ("problem", "aws"),
    [
        *((name, None) for name, (_, plant) in INJECTED_PROBLEMS.items() if "aws" not in plant),
        *(
            pytest.param(name, {}, marks=() if name == "no right to launch" else NIGHTLY)
            for name in INJECTED_PROBLEMS
        ),
    ],
)
def test_problem_is_detected_and_blocks_apply(lab: DoctorLab, problem: str, aws: Any) -> None:
    expected, setup = INJECTED_PROBLEMS[problem]
    assert list_failed_checks(lab.start(**{"aws": aws, **setup})) == set(expected.split())
    lab.assert_untouched()
    error = lab.command("apply", "--yes").exception
    assert isinstance(error, MeshlabError) and not isinstance(error, InputError)
    lab.assert_untouched()


@pytest.mark.parametrize("omni", [pytest.param(False, marks=NIGHTLY), True])
def test_a_healthy_site_has_no_failure(lab: DoctorLab, omni: bool) -> None:
    lab.start(aws={}, omni=omni)
    result = lab.command("doctor", "--json", *(["--strict"] if omni else []))
    document = json.loads(result.stdout)
    assert (result.exit_code, document["ok"]) == (3 if omni else 0, True)
    checks = {row["id"]: row for row in document["checks"]}
    assert checks["image.unchecked"]["status"] == "unknown"
    assert SYSTEM_DISK.serial in checks["disk.install/rack-1"]["detail"]
    assert DATA_DISK.serial in checks["disk.data/rack-1"]["detail"]
    assert lab.calls and list(lab.cloud.log)
    lab.assert_untouched()


def test_occupied_disk_needs_explicit_wipe_approval(lab: DoctorLab) -> None:
    live = lab.start(**OCCUPIED)
    plan = live.plan()
    report = live.doctor()
    assert report.wipes == (WIPE,) and "<b>SSD" not in report._repr_html_()
    assert lab.command("doctor").exit_code == 1
    wrong = f"{plan.approval} wipe rack-1:sda:OTHER"
    assert isinstance(lab.command("apply", "--approve", wrong).exception, PreflightFailed)
    with pytest.raises(PreflightFailed):
        plan.apply(plan.approval, skip_checks=["disk.contents"])
    with pytest.raises(PreflightFailed):
        plan.widget().apply(wrong)
    with pytest.raises(NotApproved):
        plan.apply(f"apply 00000000 wipe {WIPE}")
    lab.assert_untouched()


def test_reset_machine_reuses_its_disks(lab: DoctorLab) -> None:
    live = lab.start()
    lab.site.insecure(21).apply_configuration(
        lab.site.config("old", user_volumes=(UserVolume("ethereum", min_size="2TiB"),))
    )
    until(lambda: lab.rack.services.get("etcd"), "the installation")
    lab.site.client(21).reset(graceful=False, wipe=("STATE", "EPHEMERAL"))
    lab.loop.run(lab.rack.wait_for("maintenance", WAIT_TIMEOUT_S))
    assert ("u-ethereum",) in [disk.contents for disk in read_disks(lab.site.insecure(21))]
    report = live.doctor()
    assert report.ok and report.to_frame()["status"]["disk.data/rack-1"] == "pass"


def test_pending_volume_never_claims_mbr_disk(lab: DoctorLab) -> None:
    live = lab.start(data={"transport": "sata", "mbr_partitions": 1}, edit=("4TB", "4TB, medium: ssd"))
    lab.site.insecure(21).apply_configuration(
        lab.site.config("old", user_volumes=(UserVolume("ethereum", min_size="2TiB"),))
    )
    until(lambda: lab.rack.services.get("etcd"), "the installation")
    step = plan_bringup(live, lab.target, compare_live=False)["talos/rack-1-config"]
    context: Any = SimpleNamespace(connections=SimpleNamespace(talos=lambda *_, **__: lab.site.client(21)))
    with pytest.raises(StepFailed, match="nvme0n1p1"):
        ApplyConfiguration.from_step(step)._reconfigure(context, ())
    assert lab.calls.count("ApplyConfiguration") == 1


@pytest.mark.parametrize(("kind", "failed"), [("m6i", {"aws.storage"}), ("m6id", set())])
def test_an_ec2_data_disk_needs_instance_storage(lab: DoctorLab, kind: str, failed: set[str]) -> None:
    disks = "[{name: xvda, size: 50GiB, medium: gp3, system: true}, {name: nvme1n1, size: 200GB}]"
    assert (
        list_failed_checks(lab.start(aws={}, edit=("m6i.xlarge", f"{kind}.xlarge, disks: {disks}"))) == failed
    )


def test_failures_do_not_block_resuming_repairs_or_destroy(lab: DoctorLab) -> None:
    live = lab.start(disks=(SYSTEM_DISK,))
    plan = plan_bringup(live, lab.target, compare_live=False)
    assert [result.id for result in preflight(plan, live, lab.target).blocking] == ["disk.data/rack-1"]
    assert not preflight(plan, live, lab.target, ["disk.data"]).blocking
    with pytest.raises(InputError, match=r"disk\.data"):
        preflight(plan, live, lab.target, ["disk.dta"])
    assert not preflight(destroy(live, lab.target, compare_live=False), live, lab.target).checklist.results
    with open_context(lab.target, "shop") as context:
        context.journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        assert not preflight(plan, live, lab.target).checklist.results
        context.secret_store.put(KUBECONFIG, Secret("stored", name=KUBECONFIG))
    repair = preflight(replace(plan, serial=1), live, lab.target)
    assert [result.id for result in repair.checklist.filter_by_status("fail")] == ["disk.data/rack-1"]
    assert not repair.blocking


@pytest.mark.long
@pytest.mark.nightly
def test_an_approval_that_names_the_disk_installs_on_it(lab: DoctorLab) -> None:
    plan = lab.start(**OCCUPIED).plan()
    [(_, command, _, option, phrase)] = read_example("wipe worker-1:sda")
    phrase = phrase.replace("apply c0dc5391", plan.approval).replace("worker-1", "rack-1")
    result = lab.command(command, option, phrase, "--until", "talos/rack-1-config")
    assert result.exit_code == 0, result.exception
    plan.run.abort()
    assert lab.rack.disk.device == "sda" and "ApplyConfiguration" in lab.calls


def run_until_occupied_disk(lab: DoctorLab) -> tuple[Any, Plan]:
    """Start the machine's steps without the checklist, as when a disk first appears during a run."""
    live = lab.start(**OCCUPIED)
    full_plan = plan_bringup(live, lab.target, compare_live=False)
    last = "talos/rack-1-volumes"
    # Without the bootstrap step, the quorum guard would assume that etcd is running.
    steps = (replace(step, effects=()) for step in full_plan if step.id in {last, *full_plan.ancestors(last)})
    plan = replace(full_plan, steps=tuple(steps))
    assert start(plan, live, lab.target).wait() is Outcome.NEEDS_YOU
    assert set(lab.calls) <= READ_ONLY_CALLS
    return live, plan


@pytest.mark.long
@pytest.mark.nightly
def test_the_panel_of_a_stopped_run_accepts_a_wipe(lab: DoctorLab) -> None:
    live, plan = run_until_occupied_disk(lab)
    panel = BringUpPanel(plan, live, lab.target, dict)
    panel.widget()
    assert not panel._approval_input.disabled
    panel._approval_input.value = f"{format_approval_phrase(plan)} wipe {WIPE}"
    panel._run_all.click()
    assert panel.run.wait() is Outcome.DONE and lab.rack.disk.installed
    panel.settle()


@pytest.mark.long
@pytest.mark.nightly
def test_wipe_approval_survives_crashes_until_run_ends(
    lab: DoctorLab, fake_runner: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    live, plan = run_until_occupied_disk(lab)
    phrase = f"{format_approval_phrase(plan)} wipe {WIPE}"
    assert not start_if_new(RunHandle(plan, live, lab.target), None, PauseOptions(), offered_phrase=phrase)
    with open_context(lab.target, "shop") as context:
        (marks := lab.folder / "killed").mkdir()
        monkeypatch.setenv(
            "MESHLAB_TEST_KILL_EACH", "before-intent after-intent after-effect before-result after-result"
        )
        monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(marks))
        run_through_crashes(plan, live, lab.target, fake_runner, marks, lambda: plan)

        assert len(list(marks.iterdir())) >= 5
        assert lab.calls.count("ApplyConfiguration") == 1 and lab.rack.disk.installed
        assert not context.journal.approved_wipes()
