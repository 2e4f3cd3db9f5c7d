"""What `meshlab init` adds to the bundled spec ``hardened``, so that the notebooks have inputs to work with.

The bundled spec states no request rates, because they depend on the owner's hardware and traffic.
"""

from __future__ import annotations

from typing import NamedTuple

from meshlab.capacity.examples import read_example_inputs

_INPUTS = """\
    requests-per-second: {peak}  # an example: your peak, for all replicas together
    max-requests-per-second: {limit}  # an example: measure what one replica can serve
    planned-restarts: 12/y  # an example
"""


class ExampleUpgrade(NamedTuple):
    """The workload that a notebook upgrades, with its image before and after."""

    workload: str
    previous: str
    current: str


def read_example_upgrade() -> ExampleUpgrade:
    """Return the upgrade that the example project is prepared for."""
    return ExampleUpgrade(**read_example_inputs()["upgrade"])


def add_example_inputs(text: str) -> str:
    """Return the text of ``hardened`` with example request rates, and with a client to upgrade."""
    for role, rates in read_example_inputs()["requests-per-second"].items():
        line = f"    role: {role}\n"
        text = text.replace(line, line + _INPUTS.format(**rates))
    upgrade = read_example_upgrade()
    previous = f'"{upgrade.previous}"  # an example: one release behind, for notebook 07 to upgrade'
    return text.replace(f'"{upgrade.current}"', previous)
