"""Draw the package import graph (contributing/import-graph.png) and detect import cycles.

``--check`` draws nothing. It exits with 1 on a cycle, including type-only imports, or if the diagram's text
version (contributing/import-graph.txt) is outdated.
"""

from __future__ import annotations

import argparse
import ast
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SOURCE = ROOT / "src"
PACKAGE = "meshlab"
TEXT = ROOT / "contributing" / "import-graph.txt"
PICTURE = ROOT / "contributing" / "import-graph.png"
EXCLUDED_FOLDERS = ("_generated", "proto")
"""The Talos and Omni protobuf definitions, and the code generated from them."""

Graph = dict[str, set[str]]


def find_modules() -> dict[str, Path]:
    """Return the path of every non-generated module, by module name."""
    paths = {}
    for path in sorted((SOURCE / PACKAGE).rglob("*.py")):
        if not set(path.parts) & set(EXCLUDED_FOLDERS):
            name = ".".join(path.relative_to(SOURCE).with_suffix("").parts)
            paths[name.removesuffix(".__init__")] = path
    return paths


def walk_statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nested statements, skipping expressions, which cannot contain an import."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            yield from walk_statements(child)


def build_graph() -> Graph:
    """Map each module to the modules it imports, including type-only and function-level imports."""
    paths = find_modules()
    graph: Graph = {name: set() for name in paths}
    for name, path in paths.items():
        for node in walk_statements(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Import):
                imported_names = [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom) and node.module:
                # Prefer the submodule if the imported name is one.
                imported_names = [
                    submodule if (submodule := f"{node.module}.{alias.name}") in paths else node.module
                    for alias in node.names
                ]
            else:
                continue
            graph[name] |= {
                dependency
                for dependency in imported_names
                if dependency in paths and dependency != name and not name.startswith(f"{dependency}.")
            }
    return graph


def find_cycles(graph: Graph) -> list[list[str]]:
    """Return the strongly connected components with several nodes, each sorted (Tarjan's algorithm)."""
    order: dict[str, int] = {}
    lowlink: dict[str, int] = {}
    stack: list[str] = []
    cycles = []

    def visit(node: str) -> None:
        order[node] = lowlink[node] = len(order)
        stack.append(node)
        for dependency in sorted(graph[node]):
            if dependency not in order:
                visit(dependency)
                lowlink[node] = min(lowlink[node], lowlink[dependency])
            elif dependency in stack:
                lowlink[node] = min(lowlink[node], order[dependency])
        if lowlink[node] == order[node]:
            index = stack.index(node)
            component = stack[index:]
            del stack[index:]
            if len(component) > 1:
                cycles.append(sorted(component))

    for node in sorted(graph):
        if node not in order:
            visit(node)
    return cycles


def build_subgraph(package: str, graph: Graph) -> Graph:
    """Return the import graph among a package's direct modules and subpackages."""
    subgraph: Graph = defaultdict(set)
    prefix = f"{package}."
    for name, dependencies in graph.items():
        if not name.startswith(prefix):
            continue
        child = name.removeprefix(prefix).split(".")[0]
        subgraph[child] |= {
            dependency.removeprefix(prefix).split(".")[0]
            for dependency in dependencies
            if dependency.startswith(prefix)
        } - {child}
    return {child: dependencies & set(subgraph) for child, dependencies in subgraph.items()}


def split_layers(graph: Graph) -> list[list[str]]:
    """Group nodes into layers, highest first, so that each imports only lower layers."""
    for names in find_cycles(graph):
        raise SystemExit(f"these folders import each other: {', '.join(names)}")
    height: dict[str, int] = {}

    def compute_height(node: str) -> int:
        if node not in height:
            height[node] = 1 + max(
                (compute_height(dependency) for dependency in graph.get(node, ())), default=0
            )
        return height[node]

    for node in graph:
        compute_height(node)
    return [
        sorted(node for node in graph if height[node] == level)
        for level in range(max(height.values()), 0, -1)
    ]


def layer_packages(graph: Graph) -> list[list[tuple[str, list[list[str]]]]]:
    """Return the top-level packages in layers, each with the layers of its children."""
    top_level = build_subgraph(PACKAGE, graph)
    folders = {package for package in top_level if (SOURCE / PACKAGE / package).is_dir()}
    packages = {
        package: dependencies & folders for package, dependencies in top_level.items() if package in folders
    }
    return [
        [(package, split_layers(build_subgraph(f"{PACKAGE}.{package}", graph))) for package in layer]
        for layer in split_layers(packages)
    ]


def render_text(graph: Graph) -> str:
    """List each package followed by its layers, highest first."""
    lines = [
        "Generated by scripts/import_graph.py. Within a package, each line imports only the lines below it."
    ]
    for layer in layer_packages(graph):
        for package, child_layers in layer:
            lines += ["", f"{package}/", *(f"    {'  '.join(names)}" for names in child_layers)]
    return "\n".join(lines) + "\n"


def draw(graph: Graph, path: Path) -> None:
    """Draw one row per package. Imports point down between rows and to the right within a row."""
    from matplotlib.figure import Figure

    rows = [package for layer in layer_packages(graph) for package in layer]
    width = 15.0
    height = 0.62
    left = 1.75
    char_width = 0.083
    line_counts = [max(len(_wrap_names(names)) for names in child_layers) for _, child_layers in rows]
    figure = Figure(figsize=(width, sum(0.25 + 0.19 * lines for lines in line_counts) + height))
    axes = figure.add_axes((0, 0, 1, 1))
    top = figure.get_figheight() - 0.1
    axes.set_xlim(0, width)
    axes.set_ylim(0, figure.get_figheight())
    axes.axis("off")
    for (package, child_layers), lines in zip(rows, line_counts, strict=True):
        middle = top - 0.19 * lines / 2 - 0.05
        axes.text(0.15, middle, f"{package}/", fontsize=12, fontweight="bold", va="center")
        x_position = left
        for number, names in enumerate(child_layers):
            text = _wrap_names(names)
            if number:
                axes.annotate(
                    "",
                    (x_position, middle),
                    (x_position - 0.3, middle),
                    arrowprops={"arrowstyle": "->", "color": "#5b6b7a"},
                )
            axes.text(
                x_position + 0.07,
                middle,
                "\n".join(text),
                fontsize=9,
                va="center",
                linespacing=1.25,
                bbox={
                    "boxstyle": "round,pad=0.25",
                    "facecolor": "#eef2f6",
                    "edgecolor": "#5b6b7a",
                    "lw": 0.7,
                },
            )
            x_position += max(map(len, text)) * char_width + 0.5
        top -= 0.25 + 0.19 * lines
    path.parent.mkdir(parents=True, exist_ok=True)
    figure.savefig(path, dpi=100, metadata={"Software": None})


def _wrap_names(names: list[str]) -> list[str]:
    """Wrap a layer's names into short lines."""
    lines = [""]
    for name in names:
        extended_line = f"{lines[-1]} · {name}" if lines[-1] else name
        if len(extended_line) > 24 and lines[-1]:
            lines.append(name)
        else:
            lines[-1] = extended_line
    return lines


def main() -> int:
    """Regenerate or check the diagram."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--check", action="store_true", help="check for cycles and an outdated diagram")
    options = parser.parse_args()
    graph = build_graph()
    problems = [f"import cycle: {', '.join(names)}" for names in find_cycles(graph)]
    if options.check:
        if not TEXT.exists() or TEXT.read_text(encoding="utf-8") != render_text(graph):
            problems.append(f"{TEXT.relative_to(ROOT)} is outdated: run scripts/import_graph.py")
    elif not problems:
        TEXT.write_text(render_text(graph), encoding="utf-8")
        draw(graph, PICTURE)
    for text in problems:
        print(text, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
