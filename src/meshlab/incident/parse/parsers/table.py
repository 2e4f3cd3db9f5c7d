"""The registry of log parsers, in the order in which they are tried."""

from meshlab.incident.parse.parsers.aws import AwsParser
from meshlab.incident.parse.parsers.commands.reader import CommandOutputParser
from meshlab.incident.parse.parsers.containers import ContainerParser
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.host import HostLogParser
from meshlab.incident.parse.parsers.interface import LogParser
from meshlab.incident.parse.parsers.kubernetes import KubernetesParser
from meshlab.incident.parse.parsers.meshlab_files import MeshlabFileParser
from meshlab.incident.parse.parsers.omni import OmniParser
from meshlab.incident.parse.parsers.prometheus import PrometheusParser
from meshlab.incident.parse.parsers.snapshot import SnapshotParser
from meshlab.incident.parse.parsers.talos import TalosParser
from meshlab.incident.parse.parsers.vault import VaultParser
from meshlab.model.profiles import CHAINS, import_chain_modules

_CHAIN_MODULES = import_chain_modules("meshlab.incident.parse.parsers.chains")

READERS: tuple[LogParser, ...] = (
    *(module.PARSER for role, module in _CHAIN_MODULES.items() if CHAINS[role].parse_logs_first),
    EtcdParser(),
    VaultParser(),
    TalosParser(),
    OmniParser(),
    *(module.PARSER for role, module in _CHAIN_MODULES.items() if not CHAINS[role].parse_logs_first),
    AwsParser(),
    PrometheusParser(),
    MeshlabFileParser(),
    CommandOutputParser(),
    HostLogParser(),
    ContainerParser(),
    KubernetesParser(),
    SnapshotParser(),
)
"""Talos precedes the host parser because its lines appear in the kernel log."""
