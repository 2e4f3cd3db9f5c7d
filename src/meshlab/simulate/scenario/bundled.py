"""The scenarios that ship with meshlab, resolved against any cluster."""

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.simulate.scenario.file import NotApplicable, bundled_files, load_scenario
from meshlab.simulate.scenario.scenario import Scenario

__all__ = [
    "NotApplicable",
    "bundled_files",
    "bundled_scenarios",
    "inapplicable_scenarios",
    "load_scenario",
]


def bundled_scenarios(topology: Topology) -> dict[str, Scenario]:
    """Return the bundled scenarios that apply to `topology`, by name.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> bundled_scenarios(reference())["lose-zone"].faults[0].targets
    ('us-east-1a',)
    """
    return {name: result for name, result in _resolve(topology) if isinstance(result, Scenario)}


def inapplicable_scenarios(topology: Topology) -> dict[str, str]:
    """Return the bundled scenarios that do not apply to `topology`, by name, each with the reason.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> inapplicable_scenarios(reference().without("solana"))["solana-halt"]
    'the cluster has no solana workload'
    """
    return {name: result for name, result in _resolve(topology) if isinstance(result, str)}


def _resolve(topology: Topology) -> Iterator[tuple[str, Scenario | str]]:
    for name, file in bundled_files().items():
        try:
            yield name, load_scenario(file, topology)
        except NotApplicable as error:
            yield name, error.reason
