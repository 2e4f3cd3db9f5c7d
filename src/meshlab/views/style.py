"""Colours and hatches shared by all plots.

Colours come from the colour-blind-safe Okabe-Ito palette and darken with severity. Each state also has a hatch
and a label, so colour is never the only indicator.
"""

from dataclasses import dataclass

from meshlab.model.profiles import PROFILES
from meshlab.model.states import State


@dataclass(frozen=True)
class StateStyle:
    """The fill colour, hatch and text colour of a state."""

    colour: str
    hatch: str
    text: str


STATE_STYLES: dict[State, StateStyle] = {
    State.UP: StateStyle("#bfe3d3", "", "#10302a"),
    State.DEGRADED: StateStyle("#f3e27a", "..", "#3a3200"),
    State.SYNCING: StateStyle("#9ccdf0", "//", "#0b2c45"),
    State.BOOTING: StateStyle("#d9a3c2", "\\\\", "#3d1530"),
    State.NO_LEADER: StateStyle("#e69f00", "xx", "#2e1f00"),
    State.UNREACHABLE: StateStyle("#a9adb3", "++", "#17191c"),
    State.SEALED: StateStyle("#0072b2", "oo", "#ffffff"),
    State.NO_QUORUM: StateStyle("#d55e00", "XX", "#ffffff"),
    State.DOWN: StateStyle("#4a1a24", "--", "#ffffff"),
    State.NOT_BUILT: StateStyle("#d5dbe2", "||", "#17191c"),
}

TEXT_COLOUR = "#1d2733"
"""Text and outlines."""
MUTED_COLOUR = "#5b6775"
"""Secondary text."""
BACKGROUND_COLOUR = "#ffffff"
GRID_COLOUR = "#c9d2dc"
"""Grid lines and other unobtrusive lines."""
MESH_COLOUR = "#5aa9a1"
"""The WireGuard mesh."""

SITE_COLOURS = {
    "aws-region": ("#fdf3e1", "#d98a00"),
    "cloud": ("#e6f4f1", "#1f7a6d"),
    "datacentre": ("#e8f0fb", "#2f63b8"),
    "hosted": ("#e8f0fb", "#2f63b8"),
}
"""Fill and edge colours by site type."""

BADGE_COLOURS = {
    "etcd": ("#356aa0", "#ffffff"),
    "api": ("#3f4a57", "#ffffff"),
    **{name: (profile.color, "#ffffff") for name, profile in PROFILES.items()},
}
"""Fill and text colours of the service badges on a machine."""


def get_state_style(state: State | None) -> StateStyle:
    """Return the style of a state. An unknown state is drawn blank."""
    return STATE_STYLES[state] if state is not None else StateStyle(BACKGROUND_COLOUR, "", TEXT_COLOUR)
