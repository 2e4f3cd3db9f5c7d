"""The target, AWS account and mode displayed next to a plan's approval prompt."""

from html import escape

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.workloads import get_server

_MODE_DESCRIPTIONS = {"omni": "Omni configures the machines", "direct": "meshlab calls the Talos API"}


def describe_aws_account(plan: Plan, topology: Topology, target: Target) -> str:
    """Ask STS which account the target's credentials belong to, or explain why that is not known."""
    if get_server(plan):
        return "not used"
    if not any(site.place == "aws-region" for site in topology.sites):
        return "none (the cluster has no AWS site)"
    if not plan.actions:
        return "unknown (the plan was made offline)"
    from meshlab.live.aws.session import AwsSession

    try:
        account = AwsSession.for_target(target, attempts=1).identity().account
    except MeshlabError as error:
        return f"unknown ({error})"
    return f"{account}, {target.region}" + ("" if target.real else " (emulated)")


def render_destination(plan: Plan, target: Target, account: str) -> str:
    """Render the plan's name and destination. A real target is highlighted."""
    rows = {
        "Plan": plan.title if plan.title.endswith(f" {plan.cluster}") else f"{plan.title} ({plan.cluster})",
        "Target": f"{target.name} ({'▲ real infrastructure' if target.real else 'emulated, nothing is billed'})",
    }
    if server := get_server(plan):
        rows["Kubernetes API"] = server
    else:
        rows |= {"AWS account": account, "Mode": f"{plan.mode} ({_MODE_DESCRIPTIONS[plan.mode]})"}
    cells = "".join(f"<b>{name}</b> <span>{escape(value)}</span> " for name, value in rows.items())
    return f'<div class="meshlab-target{" real" if target.real else ""}">{cells}</div>'
