"""The registry of log parsers, in the order in which they are tried."""

from __future__ import annotations

from meshlab.incident.parse.parsers.aws import Aws
from meshlab.incident.parse.parsers.chains.ethereum import Ethereum
from meshlab.incident.parse.parsers.chains.solana import Solana
from meshlab.incident.parse.parsers.chains.tron import Tron
from meshlab.incident.parse.parsers.commands.reader import Commands
from meshlab.incident.parse.parsers.containers import Containers
from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.host import Host
from meshlab.incident.parse.parsers.interface import Reader
from meshlab.incident.parse.parsers.kubernetes import Kubernetes
from meshlab.incident.parse.parsers.omni import Omni
from meshlab.incident.parse.parsers.own import Own
from meshlab.incident.parse.parsers.prometheus import Prometheus
from meshlab.incident.parse.parsers.snapshot import SavedSnapshot
from meshlab.incident.parse.parsers.talos import Talos
from meshlab.incident.parse.parsers.vault import Vault

READERS: tuple[Reader, ...] = (
    Ethereum(),
    Etcd(),
    Vault(),
    Talos(),
    Omni(),
    Solana(),
    Tron(),
    Aws(),
    Prometheus(),
    Own(),
    Commands(),
    Host(),
    Containers(),
    Kubernetes(),
    SavedSnapshot(),
)
"""Ethereum precedes etcd because Lighthouse's JSON has the same keys and differs only in its level names.

Talos precedes the host parser because its lines appear in the kernel log.
"""
