"""Notebook accessibility checks across themes, screen widths and keyboard navigation."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from notebook_lab import find_axe_violations, take_screenshot

THEMES = ("Light", "Dark")
WIDTHS = (1024, 1920)
OUTPUT = ".jp-OutputArea-output"
PANEL = ".meshlab-panel"
CONTROL = (
    "a[href], button, input, select, textarea, summary, [role=slider], [role=listbox], svg [tabindex='0']"
)


def choose_theme(tab: Any, theme: str) -> None:
    """Switch JupyterLab's theme and wait until it is applied."""
    tab.evaluate(
        "theme => window.jupyterapp.commands.execute('apputils:change-theme', {theme})", f"JupyterLab {theme}"
    )
    tab.wait_for_selector(f"body[data-jp-theme-name='JupyterLab {theme}']", state="attached")
    tab.wait_for_selector("#jupyterlab-splash", state="detached")


def find_horizontal_overflow(tab: Any, selector: str) -> list[str]:
    """Return the elements under `selector` that need horizontal scrolling."""
    problems: list[str] = tab.locator(selector).evaluate_all(
        """parts => parts.flatMap(part => [part, ...part.querySelectorAll("*")])
            .filter(n => n.scrollWidth > n.clientWidth + 1)
            .filter(n => ["auto", "scroll"].includes(getComputedStyle(n).overflowX))
            .map(n => `${n.scrollWidth} px in ${n.clientWidth}: ${n.outerHTML.slice(0, 160)}`)"""
    )
    return problems


def find_unreachable_controls(tab: Any, panel: Any) -> list[str]:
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
        tab.keyboard.press("Tab")
    unreached: list[str] = panel.evaluate("panel => [...panel.unreached].map(n => n.outerHTML.slice(0, 160))")
    return unreached


def audit_accessibility(tab: Any, screenshot_dir: Path) -> list[str]:
    """Return accessibility problems in each theme and width, and save screenshots of the panels.

    Afterwards the page has the light theme and its original width.
    """
    size = tab.viewport_size
    panels = tab.locator(PANEL).all()
    problems = [
        f"no key reaches {control}" for panel in panels for control in find_unreachable_controls(tab, panel)
    ]
    for theme in reversed(THEMES):
        choose_theme(tab, theme)
        for width in WIDTHS:
            tab.set_viewport_size({**size, "width": width})
            tab.wait_for_function("width => window.jupyterapp.shell.node.offsetWidth === width", arg=width)
            for number in range(len(panels)):
                take_screenshot(
                    tab, f"{PANEL} >> nth={number}", screenshot_dir / f"panel-{number}-{theme}-{width}.png"
                )
            violations = [*find_axe_violations(tab, OUTPUT), *find_horizontal_overflow(tab, PANEL)]
            problems += [f"{theme}, {width} px: {violation}" for violation in violations]
    tab.set_viewport_size(size)
    return problems
