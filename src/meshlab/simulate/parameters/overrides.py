"""Apply the `parameters` argument of an analysis: a table, or the path of a file."""

from dataclasses import replace
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.model import Distribution
from meshlab.model.topology import Topology
from meshlab.simulate.parameters.table import Parameters


def load_parameters(source: Parameters | str | Path | None, topology: Topology) -> Parameters | None:
    """Return the table that a `parameters` argument names.

    Raises
    ------
    InputError
        The argument is neither a table nor a valid file.
    """
    if isinstance(source, str | Path):
        return Parameters.defaults().with_file(Path(source).expanduser(), topology)
    if not isinstance(source, Parameters | None):
        raise InputError.single("parameters", "expected Parameters or the path of a CSV or calibration file")
    return source


def with_parameters(topology: Topology, source: Parameters | str | Path | None) -> Topology:
    """Return the topology with the values that differ from the defaults, for `model.chains.recovery`."""
    parameters = load_parameters(source, topology)
    if parameters is None:
        return topology
    return replace(topology, inputs=replace(topology.inputs, parameters=parameters.overrides))


def get_distribution(topology: Topology, name: str) -> Distribution:
    """Return a parameter as `with_parameters` has set it, or else its default."""
    return dict(topology.inputs.parameters).get(name) or Parameters.defaults().distribution(name)
