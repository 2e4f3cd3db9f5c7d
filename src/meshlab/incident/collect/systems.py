"""The live systems of one target as sources of evidence: each is reached when it is first asked for.

So whoever cannot be reached, or whose credentials are gone, stops nobody else.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.collect.observe.connections import credentials, door_to
from meshlab.live.omni.reach import account_of
from meshlab.live.target import Target
from meshlab.live.vault import InitKeys
from meshlab.model import CheckFailed, Topology
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.vault.keys import INIT_REPLY

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.pki import CertificateAndKey
    from meshlab.prometheus.client import Prometheus

T = TypeVar("T")
CALL_S, RETRIES_S = 8.0, 5.0
"""So long an answer is waited for, and a call that was throttled is repeated: who collects evidence is in a hurry."""


@contextmanager
def reached(
    topology: Topology,
    target: Target,
    since: float,
    *,
    prometheus: str | Prometheus = "",
    given: tuple[Path, ...] = (),
) -> Iterator[Sources]:
    """Gives the sources of evidence of a cluster on a target, for a `with` block; nobody is asked yet."""
    workspace = Workspace.locate(target, topology.name)
    hasty = replace(target, patience=replace(target.patience, call=CALL_S, read_lag=0.0, retries=RETRIES_S))
    with ExitStack() as opened:

        def connected() -> Connections:
            made = Connections(hasty, topology.name, Strongbox.of(workspace))
            opened.callback(made.close)
            return made

        live = _once(connected)

        def talos(machine: str) -> TalosClient:
            connections = live()
            config = credentials(topology, connections.strongbox)
            return connections.reach.talos(topology.machine(machine).address, config, timeout_s=CALL_S)

        def maintenance(machine: str) -> TalosClient:
            if live().through_omni:
                raise CheckFailed("machines are reached only through Omni")
            return live().reach.talos(topology.machine(machine).address, None, timeout_s=CALL_S)

        def door() -> ApiProbeClient:
            connections = live()
            made = door_to(topology, connections.strongbox, connections.reach, patience_s=CALL_S)
            opened.callback(made.close)
            return made

        def etcd() -> CertificateAndKey:
            if live().through_omni:
                raise CheckFailed("Omni does not expose the etcd client CA")
            return live().talos_secrets.etcd

        def as_root(pod: str, path: str) -> dict[str, Any]:
            token = InitKeys.parse(live().strongbox.need(INIT_REPLY)).root_token
            with live().vault(pod, token) as client:
                return client.read(path)

        def aws() -> AwsSession:
            from meshlab.live.aws.session import AwsSession

            made = AwsSession.to(hasty)
            opened.callback(made.close)
            return made

        account = account_of(target) if target.omni_endpoint else None

        def omni() -> OmniClient:
            from meshlab.live.omni.client import OmniClient

            assert account is not None
            return OmniClient(target.omni_endpoint, account, timeout_s=CALL_S)

        yield Sources(
            topology,
            since,
            time.time(),
            talos=talos,
            door=_once(door),
            etcd=(etcd, lambda address: live().reach.dial(address)),
            vault=lambda: as_root if INIT_REPLY in live().strongbox else None,
            aws=_once(aws),
            omni=omni if account is not None else None,
            prometheus=prometheus,
            given=given,
            journal=workspace.journal,
            maintenance=maintenance,
        )


def _once(make: Callable[[], T]) -> Callable[[], T]:
    """Gives the same thing each time, made at the first: who asks meanwhile waits for it, and shares its failure."""
    lock = threading.Lock()
    made = Future[T]()

    def get() -> T:
        with lock:
            if not made.done():
                try:
                    made.set_result(make())
                except Exception as error:
                    made.set_exception(error)
        return made.result()

    return get
