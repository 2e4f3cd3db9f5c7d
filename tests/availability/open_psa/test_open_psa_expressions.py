"""Tests for Open-PSA expressions: failure models, periodic tests, distributions, arithmetic and parameters."""

from __future__ import annotations

import math
from pathlib import Path

import numpy as np
import pytest
from small_models import document_xml, gate_xml, read_first_error, tree_xml, write_model

from meshlab.availability.trees.open_psa.periodic_test import (
    unavailability_with_renewal,
    unavailability_with_repair,
)
from meshlab.availability.trees.open_psa.read import read_fault_trees, read_open_psa

TOP = gate_xml("top", '<basic-event name="e"/>')


def model_xml(expression: str, *parameters: str) -> str:
    defined = [
        f'<define-parameter name="p{i}">{value}</define-parameter>' for i, value in enumerate(parameters)
    ]
    return document_xml(
        tree_xml("t", TOP, f'<define-basic-event name="e">{expression}</define-basic-event>', *defined)
    )


def call_xml(tag: str, *values: float) -> str:
    inside = "".join(f'<float value="{value!r}"/>' for value in values)
    return f"<{tag}>{inside}</{tag}>"


HALF = '<float value="0.5"/>'


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        (call_xml("exponential", 1e-3, 100), 1 - math.exp(-0.1)),
        ("<exponential><float value='1e-4'/><system-mission-time/></exponential>", 1 - math.exp(-0.876)),
        (call_xml("Weibull", 9000, 1.5, 100, 1000), 1 - math.exp(-(0.1**1.5))),
        (call_xml("Weibull", 9000, 1.5, 100, 50), 0),
        (call_xml("GLM", 0.25, 0.01, 0.03, 1e6), 0.25),
        (call_xml("GLM", 0.5, 0.01, 0.03, 25), 0.25 + 0.25 * math.exp(-1)),
        (call_xml("periodic-test", 1e-3, 100, 50, 270), 1 - math.exp(-0.02)),
        (call_xml("lognormal-deviate", 0.03, 3, 0.9), 0.03),
        (call_xml("lognormal-deviate", -4, 2), math.exp(-2)),
        (call_xml("uniform-deviate", 0.1, 0.3), 0.2),
        (call_xml("normal-deviate", 0.2, 0.01), 0.2),
        (call_xml("gamma-deviate", 2, 0.1), 0.2),
        (call_xml("beta-deviate", 1, 3), 0.25),
        (f"<histogram><int value='0'/>{call_xml('bin', 0.2, 3)}{call_xml('bin', 1, 1)}</histogram>", 0.225),
        (f"<mul>{call_xml('lognormal-deviate', 0.4, 3, 0.95)}{HALF}</mul>", 0.2),
        (call_xml("pow", 0.5, 3), 0.125),
        (call_xml("sub", 1, 0.25, 0.5), 0.25),
        (call_xml("div", 1, 2, 4), 0.125),
        (f"<abs><div>{call_xml('mod', -7, 4)}<int value='10'/></div></abs>", 0.3),
        (call_xml("min", 0.5, 0.25), 0.25),
        (call_xml("mean", 0.5, 0.25), 0.375),
        (call_xml("abs", -0.5), 0.5),
        (call_xml("neg", -0.5), 0.5),
        ("<div><pi/><int value='10'/></div>", math.pi / 10),
        (f"<ite>{call_xml('gt', 1, 2)}<bool value='1'/>{HALF}</ite>", 0.5),
        (f"<switch><case>{call_xml('lt', 1, 2)}{HALF}</case><bool value='1'/></switch>", 0.5),
        (f"<and>{HALF}{call_xml('not', 0)}{call_xml('df', 1, 2)}</and>", 1),
    ],
)
def test_expression_values(expression: str, value: float, tmp_path: Path) -> None:
    """Distributions evaluate to their means."""
    assert read_open_psa(write_model(tmp_path, model_xml(expression))).events["e"] == pytest.approx(value)


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ('<float value="1.5"/>', "1.5 is not a probability between 0 and 1"),
        ('<float value="1_0"/>', "<float> value= must be a finite number, got '1_0'"),
        ('<float value="1e999"/>', "<float> value= must be a finite number, got '1e999'"),
        ("<float>0.1</float>", "<float> value= must be a finite number, got ''"),
        ('<bool value="yes"/>', "<bool> must be true or false, got 'yes'"),
        (HALF * 2, "<define-basic-event> 'e' has 2 values"),
        ("", "<define-basic-event> 'e' has no values"),
        (call_xml("div", 1, 0), "cannot evaluate <div>: "),
        (call_xml("exponential", -1, 5), "cannot evaluate <exponential>: rate and time must not be negative"),
        (call_xml("exponential", 1), "<exponential> has 1 arguments, expected 2"),
        (
            call_xml("lognormal-deviate", 0.1, 0.5, 0.95),
            "cannot evaluate <lognormal-deviate>: the mean must be positive",
        ),
        (
            f"<switch>{HALF}<case>{HALF}{HALF}</case></switch>",
            "<switch> needs <case>s of two values each, and one value",
        ),
        ('<extern-function name="f"/>', "<extern-function> is not supported in an expression"),
        ('<parameter name="q"/>', "parameter 'q' is used but not defined"),
        ('<parameter name="p0" unit="years"/>', "the parameter is used in years but defined in no unit"),
    ],
)
def test_invalid_expression_is_rejected(expression: str, message: str, tmp_path: Path) -> None:
    line, actual = read_first_error(write_model(tmp_path, model_xml(expression, HALF)))
    assert line == 4
    assert actual.startswith(message)


def test_parameter_cycle_is_reported(tmp_path: Path) -> None:
    file = write_model(
        tmp_path, model_xml('<parameter name="p0"/>', '<parameter name="p1"/>', '<parameter name="p0"/>')
    )
    assert read_first_error(file) == (5, "parameter 'p0' depends on itself: p0 → p1 → p0")


def test_long_parameter_chain(tmp_path: Path) -> None:
    chain = [f'<neg><neg><parameter name="p{i + 1}"/></neg></neg>' for i in range(3_000)]
    file = write_model(tmp_path, model_xml('<parameter name="p0"/>', *chain, '<float value="0.25"/>'))
    assert read_open_psa(file).events["e"] == 0.25


def test_deeply_nested_expression(tmp_path: Path) -> None:
    file = write_model(tmp_path, model_xml("<neg>" * 6_000 + HALF + "</neg>" * 6_000))
    assert read_open_psa(file).events["e"] == 0.5


def test_mission_time_defaults_to_one_year(tmp_path: Path) -> None:
    file = write_model(
        tmp_path, model_xml('<exponential><float value="1e-4"/><system-mission-time/></exponential>')
    )
    [year], [week] = read_fault_trees([file]), read_fault_trees([file], mission_hours=168)
    assert (year.mission_hours, week.mission_hours) == (8760, 168)
    assert week.events["e"] == pytest.approx(1 - math.exp(-0.0168))


@pytest.mark.parametrize("repair", [0.002, 0.05])
def test_periodic_test_matches_matrix_exponential(repair: float) -> None:
    """A failure stays hidden until the next test, and is then repaired."""
    from scipy.linalg import expm

    rate = 0.002
    interval = 100.0
    first_test = 30.0
    time = 456.0
    rates = np.array([[-rate, 0, repair], [rate, 0, 0], [0, 0, -repair]])
    detection = np.array([[1, 0, 0], [0, 0, 0], [0, 1, 1]])
    state = detection @ expm(rates * first_test) @ [1, 0, 0]
    for _ in range(4):
        state = detection @ expm(rates * interval) @ state
    state = expm(rates * 26) @ state
    actual = unavailability_with_repair(rate, rate, repair, interval, first_test, 0, 0, 1, 1, 0, time)
    assert actual == pytest.approx(state[1] + state[2])


def test_instant_repair_matches_renewal_model() -> None:
    with_repair = unavailability_with_repair(1e-3, 1e-3, 1e6, 100, 50, 0, 0, 1, 1, 0, 270)
    assert with_repair == pytest.approx(unavailability_with_renewal(1e-3, 100, 50, 270), rel=1e-4)
    assert unavailability_with_renewal(1e-3, 100, 50, 250) == pytest.approx(1 - math.exp(-0.1)), (
        "just before the test"
    )
