"""Resolve a target by name and complete it from the spec."""

import json
from dataclasses import replace
from pathlib import Path

from meshlab.live.target import DEFAULT_REGION, ReachRule, Target
from meshlab.model import Topology

TARGET_FILE = "prod.json"
"""The name of a project's target file. Nothing reads it unless the user names it."""


def target_for(name: str, topology: Topology) -> Target:
    """Return the target for `name`, which is ``embedded``, ``live`` or the path of a target file.

    A target without a region uses the spec's, and so does a real target without an Omni endpoint. ``live`` connects
    to instances at their public addresses if all have one.
    """
    target = with_spec_region(Target.named(name), topology)
    if name == "live":
        target = replace(target, reach=_derive_reach(topology))
    if target.real and topology.orchestrator is not None and not target.omni_endpoint:
        return replace(target, omni_endpoint=topology.orchestrator.endpoint)
    return target


def with_spec_region(target: Target, topology: Topology) -> Target:
    """Return the target with the spec's AWS region, unless it states one."""
    return target if target.region else replace(target, region=topology.aws_region or DEFAULT_REGION)


def format_target_file(topology: Topology) -> str:
    """Return the text of a new target file, which takes from the spec what ``live`` does."""
    settings: dict[str, object] = {"name": Path(TARGET_FILE).stem}
    if topology.aws_region:
        settings["region"] = topology.aws_region
        settings["aws_profile"] = ""
    if reach := _derive_reach(topology):
        settings["reach"] = [{"source": rule.source, "by": rule.by} for rule in reach]
    return json.dumps(settings, indent=2) + "\n"


def _derive_reach(topology: Topology) -> tuple[ReachRule, ...]:
    """Return a rule to use the instances' public addresses, if all of them have one."""
    sites = (site for site in topology.sites if site.place == "aws-region")
    site = next((site for site in sites if site.region == topology.aws_region), None)
    if site is None or not site.network:
        return ()
    if all(machine.public_address for machine in topology.machines if machine.site == site.name):
        return (ReachRule(site.network, "public"),)
    return ()
