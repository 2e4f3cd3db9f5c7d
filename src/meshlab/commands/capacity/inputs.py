"""Options that supply the user's tables and measurements; see `meshlab.planning.inputs.with_inputs`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

Prices = Annotated[Path | None, typer.Option("--prices", metavar="FILE", help="CSV of your prices")]
Growth = Annotated[
    Path | None, typer.Option("--growth", metavar="FILE", help="CSV of your data sizes and growth rates")
]
Requirements = Annotated[
    Path | None, typer.Option("--requirements", metavar="FILE", help="CSV of your minimum requirements")
]
Usage = Annotated[
    list[Path] | None,
    typer.Option(
        "--usage", metavar="FILE", help="measurements: Prometheus JSON, Grafana or plain CSV (repeatable)"
    ),
]
Prometheus = Annotated[
    str | None,
    typer.Option("--prometheus", metavar="URL", help="read measurements from this Prometheus server"),
]
