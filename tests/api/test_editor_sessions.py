"""Random sessions in the editor, with its what-if and failure panels. What they say must equal the file.

The session keeps its own design, experiment and failures, which it derives with the Python API alone.
"""

from __future__ import annotations

import html
import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from ipywidgets import Button, Widget

import meshlab
from meshlab import Cluster, InputError
from meshlab.api.editor import panel
from meshlab.api.editor.fields import choose_copy_name
from meshlab.base.environment.clock import today
from meshlab.capacity.whatif import Change, apply_change
from meshlab.views.panels import whatif
from support.diagram import click

SPEC = Path("cluster.yaml")
ACTION_COUNT = 40
TYPED_VALUES = {
    ("tron", "requests-per-second"): ("1234", "2500", "many"),
    ("ethereum", "max-requests-per-second"): ("300", "900", "-1"),
    ("worker-1", "cores"): ("48", "96", "nan"),
}
SLIDER_VALUES = {"traffic": (1, 2.5), "growth": (1, 3), "months": (12, 24), "workers": (0, 1, 2)}


def to_text(markup: str) -> str:
    return html.unescape(re.sub("<[^>]+>", "", markup))


def is_shown(widget: Widget) -> bool:
    return widget.layout.display != "none"


class Session:
    """A user of the editor. Each public method without arguments is one action."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.restart_kernel()

    @property
    def design(self) -> Cluster:
        return self.designs[-1]

    def _press(self, button: Button) -> int:
        """Click once or twice, and return how often. Both clicks are sent before the kernel answers."""
        count = self.random.choice((1, 2)) if is_shown(button) and not button.disabled else 0
        for _ in range(count):
            button.click()
        return count

    def _record(self, design: Cluster) -> None:
        self.designs.append(design)
        self._forget_missing_failures()

    def _forget_missing_failures(self) -> None:
        self.down = {name for name in self.down if name in self.design or not name.startswith("worker-")}

    def restart_kernel(self) -> None:
        self.saved = meshlab.load()
        self.designs = [self.saved]
        self.typed: dict[tuple[str, str], str] = {}
        self.down: set[str] = set()
        self.sliders = {"traffic": 1, "growth": 1, "months": 24, "workers": 0, "distance": 1}
        self.editor = meshlab.load().widget()
        self.editor.widget()
        self.editor._what_if_toggle.value = True
        self.form, self.what_if = self.editor._form, self.editor.what_if

    def reload_page(self) -> None:
        """A browser that reattaches asks for each widget's state, and may send it back."""
        for widget in (self.form.picker, *self.form.inputs.values(), *self.what_if._sliders.values()):
            key = "index" if widget is self.form.picker else "value"
            widget.set_state(widget.get_state(key))

    def select(self) -> None:
        self.editor.failures.diagram.selected = self.random.choice([name for name, _ in TYPED_VALUES])

    def type(self) -> None:
        name, key = self.random.choice([field for field in TYPED_VALUES if field[0] in self.design])
        self.form.picker.value = name
        self.typed[name, key] = self.form.inputs[key].value = self.random.choice(TYPED_VALUES[name, key])

    def apply(self) -> None:
        unapplied = [field for field in self._list_unapplied() if field[0] == self.form.picker.value]
        self._press(self.form.apply_button)
        for name, key in unapplied:
            text = self.typed[name, key]
            if text.isdigit():
                self._record(self.design.update(name, **{key.replace("-", "_"): int(text)}))
                assert f"→ {text}" in to_text(self.editor._message.value)
                del self.typed[name, key]
            else:
                assert 'role="alert"' in self.editor._message.value

    def type_and_apply(self) -> None:
        self.type()
        self.apply()

    def discard(self) -> None:
        if self._list_unapplied() and self._press(self.form.discard_button):
            self.typed.clear()

    def copy(self) -> None:
        self.form.picker.value = name = self.random.choice(self.design.workers).name
        for _ in range(self._press(self.form.copy_button)):
            name, template = choose_copy_name(self.design, name), name
            self._record(self.design.add_machine(name, like=template))

    def remove(self) -> None:
        self.form.picker.value = name = self.random.choice(self.design.workers).name
        self._press(self.form.remove_button)
        try:
            self._record(self.design.remove(name))
        except InputError:
            assert 'role="alert"' in self.editor._message.value
        else:
            chains = [chain.name for chain in self.designs[-2].workloads if name in chain.machines]
            assert all(word in self.editor._message.value for word in (name, *chains))

    def undo(self) -> None:
        for _ in range(self._press(self.editor._undo_button)):
            self.designs = self.designs[:-1] or self.designs
            self._forget_missing_failures()

    def fail(self) -> None:
        diagram = self.editor.failures.diagram
        name = self.random.choice(diagram.failable)
        click(diagram, name)
        self.down ^= {name}

    def move_slider(self) -> None:
        name = self.random.choice(list(SLIDER_VALUES))
        self.sliders[name] = self.what_if._sliders[name].value = self.random.choice(SLIDER_VALUES[name])

    def move_delay(self) -> None:
        slider = self.what_if._sliders["distance"]
        factor = self.random.choice((1, 5))
        slider.value = slider.value / self.sliders["distance"] * factor
        self.sliders["distance"] = factor

    def reset(self) -> None:
        self.what_if.reset()
        self.sliders = {"traffic": 1, "growth": 1, "months": 24, "workers": 0, "distance": 1}

    def adopt(self) -> None:
        if self._press(self.what_if._adopt_button):
            self._record(self._apply_experiment())
            self.sliders |= {"workers": 0, "distance": 1}

    def save(self) -> None:
        self._press(self.editor._save_button)
        is_asked = not self._list_unapplied() and self.design != self.saved
        assert is_shown(self.editor._confirm_button) == is_asked

    def confirm(self) -> None:
        if self._press(self.editor._confirm_button):
            self.saved = self.design
            assert "Saved" in self.editor._message.value

    def save_and_confirm(self) -> None:
        self.save()
        self.confirm()

    def _apply_experiment(self) -> Cluster:
        change = Change(distance=self.sliders["distance"], workers=self.sliders["workers"])
        return meshlab.load(apply_change(self.design.topology, change))

    def _list_unapplied(self) -> list[tuple[str, str]]:
        return [
            (name, key)
            for (name, key), text in self.typed.items()
            if name in self.design and text != f"{getattr(self.design[name], key.replace('-', '_')):g}"
        ]

    def check(self) -> None:
        editor, unapplied = self.editor, self._list_unapplied()
        assert editor.cluster == self.design and meshlab.load() == self.saved
        if "Saved" in editor._message.value:
            assert self.design == self.saved and not unapplied
        assert is_shown(editor._confirm_button) == ("Press Confirm" in editor._message.value)
        assert self.form.note.value.count(" of ") == len(unapplied)
        for name, key in unapplied:
            assert name in self.form.note.value
            assert name != self.form.picker.value or self.form.inputs[key].value == self.typed[name, key]
        title = self.design.fail(*sorted(self.down)).title
        assert editor.failures.diagram.scene["description"] == title
        assert editor.failures.diagram.scene["failed"] == sorted(self.down)
        assert all(self.what_if._sliders[name].value == self.sliders[name] for name in SLIDER_VALUES)

    def check_experiment(self) -> None:
        tried = self._apply_experiment()
        if self.sliders["traffic"] > 1:
            chains = ["solana", "ethereum", "tron"]
            tried = tried.add_demand(at=today(), scale=self.sliders["traffic"], workloads=chains)
        horizon = f"{self.sliders['months']}mo"
        title = tried.capacity(horizon=horizon, growth=self.sliders["growth"], samples=100).title
        assert self.editor.settle()
        assert title.replace("`", "") in to_text(self.what_if._verdict.value)


ACTIONS = (
    *(Session.select, Session.type, Session.apply, Session.type_and_apply, Session.discard, Session.discard),
    *(Session.copy, Session.remove, Session.undo, Session.fail, Session.fail),
    *(Session.move_slider, Session.move_slider, Session.move_delay, Session.reset, Session.adopt),
    *(Session.save, Session.confirm, Session.save_and_confirm, Session.save_and_confirm),
    *(Session.reload_page, Session.restart_kernel),
)


@pytest.fixture(autouse=True)
def project(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(whatif.WhatIfPanel, "samples", 100)
    for module in (panel, whatif):
        monkeypatch.setattr(module, "render_purchases", lambda *_: "")
    cluster = meshlab.load("hardened").update("dc-1", provider="acme")
    cluster.update("tron", requests_per_second=1000, max_requests_per_second=2000).save(SPEC)
    yield
    Widget.close_all()


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 20))]
)
def test_the_panels_say_what_the_file_and_python_say(seed: int) -> None:
    session = Session(seed)
    for action in session.random.sample(ACTIONS * 2, ACTION_COUNT):
        print(action.__name__)  # A failure shows the session.
        action(session)
        session.check()
        if action is Session.move_slider:
            session.check_experiment()
    session.check_experiment()
