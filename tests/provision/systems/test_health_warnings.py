"""Clock skew, full volumes and expiring certificates are reported early, each with a fix."""

from __future__ import annotations

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.api.live.cluster_status import format_ca_warnings, format_node_warnings
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.provision.systems.talos.calls import VersionReply, explain_unreachable
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport


def collect_warnings(**machines: NodeHealthReport) -> list[str]:
    return list(format_node_warnings(machines, lambda request: request.format_command("a.yaml")))


def test_only_large_or_unknown_skew_is_reported() -> None:
    skewed, unknown = collect_warnings(
        a=NodeHealthReport({}, 0.4), b=NodeHealthReport({}, -42.0), c=NodeHealthReport({}, None)
    )
    assert (
        skewed.startswith("the clock of b is 42 s behind its time server")
        and "a.yaml --sync-clocks`" in skewed
    )
    assert "time server is unreachable" in unknown


def test_only_nearly_full_volumes_are_reported() -> None:
    ephemeral, chains = collect_warnings(
        a=NodeHealthReport({"/var": 0.9}, 0.0),
        b=NodeHealthReport({"/var": 0.5, "/var/mnt/solana": 0.93}, 0.0),
    )
    assert "`meshlab apply a.yaml --wipe-ephemeral a` wipes" in ephemeral
    assert chains.startswith("/var/mnt/solana of b is 93% full: the workload")


def test_expiring_ca_is_reported() -> None:
    expiry_dates = {"talos": "2020-01-01", "kubernetes": "2999-01-01"}
    (warning,) = format_ca_warnings(expiry_dates, lambda request: request.format_command("a.yaml"))
    assert "`meshlab apply a.yaml --rotate-ca talos`" in warning


@pytest.mark.parametrize(
    ("lifetime_s", "hint"),
    [(-30.0, "`meshlab apply` renews"), (9e5, "so the machine belongs to another cluster")],
)
def test_rejected_credentials_are_explained(lifetime_s: float, hint: str) -> None:
    config = Talosconfig.issue(shared_bundle(), "ours", lifetime=timedelta(seconds=lifetime_s))
    context: Any = SimpleNamespace(connections=SimpleNamespace(talosconfig=config))
    refused = VersionReply(refusal="an alert")
    assert hint in explain_unreachable(context, "10.0.0.1", refused, refused).reason
