"""What a collector of evidence offers: who holds some, the pieces that they hold, and how to fetch each."""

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


class Nothing(Exception):
    """Who was asked answered, and has none of what was asked for; the message says why."""


@dataclass(frozen=True)
class Piece:
    """One piece of evidence.

    Parameters
    ----------
    what
        What it is, as a person would say it: ``etcd's log on master-1``.
    file
        The file that it goes to, so named that `sources.places` knows whose it is.
    fetch
        Gives its bytes in parts, as they come; what has come counts, whatever happens then.
    """

    what: str
    file: str
    fetch: Callable[[], Iterable[bytes]]


@dataclass(frozen=True)
class Holder:
    """Who holds evidence: ``master-1``, ``AWS``.

    `pieces` asks them what there is: where they are silent, that is all. `leave` is called when all was asked.
    """

    name: str
    pieces: Callable[[], Iterable[Piece]]
    leave: Callable[[], None] = lambda: None


@dataclass(frozen=True)
class Sources:
    """Where evidence may be had; what is None, or empty, is not asked.

    Parameters
    ----------
    since, until
        Unix time: what is older is of no interest, where whoever holds it can tell.
    quiet
        Machines known to be silent.
    talos
        Makes a client of a machine, given its name.
    door
        The way to the Kubernetes API.
    etcd
        The authority that vouches for etcd's clients, and the address to dial for a machine's.
    vault
        Gives the way to ask a pod of Vault, by its name and a path, more than everybody may; None without a token.
    prometheus
        Its URL, or a client with a selector and headers.
    given
        Files that a person has beside: Vault's audit log, flow logs.
    journal
        Our own journal.
    maintenance
        Like `talos`, without credentials.
    """

    topology: Topology
    since: float = 0.0
    until: float = field(default_factory=time.time)
    quiet: frozenset[str] = frozenset()
    talos: Callable[[str], TalosClient] | None = None
    door: Callable[[], ApiProbeClient] | None = None
    etcd: tuple[Callable[[], CertificateAndKey], Callable[[str], str]] | None = None
    vault: Callable[[], Callable[[str, str], dict[str, Any]] | None] = lambda: None
    aws: Callable[[], AwsSession] | None = None
    omni: Callable[[], OmniClient] | None = None
    prometheus: str | Prometheus = ""
    given: tuple[Path, ...] = ()
    journal: Path | None = None
    maintenance: Callable[[str], TalosClient] | None = None


Collector = Callable[[Sources], Iterable[Holder]]
"""Says who may hold evidence; nobody is asked before `Holder.pieces` is called."""
