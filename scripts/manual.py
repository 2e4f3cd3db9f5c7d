"""MkDocs hooks: add the pages kept outside docs/, and expand each ``<!-- generated: NAME -->`` from the code."""

from __future__ import annotations

import inspect
import json
import os
import pkgutil
import re
from collections.abc import Iterable, Iterator, Sequence
from importlib import import_module
from pathlib import Path
from typing import Any, get_args

import typer
from mkdocs.structure.files import File, Files
from pydantic.fields import FieldInfo

import meshlab
import meshlab.api
from meshlab.cli import app
from meshlab.model import Distribution
from meshlab.model.spec.base import SpecModel
from meshlab.model.spec.schema import ComponentSpec, Spec, WorkloadSpec, json_schema

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
OUTSIDE = {
    ROOT / "README.md": "index.md",
    ROOT / "CHANGELOG.md": "changelog.md",
    ROOT / "SECURITY.md": "security.md",
    ROOT / "data" / "README.md": "data-sources.md",
}
OTHER_RESULTS = ("meshlab.api.incidents.drill.Drill", "meshlab.api.live.machine.BoundMachine")


def on_files(files: Files, config: Any) -> Files:
    """Add the pages in `OUTSIDE` to the site."""
    for source, name in OUTSIDE.items():
        files.append(File.generated(config, name, content=_rewrite_links(source)))
    return files


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Expand the markers of one page."""
    sections = {
        "cli": render_cli_reference,
        "python": render_python_reference,
        "spec": render_spec_reference,
        "targets": render_targets,
    }
    return re.sub(r"<!-- generated: (\w+) -->", lambda match: "\n\n".join(sections[match[1]]()), markdown)


def _rewrite_links(source: Path) -> str:
    def relink(match: re.Match[str]) -> str:
        target = (source.parent / match[0]).resolve()
        return OUTSIDE.get(target) or os.path.relpath(target, DOCS)

    return re.sub(r"(?<=\]\()[\w./-]+(?=[)#])", relink, source.read_text(encoding="utf-8"))


def render_targets() -> Iterator[str]:
    """Yield the summary table of the validation page."""
    yield (DOCS / "validation.md").read_text(encoding="utf-8").split("## Targets\n\n")[1].split("\n\n")[0]


def render_python_reference() -> Iterator[str]:
    """Yield mkdocstrings directives for the root exports and all result classes."""
    exports = {f"meshlab.{name}": getattr(meshlab, name) for name in meshlab.__all__ if name[0] != "_"}
    functions = [name for name, value in exports.items() if not inspect.isclass(value)]
    # `meshlab.review` is also a package, which mkdocstrings would document instead of the function.
    functions[functions.index("meshlab.review")] = "meshlab.review.review"
    main_classes = ["meshlab.Cluster", "meshlab.Incident"]
    result_classes = ["meshlab.Result", *OTHER_RESULTS]
    for module in pkgutil.walk_packages(meshlab.api.__path__, "meshlab.api."):
        result_classes += [
            f"{module.name}.{name}"
            for name, value in inspect.getmembers(import_module(module.name), inspect.isclass)
            if issubclass(value, meshlab.Result)
            and value.__module__ == module.name
            and value not in exports.values()
        ]
    result_classes.sort(key=lambda name: (name != "meshlab.Result", name.rpartition(".")[2]))
    other_classes = [name for name in exports if name not in (*functions, *main_classes, *result_classes)]
    groups = {
        "Functions": functions,
        "Main classes": main_classes,
        "Results": result_classes,
        "Other classes": other_classes,
    }
    for title, names in groups.items():
        yield f"## {title}"
        for name in names:
            options = {
                "inherited_members": name in main_classes,
                "show_if_no_docstring": name not in result_classes,
            }
            yield f"::: {name}\n    options: {json.dumps(options)}"


def render_cli_reference(command: Any = None, name: str = "meshlab") -> Iterator[str]:
    """Yield the help, arguments and options of a command and its visible subcommands."""
    command = command or typer.main.get_command(app)
    yield f"### {name}"
    yield inspect.cleandoc(command.help or "")
    context = command.context_class(command)
    visible_parameters = [
        parameter for parameter in command.params if not parameter.hidden and "--json" not in parameter.opts
    ]
    if rows := [_describe_parameter(parameter, context) for parameter in visible_parameters]:
        yield _render_table(("Argument or option", "Default", "Description"), rows)
    for subcommand_name, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            yield from render_cli_reference(subcommand, f"{name} {subcommand_name}")


def _describe_parameter(parameter: Any, context: Any) -> tuple[str, str, str]:
    usage, _ = parameter.get_help_record(context)
    unset = parameter.default is False or parameter.default in (None, "", (), [])
    default = "required" if parameter.required else "" if unset else f"`{parameter.default}`"
    return f"`{usage}`", default, parameter.help or ""


def render_spec_reference() -> Iterator[str]:
    """Yield a table of keys for each part of the spec."""
    schema = json_schema()
    yield "## Top level"
    yield _render_keys(Spec.model_fields, schema)
    yield "## Common keys"
    yield _render_keys(ComponentSpec.model_fields, ComponentSpec.model_json_schema())
    for path, model in _walk_models(Spec):
        yield f"## {path}"
        fields = model.model_fields
        if issubclass(model, ComponentSpec):
            yield "Also takes the [common keys](#common-keys)."
            if model is WorkloadSpec:
                yield "All keys of [applications](#applications) apply too."
            fields = {name: field for name, field in fields.items() if name in inspect.get_annotations(model)}
        yield _render_keys(fields, schema["$defs"][model.__name__])


def _walk_models(model: type[SpecModel], prefix: str = "") -> Iterator[tuple[str, type[SpecModel]]]:
    for field in model.model_fields.values():
        for nested_type in (field.annotation, *get_args(field.annotation)):
            if inspect.isclass(nested_type) and issubclass(nested_type, SpecModel):
                yield f"{prefix}{field.alias}", nested_type
                yield from _walk_models(nested_type, f"{prefix}{field.alias}.")


def _render_keys(fields: dict[str, FieldInfo], schema: dict[str, Any]) -> str:
    rows = []
    for field in fields.values():
        entry = schema["properties"][field.alias]
        rows.append(
            (f"`{field.alias}`", _format_type(entry), _format_default(field), entry.get("description", ""))
        )
    return _render_table(("Key", "Type", "Default", "Description"), rows)


def _format_type(entry: dict[str, Any]) -> str:
    if "anyOf" in entry:
        return " or ".join(
            dict.fromkeys(kind for variant in entry["anyOf"] if (kind := _format_type(variant)))
        )
    if "enum" in entry or "const" in entry:
        return ", ".join(f"`{value}`" for value in entry.get("enum") or [entry["const"]] if value)
    if "prefixItems" in entry:
        return f"[{', '.join(map(_format_type, entry['prefixItems']))}]"
    if "items" in entry:
        return f"list of {_format_type(entry['items'])}"
    if "oneOf" in entry:
        return "distribution"
    kind = entry.get("type", "mapping")
    if kind == ["string", "number"]:
        return "quantity"
    if isinstance(kind, list):
        return " or ".join(kind)
    return "" if kind == "null" else kind


def _format_default(field: FieldInfo) -> str:
    value = field.default
    if field.is_required():
        return "required"
    if isinstance(value, Distribution):
        return f"{value.kind}, median {value.quantile(0.5):g} s"
    if isinstance(value, SpecModel) or value in (None, "", ()):
        return ""
    return f"`{value if isinstance(value, str) else json.dumps(value).removesuffix('.0')}`"


def _render_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = (header, ["---"] * len(header), *rows)
    return "\n".join(f"| {' | '.join(map(_escape_cell, line))} |" for line in lines)


def _escape_cell(text: str) -> str:
    """Escape column separators and tags outside code spans."""
    escapes = {"|": r"\|", "<": "&lt;"}
    return re.sub(r"`[^`]*`|[|<]", lambda match: escapes.get(match[0], match[0]), " ".join(text.split()))
