"""Two bare-metal machines, an emulated Omni, and the steps of a bring-up that install Talos on them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Coroutine, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

from fakes.fake_operations import make_fast_target
from fakes.omni_site import FakeNodes
from fakes.talos_site import TalosTestSite, shared_bundle, start_talos_site
from meshlab.emulate.omni.joining import join
from meshlab.emulate.omni.service import Omni
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.emulate.talos.machine import Machine
from meshlab.live import private_file
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.model.components import MachineGroup
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.approval import approve, consume, format_approval_phrase
from meshlab.provision.state.connections import JOIN_TOKEN
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.clock import until

SUBNET = 83
DATA = DiskSpec("nvme0n1", 10**12)
SYSTEM = DiskSpec("sda", 480 * 10**9, "sata")
HOSTS = {"master-1": 11, "worker-1": 21}
SPEC = """
meshlab: v1
name: lab
versions: {talos: v1.13.9, kubernetes: v1.36.3}
sites: [{name: dc-1, place: datacentre, network: NET.0/24}]
machines:
  - name: master-1
    role: control-plane
    site: dc-1
    address: NET.11
    disks: &disks
      - {name: sda, size: 480GB, medium: ssd, system: true}
      - {name: nvme0n1, size: 1TB, medium: nvme}
  - {name: worker-1, role: worker, site: dc-1, address: NET.21, disks: *disks}
"""


class BareMetalSite:
    """The site. `mode` is ``direct``, ``omni``, or ``class`` for Omni with the worker in a machine class."""

    def __init__(
        self, folder: Path, mode: str, loop: asyncio.AbstractEventLoop, stack: AsyncExitStack
    ) -> None:
        self._loop = loop
        self.site: TalosTestSite = self.wait(
            stack.enter_async_context(start_talos_site(folder, shared_bundle(), SUBNET))
        )
        self.site.site.join = join
        stack.enter_context(
            patch.object(SecretsBundle, "generate", return_value=shared_bundle())
        )  # RSA is slow
        self.account = ServiceAccount.generate("meshlab")
        self.omni = Omni(self.site.site, [self.account])
        self.omni.nodes = lambda *_: FakeNodes(self.site)
        self.wait(self.omni.start())
        stack.push_async_callback(self.omni.stop)
        self.client = stack.enter_context(OmniClient(self.omni.url, self.account))
        self.mode = "direct" if mode == "direct" else "omni"
        target = make_fast_target(folder / "state")
        timeouts = replace(target.timeouts, poll=0.2)
        self.target = replace(target, omni_endpoint=self.omni.url, mode=self.mode, timeouts=timeouts)
        self.target.directory.mkdir(exist_ok=True)
        private_file.write(self.target.directory / KEY_FILE, self.account.environment_value().reveal())
        self.spec = folder / "lab.yaml"
        self.spec.write_text(SPEC.replace("NET", self.site.network))
        self.topology = load(self.spec)
        if mode == "class":
            group = MachineGroup(name="pool", technology="machine-class", machines=("worker-1",))
            self.topology = self.topology.with_component(group)
        self.text = ""
        """Why the last run stopped."""

    def wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Run a coroutine in the site's event loop."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def set_role(self, role: str) -> None:
        self.omni.accounts.roles[self.account.identity] = role

    def plan(self, *goals: str) -> Plan:
        """Return the bring-up, reduced to some steps and their dependencies if any are named."""
        plan = plan_bringup(self.topology, self.target, fresh=True, compare_live=False)
        required_ids = {*goals}.union(*map(plan.ancestors, goals))
        return replace(plan, steps=tuple(step for step in plan if step.id in required_ids)) if goals else plan

    def plan_installation(self) -> Plan:
        """Return the steps up to the one that starts the worker's installation."""
        return self.plan("omni/cluster" if self.mode == "omni" else "talos/worker-1-config")

    def boot(self, name: str, *disks: DiskSpec, typed: bool = False, **hardware: Any) -> Machine:
        """Boot a machine from the cluster's media. The data disk comes first, so that Omni would choose it.

        With `typed`, the image is a plain one and the join arguments are typed at its boot menu.
        """
        arguments: tuple[str, ...] = ()
        if self.mode == "omni":
            with open_context(self.target, "lab") as context:
                if JOIN_TOKEN not in context.secret_store:
                    create_operation(self.plan()["omni/join-token"]).perform(context)
                token = context.secret_store.require(JOIN_TOKEN).reveal_text()
            arguments = (f"siderolink.api={self.omni.url}?jointoken={token}",)
        machine = self.site.machine(
            name, HOSTS[name], disks=disks or (DATA, SYSTEM), kernel_arguments=arguments, **hardware
        )
        if typed:
            self.omni.machines.schematics[machine.hardware.uuid] = ()
        self.wait(machine.power_on())
        until(
            lambda: machine.stage == "maintenance" and (machine.siderolink_address or not arguments),
            f"{name} to boot",
        )
        return machine

    def run(self, plan: Plan, wipe: str = "", **options: Any) -> Outcome:
        """Approve a plan, naming a disk to wipe if one is given, and run or resume it in this process."""
        with open_context(self.target, "lab") as context:
            journal = context.journal
            typed = format_approval_phrase(plan) + (f" wipe {wipe}" if wipe else "")
            consume(approve(plan, typed, journal), plan, journal, plan.run)
            if journal.run(plan.run) is None:
                for other in journal.runs():
                    if other.outcome not in (Outcome.DONE, Outcome.SUPERSEDED):
                        journal.supersede(other.run, "another plan was approved")
                directory = Workspace.ensure(self.target, "lab").run(plan.run)
                directory.path.mkdir(parents=True)
                plan.save(directory.plan)
                journal.begin(plan.run, plan.hash, plan.purpose, journal.next_serial())
            with Lease(Workspace.ensure(self.target, "lab")) as fenced:
                outcome = Executor(plan, context, fenced, **options).run()
            self.text = journal.run(plan.run).text
        return outcome


@contextmanager
def start_bare_metal_site(folder: Path, mode: str = "omni") -> Iterator[BareMetalSite]:
    """Run the site in a thread, with its machines powered off."""
    loop = asyncio.new_event_loop()
    stack = AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield BareMetalSite(folder, mode, loop, stack)
    finally:
        for work in (stack.aclose(), loop.shutdown_default_executor()):
            asyncio.run_coroutine_threadsafe(work, loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
