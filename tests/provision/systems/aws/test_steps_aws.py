"""The AWS steps against the emulator: resources are created exactly once despite faults, and fully destroyed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.awslab import Loop
from fakes.storm import Storm
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.faults import Faults
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import INSTANT, AwsSettings
from meshlab.emulate.network.api_faults import Trouble, Weather
from meshlab.live import permission
from meshlab.live.aws import compute, keys
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.network import create_vpc
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by_tag
from meshlab.live.aws.volumes import Volume, root_volume
from meshlab.live.target import Patience
from meshlab.model import Disk, Firewall, FirewallRule, Topology
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import diff
from meshlab.provision.plan.step import Step
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.access.sealing import access_removal, access_steps
from meshlab.provision.systems.aws.authors import last_change
from meshlab.provision.systems.aws.calls import OWNER, PART, TAG
from meshlab.provision.systems.aws.instances import LaunchTemplate
from meshlab.provision.systems.aws.network import Vpc
from meshlab.provision.systems.aws.steps import aws_gone
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from support.clock import PATIENCE_S, until
from support.message_values import values
from support.provision.aws_account import Account, account, instant

__all__ = ["account", "instant"]

LATE = Storm()
"""A fault injector that makes every read as stale as possible."""
LATE.always = frozenset({Trouble.OUTDATED})
MOST_READS = 25
"""The request budget for comparing the reference cluster's plan with AWS."""


def test_from_nothing_to_three_machines_and_back_to_nothing(account: Account, cluster: Topology) -> None:
    plan = account.plan(cluster)

    assert account.carry(plan) is Outcome.DONE

    machines = account.ours("instance")
    assert sorted((machine.private_ip, machine.zone) for machine in machines) == [
        ("10.20.1.11", "us-east-1a"),
        ("10.20.2.11", "us-east-1b"),
        ("10.20.3.11", "us-east-1c"),
    ]
    with account.connections() as connections:
        key = keys.key(connections.aws, "alias/hybrid-disks")
    assert key is not None and [volume["KmsKeyId"] for volume in account.ours("volume")] == [key.arn] * 3
    before = len(account.cloud.log)
    again = account.compared(account.plan(cluster, serial=1))
    assert again.empty, again.reasons
    assert len(account.cloud.log) - before <= MOST_READS
    assert account.carry(account.plan(cluster, "destroy", serial=1)) is Outcome.DONE
    assert [
        kind
        for kind in ("instance", "vpc", "subnet", "security-group", "launch-template", "elastic-ip")
        if account.ours(kind)
    ] == []


@pytest.mark.long
def test_each_master_is_launched_with_its_own_disk(account: Account, cluster: Topology) -> None:
    """The size must be set at launch, because a volume cannot shrink."""
    disk = Disk("xvda", 80 * 2**30, "io2", system=True, iops=3000)
    cluster = cluster.with_component(replace(cluster.machine("master-2"), disks=(disk,)))

    assert account.carry(account.plan(cluster)) is Outcome.DONE

    with account.connections() as connections:
        disks = {
            instance.zone: root_volume(connections.aws, instance.id) for instance in account.ours("instance")
        }
    assert {zone: disk[1] for zone, disk in disks.items() if disk} == {
        "us-east-1a": Volume(100),
        "us-east-1b": Volume(80, "io2", 3000, 0),
        "us-east-1c": Volume(100),
    }


def test_who_ended_a_machine_is_said_with_the_difference(account: Account, cluster: Topology) -> None:
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    machine = next(instance for instance in account.ours("instance") if instance.zone == "us-east-1b")
    with account.at_work() as (_, context):
        assert last_change(context, "aws/master-2") == "", "the run's own calls must be ignored"
        aws = context.connections.aws.client("ec2")
        aws.modify_instance_attribute(InstanceId=machine.id, DisableApiTermination={"Value": False})
        aws.terminate_instances(InstanceIds=[machine.id])
        assert last_change(context, "aws/master-2").startswith("meshlab called TerminateInstances at 20")
        assert last_change(context, "aws/master-1") == ""


def test_a_launch_of_ours_whose_reply_was_lost_is_no_change_by_somebody(
    account: Account, cluster: Topology
) -> None:
    account.cloud.faults.lose_reply("RunInstances")
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    with account.at_work() as (journal, context):
        # As if the launch and its result had the same CloudTrail timestamp.
        early = [replace(row, time=row.time - 600) for row in journal.records()]
        journal.records = lambda: early  # type: ignore[method-assign]
        changes = [last_change(context, f"aws/master-{number}") for number in (1, 2, 3)]
    assert changes == ["", "", ""]


@pytest.mark.parametrize("fault", [Faults.lose_reply, Faults.error_after_commit])
def test_creates_whose_replies_are_lost_are_done_once(
    account: Account, cluster: Topology, fault: Callable[[Faults, str], None]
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
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    assert {kind: len(account.ours(kind)) for kind, _ in expected.values()} == dict(expected.values())
    assert len(account.cloud.log.committed("CreateHostedZone")) == 1


def test_a_zone_without_capacity_stops_the_run_and_it_goes_on_later(
    account: Account, cluster: Topology
) -> None:
    account.cloud.faults.insufficient_capacity("us-east-1b")
    plan = account.plan(cluster)
    assert account.carry(plan) is Outcome.FAILED
    account.cloud.faults.clear()
    assert account.carry(plan) is Outcome.DONE
    assert len(account.ours("instance")) == 3


def test_a_rule_that_somebody_added_and_a_protection_that_was_lifted_are_drift_and_are_mended(
    account: Account, cluster: Topology
) -> None:
    from meshlab.live.aws.network import authorize
    from meshlab.live.aws.objects import GroupRule

    account.carry(account.plan(cluster))
    (group,) = account.ours("security-group")
    with account.connections() as connections:
        authorize(connections.aws, group.id, GroupRule("tcp", 6443, 6443, ("0.0.0.0/0",)))
        first = next(instance for instance in account.ours("instance") if instance.zone == "us-east-1a")
        compute.set_termination_protection(connections.aws, first.id, False)

    drift = account.compared(account.plan(cluster, serial=1))

    assert [step.id for step in drift.changes] == ["aws/security-group", "aws/master-1"]
    assert [(edit.there, edit.wanted) for edit in drift.edits["aws/master-1"]] == [(False, True)]
    assert "termination protection" in drift.reasons["aws/master-1"]
    assert values(drift.reasons["aws/security-group"]) == ["6443", "0.0.0.0/0"]
    assert diff(drift, drift["aws/security-group"])[2:] == ["- inbound rule: tcp 6443 from 0.0.0.0/0"]
    assert account.carry(drift) is Outcome.DONE
    assert account.compared(account.plan(cluster, serial=2)).empty


def test_the_journal_joins_with_the_clouds_own_log(account: Account, cluster: Topology) -> None:
    plan = account.plan(cluster)
    account.carry(plan)
    with Lease(account.workspace) as journal:
        ids = {
            request_id
            for record in journal.records()
            if record.kind is Kind.RESULT
            for request_id in record.request_id.split()
        }
    known = {row.request_id for row in account.cloud.log}
    assert len(ids) >= 13
    assert ids <= known


def test_an_api_port_open_to_the_world_is_not_planned(account: Account, cluster: Topology) -> None:
    (firewall,) = cluster.of(Firewall)
    opened = replace(firewall, rules=(*firewall.rules, FirewallRule("tcp", (6443, 6443), ("0.0.0.0/0",))))
    with pytest.raises(CannotPlan, match=r"Kubernetes API .* to the internet"):
        account.plan(cluster.with_component(opened))


def test_two_of_one_thing_are_left_to_a_person(account: Account, cluster: Topology) -> None:
    with account.connections() as connections:
        for _ in range(2):
            create_vpc(connections.aws, "10.20.0.0/16", {TAG: "hybrid", PART: "vpc", OWNER: account.owner_id})
    until(lambda: len(account.ours("vpc")) == 2, "the cloud to show what was made")
    assert account.carry(account.plan(cluster)) is Outcome.NEEDS_YOU


def late(account: Account, cluster: Topology, meanwhile: Callable[[Journal], None]) -> None:
    """Create the VPC while another runner takes over mid-request and runs `on_takeover`."""
    permit_calls: list[int] = []
    with Journal(account.workspace.journal) as journal, account.connections() as connections:

        def permit() -> None:
            permit_calls.append(1)
            if len(permit_calls) == 2:  # the first call precedes the request
                meanwhile(journal)
                raise Fenced("another runner has taken over")

        vpc = operation_for(account.plan(cluster)["aws/vpc"])
        with permission.given_by(permit), pytest.raises(Fenced):
            vpc.perform(Context(account.target, "hybrid", account.strongbox, connections, journal))


def test_a_vpc_that_came_too_late_is_taken_back(account: Account, cluster: Topology) -> None:
    plan = account.plan(cluster)
    vpc_plan = replace(plan, steps=_first(account, cluster))
    late(account, cluster, lambda journal: None if account.carry(vpc_plan) is Outcome.DONE else pytest.fail())
    outcome = account.carry(plan)
    assert outcome is Outcome.DONE
    assert len(account.ours("vpc")) == 1


def test_a_late_vpc_that_the_other_runner_has_found_stays(account: Account, cluster: Topology) -> None:
    def adopt(journal: Journal) -> None:
        until(lambda: account.ours("vpc"), "the cloud to show what was made")
        with Lease(account.workspace) as newer:
            newer.add("r", "aws/vpc", Kind.ADOPTED, data={"id": account.ours("vpc")[0].id})

    late(account, cluster, adopt)
    assert len(account.ours("vpc")) == 1


def test_a_double_is_told_from_what_is_used_and_goes_with_it(account: Account, cluster: Topology) -> None:
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    with account.connections() as connections:
        create_vpc(connections.aws, "10.20.0.0/16", {TAG: "hybrid", PART: "vpc", OWNER: account.owner_id})
    until(lambda: len(account.ours("vpc")) == 2, "the cloud to show what was made")
    assert account.compared(account.plan(cluster, serial=1)).empty
    assert account.carry(account.plan(cluster, "destroy", serial=2)) is Outcome.DONE
    assert account.ours("vpc") == []


def test_what_a_killed_run_had_just_begun_is_destroyed_too(
    account: Account, cluster: Topology, loop: Loop, moto: MotoBackend, tmp_path: Path
) -> None:
    """The runner is killed right after CreateVpc, and the VPC is not yet visible when the destroy starts."""

    def clock() -> float:
        """Advance only once the destroy reports that it is waiting."""
        with Journal(account.workspace.journal) as journal:
            return 2.0 if any(row.kind is Kind.PROGRESS for row in journal.records()) else 0.0

    slow = AwsCloud(AwsSettings(timings=replace(INSTANT, read_lag_s=(1.0, 1.0))), backend=moto, clock=clock)
    loop.run(slow.start())
    slow.credentials.save(tmp_path / "state")
    account.allow_stale_reads()
    slow_account = Account(slow, replace(account.target, aws_endpoint=slow.endpoint))
    try:
        with Lease(slow_account.workspace) as journal:
            journal.add("killed", "aws/vpc", Kind.INTENT)
        with slow_account.connections() as connections:
            create_vpc(connections.aws, "10.20.0.0/16", {TAG: "hybrid", PART: "vpc"})
        plan = slow_account.compared(slow_account.plan(cluster, "destroy"))
        assert [step.id for step in plan.changes] == ["remove/aws/vpc"]
        assert "interrupted" in plan.reasons["remove/aws/vpc"]
        assert slow_account.carry(plan) is Outcome.DONE
        assert slow_account.ours("vpc") == []
    finally:
        loop.run(slow.stop())


def test_a_destroy_names_what_lost_its_tag(account: Account, cluster: Topology) -> None:
    assert account.carry(replace(account.plan(cluster), steps=_first(account, cluster))) is Outcome.DONE
    vpc = account.ours("vpc")[0].id
    with account.connections() as connections:
        connections.aws.call("ec2", "delete_tags", Resources=[vpc], Tags=[{"Key": TAG}])
    draft = Draft(cluster, account.target)
    aws_gone(draft)
    leftover_check = replace(account.plan(cluster, "destroy", serial=1), steps=tuple(draft.steps))
    assert account.carry(leftover_check) is Outcome.NEEDS_YOU


def test_what_something_still_holds_is_waited_for_longer_than_a_failed_call(
    account: Account, cluster: Topology
) -> None:
    """A load balancer's network interfaces, for example, block a deletion for minutes."""
    assert account.carry(replace(account.plan(cluster), steps=_first(account, cluster))) is Outcome.DONE
    removal = replace(account.plan(cluster, "destroy")["remove/aws/vpc"], needs=())
    plan = replace(account.plan(cluster, "destroy", serial=1), steps=(removal,))
    vpc = account.ours("vpc")[0].id
    with account.connections() as connections:
        subnet_id = connections.aws.call("ec2", "create_subnet", VpcId=vpc, CidrBlock="10.20.9.0/24")[
            "Subnet"
        ]["SubnetId"]
        account.target = replace(account.target, patience=replace(account.target.patience, deletion=0.01))
        assert account.carry(plan) is Outcome.NEEDS_YOU and "still in use" in account.said
        connections.aws.call("ec2", "delete_subnet", SubnetId=subnet_id)

    account.target = replace(
        account.target, patience=replace(Patience.short(), call=PATIENCE_S, retries=0.01)
    )
    account.cloud.faults.error_before_commit("DeleteVpc", 3, "DependencyViolation")
    assert account.carry(plan) is Outcome.DONE, account.said


def test_what_the_run_before_has_just_made_is_not_made_again_for_one_stale_read(
    account: Account, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new plan right after an abandoned run must not create a second VPC."""
    plan = replace(account.plan(cluster), steps=_first(account, cluster))
    assert account.carry(plan) is Outcome.DONE
    account.ours("vpc")
    stale = [[], []]
    find_all = Vpc.find_all
    monkeypatch.setattr(Vpc, "find_all", lambda *args: stale.pop() if stale else find_all(*args))
    monkeypatch.setattr(Vpc, "_wait", lambda *_: stale.clear())
    account.target = replace(account.target, patience=replace(account.target.patience, read_lag=PATIENCE_S))

    assert account.carry(replace(plan, serial=1)) is Outcome.DONE

    assert not stale and len(account.ours("vpc")) == 1


def test_what_was_just_destroyed_is_not_built_upon_although_aws_still_shows_it(
    account: Account, cluster: Topology
) -> None:
    """A bring-up right after a destroy could never finish if it adopted the deleted VPC from a stale listing."""
    account.allow_stale_reads()
    account.cloud.faults.weather = LATE
    vpc_plan = replace(account.plan(cluster), steps=_first(account, cluster))
    assert account.carry(vpc_plan) is Outcome.DONE
    removal = account.plan(cluster, "destroy", serial=1)["remove/aws/vpc"]
    draft = Draft(cluster, account.target)
    draft.steps.append(replace(removal, needs=()))
    aws_gone(draft)
    destroy = Plan("test", "destroy", "hybrid", "embedded", "direct", tuple(draft.steps), serial=1)
    assert account.carry(destroy) is Outcome.DONE
    assert account.carry(replace(vpc_plan, serial=2)) is Outcome.DONE
    account.cloud.faults.weather = Weather()
    with Lease(Workspace.of(account.target, "hybrid")) as journal:
        journaled_ids = [row.data["id"] for row in journal.ever("aws/vpc") if "id" in row.data]
    assert [vpc.id for vpc in account.ours("vpc")] == journaled_ids


def _first(account: Account, cluster: Topology) -> tuple[Step, ...]:
    """Return only the steps needed to create the VPC."""
    return tuple(step for step in account.plan(cluster) if step.id in ("aws/preflight", "aws/vpc"))


def test_the_steps_of_a_plan_say_what_they_would_do(account: Account, cluster: Topology) -> None:
    plan = account.compared(account.plan(cluster))
    assert set(plan.actions.values()) == {Action.CREATE, Action.WAIT, Action.UNCHANGED}
    assert plan.actions["aws/preflight"] is Action.UNCHANGED
    assert 400 < plan.monthly_cost < 500


def test_zone_id_mismatch_does_not_block_a_zone_already_in_use(account: Account, cluster: Topology) -> None:
    plan = account.plan(cluster)
    subnet = "aws/subnet-us-east-1a"
    needed = tuple(step for step in plan if step.id in {subnet, *plan.ancestors(subnet)})
    assert account.carry(replace(plan, steps=needed)) is Outcome.DONE
    in_use, unused = (cluster.with_component(replace(zone, zone_id="use1-az6")) for zone in cluster.zones[:2])
    assert account.compared(account.plan(in_use)).actions["aws/preflight"] is Action.UNCHANGED
    assert account.carry(account.plan(unused)) is Outcome.FAILED
    assert "us-east-1b has zone ID use1-az2" in account.said


def test_a_zone_id_mismatch_stops_the_run_before_anything_is_created(
    account: Account, cluster: Topology
) -> None:
    """The zone's name is another zone ID in this account."""
    moved = cluster.with_component(replace(cluster.zones[0], zone_id="use1-az6"))
    assert account.carry(account.plan(moved)) is Outcome.FAILED
    text = account.said
    assert "us-east-1a use1-az1 use1-az6 us-east-1c" in " ".join(values(text))
    assert account.ours("vpc") == []


@pytest.mark.long
def test_a_change_of_type_or_disk_in_the_spec_is_a_plan_and_is_carried_out(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    until(lambda: account.compared(account.plan(cluster)).empty, "everything to be as the spec says")
    for name in ("master-1", "master-2", "master-3"):
        machine = cluster.machine(name)
        disks = tuple(replace(disk, size=200 * 2**30, medium="io2", iops=5000) for disk in machine.disks)
        cluster = cluster.with_component(replace(machine, instance_type="m6i.2xlarge", disks=disks))
    plan = account.compared(account.plan(cluster, serial=1))
    changed = {name: plan.reasons[name] for name, action in plan.actions.items() if action is Action.CHANGE}
    assert changed["aws/launch-template"] == (
        "instance type is m6i.xlarge, not m6i.2xlarge; volume size (GiB) is 100, not 200;"
        " volume type is gp3, not io2; volume IOPS is not set"
    )
    assert changed["aws/master-2"].startswith(
        "instance type is m6i.xlarge, not m6i.2xlarge; volume size (GiB) is 100"
    )
    assert diff(plan, plan["aws/master-2"])[2:6] == [
        *["- instance type: m6i.xlarge", "+ instance type: m6i.2xlarge"],
        *["- volume size (GiB): 100", "+ volume size (GiB): 200"],
    ]
    assert set(changed) == {"aws/launch-template", "aws/master-1", "aws/master-2", "aws/master-3"}
    account.allow_stale_reads()
    account.cloud.faults.weather = LATE  # machines that were started are shown as stopped for a while
    assert account.carry(plan) is Outcome.DONE
    machines = account.ours("instance")
    assert {machine.type for machine in machines} == {"m6i.2xlarge"}
    with account.connections() as connections:
        disks = [root[1] for machine in machines if (root := root_volume(connections.aws, machine.id))]
    assert disks == [Volume(200, "io2", 5000, 0)] * 3
    until(lambda: account.compared(account.plan(cluster)).empty, "everything to be as the spec says")


@pytest.mark.nightly
@pytest.mark.long
def test_pods_of_machines_that_run_get_the_key_and_nothing_else_and_lose_it_again(
    account: Account, cluster: Topology
) -> None:
    def run_steps(add: Callable[[Draft], object], serial: int) -> None:
        draft = Draft(cluster, account.target)
        add(draft)
        plan = Plan("test", "maintenance", "hybrid", "embedded", "direct", tuple(draft.steps), serial=serial)
        assert account.carry(plan) is Outcome.DONE

    assert account.carry(account.plan(cluster)) is Outcome.DONE
    master = account.ours("instance")[0].id
    pod = AwsSession(
        "us-east-1", endpoint_url=account.cloud.endpoint, credentials=account.cloud.roles.key_of(master)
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
        run_steps(access_steps, 1)
        until(lambda: can_use_key("alias/hybrid-vault"), "the role to be reached", pause_s=0.2)
        assert not can_use_key(other)
        keys.set_hops(aws, master, 1)
        assert not can_use_key("alias/hybrid-vault")
        run_steps(access_steps, 2)
        until(lambda: can_use_key("alias/hybrid-vault"), "the role to be reached again", pause_s=0.2)
        account.cloud.roles.changed(master, PATIENCE_S)
        assert not can_use_key("alias/hybrid-vault")
        run_steps(access_removal, 3)
        until(lambda: keys.access(aws, master) == keys.Access("", "", 1), "the role to be gone")
        assert not keys.role_exists(aws, "hybrid-vault") and keys.key(aws, "alias/hybrid-vault") is None


@pytest.mark.long
def test_a_role_is_removed_although_its_policy_is_not_found(account: Account, cluster: Topology) -> None:
    """After a lost reply, "not found" for the policy must not be mistaken for the role being deleted."""
    sealed = cluster.with_component(replace(cluster.workload("vault-server"), seal="awskms"))
    assert account.carry(account.plan(sealed, only="aws/vault-role")) is Outcome.DONE
    account.cloud.faults.error_after_commit("DeleteRolePolicy", code="NoSuchEntity")
    plan = account.plan(sealed, "destroy", serial=1)

    assert (
        account.carry(replace(plan, steps=(replace(plan["remove/aws/vault-role"], needs=()),)))
        is Outcome.DONE
    )

    with account.connections() as connections:
        assert not keys.role_exists(connections.aws, "hybrid-vault")


def test_a_vault_that_unseals_itself_gets_its_key_and_a_role_that_may_use_only_that(
    account: Account, cluster: Topology
) -> None:
    """Without the key, the role and the instance profile, Vault's pods would crash-loop."""
    vault = next(workload for workload in cluster.workloads if workload.role == "vault")
    sealed = cluster.with_component(replace(vault, seal="awskms"))
    assert account.carry(account.plan(sealed)) is Outcome.DONE
    with account.connections() as connections:
        aws = connections.aws
        key = keys.key(aws, "alias/hybrid-vault")
        assert key is not None and key.state == "Enabled"
        policy = aws.call("iam", "get_role_policy", RoleName="hybrid-vault", PolicyName="vault-unseal")
        assert policy["PolicyDocument"] == keys.unseal_policy(key.arn)
        (template,) = find_by_tag(aws, "launch-template", {TAG: "hybrid"})
        data = compute.template_data(aws, template.id)
    assert data["IamInstanceProfile"] == {"Name": "hybrid-vault"}
    assert data["MetadataOptions"]["HttpPutResponseHopLimit"] == 2
    until(lambda: account.compared(account.plan(sealed)).empty, "everything to be as the spec says")

    assert account.carry(account.plan(sealed, "destroy", serial=1)) is Outcome.DONE
    with account.connections() as connections:
        assert keys.key(connections.aws, "alias/hybrid-vault") is None
        assert [tagged_key.state for tagged_key in keys.keys_tagged(connections.aws, {TAG: "hybrid"})] == [
            "PendingDeletion"
        ] * 2
        assert not keys.role_exists(connections.aws, "hybrid-vault")


def test_what_somebody_has_just_deleted_and_is_still_listed_ends_no_plan(
    account: Account, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = account.plan(cluster, only="aws/launch-template")
    assert account.carry(plan) is Outcome.DONE
    listings = [account.ours("launch-template")]
    with account.connections() as connections:
        connections.aws.client("ec2").delete_launch_template(LaunchTemplateId=listings[0][0].id)
    monkeypatch.setattr(LaunchTemplate, "find_all", lambda *_: listings.pop() if listings else [])
    monkeypatch.setattr(LaunchTemplate, "_let_an_earlier_attempt_show", lambda *_: False)

    assert account.compared(plan).actions["aws/launch-template"] is Action.CREATE
