"""The design editor: the failure panel and the what-if panel, with a form, a comparison, Undo and Save.

The editor keeps a history of revisions for Undo. A revision is an edited design, plus the two sliders that change its
topology (added workers, inter-site delay). The diagram follows a revision at once. Two background threads compute the
slow results: first the comparison with the original, and then the purchase schedule.

From the base class `WhatIfPanel` come `change` (the values of all sliders), `answer` (the edited design, whose figures
are lazy), `base` (the original) and `_container` (None until the widgets exist). It calls `_build` to create the
widgets, `_set_change` when a slider moves, and `_show_results` to refresh the results.
"""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape
from pathlib import Path
from typing import NamedTuple

import ipywidgets as widgets

from meshlab.api import arguments
from meshlab.api.comparison import DesignComparison
from meshlab.api.design import Design
from meshlab.api.editor.additions import add_component
from meshlab.api.editor.difference import render_difference
from meshlab.api.editor.fields import apply_fields, choose_copy_name
from meshlab.api.editor.form import ComponentForm
from meshlab.api.editor.purchases import render_purchases
from meshlab.api.project.input_files import describe_stranded_rows
from meshlab.api.project.spec_file import CompletedSave, PendingSave, get_own_file, prepare_save
from meshlab.api.result import MAX_REPR_LENGTH, render_fold, shorten
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.reporting.html import render_message
from meshlab.capacity.chains import summarize_chains
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.usage.limits import find_component
from meshlab.capacity.whatif.change import Change, apply_change
from meshlab.model import InputError, MeshlabError, State
from meshlab.model.components import is_specified
from meshlab.model.imported_chains import list_chains
from meshlab.model.inputs import SpecFile
from meshlab.views.links import render_link
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.panel import STALE_CSS_CLASS, render_collapsed, synchronized
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.panels.whatif import NO_CHANGES, WhatIfPanel, format_change
from meshlab.views.state_badges import render_status
from meshlab.views.whatif_tables import render_chains, render_result

_SIZE_KEYS = {"cores", "memory", "instance-type"}
_ROW_HEIGHT_PX = 25
_UNCHANGED = Change()
"""Every slider at its default."""


@dataclass(frozen=True)
class _Revision[DesignT: Design]:
    """One state of the design: the edited cluster and its edits, then the worker and delay sliders on top of it."""

    design: DesignT
    edits: tuple[str, ...] = ()
    sliders: Change = _UNCHANGED


class _Results(NamedTuple):
    """The HTML of each slow result."""

    chains: str
    comparison: str
    what_if: str


class _Purchases(NamedTuple):
    """The HTML of the purchase schedule, with the design that it is for."""

    design: EvaluatedDesign
    markup: str


class DesignEditor[DesignT: Design](WhatIfPanel):
    """Fail components by clicking, edit the design, compare it with the original, and save it.

    The diagram and the service states update at once. The comparison and the what-if results follow in the
    background. Nothing live is changed.

    Parameters
    ----------
    cluster
        The design to start from. It is not modified.
    folder
        Where `export` writes the capacity plan.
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
        super().__init__(cluster.topology, folder, design=Path(cluster.origin).name, seed=seed)
        self.original = cluster
        self.file = Path(file or get_own_file(cluster) or f"{cluster.name}-edited.yaml")
        self.failures = FailurePanel(cluster.topology, down, stopped=stopped)
        self._show_sliders = show_sliders
        self._history = [_Revision(cluster)]
        self._cluster = cluster
        # The editor's last save to each file, by the loaded spec that the saved design came from.
        self._saves: dict[SpecFile | None, dict[Path, SpecFile]] = {}
        self._unconfirmed_file: Path | None = None  # the file that the next press of Confirm replaces
        self._worker: LatestRequestWorker[EvaluatedDesign, _Results] = LatestRequestWorker(
            self._render_results, self._display_results, self._lock, self._display_error
        )
        self._purchase_worker: LatestRequestWorker[EvaluatedDesign, _Purchases] = LatestRequestWorker(
            _plan_purchases, self._display_purchases, self._lock, self._display_purchase_error
        )

    @property
    def cluster(self) -> DesignT:
        """The edited cluster, including the workers and inter-site delay that the sliders add."""
        return self._cluster

    @synchronized
    def edit(self, cluster: DesignT, description: str = "edited in Python") -> None:
        """Make `cluster` the edited design, as one step that Undo reverts.

        Raises
        ------
        InputError
            `cluster` is not a cluster.
        """
        _check_cluster(cluster)
        self._history.append(_Revision(cluster, (*self._list_edits(), description)))
        self._load_revision()

    @synchronized
    def undo(self) -> None:
        """Revert the last change to the design, if there is one."""
        if len(self._history) > 1:
            self._history.pop()
            self._load_revision()

    @synchronized
    def save(self, file: Path | str | None = None) -> Path:
        """Write the edited spec to `file`, or to the editor's file, and return its path. See `Cluster.save`."""
        path = arguments.check_path("file", self.file if file is None else file)
        self._write(path)
        return path

    def _prepare_save(self, path: Path) -> PendingSave:
        # After Undo or a move of a slider, the design is not derived from the one that the editor saved.
        own_saves = self._saves.get(self.cluster.inputs.spec_file, {})
        return prepare_save(self.cluster.topology, path, list(own_saves.values()))

    def _write(self, path: Path) -> CompletedSave:
        completed = self.cluster._write(self._prepare_save(path))
        self._saves.setdefault(self.cluster.inputs.spec_file, {})[path.resolve()] = completed.file
        return completed

    def compare(self) -> DesignComparison:
        """Return the original and the edited design side by side, at the sliders' growth, load and horizon."""
        return self._compare(self.answer)

    def verdicts(self) -> list[tuple[str, State, str]]:
        """Return (service, state, quorum margin or pod counts) for the edited design with the clicked failures."""
        return self.failures.verdicts()

    def regions(self) -> dict[str, str]:
        return self.failures.regions()

    def settle(self) -> bool:
        """Wait until the comparison, the what-if results and the orders are displayed; return False on a timeout."""
        return self._worker.wait_until_idle(600.0) and self._purchase_worker.wait_until_idle(600.0)

    def _list_edits(self) -> tuple[str, ...]:
        revision = self._history[-1]
        if revision.sliders == _UNCHANGED:
            return revision.edits
        return (*revision.edits, format_change(revision.sliders))

    def describe_changes(self) -> str:
        """Describe the edits and the sliders' settings."""
        settings = [] if self.change == _UNCHANGED else [format_change(self.change)]
        return ", ".join([*self._history[-1].edits, *settings]) or NO_CHANGES

    def _set_change(self, change: Change) -> None:
        """Record a move of the worker or delay slider. Consecutive moves are one step for Undo."""
        self.change = change
        sliders = change.design  # only those that change the topology
        if sliders == self._history[-1].sliders:
            return
        if self._history[-1].sliders != _UNCHANGED:
            self._history.pop()
        if sliders != _UNCHANGED:
            self._history.append(replace(self._history[-1], sliders=sliders))
        self._apply_revision()

    def _load_revision(self) -> None:
        """After an edit or Undo, set the sliders and the topology to the last revision, and show it."""
        revision = self._history[-1]
        self.change = replace(
            self.change, distance=revision.sliders.distance, workers=revision.sliders.workers
        )
        self.topology = revision.design.topology
        self._apply_revision()
        self._refresh()

    def _apply_revision(self) -> None:
        """Derive `cluster` from the last revision, and update the diagram and the form."""
        revision = self._history[-1]
        self._cluster = revision.design
        if revision.sliders != _UNCHANGED:
            self._cluster = revision.design._with_topology(apply_change(self.topology, revision.sliders))
        self.failures.set_topology(self._cluster.topology)
        if self._container is not None:
            self._form.set_topology(self._cluster.topology)
            self._undo_button.disabled = len(self._history) == 1
            self._show_message("")
            self._ask_to_confirm(None)

    def _compare(self, edited: EvaluatedDesign) -> DesignComparison:
        original = EvaluatedDesign(self.base.resolved, edited.conditions, "original")
        return DesignComparison([original, replace(edited, label="edited")])

    def _show_results(self) -> None:
        for output in (self._chains, self._comparison, self._results, self._purchases):
            output.add_class(STALE_CSS_CLASS)
        self._worker.submit(self.answer)

    def _render_chains(self, edited: EvaluatedDesign) -> str:
        design, day, growth = edited.resolved.spec, edited.resolved.day, edited.conditions.growth
        chains = summarize_chains(design, day, growth)
        original_chains = chains
        if chains and design != self._original:
            original_chains = summarize_chains(self._original, day, growth)
        return render_chains(chains, original_chains)

    def _render_results(self, edited: EvaluatedDesign) -> _Results:
        comparison = self._compare(edited)
        notes = render_collapsed(f"Notes on the comparison ({len(comparison.notes)})", comparison.notes)
        return _Results(
            chains=self._render_chains(edited),
            comparison=comparison.render_columns() + notes,
            what_if=render_result(edited, self.base),
        )

    def _display_results(self, results: _Results) -> None:
        for output, markup in zip((self._chains, self._comparison, self._results), results, strict=True):
            output.value = markup
            output.remove_class(STALE_CSS_CLASS)
        # Planning the purchases is slower, so it starts only now and does not delay the comparison.
        self._purchase_worker.submit(self.answer)

    def _display_purchases(self, purchases: _Purchases) -> None:
        is_current = purchases.design == self.answer
        if is_current:
            self._purchases.value = purchases.markup
            self._purchases.remove_class(STALE_CSS_CLASS)

    def _display_purchase_error(self, error: Exception) -> None:
        message = render_message(f"✖ The purchases could not be planned: {error}")
        self._display_purchases(_Purchases(self.answer, render_status(message, is_error=True)))

    def _display_error(self, error: Exception) -> None:
        message = render_message(f"✖ The designs could not be compared: {error}")
        self._display_results(
            _Results(chains="", comparison=render_status(message, is_error=True), what_if="")
        )

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook: the chains, any edits' comparison, and the diagram."""
        chains = self._render_chains(self.answer)
        if len(self._history) == 1:
            return self.failures.html() + (render_fold("The chains", chains) if chains else "")
        changes = f"<p>Changes: {escape(self.describe_changes())}</p>"
        return chains + changes + self.compare().render_columns() + self.failures.html()

    def _build(self) -> Sequence[widgets.Widget]:
        sliders, results = super()._build()
        chain_count = len(list_chains(self.topology))
        # The height is reserved, so that the diagram does not move under the pointer when the table arrives.
        height_px = _ROW_HEIGHT_PX * (chain_count + 1) if chain_count else 0
        placeholder = "<p>Summarising the chains …</p>" if chain_count else ""
        self._chains = widgets.HTML(placeholder, layout={"min_height": f"{height_px}px"})
        self._comparison = widgets.HTML("<p>Comparing the designs …</p>").add_class("meshlab-comparison-box")
        self._purchases = widgets.HTML("<p>Planning the purchases …</p>").add_class("meshlab-purchases")
        self._message = widgets.HTML()
        self._form = ComponentForm(
            self._apply_fields, self._copy_machine, self._remove_component, self._add_component
        )
        self._form.set_topology(self.cluster.topology)
        view = self.failures.build_view(
            self._form.widget,
            self._message,
            self._build_file_controls(),
            self._comparison,
            inspect_label="edit",
        )
        self._link_diagram_and_form()
        return [self._chains, view, self._purchases, *self._build_what_if_section(sliders, results)]

    def _link_diagram_and_form(self) -> None:
        """Make a selection in either one select the same component in the other."""
        diagram = self.failures.diagram
        assert diagram is not None
        diagram.observe(lambda change: self._on_selection(change["new"]), names="selected")
        self._form.picker.observe(
            lambda change: setattr(diagram, "selected", change["new"] or ""), names="value"
        )

    def _build_what_if_section(
        self, sliders: widgets.Widget, results: widgets.Widget
    ) -> list[widgets.Widget]:
        what_if = widgets.VBox([sliders, results], layout={"display": "none"})
        what_if_toggle = widgets.ToggleButton(
            description="What if growth or load changes?",
            tooltip="show or hide the sliders, the detailed results and the export of the capacity plan",
            layout={"width": "max-content"},
        )
        what_if_toggle.observe(
            lambda change: setattr(what_if.layout, "display", "flex" if change["new"] else "none"),
            names="value",
        )
        what_if_toggle.value = self._show_sliders
        return [what_if_toggle, what_if]

    def _build_file_controls(self) -> widgets.HBox:
        self._undo_button = widgets.Button(
            description="Undo", disabled=len(self._history) == 1, layout={"width": "70px", "flex": "none"}
        )
        self._undo_button.on_click(lambda _: self._undo_and_report())
        self._file_input = widgets.Text(
            str(self.file),
            description="file",
            style={"description_width": "30px"},
            layout={"width": "auto", "min_width": "0", "flex": "1 1 0px"},
        )
        self._save_button = widgets.Button(description="Save", layout={"width": "80px", "flex": "none"})
        self._save_button.on_click(lambda _: self._run_action(self._save_to_typed_file))
        return widgets.HBox([self._undo_button, self._file_input, self._save_button])

    @synchronized
    def _on_selection(self, name: str) -> None:
        self._form.choose(name)

    @synchronized
    def _run_action(self, action: Callable[[], str]) -> None:
        """Run the action of a button, and show the HTML that it returns or its error."""
        self._show_message("▶ Working …")
        try:
            self._show_message(action())
        except MeshlabError as error:
            self._show_message("<br>".join(map(render_message, f"✖ {error}".splitlines())), is_error=True)

    def _show_message(self, markup: str, *, is_error: bool = False) -> None:
        self._message.value = render_status(markup, is_error=is_error)

    def _edit_and_report(self, cluster: DesignT, description: str, advice: str = "") -> str:
        self.edit(cluster, description)
        return render_message(f"● {description[0].upper()}{description[1:]}. {advice}")

    def _apply_fields(self, names: Sequence[str], values: Mapping[str, str]) -> None:
        """Handle Apply. `names` has one component, or the machines of a pool; `values` has the changed fields."""

        def apply() -> str:
            if not values:
                return "Change a value, then press Apply."
            subject = names[0] if len(names) == 1 else f"{len(names):,} workers"
            changes = ", ".join(f"{key} {value.strip() or 'reset'}" for key, value in values.items())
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
            message = self._edit_and_report(cluster, f"changed {subject}: {changes}", advice)
            if new_names:  # The component was renamed, and stays selected.
                self._form.choose(new_names[0])
            return message

        self._run_action(apply)

    def _describe_new_gaps(self, cluster: DesignT) -> str:
        """Name the fields that an edit leaves assumed. Each of a component's `gaps` reads ``field: explanation``."""
        old = Counter(gap for component in self.cluster for gap in component.gaps)
        new = Counter(gap for component in cluster for gap in component.gaps)
        fields = ", ".join(dict.fromkeys(gap.partition(":")[0] for gap in new - old))
        return f"Now assumed or unknown: {fields}." if fields else ""

    def _add_component(self, kind: str, values: Mapping[str, str]) -> None:
        def add() -> str:
            name = values["name"].strip()
            cluster = add_component(self.cluster, kind, values)
            message = self._edit_and_report(cluster, f"added {name}", self._describe_new_gaps(cluster))
            self._form.choose(name)
            return message

        self._run_action(add)

    def _copy_machine(self, names: Sequence[str]) -> None:
        def add_copy() -> str:
            name = choose_copy_name(self.cluster, names[-1])
            cluster = self.cluster.add_machine(name, like=names[-1])
            machine = cluster.machine(name)
            is_assumed = machine.address and not is_specified(machine, "address")
            advice = f"Its address is assumed to be {machine.address}." if is_assumed else ""
            message = self._edit_and_report(cluster, f"added {name}", advice)
            if len(names) == 1:
                self._form.choose(name)
            return message

        self._run_action(add_copy)

    def _remove_component(self, names: Sequence[str]) -> None:
        self._run_action(
            lambda: self._edit_and_report(self.cluster.remove(names[-1]), f"removed {names[-1]}")
        )

    def _undo_and_report(self) -> None:
        def undo() -> str:
            last_edits = self._list_edits()[-1:]
            self.undo()
            return render_message(f"● Undone: {last_edits[0]}.") if last_edits else ""

        self._run_action(undo)

    def _save_to_typed_file(self) -> str:
        """Handle Save. If that needs confirmation, the first press only asks, and the second one writes."""
        text = self._file_input.value.strip()
        if not text:
            raise InputError.single("Save", "the file name is empty", "type one, such as cluster.yaml")
        try:
            path = Path(text).expanduser()
            exists = path.is_file()
        except (OSError, RuntimeError, ValueError) as error:
            raise InputError.single("Save", f"the file name cannot be used: {error}") from None
        is_confirmed = path == self._unconfirmed_file
        self._ask_to_confirm(None)
        if exists and not is_confirmed and (question := self._render_question(path)):
            self._ask_to_confirm(path)
            return question
        notices = escape(" ".join(self._write(arguments.check_path("file", path)).notices))
        self.file = path
        return f"● Saved {render_link(path)}. Other cells see it after they load it again. {notices}".rstrip()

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

    def _ask_to_confirm(self, path: Path | None) -> None:
        self._unconfirmed_file = path
        self._save_button.description = "Confirm" if path else "Save"

    def __repr__(self) -> str:
        changes = join_truncated(self._list_edits()) or "no edits"
        return shorten(
            f"DesignEditor of {self.cluster.name} ({changes}). {self.failures.describe()}", MAX_REPR_LENGTH
        )


def _describe_stale_price(component: object, values: Mapping[str, str]) -> str:
    has_own_price = getattr(component, "monthly_cost", None) is not None
    if has_own_price and _SIZE_KEYS & values.keys() and "monthly-cost" not in values:
        return "The stated monthly price has not changed with the size."
    return ""


def _plan_purchases(design: EvaluatedDesign) -> _Purchases:
    markup = render_purchases(design.resolved.spec, design.conditions.horizon_s, design.conditions.growth)
    return _Purchases(design, markup)


def _check_cluster(cluster: object) -> None:
    if not isinstance(cluster, Design):
        hint = "pass an edited copy, such as editor.cluster.update(...)"
        raise InputError.single("edit()", f"expected a cluster, not {type(cluster).__name__}", hint)
