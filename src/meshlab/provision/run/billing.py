"""The AWS resources that an unfinished run leaves billed. They are read from the journal, so this works offline.

The journal records an intent before each call to AWS, and a completion after it. An intent is open while its outcome
is unknown, such as after a crash. A resource is named by the step that creates it, ``aws/NAME``. The step that deletes
it is ``remove/aws/NAME``.

A resource is listed if it exists or has an open intent: a needless warning costs less than a forgotten instance.
Whether it exists is taken from the first of these that applies:

1. Its last completion in the current run.
2. What the current plan found in AWS, if planning checked the resource.
3. Its last completion in an earlier run.
"""

from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from typing import Any

from meshlab.model import Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import format_monthly_cost
from meshlab.provision.plan.step import Cost, Step
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind, find_open_intent
from meshlab.provision.systems.aws.access.keys import DiskKey, SealKey
from meshlab.provision.systems.aws.addresses import ElasticAddress, EndpointZone
from meshlab.provision.systems.aws.instances import Ec2Instance
from meshlab.provision.systems.aws.quotes import (
    quote_public_address,
)

_HOURS_PER_MONTH = Cost(per_hour=1.0).monthly
DESTROY_POLICY_HINT = "A destroy needs its own IAM policy, which `meshlab plan --destroy --policy` prints."
_BILLED_OPERATIONS = (Ec2Instance, ElasticAddress, DiskKey, SealKey, EndpointZone)


@dataclass(frozen=True)
class Charge:
    """One billed resource.

    It is not `confirmed` if its first creation or its removal has no recorded result, or if its launch may have failed.
    """

    step: str
    resource: str
    id: str
    usd_per_month: float
    confirmed: bool
    unpriced: str
    """Names the items that have no known price; empty if all are priced."""


@dataclass(frozen=True)
class Billing:
    """The billed resources of a cluster, without data transfer, and how to stop the charges."""

    charges: tuple[Charge, ...]
    emulated: bool
    how_to_stop: str

    @property
    def usd_per_month(self) -> float:
        """The total, including unconfirmed resources."""
        return sum(charge.usd_per_month for charge in self.charges)

    def lines(self) -> list[str]:
        """Return the rate, the resources and how to stop the charges."""
        if not self.charges:
            return ["No billed AWS resources are recorded for this cluster."]
        unpriced = dict.fromkeys(charge.unpriced for charge in self.charges if charge.unpriced)
        monthly = format_monthly_cost(self.usd_per_month, unpriced, "")
        subject = "Real AWS would be billing" if self.emulated else "AWS is billing"
        hourly = self.usd_per_month / _HOURS_PER_MONTH
        lines = [f"{subject} about {hourly:.3f} USD per hour ({monthly}):"]
        for charge in self.charges:
            label = f"{charge.resource}, {charge.id}" if charge.id else charge.resource
            caveat = "" if charge.confirmed else ", if it exists"
            lines.append(f"  {label}: {charge.usd_per_month:,.2f} USD per month{caveat}")
        return [*lines, self.how_to_stop]

    def to_dict(self) -> dict[str, Any]:
        """Return the same information as JSON values."""
        return {
            "usd_per_hour": self.usd_per_month / _HOURS_PER_MONTH,
            "usd_per_month": self.usd_per_month,
            "emulated": self.emulated,
            "resources": [asdict(charge) for charge in self.charges],
            "how_to_stop": self.how_to_stop if self.charges else None,
        }


def compute_billing(
    plan: Plan,
    records: Iterable[Record],
    load_plan: Callable[[str], Plan],
    *,
    runner_alive: bool,
) -> Billing:
    """Return the billed resources according to the `records` of all runs. `load_plan` loads a run's plan."""
    history = _group_by_resource(records)
    steps = {step_ids.get_creation_id(step.id): step for step in plan}
    charges = {}
    failed_launch = _find_failed_launch(history.get("aws/running", []))
    for name in dict.fromkeys([*steps, *history]):
        rows = history.get(name, [])
        last_completion = next((row for row in reversed(rows) if row.kind in COMPLETION_KINDS), None)
        open_intent = find_open_intent(rows)
        exists = _exists(plan, steps.get(name), last_completion)
        if not (exists or open_intent):
            continue
        # Price a resource from the plan that created it: this plan may change or omit it.
        source_plan = load_plan(last_completion.run) if last_completion else plan
        step = next((candidate for candidate in source_plan if candidate.id == name), steps.get(name))
        if step is None or not step.runs(*_BILLED_OPERATIONS):
            continue
        # An unfinished removal may have deleted it. An unfinished repeat of its creation cannot have.
        confirmed = exists and (open_intent is None or open_intent.step == name)
        # EC2 can accept a launch and then terminate the instance. That puts all earlier launches in doubt.
        if step.runs(Ec2Instance) and last_completion and last_completion.seq < failed_launch:
            confirmed = False
        cost = step.cost
        if step.runs(ElasticAddress):
            # A plan has its price only as a part of the instance's, so this is the list price.
            cost = quote_public_address(Topology(plan.cluster, ()))
        charges[name] = Charge(
            step=name,
            resource=", ".join(step.declaration.creates or step.declaration.deletes),
            id=str(last_completion.data.get("id", "")) if last_completion and exists else "",
            usd_per_month=cost.monthly,
            confirmed=confirmed,
            unpriced=cost.missing,
        )
    # An instance's price includes its public IP. The address is listed only if its instance is not.
    bundled_addresses = {name.replace("aws/", "aws/address-", 1) for name in charges}
    billed_charges = tuple(charge for name, charge in charges.items() if name not in bundled_addresses)
    # "embedded" is the name of the built-in emulator's target.
    emulated = plan.target == "embedded"
    return Billing(
        billed_charges,
        emulated,
        _describe_how_to_stop(plan, runner_alive) + ("" if emulated else f" {DESTROY_POLICY_HINT}"),
    )


def _exists(plan: Plan, step: Step | None, last_completion: Record | None) -> bool:
    """Return whether a resource exists, by the rules at the top of this module. `step` is its step in the plan."""
    was_created = False
    if last_completion and not step_ids.REMOVAL.matches(last_completion.step):
        was_created = "of_others" not in last_completion.data  # meshlab does not manage such a resource.
    if last_completion and last_completion.run == plan.run:
        return was_created
    if step is None or step.id in plan.unlooked:  # Planning did not check it.
        return was_created
    return _existed_at_plan_time(plan, step, was_created)


def _find_failed_launch(waits: list[Record]) -> int:
    """Return the sequence number at which the wait for the instances last found one terminated, or 0.

    The wait reports only the first such instance, so the state of the others is unknown too.
    """
    for row in reversed(waits):
        if row.kind in COMPLETION_KINDS:
            break
        if row.kind is RecordKind.FAILED and ("is terminated" in row.text or "is shutting-down" in row.text):
            return row.seq
    return 0


def _group_by_resource(records: Iterable[Record]) -> dict[str, list[Record]]:
    """Group the creations and removals since the last verified destroy by the creating step."""
    history: dict[str, list[Record]] = {}
    for row in records:
        if row.step == "verify/nothing-left" and row.kind is RecordKind.RESULT:
            # A destroy keeps Vault's KMS key while Vault snapshots need it.
            history = {name: rows for name, rows in history.items() if name == "aws/vault-key"}
        elif step_ids.AWS.matches(name := step_ids.get_creation_id(row.step)):
            history.setdefault(name, []).append(row)
    return history


def _existed_at_plan_time(plan: Plan, step: Step, default: bool) -> bool:
    """Return whether a resource existed when the plan was compared with AWS; `default` if AWS did not respond.

    It existed if its removal had something to delete, or if its creation had nothing to create.
    """
    action = plan.actions.get(step.id, Action.UNREACHABLE)
    if action is Action.UNREACHABLE:
        return default
    if step.intent == "remove":
        return action is Action.DELETE
    return action is not Action.CREATE


def _describe_how_to_stop(plan: Plan, runner_alive: bool) -> str:
    if plan.aws_only:
        return "To stop the charges, continue this destroy."
    prefix = "`meshlab pause --stop`, then " if runner_alive else ""
    if plan.purpose == "destroy":
        return (
            f"To stop the charges, continue this destroy. If Omni or a machine blocks it, run {prefix}`meshlab destroy"
            " --aws-only` with the same spec and target (Python: plan(destroy=True, aws_only=True))."
        )
    return (
        f"To stop the charges and delete the cluster with its data, run {prefix}`meshlab destroy` with the same spec"
        " and target (Python: plan(destroy=True)); add --aws-only if Omni or a machine is unreachable."
    )
