"""The `site` command: write a design as a self-contained web page, which needs only a browser to view."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Spec,
    ensure_writable,
    load_topology,
    print_result,
    progress_bar,
    write_output,
)


def site(
    spec: Spec,
    output: Annotated[Path, typer.Option("-o", "--output", help="HTML file to write")],
    samples: Samples = 20_000,
    seed: Seed = 0,
    as_json: Json = False,
) -> None:
    """Write an offline web page of failures, capacity and cost. Example: `meshlab site cluster.yaml -o demo.html`"""
    from meshlab.views.design_page import site_page

    ensure_writable(output)
    topology = load_topology(spec)
    with progress_bar("analysing") as progress:
        page = site_page(topology, spec.name, seed=seed, samples=samples, progress=progress)
    write_output(output, page)
    size_bytes = len(page.encode())
    print_result(
        {"file": str(output), "bytes": size_bytes}, as_json, f"wrote {output} ({size_bytes / 1e6:.1f} MB)"
    )
