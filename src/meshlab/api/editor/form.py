"""The editor's form for adding, changing, copying or removing one component or pool."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

import ipywidgets as widgets

from meshlab.api.editor.fields import NEW_KINDS, Field, list_editable_components, list_fields, list_new_fields
from meshlab.base.messages.sanitize import join_names
from meshlab.model import Component, InputError, Machine, MeshlabError, Topology
from meshlab.views.panels.components.panel import render_caveat
from meshlab.views.topology.pools import group_machines

_LABEL_STYLE = {"description_width": "120px"}
_NEW_CHOICES = {f"new:{kind}": kind for kind in NEW_KINDS}
_CLUSTER_CHOICE = "cluster:"
"""Beside the names of components and pools, the picker has these values: a new component, and the cluster itself."""
_CALL_PATTERN = re.compile(r"\w+\('(?P<name>.*)'\)")
"""The call that an edit's problem cites, such as ``update('ethereum')``."""


class ComponentForm:
    """A component picker, the fields of the chosen component, and Apply, Add a copy and Remove.

    Each callback receives the chosen names: one component, or the machines of a pool. `on_apply` also receives the
    values that the user has changed, by field key. `on_add` receives a kind of component and all values.

    A typed value stays with its component until it is applied or discarded, and a note names it meanwhile.
    """

    def __init__(
        self,
        on_apply: Callable[[Sequence[str], Mapping[str, str]], None],
        on_copy: Callable[[Sequence[str]], None],
        on_remove: Callable[[Sequence[str]], None],
        on_add: Callable[[str, Mapping[str, str]], None],
        on_typing: Callable[[], None],
    ) -> None:
        self._on_add = on_add
        self._on_typing = on_typing
        self._typed: dict[str, dict[str, str]] = {}  # by choice, and then by field key
        self._is_filling = False  # true while code sets the text boxes
        self._choices: dict[str, Sequence[Component]] = {}
        self._fields: list[Field] = []
        self._text_boxes: list[widgets.Text] = []  # reused for each component
        self.picker = widgets.Dropdown(description="Edit", style=_LABEL_STYLE, layout={"width": "auto"})
        self.picker.observe(lambda _: self._show_fields(), names="value")
        self._field_box = widgets.VBox()
        self.apply_button = self._create_button("Apply", partial(self._apply_changes, on_apply))
        self.copy_button = self._create_button("Add a copy", on_copy)
        self.remove_button = self._create_button("Remove", on_remove)
        buttons = widgets.HBox([self.apply_button, self.copy_button, self.remove_button])
        self.new_buttons = {kind: widgets.Button(description=f"New {kind}") for kind in NEW_KINDS}
        for choice, kind in _NEW_CHOICES.items():
            self.new_buttons[kind].on_click(lambda _, choice=choice: self.choose(choice))
        new_buttons = widgets.HBox(list(self.new_buttons.values())).add_class("meshlab-buttons")
        self.note = widgets.HTML(layout={"flex": "1 1 0px"})
        self.discard_button = widgets.Button(description="Discard", layout={"width": "80px", "flex": "none"})
        self.discard_button.on_click(lambda _: self._discard_all())
        self._note_box = widgets.HBox([self.note, self.discard_button])
        self.widget = widgets.VBox(
            [new_buttons, self.picker, self._field_box, buttons.add_class("meshlab-buttons"), self._note_box]
        )

    def _create_button(self, label: str, action: Callable[[Sequence[str]], None]) -> widgets.Button:
        button = widgets.Button(description=label)
        button.on_click(partial(self._on_click, action))
        return button

    def _on_click(self, action: Callable[[Sequence[str]], None], _button: widgets.Button) -> None:
        if self.picker.value in _NEW_CHOICES:
            self._on_add(
                _NEW_CHOICES[self.picker.value], {key: box.value for key, box in self.inputs.items()}
            )
        elif self.picker.value == _CLUSTER_CHOICE:
            action([self._topology.name])
        elif components := self._choices.get(self.picker.value):
            action([component.name for component in components])

    @property
    def inputs(self) -> dict[str, widgets.Text]:
        """The text box of each displayed field, by key."""
        return {field.key: box for field, box in zip(self._fields, self._text_boxes, strict=False)}

    def _apply_changes(
        self, on_apply: Callable[[Sequence[str], Mapping[str, str]], None], names: Sequence[str]
    ) -> None:
        if changes := self._read_changes():
            on_apply(names, changes)

    def _read_changes(self) -> dict[str, str]:
        inputs = self.inputs
        changed_keys = [field.key for field in self._fields if inputs[field.key].value != field.value]
        return {key: inputs[key].value for key in changed_keys}

    def _record_typing(self) -> None:
        if not self._is_filling:
            self._typed[self.picker.value] = self._read_changes()
            self._show_note()
            self._on_typing()

    def forget_typed(self) -> None:
        """Forget what was typed for the chosen component, because the next design has it."""
        self._typed.pop(self.picker.value, None)

    def _discard_all(self) -> None:
        self._typed.clear()
        self._show_fields()
        self._on_typing()

    def describe_unapplied(self) -> str:
        """Name the typed values that the design does not have, such as ``memory of worker-1``."""
        labels = {choice: label for label, choice in self.picker.options}
        names = [
            f"{field.label} of {labels[choice].partition(' (')[0]}"
            for choice, typed in self._typed.items()
            for field in self._list_fields(choice)
            if typed.get(field.key, field.value) != field.value
        ]
        return join_names(names) if names else ""

    def describe_error(self, error: MeshlabError) -> str:
        """Return an error's text with the component instead of the Python call, and a field's label for its key."""
        if not isinstance(error, InputError):
            return str(error)
        labels = {field.key: field.label for field in self._fields}
        problems = []
        for problem in error.problems:
            call = _CALL_PATTERN.fullmatch(problem.file)
            key, separator, reason = problem.message.partition(": ")
            message = labels.get(key, key) + separator + reason
            problems.append(replace(problem, file=call["name"] if call else problem.file, message=message))
        return "\n".join(map(str, problems))

    def _show_note(self) -> None:
        unapplied = self.describe_unapplied()
        self.note.value = render_caveat(unapplied and f"Typed, but not applied: {unapplied}")
        self._note_box.layout.display = "flex" if unapplied else "none"

    def set_topology(self, topology: Topology) -> None:
        """Offer the components of a design, keeping the choice if it still exists.

        Otherwise nothing is chosen, so that a second press of Remove takes no other component.
        """
        self._topology = topology
        pools = [card for card in group_machines(topology) if card.is_pool]
        components = list_editable_components(topology)
        self._choices = {pool.name: pool.machines for pool in pools}
        self._choices |= {component.name: (component,) for component in components}
        # Each option is (label, value).
        options = [
            (f"{pool.title} in {pool.machines[0].place} ({pool.hardware})", pool.name) for pool in pools
        ]
        options += [(f"{component.name} ({component.kind})", component.name) for component in components]
        others = {choice: f"a new {kind}" for choice, kind in _NEW_CHOICES.items()}
        if topology.name not in topology:  # `update` would take the name for the component's
            others[_CLUSTER_CHOICE] = f"{topology.name} (cluster)"
        self._choices |= dict.fromkeys(others, ())
        options += [(label, choice) for choice, label in others.items()]
        preferred = [pool.name for pool in pools] + [worker.name for worker in topology.workers]
        chosen = self.picker.value if self.picker.options else next(iter(preferred or self._choices))
        if tuple(options) != tuple(self.picker.options):
            self.picker.options = options
        self.picker.value = chosen if chosen in self._choices else None
        self._show_fields()

    def choose(self, name: str) -> None:
        """Show the fields of a component or pool, if it can be edited."""
        if name in self._choices:
            self.picker.value = name

    def _list_fields(self, choice: str | None) -> list[Field]:
        if choice not in self._choices:
            return []
        if choice in _NEW_CHOICES:
            return list_new_fields(self._topology, _NEW_CHOICES[choice])
        if choice == _CLUSTER_CHOICE:
            return [Field("name", "name", self._topology.name)]
        return list_fields(self._topology, self._choices[choice])

    def _show_fields(self) -> None:
        components = self._choices.get(self.picker.value, ())
        typed = self._typed.get(self.picker.value, {})
        self._fields = self._list_fields(self.picker.value)
        while len(self._text_boxes) < len(self._fields):
            self._text_boxes.append(widgets.Text(style=_LABEL_STYLE, layout={"width": "auto"}))
            self._text_boxes[-1].observe(lambda _: self._record_typing(), names="value")
        self._is_filling = True
        is_pool = len(components) > 1
        for field, box in zip(self._fields, self._text_boxes, strict=False):
            box.description = field.label
            unset = "differs or not set" if is_pool else "not set"
            box.placeholder = f"such as {field.example}" if field.example else unset
            box.value = typed.get(field.key, field.value)
        self._is_filling = False
        self._show_note()
        self._field_box.children = self._text_boxes[: len(self._fields)]
        self.remove_button.disabled = not components
        self.copy_button.disabled = not (components and isinstance(components[0], Machine))
        self.copy_button.description = "Add one" if is_pool else "Add a copy"
        self.remove_button.description = "Remove one" if is_pool else "Remove"
