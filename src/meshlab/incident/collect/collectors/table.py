"""The registry of evidence collectors."""

from __future__ import annotations

from meshlab.incident.collect.collectors.aws import aws
from meshlab.incident.collect.collectors.etcd import etcd
from meshlab.incident.collect.collectors.interface import Collector
from meshlab.incident.collect.collectors.journal import journal
from meshlab.incident.collect.collectors.kubernetes import kubernetes
from meshlab.incident.collect.collectors.local_files import given
from meshlab.incident.collect.collectors.machines import machines
from meshlab.incident.collect.collectors.omni import omni
from meshlab.incident.collect.collectors.pods import pods
from meshlab.incident.collect.collectors.prometheus import prometheus
from meshlab.incident.collect.collectors.vault import vault

COLLECTORS: tuple[Collector, ...] = (
    machines,
    etcd,
    kubernetes,
    pods,
    vault,
    aws,
    omni,
    prometheus,
    given,
    journal,
)
