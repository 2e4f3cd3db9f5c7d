"""Stories of one master on an emulated machine, whose configuration a step of a plan made."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from fakes.talos_site import Cluster, call, cluster, shared_bundle
from meshlab.live.target import Target
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Probe
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.configuration import wanted_config
from support.clock import until

SUBNET = 77


def moved(step: Step, address: str) -> Step:
    """The step for a machine that stands in a rack of the test's own network."""
    settings = dict(step.settings) | {"address": address, "made_by": []}
    return Step.from_dict(step.to_dict() | {"settings": settings})


def told(
    tmp_path: Path,
    target: Target,
    step: Step,
    story: Callable[[Cluster, Context, Step], Any],
    talos: str = "v1.13.9",
    **hardware: Any,
) -> None:
    """Runs a story about one master that has the configuration of a step of the plan, and runs this Talos."""

    async def run() -> None:
        async with cluster(tmp_path / "site", shared_bundle(), SUBNET) as site:
            with opened(target, "hybrid") as context:
                context.strongbox.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.strongbox.put(TALOSCONFIG, site.talosconfig.to_yaml())
                config = wanted_config(context, step.settings)
                master = site.machine(
                    "master-2", 21, user_data=config, installed=True, platform="aws", talos=talos, **hardware
                )
                await master.power_on()
                at = moved(step, site.address(21))
                await story(site, context, at)

    asyncio.run(run())


async def looked(
    step: Step, context: Context, wanted: type[Probe], such: Callable[[Any], object] = lambda probe: True
) -> Any:
    """Looks until the machine gives the kind of answer that is awaited."""
    found: list[Any] = []

    def seen() -> bool:
        found[:] = [operation_for(step).probe(context)]
        return isinstance(found[0], wanted) and bool(such(found[0]))

    await call(until, seen, f"{step.id} to be {wanted.__name__}")
    return found[0]
