"""Options that supply the user's tables and measurements; see `meshlab.capacity.inputs.with_inputs`."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError

if TYPE_CHECKING:
    from meshlab.prometheus import client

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
History = Annotated[str, typer.Option("--history", help="period to read from Prometheus")]
Selector = Annotated[
    str,
    typer.Option("--selector", metavar="LABEL=VALUE", help="use only one cluster's series: cluster=prod"),
]
Headers = Annotated[
    list[str] | None,
    typer.Option(
        "--prometheus-header", metavar="NAME:VALUE", help="HTTP header, such as X-Scope-OrgID (repeatable)"
    ),
]


def build_prometheus_client(
    url: str | None, headers: list[str] | None, selector: str = "", *, discover: bool = False
) -> client.Prometheus | None:
    """Return the client that the options describe. With `discover`, the URL is optional."""
    if not url and not discover:
        if headers or selector:
            raise InputError.single(
                "--prometheus-header" if headers else "--selector", "requires --prometheus"
            )
        return None
    from meshlab.prometheus import client

    header_values = {}
    for header in headers or ():
        name, *value = re.split("[:=]", header, maxsplit=1)
        if not value:  # the error omits the header, because it may contain a token
            raise InputError.single("--prometheus-header", "invalid header", "use 'X-Scope-OrgID: tenant'")
        header_values[name] = value[0]
    return client.Prometheus(url or "", selector=selector, headers=header_values)
