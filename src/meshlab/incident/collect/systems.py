"""Build the evidence sources for the live systems of a target.

Connections open on first use, so an unreachable system or missing credentials do not affect the others.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.observe.connections import create_api_probe_client, load_talosconfig
from meshlab.live.aws.session import AwsSession
from meshlab.live.omni.accounts import find_account
from meshlab.live.target import Target
from meshlab.model import CheckFailed, Topology
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.vault.keys import INIT_REPLY, get_token

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.pki import CertificateAndKey
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.prometheus.client import Prometheus

CALL_TIMEOUT_S, RETRY_TIMEOUT_S = 8.0, 5.0
"""Limits for one call and for retrying a throttled call. They are short because collection is urgent."""


@contextmanager
def open_live_sources(
    topology: Topology,
    target: Target,
    since: float,
    *,
    prometheus: str | Prometheus = "",
    local_files: tuple[Path, ...] = (),
) -> Iterator[LiveSources]:
    """Yield the evidence sources of a cluster without connecting yet. Close connections on exit."""
    workspace = Workspace.locate(target, topology.name)
    short_timeout_target = replace(
        target, timeouts=replace(target.timeouts, call=CALL_TIMEOUT_S, read_lag=0.0, retries=RETRY_TIMEOUT_S)
    )
    with ExitStack() as cleanup:

        def connect() -> Connections:
            resource = Connections(short_timeout_target, topology.name, SecretStore.for_workspace(workspace))
            cleanup.callback(resource.close)
            return resource

        get_connections = _memoize(connect)

        def connect_talos(machine: str, config: Talosconfig | None) -> TalosClient:
            address = topology.machine(machine).address
            return get_connections().reach.talos(address, config, timeout_s=CALL_TIMEOUT_S)

        def create_talos_client(machine: str) -> TalosClient:
            return connect_talos(machine, load_talosconfig(topology, get_connections().secret_store))

        def create_maintenance_client(machine: str) -> TalosClient:
            if get_connections().through_omni:
                raise CheckFailed("machines are reached only through Omni")
            return connect_talos(machine, None)

        def create_api_client() -> ApiProbeClient:
            connections = get_connections()
            resource = create_api_probe_client(
                topology, connections.secret_store, connections.reach, timeout_s=CALL_TIMEOUT_S
            )
            cleanup.callback(resource.close)
            return resource

        def get_etcd_ca() -> CertificateAndKey:
            if get_connections().through_omni:
                raise CheckFailed("Omni does not expose the etcd client CA")
            return get_connections().talos_secrets.etcd

        def read_vault(pod: str, path: str) -> dict[str, Any]:
            token = get_token(target, get_connections().secret_store)
            with get_connections().vault(pod, token) as client:
                return client.read(path)

        def create_aws_session() -> AwsSession:
            resource = AwsSession.for_target(short_timeout_target)
            cleanup.callback(resource.close)
            return resource

        account = find_account(target) if target.omni_endpoint else None

        def create_omni_client() -> OmniClient:
            from meshlab.live.omni.client import OmniClient

            assert account is not None
            return OmniClient(target.omni_endpoint, account, timeout_s=CALL_TIMEOUT_S)

        yield LiveSources(
            topology,
            since,
            time.time(),
            talos=create_talos_client,
            api_client=_memoize(create_api_client),
            etcd=(get_etcd_ca, lambda address: get_connections().reach.dial(address)),
            vault=lambda: read_vault if INIT_REPLY in get_connections().secret_store else None,
            aws=_memoize(create_aws_session),
            omni=create_omni_client if account is not None else None,
            prometheus=prometheus,
            local_files=local_files,
            journal=workspace.journal,
            maintenance=create_maintenance_client,
        )


def _memoize[T](factory: Callable[[], T]) -> Callable[[], T]:
    """Wrap a factory so that it runs once. Concurrent callers wait and share its result or exception."""
    lock = threading.Lock()
    future = Future[T]()

    def get() -> T:
        with lock:
            if not future.done():
                try:
                    future.set_result(factory())
                except Exception as error:
                    future.set_exception(error)
        return future.result()

    return get
