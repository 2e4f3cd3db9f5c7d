"""The registry of log parsers, in the order in which they are tried."""

from __future__ import annotations

from meshlab.incident.parse.parsers.aws import AwsParser
from meshlab.incident.parse.parsers.chains.ethereum import EthereumParser
from meshlab.incident.parse.parsers.chains.solana import SolanaParser
from meshlab.incident.parse.parsers.chains.tron import TronParser
from meshlab.incident.parse.parsers.commands.reader import CommandOutputParser
from meshlab.incident.parse.parsers.containers import ContainerParser
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.host import HostLogParser
from meshlab.incident.parse.parsers.interface import Reader
from meshlab.incident.parse.parsers.kubernetes import KubernetesParser
from meshlab.incident.parse.parsers.meshlab_files import MeshlabFileParser
from meshlab.incident.parse.parsers.omni import OmniParser
from meshlab.incident.parse.parsers.prometheus import PrometheusParser
from meshlab.incident.parse.parsers.snapshot import SnapshotParser
from meshlab.incident.parse.parsers.talos import TalosParser
from meshlab.incident.parse.parsers.vault import VaultParser

READERS: tuple[Reader, ...] = (
    EthereumParser(),
    EtcdParser(),
    VaultParser(),
    TalosParser(),
    OmniParser(),
    SolanaParser(),
    TronParser(),
    AwsParser(),
    PrometheusParser(),
    MeshlabFileParser(),
    CommandOutputParser(),
    HostLogParser(),
    ContainerParser(),
    KubernetesParser(),
    SnapshotParser(),
)
"""Ethereum precedes etcd because Lighthouse's JSON has the same keys and differs only in its level names.

Talos precedes the host parser because its lines appear in the kernel log.
"""
