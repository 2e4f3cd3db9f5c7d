"""A wrong argument gives a meshlab error, never an internal one."""

import inspect
import math

import pandas as pd
import pytest

import meshlab
from meshlab.api.arguments import explain_call_errors
from meshlab.base.keywords import OMITTED

CLUSTER = meshlab.load("starter")
WRONG_VALUES = [object(), -1, math.nan, "x?", [None], {"x": 1}, pd.DataFrame({"a": [1, 2]}), pd.NaT]
FEW_SAMPLES = {"samples": 100}
VALID_ARGUMENTS = {
    "add_link": {"a": "worker-1", "b": "cp-1", "latency": "1ms"},
    "add_machine": {"name": "new", "like": "worker-1"},
    "add_site": {"name": "new"},
    "add_workload": {"name": "new"},
    "availability": {},
    "capacity": {"horizon": "1mo", **FEW_SAMPLES},
    "chains": {},
    "cost": FEW_SAMPLES,
    "explore": {"masters": [3], **FEW_SAMPLES},
    "fail": {},
    "latency": {"request": "api-read", **FEW_SAMPLES},
    "machines_in": {"place": "cloud"},
    "plot": {},
    "remove": {},
    "report": {"horizon": "1mo", **FEW_SAMPLES},
    "review": {},
    "simulate": {"fail": "cp-1", "replicates": 1, "horizon": "3m"},
    "size_workers": {"horizon": "1mo"},
    "to_networkx": {},
    "update": {},
    "with_component": {},
    "with_inputs": {},
    "with_profiles": {},
}
FUNCTIONS = {name: (getattr(CLUSTER, name), valid) for name, valid in VALID_ARGUMENTS.items()} | {
    "load": (meshlab.load, {}),
    "load_scenario": (meshlab.load_scenario, {"path": "lose-zone", "topology": CLUSTER}),
    "new_cluster": (meshlab.new_cluster, {"name": "lab"}),
    "Fault.fail": (meshlab.Fault.fail, {"component": "cp-1", "at": 1}),
    "Scenario": (meshlab.Scenario, {"name": "a", "horizon": 1}),
}


@pytest.mark.parametrize("name", FUNCTIONS)
def test_wrong_values_raise_only_meshlab_errors(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    function, valid = FUNCTIONS[name]
    refusals = 0
    for parameter in inspect.signature(function).parameters.values():
        if parameter.default is OMITTED:  # spec keys share one conversion, which `cores` stands for
            continue
        for value in WRONG_VALUES:
            is_positional = parameter.kind in (parameter.VAR_POSITIONAL, parameter.POSITIONAL_ONLY)
            keyword = "cores" if parameter.kind is parameter.VAR_KEYWORD else parameter.name
            try:
                if is_positional:
                    function(value, **valid)
                else:
                    function(*(["cp-1"] if name == "update" else []), **valid | {keyword: value})
            except meshlab.MeshlabError:
                refusals += 1
    assert refusals


@pytest.mark.parametrize(
    ("call", "pattern"),
    [
        (lambda: CLUSTER.simulate(fail="cp-1", durration="5m"), "'duration'"),
        (lambda: CLUSTER.capacity("24mo"), "horizon"),
        (lambda: CLUSTER.add_machine(), "'name'"),
        (lambda: CLUSTER.fail().plot(axes=None), "ax"),
        (lambda: CLUSTER.fail().plot("figure.png"), "Axes"),
        (lambda: meshlab.load(path="cluster.yaml"), "file"),
    ],
)
def test_a_call_that_does_not_match_is_a_meshlab_error_and_a_type_error(call, pattern):
    with pytest.raises(meshlab.InputError, match=pattern) as raised:
        call()
    assert isinstance(raised.value, TypeError)


def test_an_internal_error_is_not_blamed_on_valid_arguments():
    @explain_call_errors
    def add(number: float):
        return number + "a"

    with pytest.raises(TypeError) as raised:
        add(1)
    assert not isinstance(raised.value, meshlab.MeshlabError)
