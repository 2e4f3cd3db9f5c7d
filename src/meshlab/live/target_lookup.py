"""Resolve a target by name and complete it from the spec."""

from __future__ import annotations

from dataclasses import replace

from meshlab.live.target import ReachRule, Target
from meshlab.model import Topology


def target_for(name: str, topology: Topology) -> Target:
    """Return the target for `name`, which is ``embedded``, ``live`` or the path of a target file.

    ``live`` uses the spec's AWS region, and connects to instances at their public addresses if all have one. A
    real target without an Omni endpoint uses the endpoint in the spec.
    """
    target = Target.named(name)
    region = topology.aws_region
    site = next((s for s in topology.sites if s.place == "aws-region" and s.region == region), None)
    if name == "live" and region and site is not None:
        all_machines_public = site.network and all(
            m.public_address for m in topology.machines if m.site == site.name
        )
        target = replace(
            target, region=region, reach=(ReachRule(site.network, "public"),) if all_machines_public else ()
        )
    if target.real and topology.orchestrator is not None and not target.omni_endpoint:
        return replace(target, omni_endpoint=topology.orchestrator.endpoint)
    return target
