"""Test plan steps against a single emulated control-plane node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site
from meshlab.live.target import Target
from meshlab.provision.plan.outcome import Probe
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from support.clock import until

SUBNET = 77


def readdress_step(step: Step, address: str) -> Step:
    """Return the step retargeted at a bare-metal machine with this address."""
    settings = dict(step.settings) | {"address": address, "made_by": []}
    return Step.from_dict(step.to_dict() | {"settings": settings})


def run_on_control_plane(
    tmp_path: Path,
    target: Target,
    step: Step,
    scenario: Callable[[TalosTestSite, OperationContext, Step], Any],
    talos: str = "v1.13.9",
    **hardware: Any,
) -> None:
    """Boot a node with the step's configuration and the given Talos version, then run `scenario`."""

    async def run() -> None:
        async with start_talos_site(tmp_path / "site", shared_bundle(), SUBNET) as site:
            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
                context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
                config = ApplyConfiguration.from_step(step).generate_config(context)
                master = site.machine(
                    "master-2", 21, user_data=config, installed=True, platform="aws", talos=talos, **hardware
                )
                await master.power_on()
                local_step = readdress_step(step, site.address(21))
                await scenario(site, context, local_step)

    asyncio.run(run())


async def wait_for_probe(
    step: Step,
    context: OperationContext,
    probe_type: type[Probe],
    predicate: Callable[[Any], object] = lambda probe: True,
) -> Any:
    """Probe a step until the result has the given type and satisfies the predicate. Return that result."""
    latest: list[Any] = []

    def matches() -> bool:
        latest[:] = [create_operation(step).probe(context)]
        return isinstance(latest[0], probe_type) and bool(predicate(latest[0]))

    await call(until, matches, f"{step.id} to be {probe_type.__name__}")
    return latest[0]
