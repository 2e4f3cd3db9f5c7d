"""The design editor: a form with Undo and Save, which embeds the failure panel and the what-if panel.

Each state has one owner. The editor's history has the design, and Save writes nothing else. The failure panel has the
clicked failures, the what-if panel has the experiment of its sliders, and the form has what is typed but not applied.
An experiment or a typed value enters the design only through `DesignEditor.edit`.
"""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from html import escape
from pathlib import Path
from typing import Any, Concatenate, NamedTuple

import ipywidgets as widgets

from meshlab.api import arguments
from meshlab.api.comparison import DesignComparison
from meshlab.api.design import Design
from meshlab.api.editor.difference import describe_edit, render_difference
from meshlab.api.editor.fields import add_component, apply_fields, choose_copy_name
from meshlab.api.editor.form import ComponentForm
from meshlab.api.project.input_files import describe_stranded_rows
from meshlab.api.project.spec_file import CompletedSave, PendingSave, get_own_file, prepare_save
from meshlab.api.result import MAX_REPR_LENGTH, render_fold
from meshlab.base.messages.sanitize import join_truncated, shorten
from meshlab.base.reporting.html import render_message
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.usage.limits import find_component
from meshlab.capacity.whatif.change import apply_change, describe_extra_workers
from meshlab.model import InputError, MeshlabError, State
from meshlab.model.components import is_specified
from meshlab.model.imported_chains import list_chains
from meshlab.model.inputs import SpecFile
from meshlab.model.resolved_design import resolve
from meshlab.views.links import render_link
from meshlab.views.panels.components.outputs import BackgroundOutputs
from meshlab.views.panels.components.panel import Panel, render_collapsed, synchronized
from meshlab.views.panels.components.purchases import render_purchases
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.panels.whatif import MAX_EXTRA_WORKERS, WhatIfPanel, list_settings
from meshlab.views.state_badges import render_status
from meshlab.views.whatif_tables import render_chains

_SIZE_KEYS = {"cores", "memory", "instance-type"}
_ROW_HEIGHT_PX = 25


class _Revision[DesignT: Design](NamedTuple):
    """One state of the design, and the edits that lead to it."""

    design: DesignT
    edits: tuple[str, ...] = ()


def _button_action[**P](method: Callable[Concatenate[Any, P], None]) -> Callable[Concatenate[Any, P], None]:
    """Decorate the action of a button, which shows its own message, to show its error instead."""

    def run(editor: DesignEditor[Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
        editor._show_message("▶ Working …")
        try:
            method(editor, *args, **kwargs)
        except MeshlabError as error:
            lines = f"✖ {editor._form.describe_error(error)}".splitlines()
            editor._show_message("<br>".join(map(render_message, lines)), is_error=True)

    return synchronized(run)


class DesignEditor[DesignT: Design](Panel):
    """Fail components by clicking, edit the design, compare it with the original, and save it.

    The diagram and the service states update at once. The comparison follows in the background. Nothing live is
    changed.

    Parameters
    ----------
    cluster
        The design to start from. It is not modified.
    folder
        Where the what-if panel exports the capacity plan.
    file
        Where Save writes the spec; by default the cluster's own file, or else ``NAME-edited.yaml``.
    down, stopped
        The failures to start with, as for `FailurePanel`.
    show_sliders
        Whether the what-if section starts expanded.

    Attributes
    ----------
    original
        The cluster before any edit.
    failures
        The `FailurePanel` with the diagram and the service states of the edited design.
    what_if
        The `WhatIfPanel` with the experiment on the edited design.

    Examples
    --------
    >>> import meshlab
    >>> editor = DesignEditor(meshlab.reference())
    >>> editor.edit(editor.cluster.add_machine("worker-4", like="worker-3"), "added worker-4")
    >>> len(editor.cluster.workers)
    4
    >>> editor.undo()
    >>> editor.cluster == editor.original
    True
    """

    name = "meshlab-editor-panel"

    def __init__(
        self,
        cluster: DesignT,
        folder: Path | str = ".",
        *,
        file: Path | str | None = None,
        down: Iterable[str] = (),
        stopped: Mapping[str, Sequence[str]] | None = None,
        show_sliders: bool = False,
        seed: int = 0,
    ) -> None:
        super().__init__()
        self.original = cluster
        self.file = Path(file or get_own_file(cluster) or f"{cluster.name}-edited.yaml")
        self.failures = FailurePanel(cluster.topology, down, stopped=stopped)
        self.what_if = WhatIfPanel(cluster.topology, folder, design=Path(cluster.origin).name, seed=seed)
        self._show_sliders = show_sliders
        self._history = [_Revision(cluster)]
        # The editor's last save to each file, by the loaded spec that the saved design came from.
        self._saves: dict[SpecFile | None, dict[Path, SpecFile]] = {}
        self._unconfirmed_file: Path | None = None  # the file that Confirm replaces
        self._outputs = BackgroundOutputs(self._render_chains, self._render_comparison, _render_orders)

    @property
    def cluster(self) -> DesignT:
        """The edited cluster, which Save writes. It has no experiment until `adopt` is called."""
        return self._history[-1].design

    @synchronized
    def edit(self, cluster: DesignT, description: str = "edited in Python") -> None:
        """Make `cluster` the edited design, as one step that Undo reverts.

        Raises
        ------
        InputError
            `cluster` is not a cluster.
        """
        _check_cluster(cluster)
        self._history.append(_Revision(cluster, (*self._history[-1].edits, description)))
        self._load_revision()

    @synchronized
    def undo(self) -> None:
        """Revert the last change to the design, if there is one."""
        if len(self._history) > 1:
            self._history.pop()
            self._load_revision()

    def set_sliders(
        self,
        *,
        growth: float | None = None,
        traffic: float | None = None,
        distance: float | None = None,
        workers: int | None = None,
        months: int | None = None,
    ) -> None:
        """Change the experiment, but not the design.

        `traffic`, `growth` and `distance` multiply the demand on the chains, the growth rates and the delay between
        sites. `workers` counts extra workers, and `months` is the planning horizon.
        """
        self.what_if.set_sliders(
            growth=growth, traffic=traffic, distance=distance, workers=workers, months=months
        )

    @synchronized
    def adopt(self) -> None:
        """Move the experiment's extra workers and delay into the design, as one edit."""
        change = self.what_if.change.design
        if settings := list_settings(change):
            adopted = self.cluster._with_topology(apply_change(self.cluster.topology, change))
            self.set_sliders(distance=1.0, workers=0)
            self.edit(adopted, f"adopted {' and '.join(settings)}")

    @synchronized
    def save(self, file: Path | str | None = None) -> Path:
        """Write the edited spec to `file`, or to the editor's file, and return its path. See `Cluster.save`."""
        path = arguments.check_path("file", self.file if file is None else file)
        self._write(path)
        self._show_message("")
        return path

    def _prepare_save(self, path: Path) -> PendingSave:
        # After Undo, the design is not derived from the one that the editor saved.
        own_saves = self._saves.get(self.cluster.inputs.spec_file, {})
        return prepare_save(self.cluster.topology, path, list(own_saves.values()))

    def _write(self, path: Path) -> CompletedSave:
        completed = self.cluster._write(self._prepare_save(path))
        self._saves.setdefault(self.cluster.inputs.spec_file, {})[path.resolve()] = completed.file
        return completed

    def compare(self) -> DesignComparison:
        """Return the original and the edited design side by side."""
        return self._compare(self.what_if.base)

    def verdicts(self) -> list[tuple[str, State, str]]:
        """Return (service, state, quorum margin or pod counts) for the edited design with the clicked failures."""
        return self.failures.verdicts()

    def regions(self) -> dict[str, str]:
        return self.failures.regions()

    def settle(self) -> bool:
        """Wait until the comparison, the what-if results and the orders are displayed; return False on a timeout."""
        return self._outputs.settle() and self.what_if.settle()

    def _load_revision(self) -> None:
        self.failures.set_topology(self.cluster.topology)
        self.what_if.set_topology(self.cluster.topology, self._history[-1].edits)
        self._refresh()

    def _refresh(self) -> None:
        if self._container is not None:
            self._form.set_topology(self.cluster.topology)
            self._show_extra_workers()
            self._undo_button.disabled = len(self._history) == 1
            self._show_message("")
            self._outputs.submit(self.what_if.base)

    def _compare(self, edited: EvaluatedDesign) -> DesignComparison:
        original = EvaluatedDesign(resolve(self.original.topology), edited.conditions, "original")
        return DesignComparison([original, replace(edited, label="edited")])

    def _render_chains(self, edited: EvaluatedDesign) -> str:
        original = replace(edited, resolved=resolve(self.original.topology))
        return render_chains(edited.chains, original.chains) if list_chains(edited.resolved.spec) else ""

    def _render_comparison(self, edited: EvaluatedDesign) -> str:
        comparison = self._compare(edited)
        notes = render_collapsed(f"Notes on the comparison ({len(comparison.notes)})", comparison.notes)
        return comparison.render_columns() + notes

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook: the chains, any edits' comparison, and the diagram."""
        chains = self._render_chains(self.what_if.base)
        edits = self._history[-1].edits
        if not edits:
            return self.failures.html() + (render_fold("The chains", chains) if chains else "")
        changes = f"<p>Changes: {escape(', '.join(edits))}</p>"
        return chains + changes + self.compare().render_columns() + self.failures.html()

    def _build(self) -> Sequence[widgets.Widget]:
        self._chains, self._comparison, self._purchases = self._outputs.widgets
        # The height is reserved, so that the diagram does not move under the pointer when the table arrives.
        if chain_count := len(list_chains(self.cluster)):
            self._chains.layout.min_height = f"{_ROW_HEIGHT_PX * (chain_count + 1)}px"
        else:
            self._chains.value = ""
        self._message = widgets.HTML()
        self._form = ComponentForm(
            self._apply_fields,
            self._copy_machine,
            self._remove_component,
            self._add_component,
            self._on_typing,
        )
        self._confirm_button = widgets.Button(description="Confirm", layout={"display": "none"})
        self._confirm_button.on_click(lambda _: self._confirm())
        # What Save displays is below it, so that nothing moves under the second click of a double click.
        view = self.failures.build_view(
            self._form.widget,
            self._build_file_controls(),
            self._message,
            self._confirm_button,
            self._comparison.add_class("meshlab-comparison-box"),
            inspect_label="edit",
        )
        self._link_diagram_and_form()
        purchases = self._purchases.add_class("meshlab-purchases")
        return [self._chains, view, purchases, *self._build_what_if_section()]

    def _link_diagram_and_form(self) -> None:
        """Make a selection in either one select the same component in the other."""
        diagram = self.failures.diagram
        assert diagram is not None
        diagram.observe(lambda change: self._on_selection(change["new"]), names="selected")
        self._form.picker.observe(
            lambda change: setattr(diagram, "selected", change["new"] or ""), names="value"
        )

    def _build_what_if_section(self) -> list[widgets.Widget]:
        section = widgets.VBox()
        self._extra_workers = widgets.HTML()
        self._what_if_toggle = widgets.ToggleButton(
            description="What if growth or load changes?",
            tooltip="show or hide an experiment, which is no part of the design",
            layout={"width": "max-content"},
        )

        def show(is_open: bool) -> None:
            # The experiment is not evaluated until the section is first opened.
            if not section.children:
                section.children = [self._extra_workers, *self.what_if.build_view(self._adopt_and_report)]
            section.layout.display = "flex" if is_open else "none"

        self._what_if_toggle.observe(lambda change: show(change["new"]), names="value")
        self._what_if_toggle.value = self._show_sliders
        return [self._what_if_toggle, section]

    def _show_extra_workers(self) -> None:
        descriptions = describe_extra_workers(self.cluster.topology, MAX_EXTRA_WORKERS)
        self._extra_workers.value = "<br>".join(map(escape, descriptions))

    def _build_file_controls(self) -> widgets.HBox:
        self._undo_button = widgets.Button(description="Undo", layout={"width": "70px", "flex": "none"})
        self._undo_button.on_click(lambda _: self._undo_and_report())
        self._file_input = widgets.Text(
            str(self.file),
            description="file",
            style={"description_width": "30px"},
            layout={"width": "auto", "min_width": "0", "flex": "1 1 0px"},
        )
        self._file_input.observe(lambda _: self._on_typing(), names="value")
        self._save_button = widgets.Button(description="Save", layout={"width": "80px", "flex": "none"})
        self._save_button.on_click(lambda _: self._request_save())
        return widgets.HBox([self._undo_button, self._file_input, self._save_button])

    @synchronized
    def _on_selection(self, name: str) -> None:
        self._form.choose(name)

    @synchronized
    def _on_typing(self) -> None:
        self._show_message("")

    def _show_message(self, markup: str, *, is_error: bool = False, confirms: Path | None = None) -> None:
        """Replace the message. Confirm exists only as long as the message that `confirms` a file."""
        self._unconfirmed_file = confirms
        if self._container is not None:
            self._message.value = render_status(markup, is_error=is_error)
            self._confirm_button.layout.display = "block" if confirms else "none"

    def _report(self, before: DesignT, description: str, advice: str = "") -> None:
        """Show everything in which the design differs from `before`."""
        lines = "".join(f"<li>{escape(line)}</li>" for line in describe_edit(before, self.cluster))
        heading = render_message(f"● {description[0].upper()}{description[1:]}. {advice}")
        self._show_message(f"{heading}<ul>{lines}</ul>")

    def _edit_and_report(self, cluster: DesignT, description: str, advice: str = "") -> None:
        before = self.cluster
        self.edit(cluster, description)
        self._report(before, description, advice)

    @synchronized
    def _adopt_and_report(self) -> None:
        before = self.cluster
        self.adopt()
        if self.cluster is not before:
            self._report(before, self._history[-1].edits[-1])

    @_button_action
    def _apply_fields(self, names: Sequence[str], values: Mapping[str, str]) -> None:
        """Handle Apply. `names` has one component, or the machines of a pool; `values` has the changed fields."""
        subject = names[0] if len(names) == 1 else f"{len(names):,} workers"
        old = find_component(self.cluster, names[0])  # None: the cluster itself
        with warnings.catch_warnings(action="ignore", category=UserWarning):  # `advice` says the same
            cluster = apply_fields(self.cluster, names, values)
        hints = (
            _describe_stale_price(old, values),
            describe_stranded_rows(self.cluster, cluster),
            self._describe_new_gaps(cluster),
        )
        advice = " ".join(filter(None, hints))
        new_names = [
            item.name for item in cluster if old and item.kind == old.kind and item not in self.cluster
        ]
        self._form.forget_typed()
        self._edit_and_report(cluster, f"changed {subject}", advice)
        if new_names:  # The component was renamed, and stays selected.
            self._form.choose(new_names[0])

    def _describe_new_gaps(self, cluster: DesignT) -> str:
        """Name the fields that an edit leaves assumed. Each of a component's `gaps` reads ``field: explanation``."""
        old = Counter(gap for component in self.cluster for gap in component.gaps)
        new = Counter(gap for component in cluster for gap in component.gaps)
        fields = ", ".join(dict.fromkeys(gap.partition(":")[0] for gap in new - old))
        return f"Now assumed or unknown: {fields}." if fields else ""

    @_button_action
    def _add_component(self, kind: str, values: Mapping[str, str]) -> None:
        name = values["name"].strip()
        cluster = add_component(self.cluster, kind, values)
        self._form.forget_typed()
        self._edit_and_report(cluster, f"added {name}", self._describe_new_gaps(cluster))
        self._form.choose(name)

    @_button_action
    def _copy_machine(self, names: Sequence[str]) -> None:
        name = choose_copy_name(self.cluster, names[-1])
        cluster = self.cluster.add_machine(name, like=names[-1])
        machine = cluster.machine(name)
        is_assumed = machine.address and not is_specified(machine, "address")
        advice = f"Its address is assumed to be {machine.address}." if is_assumed else ""
        self._edit_and_report(cluster, f"added {name}", advice)
        if len(names) == 1:
            self._form.choose(name)

    @_button_action
    def _remove_component(self, names: Sequence[str]) -> None:
        self._edit_and_report(self.cluster.remove(names[-1]), f"removed {names[-1]}")

    @synchronized
    def _undo_and_report(self) -> None:
        before, edits = self._history[-1]
        if edits:
            self.undo()
            self._report(before, f"undone: {edits[-1]}")

    @_button_action
    def _request_save(self) -> None:
        """Handle Save. It never replaces a file without asking, however often it is pressed."""
        if self._form.describe_unapplied():
            raise InputError.single(
                "Not saved", "a typed value is not applied", "press Apply or Discard first"
            )
        text = self._file_input.value.strip()
        if not text:
            raise InputError.single("Save", "the file name is empty", "type one, such as cluster.yaml")
        try:
            path = Path(text).expanduser()
            exists = path.is_file()
        except (OSError, RuntimeError, ValueError) as error:
            raise InputError.single("Save", f"the file name cannot be used: {error}") from None
        if exists and (question := self._render_question(path)):
            self._show_message(question, confirms=path)
        else:
            self._save_and_report(path)

    @synchronized
    def _confirm(self) -> None:
        if path := self._unconfirmed_file:
            self._save_and_report(path)

    @_button_action
    def _save_and_report(self, path: Path) -> None:
        notices = list(self._write(arguments.check_path("file", path)).notices)
        self.file = path
        if list_settings(self.what_if.change):
            notices.append("The experiment of the sliders is not saved.")
        notices.append("Other cells see the file after they load it again.")
        self._show_message(f"● Saved {render_link(path)}. {escape(' '.join(notices))}")

    def _render_question(self, path: Path) -> str:
        """Return what the user must see before an existing file is replaced, if anything."""
        pending = self._prepare_save(path)
        if pending.is_own_file:
            old, new = pending.preview()
            question = escape(f"▲ Press Confirm to make these changes to {path}.")
            return "" if old == new else question + render_difference(old, new)
        if pending.has_known_text():
            return ""
        return escape(f"▲ {path} exists. Press Confirm to replace it, and keep a backup.")

    def __repr__(self) -> str:
        changes = join_truncated(self._history[-1].edits) or "no edits"
        return shorten(
            f"DesignEditor of {self.cluster.name} ({changes}). {self.failures.describe()}", MAX_REPR_LENGTH
        )


def _describe_stale_price(component: object, values: Mapping[str, str]) -> str:
    has_own_price = getattr(component, "monthly_cost", None) is not None
    if has_own_price and _SIZE_KEYS & values.keys() and "monthly-cost" not in values:
        return "The stated monthly price has not changed with the size."
    return ""


def _render_orders(design: EvaluatedDesign) -> str:
    return render_purchases(design.resolved.spec, design.conditions.horizon_s, design.conditions.growth)


def _check_cluster(cluster: object) -> None:
    if not isinstance(cluster, Design):
        hint = "pass an edited copy, such as editor.cluster.update(...)"
        raise InputError.single("edit()", f"expected a cluster, not {type(cluster).__name__}", hint)
