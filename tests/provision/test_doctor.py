"""The preflight checklist against emulated AWS, Omni, Talos and a registry, judged by the calls they receive."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from typer.testing import CliRunner

import meshlab
import oci_registry
import talos_site
from awslab import Loop
from meshlab.cli import app
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import INSTANT, AwsSettings
from meshlab.emulate.omni import service
from meshlab.emulate.omni.joining import join
from meshlab.emulate.talos.api.server import TalosApi
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.live import private_file
from meshlab.live.omni import resources as omni_types
from meshlab.live.omni.reach import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.disks import read_disks
from meshlab.live.talos.settings import UserVolume
from meshlab.live.target import Patience, Target
from meshlab.model import InputError, MeshlabError
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.cluster.approval import NotApproved, phrase
from meshlab.provision.cluster.connections import KUBECONFIG
from meshlab.provision.cluster.records import Outcome
from meshlab.provision.doctor import machines
from meshlab.provision.doctor.preflight import PreflightFailed, approve_more_wipes, preflight
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import open_runs
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.views.panels.bringup import BringUpPanel
from own_time import PATIENCE_S, until
from whole_road import carried_through_kills, start

SYSTEM = DiskSpec("sda", 480 * 10**9, "sata", "Boot <b>SSD</b>", serial="S4X9")
DATA = DiskSpec("nvme0n1", 4 * 10**12, serial="N77")
WIPE = "rack-1:sda:S4X9"
SPEC = """
meshlab: v1
name: shop
sites:
  - {name: dc, place: datacentre, network: RACKS.0/24}
  - {name: us-east-1, place: aws-region, region: us-east-1, network: 10.20.0.0/16, zones: [ZONE]}  # aws
machines:
  - {name: cp-1, role: control-plane, zone: us-east-1a, address: 10.20.1.11, INSTANCE}  # aws
  - name: rack-1
    role: ROLE
    site: dc
    address: RACKS.21
    disks: [{name: sda, size: 480GB, medium: ssd, system: true}, {name: nvme0n1, size: 4TB}]
links: [{between: [dc, us-east-1], latency: 4ms}]  # aws
overlay: {name: kubespan, discovery: discovery}
discovery: {name: discovery}
raft-groups:
  - {name: etcd, engine: etcd, voters: [VOTER]}
  - {name: vault, engine: hashicorp, voters: [cp-1]}  # aws
workloads:
  - {name: bao, role: vault, group: vault, machines: [cp-1], storage: 10GiB, image: "openbao/openbao:2.7.2"}  # aws
  - {name: geth, role: ethereum, machines: [rack-1], storage: 2TiB, image: "IMAGE"}
firewalls: [{name: fw, machines: [cp-1], rules: [{protocol: udp, ports: 51820, sources: [0.0.0.0/0]}]}]  # aws
"""
READS = {"Get", "List", "Watch", "ReadAuditLog"}
NIGHTLY = [pytest.mark.long, pytest.mark.nightly]


class Lab:
    """One bare-metal machine, a registry and optionally AWS and Omni. `calls` lists what Talos and Omni served."""

    def __init__(self, folder: Path, loop: Loop, moto: Callable[[], MotoBackend], stack: ExitStack) -> None:
        self.folder, self.loop, self._moto, self._stack = folder, loop, moto, stack
        self.calls: list[str] = []
        self.site = talos_site.Cluster(folder / "site", talos_site.shared_bundle(), 93)
        stack.callback(lambda: loop.run(self.site.close()))
        self.registry = stack.enter_context(oci_registry.serving())
        patience = replace(Patience.short(), call=PATIENCE_S)
        self.target = Target.for_loopback(folder, patience=patience, aws_endpoint="http://127.0.0.1:1")

    def start(
        self,
        *,
        aws: dict[str, Any] | None = None,
        omni: bool = False,
        system: dict[str, Any] | None = None,
        data: dict[str, Any] | None = None,
        edit: tuple[str, str] = ("", ""),
        then: Callable[[Lab], object] = lambda lab: None,
        **hardware: Any,
    ) -> Any:
        """Start the emulators, write the spec and the target, and return the bound cluster."""
        if aws is not None:
            self._start_aws(aws)
        if omni:
            hardware["kernel_arguments"] = self._start_omni()
        disks = replace(SYSTEM, **system or {}), replace(DATA, **data or {})
        self.rack = self.site.machine("rack-1", 21, **{"disks": disks, **hardware})
        self.loop.run(self.rack.power_on())
        self.loop.run(self.rack.wait_for("maintenance", PATIENCE_S))
        if omni:
            statuses = self.omni.store.specs
            until(lambda: any(m.connected for m in statuses(omni_types.MACHINE_STATUS).values()), "the join")
        text = "\n".join(line for line in SPEC.splitlines() if aws is not None or "# aws" not in line)
        for name, value in {
            "RACKS": self.site.network,
            "ZONE": "{name: us-east-1a, zone-id: use1-az1, subnet: 10.20.1.0/24}",
            "INSTANCE": "instance-type: m6i.xlarge, cores: 4, public-address: true, elastic-ip: true",
            "ROLE": "control-plane" if aws is None else "worker",
            "VOTER": "rack-1" if aws is None else "cp-1",
            "IMAGE": self.registry.push("client-go:v1.17.0", "amd64"),
        }.items():
            text = text.replace(name, value)
        then(self)
        (self.folder / "spec.yaml").write_text(text.replace(*edit))
        self.target.save(self.folder / "target.json")
        self.calls.clear()
        return meshlab.load(self.folder / "spec.yaml").bind(self.target)

    def _start_aws(self, settings: dict[str, Any]) -> None:
        self.loop.run(self._moto().reset())
        settings = {"timings": INSTANT, "zone_ids": {"us-east-1a": "use1-az1"}, **settings}
        self.cloud = AwsCloud(AwsSettings(**settings), backend=self._moto())
        self.loop.run(self.cloud.start())
        self._stack.callback(lambda: self.loop.run(self.cloud.stop()))
        self.cloud.credentials.save(self.folder)
        self.target = replace(self.target, aws_endpoint=self.cloud.endpoint)

    def _start_omni(self) -> tuple[str]:
        self.account = ServiceAccount.generate("meshlab")
        self.site.site.join = join
        self.omni = service.Omni(self.site.site, [self.account])
        self.loop.run(self.omni.start())
        self._stack.callback(lambda: self.loop.run(self.omni.stop()))
        self.sign_as(self.account)
        self.target = replace(self.target, omni_endpoint=self.omni.url, mode="omni")
        return (f"siderolink.api={self.omni.url}?jointoken={self.omni.join_token.reveal()}",)

    def sign_as(self, account: ServiceAccount) -> None:
        private_file.write(self.folder / KEY_FILE, account.environment_value().reveal())

    def command(self, name: str, *options: str) -> Any:
        files = [str(self.folder / "spec.yaml"), "--target", str(self.folder / "target.json")]
        return CliRunner().invoke(app, [name, *files, *options])

    def assert_untouched(self) -> None:
        assert set(self.calls) <= READS
        assert not open_runs(self.target, "shop")
        if hasattr(self, "cloud"):
            assert not [entry.operation for entry in self.cloud.log if entry.mutating and not entry.dry_run]


@pytest.fixture
def lab(
    tmp_path: Path, loop: Loop, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Lab]:
    with ExitStack() as stack:
        made = Lab(tmp_path, loop, lambda: request.getfixturevalue("moto"), stack)

        def record(owner: object, name: str) -> None:
            original = getattr(owner, name)

            def recording(first: Any, call: Any, *more: Any) -> Any:
                made.calls.append(getattr(call, "path", call).rpartition("/")[2])
                return original(first, call, *more)

            monkeypatch.setattr(owner, name, recording)

        record(TalosApi, "_admit")
        record(service, "authorize")
        monkeypatch.setattr(machines, "WAIT_S", 0.0)
        yield made


def in_another_cluster(lab: Lab) -> None:
    lab.site.insecure(21).apply_configuration(lab.site.config("theirs"))
    until(lambda: lab.rack.services.get("etcd"), "the other cluster's node")


def with_wrong_fingerprint(lab: Lab) -> None:
    lab.target = replace(lab.target, fingerprints={lab.site.address(21): "A" * 43 + "="})


OCCUPIED: dict[str, Any] = {"system": {"holds": ("postgres",)}}
PLANTED: dict[str, tuple[str, dict[str, Any]]] = {
    "vCPU quota": ("aws.quota.vcpus", {"aws": {"standard_vcpus": 2}}),
    "Elastic IP quota": ("aws.quota.addresses", {"aws": {"addresses": 0}}),
    "VPC quota": ("aws.quota.vpcs", {"aws": {"vpcs": 1}}),
    "no AMI": ("aws.image", {"aws": {}, "edit": ("name: shop", "name: shop\nversions: {talos: v1.13.77}")}),
    "zone id": ("aws.zones", {"aws": {}, "edit": ("use1-az1", "use1-az5")}),
    "no right to launch": (
        "aws.rights",
        {"aws": {}, "then": lambda lab: lab.cloud.faults.deny("RunInstances")},
    ),
    "small EBS volume": ("volume.size spec.plan", {"aws": {}, "edit": ("10GiB", "45GiB")}),
    "seal": ("vault.seal spec.plan", {"aws": {}, "edit": ("10GiB", "10GiB, seal: awskms")}),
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
        {"disks": (SYSTEM, DATA, replace(DATA, name="nvme1n1", mbr_partitions=1))},
    ),
    "LVM on the install disk": ("disk.contents", {"system": {"signature": "lvm2-pv"}}),
    "no install disk": ("disk.install", {"system": {"name": "vda"}}),
    "read-only install disk": ("disk.install", {"system": {"readonly": True}}),
    "tiny install disk": ("disk.install", {"system": {"size": 4 * 10**9}}),
    "no data disk": ("disk.data", {"disks": (SYSTEM,)}),
    "SATA instead of NVMe": ("disk.data", {"data": {"transport": "sata"}}),
    "formatted data disk": ("disk.data", {"data": {"signature": "xfs"}}),
    "full data disk": ("disk.data", {"data": {"holds": ("backup",), "free": 10**12}}),
    "powered off": ("talos.reachable", {"then": lambda lab: lab.loop.run(lab.rack.power_off())}),
    "in another cluster": ("talos.reachable", {"then": in_another_cluster}),
    "wrong fingerprint": ("talos.fingerprint", {"then": with_wrong_fingerprint}),
    "old boot media": ("talos.version", {"talos": "v1.12.11"}),
    "no such image": ("image.pull", {"edit": ("v1.17.0", "v1.17.99")}),
    "private image": ("image.pull", {"then": lambda lab: setattr(lab.registry, "password", "secret")}),
}


def failures(live: Any) -> set[str]:
    frame = live.doctor().to_frame()
    assert all(frame.query("status != 'pass'")["fix"])
    return {check.partition("/")[0] for check in frame.query("status == 'fail'").index}


@pytest.mark.parametrize(
    ("problem", "aws"),
    [
        *((name, None) for name, (_, plant) in PLANTED.items() if "aws" not in plant),
        *(pytest.param(name, {}, marks=() if name == "no right to launch" else NIGHTLY) for name in PLANTED),
    ],
)
def test_doctor_finds_a_planted_problem_and_apply_changes_nothing(lab: Lab, problem: str, aws: Any) -> None:
    expected, plant = PLANTED[problem]
    assert failures(lab.start(**{"aws": aws, **plant})) == set(expected.split())
    lab.assert_untouched()
    error = lab.command("apply", "--yes").exception
    assert isinstance(error, MeshlabError) and not isinstance(error, InputError)
    lab.assert_untouched()


@pytest.mark.parametrize("omni", [pytest.param(False, marks=NIGHTLY), True])
def test_a_healthy_site_has_no_failure(lab: Lab, omni: bool) -> None:
    lab.start(aws={}, omni=omni)
    result = lab.command("doctor", "--json", *(["--strict"] if omni else []))
    document = json.loads(result.stdout)
    assert (result.exit_code, document["ok"]) == (3 if omni else 0, True)
    checks = {row["id"]: row for row in document["checks"]}
    assert checks["image.unchecked"]["status"] == "unknown"
    assert SYSTEM.serial in checks["disk.install/rack-1"]["detail"]
    assert DATA.serial in checks["disk.data/rack-1"]["detail"]
    assert lab.calls and list(lab.cloud.log)
    lab.assert_untouched()


def test_no_interface_starts_without_the_name_of_the_occupied_disk(lab: Lab) -> None:
    live = lab.start(**OCCUPIED)
    plan, report = live.plan(), live.doctor()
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


def test_a_machine_that_was_reset_reuses_its_system_and_its_volume(lab: Lab) -> None:
    live = lab.start()
    lab.site.insecure(21).apply_configuration(
        lab.site.config("old", user_volumes=(UserVolume("ethereum", min_size="2TiB"),))
    )
    until(lambda: lab.rack.services.get("etcd"), "the installation")
    lab.site.client(21).reset(graceful=False, wipe=("STATE", "EPHEMERAL"))
    lab.loop.run(lab.rack.wait_for("maintenance", PATIENCE_S))
    assert ("u-ethereum",) in [disk.contents for disk in read_disks(lab.site.insecure(21))]
    report = live.doctor()
    assert report.ok and report.to_frame()["status"]["disk.data/rack-1"] == "pass"


def test_a_members_pending_volume_is_not_widened_to_an_mbr_disk(lab: Lab) -> None:
    live = lab.start(data={"transport": "sata", "mbr_partitions": 1}, edit=("4TB", "4TB, medium: ssd"))
    lab.site.insecure(21).apply_configuration(
        lab.site.config("old", user_volumes=(UserVolume("ethereum", min_size="2TiB"),))
    )
    until(lambda: lab.rack.services.get("etcd"), "the installation")
    step = plan_bringup(live, lab.target, looked=False)["talos/rack-1-config"]
    context: Any = SimpleNamespace(connections=SimpleNamespace(talos=lambda *_, **__: lab.site.client(21)))
    with pytest.raises(StepFailed, match="nvme0n1p1"):
        ApplyConfiguration(step)._send(context, maintenance=False)
    assert lab.calls.count("ApplyConfiguration") == 1


@pytest.mark.parametrize(("kind", "failed"), [("m6i", {"aws.storage"}), ("m6id", set())])
def test_an_ec2_data_disk_needs_instance_storage(lab: Lab, kind: str, failed: set[str]) -> None:
    disks = "[{name: xvda, size: 50GiB, medium: gp3, system: true}, {name: nvme1n1, size: 200GB}]"
    assert failures(lab.start(aws={}, edit=("m6i.xlarge", f"{kind}.xlarge, disks: {disks}"))) == failed


def test_failures_do_not_block_resuming_repairs_or_destroy(lab: Lab) -> None:
    live = lab.start(disks=(SYSTEM,))
    plan = plan_bringup(live, lab.target, looked=False)
    assert [result.id for result in preflight(plan, live, lab.target).blocking] == ["disk.data/rack-1"]
    assert not preflight(plan, live, lab.target, ["disk.data"]).blocking
    with pytest.raises(InputError, match=r"disk\.data"):
        preflight(plan, live, lab.target, ["disk.dta"])
    assert not preflight(destroy(live, lab.target, looked=False), live, lab.target).checklist.results
    with opened(lab.target, "shop") as context:
        context.journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        assert not preflight(plan, live, lab.target).checklist.results
        context.strongbox.put(KUBECONFIG, Secret("stored", name=KUBECONFIG))
    repair = preflight(replace(plan, serial=1), live, lab.target)
    assert [result.id for result in repair.checklist.having("fail")] == ["disk.data/rack-1"]
    assert not repair.blocking


@pytest.mark.long
@pytest.mark.nightly
def test_an_approval_that_names_the_disk_installs_on_it(lab: Lab) -> None:
    plan = lab.start(**OCCUPIED).plan()
    result = lab.command(
        "apply", "--approve", f"{plan.approval} wipe {WIPE}", "--until", "talos/rack-1-config"
    )
    assert result.exit_code == 0, result.exception
    plan.run.abort()
    assert lab.rack.disk.device == "sda" and "ApplyConfiguration" in lab.calls


def stopped_at_the_occupied_disk(lab: Lab) -> tuple[Any, Plan]:
    """Start the machine's steps without the checklist, as when a disk first appears during a run."""
    live = lab.start(**OCCUPIED)
    whole, last = plan_bringup(live, lab.target, looked=False), "talos/rack-1-volumes"
    # Without the bootstrap step, the quorum guard would take etcd for running.
    steps = (replace(step, effects=()) for step in whole if step.id in {last, *whole.ancestors(last)})
    plan = replace(whole, steps=tuple(steps))
    assert start(plan, live, lab.target).wait() is Outcome.NEEDS_YOU
    assert set(lab.calls) <= READS
    return live, plan


@pytest.mark.long
@pytest.mark.nightly
def test_the_panel_of_a_stopped_run_accepts_a_wipe(lab: Lab) -> None:
    live, plan = stopped_at_the_occupied_disk(lab)
    panel = BringUpPanel(plan, live, lab.target)
    panel.widget()
    assert not panel._typed.disabled
    panel._typed.value = f"{phrase(plan)} wipe {WIPE}"
    panel._run_all.click()
    assert panel.run.wait() is Outcome.DONE and lab.rack.disk.installed
    panel.settle()


@pytest.mark.long
@pytest.mark.nightly
def test_a_wipe_approved_mid_run_survives_crashes_and_ends_with_the_run(
    lab: Lab, fake_runner: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    live, plan = stopped_at_the_occupied_disk(lab)
    approve_more_wipes(plan, lab.target, f"{phrase(plan)} wipe {WIPE}")
    with opened(lab.target, "shop") as context:
        (marks := lab.folder / "killed").mkdir()
        monkeypatch.setenv(
            "MESHLAB_TEST_KILL_EACH", "before-intent after-intent after-effect before-result after-result"
        )
        monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(marks))
        carried_through_kills(plan, live, lab.target, fake_runner, marks, lambda: plan)

        assert len(list(marks.iterdir())) >= 5
        assert lab.calls.count("ApplyConfiguration") == 1 and lab.rack.disk.installed
        assert not context.journal.approved_wipes()
