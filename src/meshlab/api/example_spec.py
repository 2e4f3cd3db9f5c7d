"""What `meshlab init` adds to the bundled spec ``hardened``, so that the notebooks have inputs to work with.

The bundled spec states no request rates, because they depend on the owner's hardware and traffic.
"""

from __future__ import annotations

EXAMPLE_NAME = "hardened"
CURRENT_TRON_IMAGE = "tronprotocol/java-tron:GreatVoyage-v4.8.2.2"
PREVIOUS_TRON_IMAGE = "tronprotocol/java-tron:GreatVoyage-v4.8.2.1"
"""The client to upgrade. Unlike the previous geth, it lacks no known fork."""

_PEAK_AND_LIMIT_PER_S = {"solana": (1200, 2000), "ethereum": (3000, 4000), "tron": (400, 1000)}
_INPUTS = """\
    requests-per-second: {peak}  # an example: your peak, for all replicas together
    max-requests-per-second: {limit}  # an example: measure what one replica can serve
    planned-restarts: 12/y  # an example
"""


def add_example_inputs(text: str) -> str:
    """Return the text of ``hardened`` with example request rates, and with a client to upgrade."""
    for role, (peak, limit) in _PEAK_AND_LIMIT_PER_S.items():
        line = f"    role: {role}\n"
        text = text.replace(line, line + _INPUTS.format(peak=peak, limit=limit))
    previous = f'"{PREVIOUS_TRON_IMAGE}"  # an example: one release behind, for notebook 06 to upgrade'
    return text.replace(f'"{CURRENT_TRON_IMAGE}"', previous)
