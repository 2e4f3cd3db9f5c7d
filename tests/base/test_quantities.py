"""Kubernetes quantities and Go durations."""

import pytest
from kubernetes.utils import parse_quantity

from meshlab.base.units import parse_go_duration, parse_kubernetes_quantity

QUANTITIES = {".5": 0.5, "1Ei": 2**60, "1E": 1e18, "1e3": 1e3, "1E-3": 1e-3, "100m": 0.1, "700m": 0.7, 3: 3}
DURATIONS = {"1.5h": 5400, "1h30m0s": 5400, ".5s": 0.5, "5.s": 5, "-2m": -120, "+0": 0, "1s250ms": 1.25}


@pytest.mark.parametrize(("text", "value"), QUANTITIES.items())
def test_quantity(text, value):
    assert parse_kubernetes_quantity(text) == value == float(parse_quantity(text))


def test_every_suffix_agrees_with_the_kubernetes_client():
    for number in ("0", "1", "10", "5.", ".5", "+1.1", "-3", "123456.789"):
        for suffix in ("", *"numkMGTPE", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei", "e3", "E+2", "e-2"):
            assert parse_kubernetes_quantity(number + suffix) == float(parse_quantity(number + suffix))


@pytest.mark.parametrize(
    "text", ["", "x", "5 G", "1ki", "1GB", "1.2.3", "1e3Ki", "1e999", "nan", "1_0", None]
)
def test_invalid_quantity(text):
    assert parse_kubernetes_quantity(text) is None


@pytest.mark.parametrize(("text", "seconds"), [*DURATIONS.items(), ("1µs", 1e-6), ("1μs", 1e-6)])
def test_go_duration(text, seconds):
    assert parse_go_duration(text) == seconds


@pytest.mark.parametrize("text", ["", "-", "5", ".s", "1d", "1min", "1h 5m", "1h-5m", "--1s", "3000000h"])
def test_invalid_go_duration(text):
    assert parse_go_duration(text) is None
