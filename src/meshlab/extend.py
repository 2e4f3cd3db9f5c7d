"""Everything that a plug-in needs. This module and the root package are meshlab's public API.

A package registers its objects in the entry point groups ``meshlab.review_rules``, ``meshlab.importers``,
``meshlab.log_parsers``, ``meshlab.diagnoses`` and ``meshlab.chain_clients``. See docs/reference/plugins.md.
"""

from meshlab.base.errors import InputError
from meshlab.importers.interface import Importer
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.incident.parse.parsers.interface import LogParser, LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_iso_timestamp
from meshlab.model.components import Application, Disk, Link, Machine, MachineGroup, Site, Workload, Zone
from meshlab.model.profiles.deployment import (
    ApiPort,
    ChainClient,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
)
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, review_rule

__all__ = [
    "ApiPort",
    "Application",
    "ChainClient",
    "Disk",
    "Finding",
    "Importer",
    "InputError",
    "Link",
    "LogParser",
    "LogRecord",
    "Machine",
    "MachineGroup",
    "MetricsEndpoint",
    "NodeDefaults",
    "NodeSettings",
    "ParsedTimestamp",
    "PartialComponent",
    "PartialSpec",
    "Site",
    "Topology",
    "Workload",
    "Zone",
    "parse_iso_timestamp",
    "review_rule",
]
