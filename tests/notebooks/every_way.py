"""Notebook accessibility checks across themes, screen widths and keyboard navigation."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from notebook_lab import inaccessible, look

THEMES = ("Light", "Dark")
WIDTHS = (1024, 1920)
OUTPUT = ".jp-OutputArea-output"
PANEL = ".meshlab-panel"
CONTROL = "a[href], button, input, select, textarea, summary, [role=slider], [role=listbox]"


def choose_theme(shown: Any, theme: str) -> None:
    """Switch JupyterLab's theme and wait until it is applied."""
    shown.evaluate(
        "theme => window.jupyterapp.commands.execute('apputils:change-theme', {theme})", f"JupyterLab {theme}"
    )
    shown.wait_for_selector(f"body[data-jp-theme-name='JupyterLab {theme}']", state="attached")
    shown.wait_for_selector("#jupyterlab-splash", state="detached")


def too_wide(shown: Any, selector: str) -> list[str]:
    """Return the elements under `selector` that need horizontal scrolling."""
    problems: list[str] = shown.locator(selector).evaluate_all(
        """parts => parts.flatMap(part => [part, ...part.querySelectorAll("*")])
            .filter(n => n.scrollWidth > n.clientWidth + 1)
            .filter(n => ["auto", "scroll"].includes(getComputedStyle(n).overflowX))
            .map(n => `${n.scrollWidth} px in ${n.clientWidth}: ${n.outerHTML.slice(0, 160)}`)"""
    )
    return problems


def out_of_reach(shown: Any, panel: Any) -> list[str]:
    """Return the panel's controls that cannot be reached by tabbing from the first."""
    panel.evaluate(
        """(panel, control) => {
            panel.unreached = new Set([...panel.querySelectorAll(control)]
                .filter(n => !n.disabled && n.checkVisibility({visibilityProperty: true})));
            [...panel.unreached][0]?.focus();
        }""",
        CONTROL,
    )
    inside = (
        "panel => (panel.unreached.delete(document.activeElement), panel.contains(document.activeElement))"
    )
    while panel.evaluate(inside):
        shown.keyboard.press("Tab")
    unreached: list[str] = panel.evaluate("panel => [...panel.unreached].map(n => n.outerHTML.slice(0, 160))")
    return unreached


def hindrances(shown: Any, pictures: Path) -> list[str]:
    """Return accessibility problems in each theme and width, and save screenshots of the panels.

    Afterwards the page has the light theme and its original width.
    """
    size = shown.viewport_size
    panels = shown.locator(PANEL).all()
    problems = [f"no key reaches {control}" for panel in panels for control in out_of_reach(shown, panel)]
    for theme in reversed(THEMES):
        choose_theme(shown, theme)
        for width in WIDTHS:
            shown.set_viewport_size({**size, "width": width})
            shown.wait_for_function("width => window.jupyterapp.shell.node.offsetWidth === width", arg=width)
            for number in range(len(panels)):
                look(shown, f"{PANEL} >> nth={number}", pictures / f"panel-{number}-{theme}-{width}.png")
            violations = [*inaccessible(shown, OUTPUT), *too_wide(shown, PANEL)]
            problems += [f"{theme}, {width} px: {violation}" for violation in violations]
    shown.set_viewport_size(size)
    return problems
