"""Tests for Open-PSA expressions: failure models, periodic tests, distributions, arithmetic and parameters."""

from __future__ import annotations

import math
from pathlib import Path

import numpy as np
import pytest
from small_models import document, gate, refusal, tree, written

from meshlab.availability.trees.open_psa.periodic_test import renewed_by_tests, repaired_after_tests
from meshlab.availability.trees.open_psa.read import fault_trees, read_open_psa

TOP = gate("top", '<basic-event name="e"/>')


def model(expression: str, *parameters: str) -> str:
    defined = [
        f'<define-parameter name="p{i}">{value}</define-parameter>' for i, value in enumerate(parameters)
    ]
    return document(
        tree("t", TOP, f'<define-basic-event name="e">{expression}</define-basic-event>', *defined)
    )


def call(tag: str, *values: float) -> str:
    inside = "".join(f'<float value="{value!r}"/>' for value in values)
    return f"<{tag}>{inside}</{tag}>"


HALF = '<float value="0.5"/>'


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        (call("exponential", 1e-3, 100), 1 - math.exp(-0.1)),
        ("<exponential><float value='1e-4'/><system-mission-time/></exponential>", 1 - math.exp(-0.876)),
        (call("Weibull", 9000, 1.5, 100, 1000), 1 - math.exp(-(0.1**1.5))),
        (call("Weibull", 9000, 1.5, 100, 50), 0),
        (call("GLM", 0.25, 0.01, 0.03, 1e6), 0.25),
        (call("GLM", 0.5, 0.01, 0.03, 25), 0.25 + 0.25 * math.exp(-1)),
        (call("periodic-test", 1e-3, 100, 50, 270), 1 - math.exp(-0.02)),
        (call("lognormal-deviate", 0.03, 3, 0.9), 0.03),
        (call("lognormal-deviate", -4, 2), math.exp(-2)),
        (call("uniform-deviate", 0.1, 0.3), 0.2),
        (call("normal-deviate", 0.2, 0.01), 0.2),
        (call("gamma-deviate", 2, 0.1), 0.2),
        (call("beta-deviate", 1, 3), 0.25),
        (f"<histogram><int value='0'/>{call('bin', 0.2, 3)}{call('bin', 1, 1)}</histogram>", 0.225),
        (f"<mul>{call('lognormal-deviate', 0.4, 3, 0.95)}{HALF}</mul>", 0.2),
        (call("pow", 0.5, 3), 0.125),
        (call("sub", 1, 0.25, 0.5), 0.25),
        (call("div", 1, 2, 4), 0.125),
        (f"<abs><div>{call('mod', -7, 4)}<int value='10'/></div></abs>", 0.3),
        (call("min", 0.5, 0.25), 0.25),
        (call("mean", 0.5, 0.25), 0.375),
        (call("abs", -0.5), 0.5),
        (call("neg", -0.5), 0.5),
        ("<div><pi/><int value='10'/></div>", math.pi / 10),
        (f"<ite>{call('gt', 1, 2)}<bool value='1'/>{HALF}</ite>", 0.5),
        (f"<switch><case>{call('lt', 1, 2)}{HALF}</case><bool value='1'/></switch>", 0.5),
        (f"<and>{HALF}{call('not', 0)}{call('df', 1, 2)}</and>", 1),
    ],
)
def test_an_expression_comes_to_what_the_format_says(expression: str, value: float, tmp_path: Path) -> None:
    """Distributions evaluate to their means."""
    assert read_open_psa(written(tmp_path, model(expression))).events["e"] == pytest.approx(value)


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
        (call("div", 1, 0), "cannot evaluate <div>: "),
        (call("exponential", -1, 5), "cannot evaluate <exponential>: rate and time must not be negative"),
        (call("exponential", 1), "<exponential> has 1 arguments, expected 2"),
        (
            call("lognormal-deviate", 0.1, 0.5, 0.95),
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
def test_an_expression_without_a_value_is_refused(expression: str, message: str, tmp_path: Path) -> None:
    line, actual = refusal(written(tmp_path, model(expression, HALF)))
    assert line == 4
    assert actual.startswith(message)


def test_a_circle_of_parameters_is_named(tmp_path: Path) -> None:
    file = written(
        tmp_path, model('<parameter name="p0"/>', '<parameter name="p1"/>', '<parameter name="p0"/>')
    )
    assert refusal(file) == (5, "parameter 'p0' depends on itself: p0 → p1 → p0")


def test_parameters_may_rest_on_each_other_in_a_long_chain(tmp_path: Path) -> None:
    chain = [f'<neg><neg><parameter name="p{i + 1}"/></neg></neg>' for i in range(3_000)]
    file = written(tmp_path, model('<parameter name="p0"/>', *chain, '<float value="0.25"/>'))
    assert read_open_psa(file).events["e"] == 0.25


def test_an_expression_nests_as_deep_as_it_likes(tmp_path: Path) -> None:
    file = written(tmp_path, model("<neg>" * 6_000 + HALF + "</neg>" * 6_000))
    assert read_open_psa(file).events["e"] == 0.5


def test_the_mission_is_a_year_unless_it_is_given(tmp_path: Path) -> None:
    file = written(tmp_path, model('<exponential><float value="1e-4"/><system-mission-time/></exponential>'))
    [year], [week] = fault_trees([file]), fault_trees([file], mission_hours=168)
    assert (year.mission_hours, week.mission_hours) == (8760, 168)
    assert week.events["e"] == pytest.approx(1 - math.exp(-0.0168))


@pytest.mark.parametrize("repair", [0.002, 0.05])
def test_repair_after_a_periodic_test_is_a_chain_that_each_test_moves(repair: float) -> None:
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
    actual = repaired_after_tests(rate, rate, repair, interval, first_test, 0, 0, 1, 1, 0, time)
    assert actual == pytest.approx(state[1] + state[2])


def test_a_repair_that_takes_no_time_leaves_a_component_as_new_after_each_test() -> None:
    with_repair = repaired_after_tests(1e-3, 1e-3, 1e6, 100, 50, 0, 0, 1, 1, 0, 270)
    assert with_repair == pytest.approx(renewed_by_tests(1e-3, 100, 50, 270), rel=1e-4)
    assert renewed_by_tests(1e-3, 100, 50, 250) == pytest.approx(1 - math.exp(-0.1)), "just before the test"
