"""Generate contributing/validation.md and its CSV file from the result files, or rerun their simulations.

    python scripts/validation.py write            # write both from data/validation/*.json
    python scripts/validation.py check            # exit with 1 if the page is outdated
    python scripts/validation.py simulate [NAME]  # recompute the simulated results with the current model

Result files come from `meshlab validate ... --output data/validation`.
"""

from __future__ import annotations

import argparse
import csv
import io
import json
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from meshlab.validation.results import (
    describe_experiment,
    evaluate_targets,
    format_target_row,
    load_compared_results,
    load_results,
)
from meshlab.validation.tables import PROPORTION_TITLES, TITLES

ROOT = Path(__file__).resolve().parent.parent
DATA = ROOT / "data" / "validation"
PAGE = ROOT / "contributing" / "validation.md"
TABLE = PAGE.with_suffix(".csv")
PROSE = DATA / "prose.md"
COLUMNS = (
    "experiment",
    "configuration",
    "quantity",
    "samples",
    "real",
    "simulated",
    "agreement",
    "ks",
    "p",
    "load",
)

Document = dict[str, Any]


def render_files() -> dict[Path, str]:
    """Return the page as Markdown, and the table of all comparisons as CSV."""
    results = load_compared_results(DATA)
    introduction, _, closing_text = PROSE.read_text().partition("<!-- targets -->\n")
    lines = [*_render_targets(results), closing_text, *_render_machines(results.values()), ""]
    table = io.StringIO()
    writer = csv.DictWriter(table, COLUMNS, lineterminator="\n")
    writer.writeheader()
    for title, documents in _group_sections(results):
        for document in sorted(documents, key=_build_sort_key):
            writer.writerows({"experiment": title, **row} for row in _build_rows(document))
    return {PAGE: introduction + "\n".join(lines), TABLE: table.getvalue()}


def _group_sections(results: dict[str, Document]) -> Iterable[tuple[str, list[Document]]]:
    def select(test: Callable[[Document], bool]) -> list[Document]:
        return [document for document in results.values() if test(document["setting"])]

    yield (
        "etcd leader election",
        select(lambda setting: setting["system"] == "etcd" and setting["measure"] == "leadership"),
    )
    yield (
        "etcd client outage",
        select(lambda setting: setting["system"] == "etcd" and setting["measure"] == "outage"),
    )
    yield "etcd commit latency", select(lambda setting: setting["measure"] == "commit")
    yield "Vault (OpenBao)", select(lambda setting: setting["system"] == "vault")
    yield "Kubernetes API client outage", select(lambda setting: setting["system"] == "api")
    yield "WireGuard peers (KubeSpan)", select(lambda setting: setting["system"] == "mesh")


def _build_rows(document: Document) -> Iterable[Document]:
    load = document["machine"]["load"]
    common = {
        "configuration": describe_experiment(document["setting"]),
        "load": f"{min(load):.0f} to {max(load):.0f}",
    }
    for key, title in TITLES.items():
        if pair := document["comparison"].get(key):
            yield {**common, "quantity": f"{title}, p50 / p90 / p99 in ms", **_format_quantiles(pair)}
    for key, title in PROPORTION_TITLES.items():
        pair = document["comparison"].get(key)
        if pair and (pair["real"]["count"] or pair["simulated"] > 0.005 or key == "leader_changed"):
            yield {**common, "quantity": f"share: {title}", **_format_proportion(pair)}


def _build_sort_key(document: Document) -> tuple[Any, ...]:
    setting = document["setting"]
    return (
        setting["fault"],
        setting["members"],
        -setting["election"],
        setting["link_delay"],
        setting["clients"],
        setting["client_timeout"],
        setting.get("cut", 0.0),
        setting.get("server", ""),
        setting["seed"],
    )


def _format_quantiles(comparison: Document) -> Document:
    errors = " / ".join(f"{error:+.1f}" for error in comparison["error_percent"].values())
    return {
        "samples": comparison["real_n"],
        "real": " / ".join(f"{q['value']:.4g} [{q['low']:.4g}, {q['high']:.4g}]" for q in comparison["real"]),
        "simulated": " / ".join(f"{q['value']:.4g}" for q in comparison["simulated"]),
        "agreement": f"error {errors} %",
        "ks": f"{comparison['ks']:.3f}",
        "p": f"{comparison['p_value']:.2g}",
    }


def _format_proportion(comparison: Document) -> Document:
    real = comparison["real"]
    return {
        "samples": real["of"],
        "real": f"{real['count']} of {real['of']} [{real['low']:.3f}, {real['high']:.3f}]",
        "simulated": f"{comparison['simulated']:.4f}",
        "agreement": "inside" if real["low"] <= comparison["simulated"] <= real["high"] else "outside",
    }


def _render_targets(results: dict[str, Document]) -> list[str]:
    lines = ["| target | runs | met in | worst result |", "|---|---|---|---|"]
    return lines + ["| " + " | ".join(format_target_row(*row)) + " |" for row in evaluate_targets(results)]


def _render_machines(results: Iterable[Document]) -> list[str]:
    lines = []
    for document in results:
        machine = document["machine"]
        programs = document["versions"]
        software = {
            "Python": machine["python"],
            "numpy": machine["numpy"],
            "grpcio": machine["grpcio"],
            **programs,
        }
        version_list = ", ".join(f"{name} {number}" for name, number in software.items())
        line = (
            f"- {machine['processor']}, {machine['cpus']} CPUs, {machine['system'].split('-')[0]}; "
            f"{version_list}; {document['when']}"
        )
        if line not in lines:
            lines.append(line)
    return sorted(lines)


def simulate(names: list[str]) -> None:
    """Recompute the simulated results in place."""
    from meshlab.validation.runner import with_simulation

    for name, document in load_results(DATA).items():
        if not names or name in names:
            (DATA / f"{name}.json").write_text(json.dumps(with_simulation(document)) + "\n")
            print(name, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("do", choices=["write", "check", "simulate"])
    parser.add_argument("names", nargs="*")
    options = parser.parse_args()
    if options.do == "simulate":
        simulate(options.names)
    elif options.do == "write":
        for path, text in render_files().items():
            path.write_text(text)
    elif any(not path.exists() or path.read_text() != text for path, text in render_files().items()):
        print("contributing/validation.md is outdated: python scripts/validation.py write")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
