"""Generate docs/validation.md from the result files, or rerun their simulations.

    python scripts/validation.py write            # write docs/validation.md from data/validation/*.json
    python scripts/validation.py check            # exit with 1 if the page is outdated
    python scripts/validation.py simulate [NAME]  # recompute the simulated results with the current model

Result files come from `meshlab validate ... --output data/validation`.
"""

from __future__ import annotations

import argparse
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
PAGE = ROOT / "docs" / "validation.md"
PROSE = DATA / "prose.md"

Document = dict[str, Any]


def render_page() -> str:
    """Return the page as Markdown."""
    results = load_compared_results(DATA)
    introduction, _, closing_text = PROSE.read_text().partition("<!-- tables -->\n")
    lines = [introduction.rstrip(), "", "## Targets", "", *_render_targets(results), ""]
    for title, documents in _group_sections(results):
        lines += [f"## {title}", "", *_render_table(documents), ""]
    lines += [
        "## Machine and versions",
        "",
        *_render_machines(results.values()),
        "",
        closing_text.strip(),
        "",
    ]
    return "\n".join(lines)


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


def _render_table(documents: list[Document]) -> list[str]:
    if not documents:
        return ["Not measured yet."]
    lines = [
        "| configuration | quantity | real n | real p50 / p90 / p99, ms | simulated p50 / p90 / p99, ms "
        "| errors, % | KS | p | load |",
        "|---|---|---|---|---|---|---|---|---|",
    ]
    for document in sorted(documents, key=_build_sort_key):
        for key, title in TITLES.items():
            pair = document["comparison"].get(key)
            if pair is not None:
                lines.append(
                    _render_quantile_row(
                        describe_experiment(document["setting"]), title, pair, document["machine"]["load"]
                    )
                )
        for key, title in PROPORTION_TITLES.items():
            pair = document["comparison"].get(key)
            if pair is not None and (
                pair["real"]["count"] or pair["simulated"] > 0.005 or key == "leader_changed"
            ):
                lines.append(_render_proportion_row(describe_experiment(document["setting"]), title, pair))
    return lines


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


def _render_quantile_row(configuration: str, title: str, comparison: Document, load: list[float]) -> str:
    real = " / ".join(f"{q['value']:.4g} [{q['low']:.4g}, {q['high']:.4g}]" for q in comparison["real"])
    simulated = " / ".join(f"{q['value']:.4g}" for q in comparison["simulated"])
    errors = " / ".join(f"{v:+.1f}" for v in comparison["error_percent"].values())
    load_range = f"{min(load):.0f}-{max(load):.0f}"
    test = f"{comparison['ks']:.3f} | {comparison['p_value']:.2g}"
    return (
        f"| {configuration} | {title} | {comparison['real_n']} |"
        f" {real} | {simulated} | {errors} | {test} | {load_range} |"
    )


def _render_proportion_row(configuration: str, title: str, comparison: Document) -> str:
    real = comparison["real"]
    verdict = "inside" if real["low"] <= comparison["simulated"] <= real["high"] else "outside"
    shares = f"{real['count']} of {real['of']} [{real['low']:.3f}, {real['high']:.3f}]"
    return (
        f"| {configuration} | share: {title} | {real['of']} | {shares}"
        f" | {comparison['simulated']:.4f} | {verdict} | | | |"
    )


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
        PAGE.write_text(render_page())
    elif not PAGE.exists() or PAGE.read_text() != render_page():
        print("docs/validation.md is outdated: python scripts/validation.py write")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
