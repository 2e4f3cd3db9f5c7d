"""The background process that runs an emulated cluster.

``python -m meshlab.emulate.supervisor STATE SPEC private|public direct|omni [SEED] [--install-cni]``

It serves a control API on loopback. Read access to the state directory grants access to this API.
"""

import asyncio
import logging
import secrets
import signal
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from aiohttp import web

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.control import SupervisorClient
from meshlab.emulate.faults.injector import ClusterFaultInjector
from meshlab.emulate.network.emulated_network import PortTaken
from meshlab.emulate.network.fine_timers import relax_other_timers
from meshlab.emulate.network.sockets import create_listening_socket
from meshlab.emulate.pods.kms_seal import describe_seal
from meshlab.emulate.pods.pod_spec import is_openbao
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.binaries import MissingBinary
from meshlab.emulate.traffic import Callers, DrillTraffic
from meshlab.live.target import acquire_supervisor_lock
from meshlab.model import MeshlabError
from meshlab.model.spec import load


class Supervisor:
    """The owner of an emulated cluster, its fault injector and the control API.

    `state` is the state directory. `EmulatedCluster` describes the options, where `fault_seed` is `api_faults`.
    """

    def __init__(
        self,
        state: Path,
        spec: Path,
        *,
        private: bool = True,
        omni: bool = False,
        fault_seed: int | None = None,
        install_cni: bool = False,
    ) -> None:
        self.state = state
        self.cluster = EmulatedCluster(
            load(spec), state, private=private, api_faults=fault_seed, omni=omni, install_cni=install_cni
        )
        self.faults = ClusterFaultInjector(self.cluster)
        self._traffic = DrillTraffic(self.cluster, ())
        self._stop_requested = asyncio.Event()
        self._token = secrets.token_urlsafe(24)

    async def run(self) -> None:
        """Start the cluster, serve until a stop is requested, then shut down."""
        loop = asyncio.get_running_loop()
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, self._stop_requested.set)
        loop.add_signal_handler(signal.SIGUSR1, _dump_task_stacks)
        runner = None
        try:
            acquire_supervisor_lock(self.state)
            await self.cluster.start(self._report_progress)
            components = await asyncio.to_thread(self._describe_components)
            summary = "; ".join(f"{name}: {program}" for name, program in components.items())
            self._report_progress(f"programs: {summary.replace('stand-in', 'emulated')}")
            runner = await self._serve()
            self.cluster.target().save(self.state / "target.json")
            await self._stop_requested.wait()
        finally:
            await self.cluster.stop()
            if runner is not None:
                await runner.cleanup()

    def _describe_components(self) -> dict[str, str]:
        """Return the program that runs each component: a vendor's, with its version, or ``stand-in`` if emulated."""
        hooks = self.cluster.hooks
        components = {
            "etcd": binaries.format_name_and_version("etcd"),
            "API server": hooks.api_server,
            "controller manager": hooks.controller_manager,
            "scheduler": hooks.scheduler,
        }
        for workload in self.cluster.topology.workloads:
            if workload.role == "vault":
                server = binaries.select_vault_name(openbao=is_openbao(workload.image))
                components["Vault"] = binaries.format_name_and_version(server)
                if server == "bao" and workload.seal == "awskms":
                    components["Vault"] += f" with {describe_seal()}"
        return components | {"AWS, Omni, Talos, kubelets, chain nodes": "stand-in"}

    def _report_progress(self, text: str) -> None:
        print(text, flush=True)
        with (self.state / "progress").open("a") as file:
            print(text, file=file)

    async def _serve(self) -> web.AppRunner:
        application = web.Application(middlewares=[self._create_auth_middleware()])
        application.router.add_get("/status", self._handle_status)
        application.router.add_get("/fault", self._list_faults)
        application.router.add_post("/fault", self._handle_fault)
        application.router.add_post("/traffic", self._handle_traffic)
        application.router.add_post("/down", self._handle_down)
        runner = web.AppRunner(application, access_log=None, shutdown_timeout=2.0)
        await runner.setup()
        site = web.SockSite(runner, create_listening_socket("127.0.0.1", 0))
        await site.start()
        SupervisorClient(f"http://127.0.0.1:{runner.addresses[0][1]}", self._token).save(self.state)
        return runner

    def _create_auth_middleware(self) -> Any:

        @web.middleware
        async def require_token(
            request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
        ) -> web.StreamResponse:
            authorization = request.headers.get("Authorization", "")
            if not secrets.compare_digest(authorization, f"Bearer {self._token}"):
                raise web.HTTPForbidden(text="the emulator requires the token from control.json")
            try:
                return await handler(request)
            except MeshlabError as error:
                raise web.HTTPBadRequest(text=str(error)) from None

        return require_token

    async def _handle_status(self, request: web.Request) -> web.StreamResponse:
        programs = await asyncio.to_thread(binaries.list_available)
        documents = [program.as_document() for program in programs]
        program_status = {
            "programs": documents,
            "components": await asyncio.to_thread(self._describe_components),
        }
        return web.json_response({**self.cluster.status(), "faults": self.faults.status(), **program_status})

    async def _list_faults(self, request: web.Request) -> web.StreamResponse:
        return web.json_response({"faults": self.faults.status(), "replaced": self.faults.replaced_machines})

    async def _handle_fault(self, request: web.Request) -> web.StreamResponse:
        try:
            payload = await request.json()
        except ValueError:
            raise MeshlabError("the fault request must be valid JSON") from None
        if not isinstance(payload, dict):
            raise MeshlabError("the fault request must be a JSON object")
        text = await self.faults.inject(payload)
        return web.json_response({"text": text, "faults": self.faults.status()})

    async def _handle_traffic(self, request: web.Request) -> web.StreamResponse:
        """Replace the requests of a drill with those of the given ``callers``, and return the earlier counters."""
        all_callers = [Callers(**fields) for fields in (await request.json())["callers"]]
        earlier, self._traffic = self._traffic, DrillTraffic(self.cluster, all_callers)
        counters = await earlier.stop()
        await self._traffic.start()
        return web.json_response(counters)

    async def _handle_down(self, request: web.Request) -> web.StreamResponse:
        self._stop_requested.set()
        return web.json_response({"text": "going down"})


def _dump_task_stacks() -> None:
    """Log the stack of every asyncio task. Trigger this with ``kill -USR1`` to debug a hang."""
    for task in asyncio.all_tasks():
        try:
            task.print_stack(limit=6, file=sys.stderr)
        except Exception as error:  # some generators have no frame to show
            print(f"{task.get_name()}: {error}", file=sys.stderr)


def main() -> None:
    """Run the supervisor with the arguments shown in the module docstring."""
    state = Path(sys.argv[1])
    spec = Path(sys.argv[2])
    reach = sys.argv[3]
    mode = sys.argv[4]
    install_cni = "--install-cni" in sys.argv[5:]
    fault_seed = next((int(argument) for argument in sys.argv[5:] if argument != "--install-cni"), None)
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    # Garbage collection pauses all relayed traffic, on a busy host for longer than etcd's election timeout.
    reduce_gc_frequency()
    relax_other_timers()

    async def supervise() -> None:
        private = reach == "private"
        omni = mode == "omni"
        await Supervisor(
            state, spec, private=private, omni=omni, fault_seed=fault_seed, install_cni=install_cni
        ).run()

    try:
        asyncio.run(supervise())
    except (MeshlabError, MissingBinary, PortTaken, TimeoutError) as error:
        print(error, file=sys.stderr)
        sys.exit(getattr(error, "exit_code", 3))


if __name__ == "__main__":
    main()
