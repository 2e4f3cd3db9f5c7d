"""The alerts on Vault's servers and its certificate."""

from collections.abc import Iterator, Sequence
from typing import Any

from meshlab.model.alerts.rules import (
    ABOUT_POD,
    CLUSTER_LABEL,
    CONTROL_PLANE_TURN_S,
    DAY_S,
    MINUTE_S,
    MISSING_METRIC_S,
    OUTAGE_S,
    TRIAGE,
    UNSEAL_S,
    Rule,
    add_label,
    build_alert,
    format_job,
    format_selector,
    get_metric_name,
)
from meshlab.model.topology import Topology

CERTIFICATE_SERIES = "meshlab:vault_certificate_expiry"
_CERTIFICATE_NOTICE_S = 30 * DAY_S


def build_certificate_group(cluster: str, expiry: str) -> dict[str, Any]:
    """Return the group that records the Unix time at which Vault's certificate expires.

    No program reports that time, so whoever issues the certificate adds this group: a run, or an export's script.
    """
    rule = {"record": CERTIFICATE_SERIES, "expr": f"vector({expiry})"}
    return {
        "name": f"meshlab-{cluster}-vault-certificate",
        "interval": f"{MINUTE_S}s",
        "rules": list(add_label([rule], CLUSTER_LABEL, cluster)),
    }


def iter_vault_rules(topology: Topology, pods: Sequence[str]) -> Iterator[Rule]:
    if not pods:
        return
    scraped = {CLUSTER_LABEL: topology.name, "job": format_job("vault")}
    servers = format_selector(scraped)
    workload = next(item for item in topology.workloads if item.role == "vault")
    namespace = pods[0].partition("/")[0]
    labels = {"workload": workload.name, "namespace": namespace}
    # Vault 2.0.1 keeps a gauge of 0 with an empty `cluster` after it is unsealed, so only a 1 is evidence.
    yield build_alert(
        "MeshlabVaultSealed",
        expr=f"up{servers} == 1 unless on (pod) {get_metric_name('vault', 'unsealed')}{servers} == 1",
        for_s=UNSEAL_S,
        summary="{{ $labels.pod }} is sealed",
        description="An `apply` unseals it. With `seal: awskms`, it cannot reach its key.",
        command=ABOUT_POD,
        **labels,
    )
    yield build_alert(
        "MeshlabVaultDown",
        expr=f"absent({get_metric_name('vault', 'active')}{servers} == 1)",
        for_s=OUTAGE_S,
        summary="Vault has no active server",
        description="Applications cannot read secrets, or Prometheus cannot reach the active server.",
        command=f"{TRIAGE} --about {namespace}",
        severity="critical",
        **labels,
    )
    expiry = CERTIFICATE_SERIES + format_selector({CLUSTER_LABEL: topology.name})
    yield build_alert(
        "MeshlabVaultCertificateExpiring",
        expr=f"max({expiry}) - time() < {_CERTIFICATE_NOTICE_S}",
        for_s=MINUTE_S,
        summary="Vault's certificate has less than 30 days left",
        description="After that, clients cannot connect. A renewal needs no restart. For a cluster that is run from"
        " an export, its README has the commands instead.",
        command="meshlab apply cluster.yaml",
        **labels,
    )
    yield build_alert(
        "MeshlabMetricMissing",
        expr=f"absent({expiry})",
        for_s=MISSING_METRIC_S,
        summary="The expiry of Vault's certificate is unknown",
        description="Its alert cannot fire until Prometheus has the date, which an export's script writes.",
        command="sh operate.sh record-certificate",
        **labels,
    )
    for pod in (path.partition("/")[2] for path in pods):
        yield build_alert(
            "MeshlabTargetDown",
            expr=f"absent(up{format_selector(scraped | {'pod': pod})} == 1)",
            for_s=CONTROL_PLANE_TURN_S,
            summary=f"{pod} reports no metrics",
            description="The pod is missing or down, or Prometheus cannot reach it.",
            command=ABOUT_POD,
            pod=pod,
            **labels,
        )
