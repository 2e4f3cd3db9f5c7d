"""The collector interface: sources of evidence and the artifacts they provide."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient
    from meshlab.live.aws.session import AwsSession
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.pki import CertificateAndKey
    from meshlab.model import Topology
    from meshlab.prometheus.client import Prometheus


class ArtifactNotFoundError(Exception):
    """The source responded but does not have the requested data."""


@dataclass(frozen=True)
class Artifact:
    """One file of evidence to fetch.

    Parameters
    ----------
    description
        A label for messages, such as ``etcd's log on master-1``.
    file
        The output path. It follows a layout in `files.layouts`, so that its origin can be inferred.
    fetch
        Yields the content in chunks. Chunks received before a failure are kept.
    """

    description: str
    file: str
    fetch: Callable[[], Iterable[bytes]]


@dataclass(frozen=True)
class ArtifactSource:
    """A system that holds evidence, such as ``master-1`` or ``AWS``.

    `list_artifacts` asks it what is available. If it does not respond, nothing is fetched. `close` is called
    after the last request.
    """

    name: str
    list_artifacts: Callable[[], Iterable[Artifact]]
    close: Callable[[], None] = lambda: None


@dataclass(frozen=True)
class LiveSources:
    """The clients and settings available to collectors. Sources that are None or empty are skipped.

    Parameters
    ----------
    since, until
        The period of interest in Unix time, for sources that can filter by time.
    unresponsive_machines
        Machines to skip because they are known to be unresponsive.
    talos
        Creates a Talos client for a machine name.
    api_client
        Returns the Kubernetes API client.
    etcd
        Two functions: one returns the etcd CA, the other maps a cluster address to the address to dial.
    vault
        Returns an authenticated read function that takes a pod name and a path, or None without a token.
    prometheus
        A URL, or a client with a selector and headers.
    local_files
        Additional local files from the user, such as Vault audit logs or VPC flow logs.
    journal
        The path of meshlab's provisioning journal.
    maintenance
        Like `talos`, without credentials.
    """

    topology: Topology
    since: float = 0.0
    until: float = field(default_factory=time.time)
    unresponsive_machines: frozenset[str] = frozenset()
    talos: Callable[[str], TalosClient] | None = None
    api_client: Callable[[], ApiProbeClient] | None = None
    etcd: tuple[Callable[[], CertificateAndKey], Callable[[str], str]] | None = None
    vault: Callable[[], Callable[[str, str], dict[str, Any]] | None] = lambda: None
    aws: Callable[[], AwsSession] | None = None
    omni: Callable[[], OmniClient] | None = None
    prometheus: str | Prometheus = ""
    local_files: tuple[Path, ...] = ()
    journal: Path | None = None
    maintenance: Callable[[str], TalosClient] | None = None


Collector = Callable[[LiveSources], Iterable[ArtifactSource]]
"""A function that lists sources. It sends no requests; `ArtifactSource.list_artifacts` sends the first."""
