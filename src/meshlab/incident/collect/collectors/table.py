"""The registry of evidence collectors."""

from meshlab.incident.collect.collectors.aws import find_aws_sources
from meshlab.incident.collect.collectors.etcd import find_etcd_sources
from meshlab.incident.collect.collectors.interface import Collector
from meshlab.incident.collect.collectors.journal import find_journal_sources
from meshlab.incident.collect.collectors.kubernetes import find_kubernetes_sources
from meshlab.incident.collect.collectors.local_files import find_local_file_sources
from meshlab.incident.collect.collectors.machines import find_machine_sources
from meshlab.incident.collect.collectors.omni import find_omni_sources
from meshlab.incident.collect.collectors.pods import find_pod_sources
from meshlab.incident.collect.collectors.prometheus import find_prometheus_sources
from meshlab.incident.collect.collectors.vault import find_vault_sources

COLLECTORS: tuple[Collector, ...] = (
    find_machine_sources,
    find_etcd_sources,
    find_kubernetes_sources,
    find_pod_sources,
    find_vault_sources,
    find_aws_sources,
    find_omni_sources,
    find_prometheus_sources,
    find_local_file_sources,
    find_journal_sources,
)
