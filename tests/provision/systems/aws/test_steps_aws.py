"""The AWS steps against the emulator: resources are created exactly once despite faults, and fully destroyed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.awslab import BackgroundLoop
from fakes.scripted_faults import ScriptedFaultInjector
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.network.api_faults import ApiFault, ApiFaultInjector
from meshlab.live import permission
from meshlab.live.aws import compute, keys
from meshlab.live.aws.compute import LaunchSpec
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.network import create_vpc
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by_tag
from meshlab.live.aws.volumes import Volume, root_volume
from meshlab.live.target import TargetTimeouts
from meshlab.model import Disk, Firewall, FirewallRule, Topology
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import format_diff
from meshlab.provision.plan.step import Step
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.access.auto_unseal import (
    add_unseal_access_removal,
    add_unseal_access_steps,
)
from meshlab.provision.systems.aws.attribution import describe_last_change
from meshlab.provision.systems.aws.calls import CLUSTER_TAG, OWNER_TAG, PART_TAG
from meshlab.provision.systems.aws.launch_template import LaunchTemplate, _diff_template
from meshlab.provision.systems.aws.network import VpcOperation
from meshlab.provision.systems.aws.steps import add_leftover_check
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.aws_faults import INSTANT, ScheduledFaultInjector
from support.clock import WAIT_TIMEOUT_S, until
from support.message_values import extract_values
from support.provision.aws_account import EmulatedAccount, account, instant

__all__ = ["account", "instant"]

MAX_READ_LAG = ScriptedFaultInjector()
"""A fault injector that makes every read as stale as possible."""
MAX_READ_LAG.always = frozenset({ApiFault.STALE_READ})
MAX_READS = 25
"""The request budget for comparing the reference cluster's plan with AWS."""


def test_bring_up_and_destroy(account: EmulatedAccount, cluster: Topology) -> None:
    plan = account.plan(cluster)

    assert account.execute(plan) is Outcome.DONE

    machines = account.find_resources("instance")
    assert sorted((machine.private_ip, machine.zone) for machine in machines) == [
        ("10.20.1.11", "us-east-1a"),
        ("10.20.2.11", "us-east-1b"),
        ("10.20.3.11", "us-east-1c"),
    ]
    with account.connections() as connections:
        key = keys.find_key(connections.aws, "alias/hybrid-disks")
    assert (
        key is not None
        and [volume["KmsKeyId"] for volume in account.find_resources("volume")] == [key.arn] * 3
    )
    before = len(account.cloud.log)
    again = account.compare_plan(account.plan(cluster, serial=1))
    assert again.empty, again.reasons
    assert len(account.cloud.log) - before <= MAX_READS
    assert account.execute(account.plan(cluster, "destroy", serial=1)) is Outcome.DONE
    assert [
        kind
        for kind in ("instance", "vpc", "subnet", "security-group", "launch-template", "elastic-ip")
        if account.find_resources(kind)
    ] == []


@pytest.mark.long
def test_each_instance_gets_its_specified_volume(account: EmulatedAccount, cluster: Topology) -> None:
    """The size must be set at launch, because a volume cannot shrink."""
    disk = Disk("xvda", 80 * 2**30, "io2", system=True, iops=3000)
    cluster = cluster.with_component(replace(cluster.machine("master-2"), disks=(disk,)))

    assert account.execute(account.plan(cluster)) is Outcome.DONE

    with account.connections() as connections:
        disks = {
            instance.zone: root_volume(connections.aws, instance.id)
            for instance in account.find_resources("instance")
        }
    assert {zone: disk[1] for zone, disk in disks.items() if disk} == {
        "us-east-1a": Volume(100),
        "us-east-1b": Volume(80, "io2", 3000, 0),
        "us-east-1c": Volume(100),
    }


def test_termination_is_attributed_from_cloudtrail(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    machine = next(
        instance for instance in account.find_resources("instance") if instance.zone == "us-east-1b"
    )
    with account.acquire_runner() as (_, context):
        assert describe_last_change(context, "aws/master-2") == "", "the run's own calls must be ignored"
        aws = context.connections.aws.client("ec2")
        aws.modify_instance_attribute(InstanceId=machine.id, DisableApiTermination={"Value": False})
        aws.terminate_instances(InstanceIds=[machine.id])
        assert describe_last_change(context, "aws/master-2").startswith(
            "meshlab called TerminateInstances at 20"
        )
        assert describe_last_change(context, "aws/master-1") == ""


def test_lost_launch_reply_is_not_external_change(account: EmulatedAccount, cluster: Topology) -> None:
    account.cloud.faults.lose_reply("RunInstances")
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    with account.acquire_runner() as (journal, context):
        # As if the launch and its result had the same CloudTrail timestamp.
        early = [replace(row, time=row.time - 600) for row in journal.records()]
        journal.records = lambda: early  # type: ignore[method-assign]
        changes = [describe_last_change(context, f"aws/master-{number}") for number in (1, 2, 3)]
    assert changes == ["", "", ""]


@pytest.mark.parametrize(
    "fault", [ScheduledFaultInjector.lose_reply, ScheduledFaultInjector.error_after_commit]
)
def test_lost_replies_create_no_duplicates(
    account: EmulatedAccount, cluster: Topology, fault: Callable[[ScheduledFaultInjector, str], None]
) -> None:
    expected = {
        "CreateVpc": ("vpc", 1),
        "CreateInternetGateway": ("internet-gateway", 1),
        "CreateSubnet": ("subnet", 3),
        "CreateSecurityGroup": ("security-group", 1),
        "RunInstances": ("instance", 3),
        "AllocateAddress": ("elastic-ip", 3),
    }
    for operation in (*expected, "CreateHostedZone"):
        fault(account.cloud.faults, operation)
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    assert {kind: len(account.find_resources(kind)) for kind, _ in expected.values()} == dict(
        expected.values()
    )
    assert len(account.cloud.log.find_committed("CreateHostedZone")) == 1


def test_run_resumes_after_insufficient_capacity(account: EmulatedAccount, cluster: Topology) -> None:
    account.cloud.faults.exhaust_capacity("us-east-1b")
    plan = account.plan(cluster)
    assert account.execute(plan) is Outcome.FAILED
    account.cloud.faults.clear()
    assert account.execute(plan) is Outcome.DONE
    assert len(account.find_resources("instance")) == 3


def test_rule_and_protection_drift_is_repaired(account: EmulatedAccount, cluster: Topology) -> None:
    from meshlab.live.aws.network import authorize_ingress
    from meshlab.live.aws.objects import GroupRule

    account.execute(account.plan(cluster))
    (group,) = account.find_resources("security-group")
    with account.connections() as connections:
        authorize_ingress(connections.aws, group.id, GroupRule("tcp", 6443, 6443, ("0.0.0.0/0",)))
        first = next(
            instance for instance in account.find_resources("instance") if instance.zone == "us-east-1a"
        )
        compute.set_termination_protection(connections.aws, first.id, False)

    drift = account.compare_plan(account.plan(cluster, serial=1))

    assert [step.id for step in drift.changes] == ["aws/security-group", "aws/master-1"]
    assert [(edit.current, edit.desired) for edit in drift.edits["aws/master-1"]] == [(False, True)]
    assert "termination protection" in drift.reasons["aws/master-1"]
    assert extract_values(drift.reasons["aws/security-group"]) == ["6443", "0.0.0.0/0"]
    assert format_diff(drift, drift["aws/security-group"])[2:] == ["- inbound rule: tcp 6443 from 0.0.0.0/0"]
    assert account.execute(drift) is Outcome.DONE
    assert account.compare_plan(account.plan(cluster, serial=2)).empty


def test_journal_request_ids_match_aws_log(account: EmulatedAccount, cluster: Topology) -> None:
    plan = account.plan(cluster)
    account.execute(plan)
    with Lease(account.workspace) as journal:
        ids = {
            request_id
            for record in journal.records()
            if record.kind is RecordKind.RESULT
            for request_id in record.request_id.split()
        }
    known = {row.request_id for row in account.cloud.log}
    assert len(ids) >= 13
    assert ids <= known


def test_public_api_port_is_rejected(account: EmulatedAccount, cluster: Topology) -> None:
    (firewall,) = cluster.get_components(Firewall)
    opened = replace(firewall, rules=(*firewall.rules, FirewallRule("tcp", (6443, 6443), ("0.0.0.0/0",))))
    with pytest.raises(CannotPlan, match=r"Kubernetes API .* to the internet"):
        account.plan(cluster.with_component(opened))


def test_ambiguous_duplicates_need_the_user(account: EmulatedAccount, cluster: Topology) -> None:
    with account.connections() as connections:
        for _ in range(2):
            create_vpc(
                connections.aws,
                "10.20.0.0/16",
                {CLUSTER_TAG: "hybrid", PART_TAG: "vpc", OWNER_TAG: account.owner_id},
            )
    until(lambda: len(account.find_resources("vpc")) == 2, "the cloud to show what was made")
    assert account.execute(account.plan(cluster)) is Outcome.NEEDS_YOU


def create_vpc_while_fenced(
    account: EmulatedAccount, cluster: Topology, on_takeover: Callable[[Journal], None]
) -> None:
    """Create the VPC while another runner takes over mid-request and runs `on_takeover`."""
    permit_calls: list[int] = []
    with Journal(account.workspace.journal) as journal, account.connections() as connections:

        def permit() -> None:
            permit_calls.append(1)
            if len(permit_calls) == 2:  # the first call precedes the request
                on_takeover(journal)
                raise Fenced("another runner has taken over")

        vpc = create_operation(account.plan(cluster)["aws/vpc"])
        with permission.guard_requests(permit), pytest.raises(Fenced):
            vpc.perform(
                OperationContext(account.target, "hybrid", account.secret_store, connections, journal)
            )


def test_fenced_runner_deletes_duplicate_vpc(account: EmulatedAccount, cluster: Topology) -> None:
    plan = account.plan(cluster)
    vpc_plan = replace(plan, steps=_get_vpc_steps(account, cluster))
    create_vpc_while_fenced(
        account, cluster, lambda journal: None if account.execute(vpc_plan) is Outcome.DONE else pytest.fail()
    )
    outcome = account.execute(plan)
    assert outcome is Outcome.DONE
    assert len(account.find_resources("vpc")) == 1


def test_fenced_runner_keeps_adopted_vpc(account: EmulatedAccount, cluster: Topology) -> None:
    def adopt(journal: Journal) -> None:
        until(lambda: account.find_resources("vpc"), "the cloud to show what was made")
        with Lease(account.workspace) as newer:
            newer.add("r", "aws/vpc", RecordKind.ADOPTED, data={"id": account.find_resources("vpc")[0].id})

    create_vpc_while_fenced(account, cluster, adopt)
    assert len(account.find_resources("vpc")) == 1


def test_duplicate_is_ignored_then_destroyed(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    with account.connections() as connections:
        create_vpc(
            connections.aws,
            "10.20.0.0/16",
            {CLUSTER_TAG: "hybrid", PART_TAG: "vpc", OWNER_TAG: account.owner_id},
        )
    until(lambda: len(account.find_resources("vpc")) == 2, "the cloud to show what was made")
    assert account.compare_plan(account.plan(cluster, serial=1)).empty
    assert account.execute(account.plan(cluster, "destroy", serial=2)) is Outcome.DONE
    assert account.find_resources("vpc") == []


def test_destroy_removes_interrupted_creation(
    account: EmulatedAccount, cluster: Topology, loop: BackgroundLoop, moto: MotoBackend, tmp_path: Path
) -> None:
    """The runner is killed right after CreateVpc, and the VPC is not yet visible when the destroy starts."""

    def clock() -> float:
        """Advance only once the destroy reports that it is waiting."""
        with Journal(account.workspace.journal) as journal:
            return 2.0 if any(row.kind is RecordKind.PROGRESS for row in journal.records()) else 0.0

    slow = AwsCloud(AwsSettings(timings=replace(INSTANT, read_lag_s=(1.0, 1.0))), backend=moto, clock=clock)
    loop.run(slow.start())
    slow.credentials.save(tmp_path / "state")
    account.allow_stale_reads()
    slow_account = EmulatedAccount(slow, replace(account.target, aws_endpoint=slow.endpoint))
    try:
        with Lease(slow_account.workspace) as journal:
            journal.add("killed", "aws/vpc", RecordKind.INTENT)
        with slow_account.connections() as connections:
            create_vpc(connections.aws, "10.20.0.0/16", {CLUSTER_TAG: "hybrid", PART_TAG: "vpc"})
        plan = slow_account.compare_plan(slow_account.plan(cluster, "destroy"))
        assert [step.id for step in plan.changes] == ["remove/aws/vpc"]
        assert "interrupted" in plan.reasons["remove/aws/vpc"]
        assert slow_account.execute(plan) is Outcome.DONE
        assert slow_account.find_resources("vpc") == []
    finally:
        loop.run(slow.stop())


def test_destroy_reports_untagged_resource(account: EmulatedAccount, cluster: Topology) -> None:
    assert (
        account.execute(replace(account.plan(cluster), steps=_get_vpc_steps(account, cluster)))
        is Outcome.DONE
    )
    vpc = account.find_resources("vpc")[0].id
    with account.connections() as connections:
        connections.aws.call("ec2", "delete_tags", Resources=[vpc], Tags=[{"Key": CLUSTER_TAG}])
    draft = PlanBuilder(cluster, account.target)
    add_leftover_check(draft)
    leftover_check = replace(account.plan(cluster, "destroy", serial=1), steps=tuple(draft.steps))
    assert account.execute(leftover_check) is Outcome.NEEDS_YOU


def test_resource_in_use_gets_deletion_timeout(account: EmulatedAccount, cluster: Topology) -> None:
    """A load balancer's network interfaces, for example, block a deletion for minutes."""
    assert (
        account.execute(replace(account.plan(cluster), steps=_get_vpc_steps(account, cluster)))
        is Outcome.DONE
    )
    removal = replace(account.plan(cluster, "destroy")["remove/aws/vpc"], needs=())
    plan = replace(account.plan(cluster, "destroy", serial=1), steps=(removal,))
    vpc = account.find_resources("vpc")[0].id
    with account.connections() as connections:
        subnet_id = connections.aws.call("ec2", "create_subnet", VpcId=vpc, CidrBlock="10.20.9.0/24")[
            "Subnet"
        ]["SubnetId"]
        account.target = replace(account.target, timeouts=replace(account.target.timeouts, deletion=0.01))
        assert account.execute(plan) is Outcome.NEEDS_YOU and "still in use" in account.last_run_message
        connections.aws.call("ec2", "delete_subnet", SubnetId=subnet_id)

    account.target = replace(
        account.target, timeouts=replace(TargetTimeouts.short(), call=WAIT_TIMEOUT_S, retries=0.01)
    )
    account.cloud.faults.error_before_commit("DeleteVpc", 3, "DependencyViolation")
    assert account.execute(plan) is Outcome.DONE, account.last_run_message


def test_stale_read_in_next_run_creates_no_duplicate(
    account: EmulatedAccount, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new plan right after an abandoned run must not create a second VPC."""
    plan = replace(account.plan(cluster), steps=_get_vpc_steps(account, cluster))
    assert account.execute(plan) is Outcome.DONE
    account.find_resources("vpc")
    stale = [[], []]
    find_all = VpcOperation.find_all
    monkeypatch.setattr(VpcOperation, "find_all", lambda *args: stale.pop() if stale else find_all(*args))
    monkeypatch.setattr(VpcOperation, "_wait", lambda *_: stale.clear())
    account.target = replace(
        account.target, timeouts=replace(account.target.timeouts, read_lag=WAIT_TIMEOUT_S)
    )

    assert account.execute(replace(plan, serial=1)) is Outcome.DONE

    assert not stale and len(account.find_resources("vpc")) == 1


def test_just_deleted_vpc_is_not_reused(account: EmulatedAccount, cluster: Topology) -> None:
    """A bring-up right after a destroy could never finish if it adopted the deleted VPC from a stale listing."""
    account.allow_stale_reads()
    account.cloud.faults.api_faults = MAX_READ_LAG
    vpc_plan = replace(account.plan(cluster), steps=_get_vpc_steps(account, cluster))
    assert account.execute(vpc_plan) is Outcome.DONE
    removal = account.plan(cluster, "destroy", serial=1)["remove/aws/vpc"]
    draft = PlanBuilder(cluster, account.target)
    draft.steps.append(replace(removal, needs=()))
    add_leftover_check(draft)
    destroy = Plan("test", "destroy", "hybrid", "embedded", "direct", tuple(draft.steps), serial=1)
    assert account.execute(destroy) is Outcome.DONE
    assert account.execute(replace(vpc_plan, serial=2)) is Outcome.DONE
    account.cloud.faults.api_faults = ApiFaultInjector()
    with Lease(Workspace.ensure(account.target, "hybrid")) as journal:
        journaled_ids = [row.data["id"] for row in journal.read_step_history("aws/vpc") if "id" in row.data]
    assert [vpc.id for vpc in account.find_resources("vpc")] == journaled_ids


def _get_vpc_steps(account: EmulatedAccount, cluster: Topology) -> tuple[Step, ...]:
    """Return only the steps needed to create the VPC."""
    return tuple(step for step in account.plan(cluster) if step.id in ("aws/preflight", "aws/vpc"))


def test_plan_reports_actions_and_cost(account: EmulatedAccount, cluster: Topology) -> None:
    plan = account.compare_plan(account.plan(cluster))
    assert set(plan.actions.values()) == {Action.CREATE, Action.WAIT, Action.UNCHANGED}
    assert plan.actions["aws/preflight"] is Action.UNCHANGED
    assert 400 < plan.monthly_cost < 500


def test_zone_id_mismatch_does_not_block_a_zone_already_in_use(
    account: EmulatedAccount, cluster: Topology
) -> None:
    plan = account.plan(cluster)
    subnet = "aws/subnet-us-east-1a"
    needed = tuple(step for step in plan if step.id in {subnet, *plan.ancestors(subnet)})
    assert account.execute(replace(plan, steps=needed)) is Outcome.DONE
    in_use, unused = (cluster.with_component(replace(zone, zone_id="use1-az6")) for zone in cluster.zones[:2])
    assert account.compare_plan(account.plan(in_use)).actions["aws/preflight"] is Action.UNCHANGED
    assert account.execute(account.plan(unused)) is Outcome.FAILED
    assert "us-east-1b has zone ID use1-az2" in account.last_run_message


def test_zone_id_mismatch_fails_before_creation(account: EmulatedAccount, cluster: Topology) -> None:
    """The zone's name is another zone ID in this account."""
    moved = cluster.with_component(replace(cluster.zones[0], zone_id="use1-az6"))
    assert account.execute(account.plan(moved)) is Outcome.FAILED
    text = account.last_run_message
    assert "us-east-1a use1-az1 use1-az6 us-east-1c" in " ".join(extract_values(text))
    assert account.find_resources("vpc") == []


def test_settings_that_the_spec_drops_leave_the_launch_template() -> None:
    plain = LaunchSpec("ami-1", "m6i.xlarge", ("sg-1",), volume=Volume.with_defaults(100, "gp3", 0, 0))
    tuned = replace(plain, volume=Volume.with_defaults(100, "gp3", 6000, 250))
    edits = _diff_template(plain.to_template_data(), tuned.to_template_data())
    assert [(edit.current, edit.desired) for edit in edits] == [(6000, None), (250, None)]
    assert not list(_diff_template(plain.to_template_data(), plain.to_template_data()))


@pytest.mark.long
def test_instance_type_and_volume_changes_are_applied(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    until(lambda: account.compare_plan(account.plan(cluster)).empty, "everything to be as the spec says")
    for name in ("master-1", "master-2", "master-3"):
        machine = cluster.machine(name)
        disks = tuple(replace(disk, size=200 * 2**30, medium="io2", iops=5000) for disk in machine.disks)
        cluster = cluster.with_component(replace(machine, instance_type="m6i.2xlarge", disks=disks))
    plan = account.compare_plan(account.plan(cluster, serial=1))
    changed = {name: plan.reasons[name] for name, action in plan.actions.items() if action is Action.CHANGE}
    assert changed["aws/launch-template"] == (
        "instance type is m6i.xlarge, not m6i.2xlarge; volume size (GiB) is 100, not 200;"
        " volume type is gp3, not io2; volume IOPS is not set"
    )
    assert changed["aws/master-2"].startswith(
        "instance type is m6i.xlarge, not m6i.2xlarge; volume size (GiB) is 100"
    )
    assert format_diff(plan, plan["aws/master-2"])[2:6] == [
        *["- instance type: m6i.xlarge", "+ instance type: m6i.2xlarge"],
        *["- volume size (GiB): 100", "+ volume size (GiB): 200"],
    ]
    assert set(changed) == {"aws/launch-template", "aws/master-1", "aws/master-2", "aws/master-3"}
    account.allow_stale_reads()
    account.cloud.faults.api_faults = (
        MAX_READ_LAG  # machines that were started are shown as stopped for a while
    )
    assert account.execute(plan) is Outcome.DONE
    machines = account.find_resources("instance")
    assert {machine.type for machine in machines} == {"m6i.2xlarge"}
    with account.connections() as connections:
        disks = [root[1] for machine in machines if (root := root_volume(connections.aws, machine.id))]
    assert disks == [Volume(200, "io2", 5000, 0)] * 3
    until(lambda: account.compare_plan(account.plan(cluster)).empty, "everything to be as the spec says")


@pytest.mark.nightly
@pytest.mark.long
def test_unseal_access_is_granted_and_revoked(account: EmulatedAccount, cluster: Topology) -> None:
    def run_steps(add: Callable[[PlanBuilder], object], serial: int) -> None:
        draft = PlanBuilder(cluster, account.target)
        add(draft)
        plan = Plan("test", "maintenance", "hybrid", "embedded", "direct", tuple(draft.steps), serial=serial)
        assert account.execute(plan) is Outcome.DONE

    assert account.execute(account.plan(cluster)) is Outcome.DONE
    master = account.find_resources("instance")[0].id
    pod = AwsSession(
        "us-east-1",
        endpoint_url=account.cloud.endpoint,
        credentials=account.cloud.roles.get_credentials(master),
    )

    def can_use_key(key: str) -> bool:
        try:
            sealed = pod.call("kms", "encrypt", KeyId=key, Plaintext=b"root")["CiphertextBlob"]
        except AwsError as error:
            assert error.kind is ErrorKind.DENIED, error
            return False
        return bool(pod.call("kms", "decrypt", CiphertextBlob=sealed)["Plaintext"] == b"root")

    with account.connections() as connections:
        aws = connections.aws
        other = keys.create_key(aws, "of somebody else", {"of": "others"}).id
        run_steps(add_unseal_access_steps, 1)
        until(lambda: can_use_key("alias/hybrid-vault"), "the role to be reached", pause_s=0.2)
        assert not can_use_key(other)
        keys.set_hop_limit(aws, master, 1)
        assert not can_use_key("alias/hybrid-vault")
        run_steps(add_unseal_access_steps, 2)
        until(lambda: can_use_key("alias/hybrid-vault"), "the role to be reached again", pause_s=0.2)
        account.cloud.roles.start_propagation_delay(master, WAIT_TIMEOUT_S)
        assert not can_use_key("alias/hybrid-vault")
        run_steps(add_unseal_access_removal, 3)
        until(
            lambda: keys.get_role_access(aws, master) == keys.InstanceRoleAccess("", "", 1),
            "the role to be gone",
        )
        assert not keys.role_exists(aws, "hybrid-vault") and keys.find_key(aws, "alias/hybrid-vault") is None


@pytest.mark.long
def test_role_is_deleted_when_its_policy_is_missing(account: EmulatedAccount, cluster: Topology) -> None:
    """After a lost reply, "not found" for the policy must not be mistaken for the role being deleted."""
    sealed = cluster.with_component(replace(cluster.workload("vault-server"), seal="awskms"))
    assert account.execute(account.plan(sealed, only="aws/vault-role")) is Outcome.DONE
    account.cloud.faults.error_after_commit("DeleteRolePolicy", code="NoSuchEntity")
    plan = account.plan(sealed, "destroy", serial=1)

    assert (
        account.execute(replace(plan, steps=(replace(plan["remove/aws/vault-role"], needs=()),)))
        is Outcome.DONE
    )

    with account.connections() as connections:
        assert not keys.role_exists(connections.aws, "hybrid-vault")


def test_only_the_machines_of_vault_can_use_its_key(instant: EmulatedAccount, cluster: Topology) -> None:
    """The second plan starts from a role that allows every instance, as in a cluster of an earlier release."""

    def list_allowed(machines: tuple[str, ...], serial: int) -> Iterator[str]:
        vault = replace(
            cluster.workload("vault-server"), seal="awskms", machines=machines, replicas=len(machines)
        )
        assert instant.execute(instant.plan(cluster.with_component(vault), serial=serial)) is Outcome.DONE
        for instance in instant.find_resources("instance"):
            credentials = instant.cloud.roles.get_credentials(instance.id)
            with closing(
                AwsSession("us-east-1", endpoint_url=instant.cloud.endpoint, credentials=credentials)
            ) as pod:
                try:
                    pod.call("kms", "encrypt", KeyId="alias/hybrid-vault", Plaintext=b"root")
                except AwsError as error:
                    assert error.kind is ErrorKind.DENIED
                else:
                    yield instance.tags[PART_TAG]

    everywhere = ("master-1", "master-2", "master-3")
    for serial, machines in enumerate([everywhere, ("master-2",), everywhere]):
        assert tuple(sorted(list_allowed(machines, serial))) == machines


def test_kms_seal_gets_key_and_scoped_role(account: EmulatedAccount, cluster: Topology) -> None:
    """Without the key, the role and the instance profile, Vault's pods would crash-loop."""
    vault = next(workload for workload in cluster.workloads if workload.role == "vault")
    sealed = cluster.with_component(replace(vault, seal="awskms"))
    assert account.execute(account.plan(sealed)) is Outcome.DONE
    with account.connections() as connections:
        aws = connections.aws
        key = keys.find_key(aws, "alias/hybrid-vault")
        assert key is not None and key.state == "Enabled"
        policy = aws.call("iam", "get_role_policy", RoleName="hybrid-vault", PolicyName="vault-unseal")
        assert policy["PolicyDocument"] == keys.build_unseal_policy(key.arn)
        (template,) = find_by_tag(aws, "launch-template", {CLUSTER_TAG: "hybrid"})
        data = compute.get_template_data(aws, template.id)
    assert data["IamInstanceProfile"] == {"Name": "hybrid-vault"}
    assert data["MetadataOptions"]["HttpPutResponseHopLimit"] == 2
    until(lambda: account.compare_plan(account.plan(sealed)).empty, "everything to be as the spec says")

    assert account.execute(account.plan(sealed, "destroy", serial=1)) is Outcome.DONE
    with account.connections() as connections:
        assert keys.find_key(connections.aws, "alias/hybrid-vault") is None
        assert [
            tagged_key.state
            for tagged_key in keys.find_keys_by_tags(connections.aws, {CLUSTER_TAG: "hybrid"})
        ] == ["PendingDeletion"] * 2
        assert not keys.role_exists(connections.aws, "hybrid-vault")


def test_planning_tolerates_stale_deleted_resource(
    account: EmulatedAccount, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = account.plan(cluster, only="aws/launch-template")
    assert account.execute(plan) is Outcome.DONE
    listings = [account.find_resources("launch-template")]
    with account.connections() as connections:
        connections.aws.client("ec2").delete_launch_template(LaunchTemplateId=listings[0][0].id)
    monkeypatch.setattr(LaunchTemplate, "find_all", lambda *_: listings.pop() if listings else [])
    monkeypatch.setattr(LaunchTemplate, "_wait_for_earlier_attempt", lambda *_: False)

    assert account.compare_plan(plan).actions["aws/launch-template"] is Action.CREATE
