"""Clock skew, full volumes and expiring certificates are reported early, each with a fix."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.talos_site import shared_bundle
from meshlab.commands.bringup.status import _how_to_rotate
from meshlab.commands.bringup.troubles import told
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.provision.systems.talos.calls import Answer, not_heard
from meshlab.provision.systems.talos.maintenance.node_health import Troubles


def said_of(**machines: Troubles) -> list[str]:
    return list(told(machines, lambda request: request.command("a.yaml")))


def test_only_a_clock_that_troubles_somebody_is_named_and_one_that_cannot_be_compared() -> None:
    skewed, unknown = said_of(a=Troubles({}, 0.4), b=Troubles({}, -42.0), c=Troubles({}, None))
    assert (
        skewed.startswith("the clock of b is 42 s behind its time server")
        and "a.yaml --sync-clocks`" in skewed
    )
    assert "time server is unreachable" in unknown


def test_only_a_volume_that_is_nearly_full_is_named() -> None:
    ephemeral, chains = said_of(
        a=Troubles({"/var": 0.9}, 0.0), b=Troubles({"/var": 0.5, "/var/mnt/solana": 0.93}, 0.0)
    )
    assert "`meshlab apply a.yaml --wipe-ephemeral a` wipes" in ephemeral
    assert chains.startswith("/var/mnt/solana of b is 93% full: the workload")


def test_an_authority_is_named_in_its_last_year() -> None:
    expiry_dates = {"talos": "2020-01-01", "kubernetes": "2999-01-01"}
    (warning,) = _how_to_rotate(expiry_dates, Path("a.yaml"), "embedded")
    assert "`meshlab apply a.yaml --rotate-ca talos`" in warning


@pytest.mark.parametrize(
    ("lifetime_s", "hint"),
    [(-30.0, "`meshlab apply` renews"), (9e5, "so the machine belongs to another cluster")],
)
def test_rejected_credentials_are_explained(lifetime_s: float, hint: str) -> None:
    config = Talosconfig.issue(shared_bundle(), "ours", lifetime=timedelta(seconds=lifetime_s))
    context: Any = SimpleNamespace(connections=SimpleNamespace(talosconfig=config))
    refused = Answer(refusal="an alert")
    assert hint in not_heard(context, "10.0.0.1", refused, refused).reason
