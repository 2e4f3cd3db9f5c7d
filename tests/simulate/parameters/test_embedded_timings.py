"""The simulator's mesh parameters for the emulated cluster must match the emulator's timers."""

from __future__ import annotations

from dataclasses import asdict, fields

import pytest

from meshlab.emulate.timings import KubeSpanTimings, Timings
from meshlab.model.spec import data_file
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.table import read_csv

TIMER_PARAMETERS = {
    "tick_s": "kubespan.reconcile-tick",
    "peer_down_s": "kubespan.peer-down-interval",
    "endpoint_timeout_s": "kubespan.endpoint-timeout",
    "rekey_s": "wireguard.rekey-after",
    "handshake_retry_s": "wireguard.retry",
}
DERIVED = {"wireguard.reject-after"}
"""Parameters that are derived from another parameter and have no emulator timer."""


def test_timers_and_parameters_correspond() -> None:
    assert set(TIMER_PARAMETERS) == {part.name for part in fields(KubeSpanTimings)}
    text = data_file("parameters-embedded.csv").read_text(encoding="utf-8")
    names = {name for name in read_csv(text, "") if name.split(".")[0] in ("kubespan", "wireguard")}
    assert names == set(TIMER_PARAMETERS.values()) | DERIVED


@pytest.mark.parametrize("timer", TIMER_PARAMETERS)
def test_parameter_minimum_equals_timer(timer: str) -> None:
    """Only the handshake retry has a spread, which the next test covers."""
    row = Parameters.embedded()[TIMER_PARAMETERS[timer]]
    assert row.value.quantile(0.0) == pytest.approx(asdict(Timings().kubespan)[timer])
    assert "emulate/timings.py" in row.source


def test_handshake_retry_is_at_most_half_a_timer_late() -> None:
    retry = Parameters.embedded()["wireguard.retry"].value
    assert retry.quantile(1.0) == pytest.approx(1.5 * Timings().kubespan.handshake_retry_s)


def test_reject_after_keeps_wireguard_ratio() -> None:
    for table in (Parameters.defaults(), Parameters.embedded()):
        assert table.value("wireguard.reject-after") == 1.5 * table.value("wireguard.rekey-after")


def test_defaults_match_real_timers() -> None:
    for timer, name in TIMER_PARAMETERS.items():
        value = Parameters.defaults()[name].value.quantile(0.0)
        assert value == pytest.approx(asdict(KubeSpanTimings())[timer])
