"""Replacing a worker: the plan estimates the resync, and no disk is wiped without approval."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from fakes import talos_site
from fakes.talos_site import call, shared_bundle
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.chains.resync import describe_resyncs
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.clock import WAIT_TIMEOUT_S
from support.single_control_plane import readdress_step


@pytest.mark.parametrize(
    ("mode", "step", "comes"),
    [("direct", "talos/{}-config", Action.CREATE), ("omni", "omni/{}-joined", Action.WAIT)],
)
def test_new_machine_gets_resync_estimate(
    mode: str, step: str, comes: Action, cluster: Topology, target: Target
) -> None:
    plan = plan_bringup(cluster, target, mode, compare_live=False)  # type: ignore[arg-type]
    assert describe_resyncs(plan, cluster) == []  # a new cluster needs no warning
    existing = replace(plan, actions={plan_step.id: Action.UNCHANGED for plan_step in plan})
    assert describe_resyncs(existing, cluster) == []
    (warning,) = describe_resyncs(
        replace(existing, actions={**existing.actions, step.format("worker-3"): comes}), cluster
    )
    assert warning.startswith("tron keeps its data only if its old disk is now in worker-3")
    assert "65 d to 125 d, from genesis" in warning
    changing = {step.format(master.name): Action.CHANGE for master in cluster.control_plane}
    both = replace(existing, actions={**existing.actions, **changing, step.format("worker-3"): comes})
    assert describe_resyncs(both, cluster) == [warning], "also where the masters' configuration changes"


def test_occupied_install_disk_needs_approval(tmp_path: Path, cluster: Topology, target: Target) -> None:
    """Talos erases its install disk regardless of the wipe setting."""
    step = plan_bringup(cluster, target, compare_live=False)["talos/worker-3-config"]
    disk = DiskSpec(step.settings["node"]["install_disk"].removeprefix("/dev/"), 10**12)

    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path / "site", shared_bundle(), 85) as site:
            used, fresh = (
                site.machine(name, host, disks=(replace(disk, holds=holds),))
                for name, host, holds in (("used", 21, ("u-tron",)), ("fresh", 22, ()))
            )
            with open_context(target, "hybrid") as context:
                context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
                for machine in (used, fresh):
                    await machine.power_on()
                    await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
                    send = create_operation(readdress_step(step, machine.hardware.address))._install  # type: ignore[attr-defined]
                    if machine is fresh:
                        await call(send, context)
                        assert machine.config is not None
                        continue
                    with pytest.raises(StepFailed, match=r"is not empty \(u-tron\)") as refused:
                        await call(send, context)
                    assert refused.value.reaction == "needs-you" and machine.config is None

    asyncio.run(scenario())
