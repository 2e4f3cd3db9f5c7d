"""The arguments and options that commands of several jobs share, as Typer annotations."""

from pathlib import Path
from typing import Annotated

import typer

Spec = Annotated[
    Path, typer.Argument(metavar="SPEC", help="a spec file, or `starter`, `reference` or `hardened`")
]
Json = Annotated[bool, typer.Option("--json", help="print the result as JSON")]
Overwrite = Annotated[
    bool, typer.Option("--overwrite", help="replace files that you wrote or edited, and keep backups")
]
Sources = Annotated[bool, typer.Option("--sources", help="show the source of each number")]
Samples = Annotated[int, typer.Option(min=100, help="number of Monte Carlo samples")]
Seed = Annotated[int, typer.Option(min=0, help="random seed")]
Verbose = Annotated[bool, typer.Option("--verbose", "-v", help="show full details")]
TargetName = Annotated[
    str, typer.Option("--target", help="`embedded` (the emulator), `live` or a target file")
]
Kubeconfig = Annotated[
    Path | None, typer.Option("--kubeconfig", metavar="FILE", help="default: $KUBECONFIG or ~/.kube/config")
]
FromCluster = Annotated[
    str | None,
    typer.Option(
        "--from-cluster",
        metavar="[CONTEXT]",
        help="read the running cluster of a kubeconfig context; default: the current context",
    ),
]
Timeout = Annotated[
    str, typer.Option("--timeout", metavar="DURATION", help="how long to wait for the cluster")
]
OutputFolder = Annotated[Path, typer.Option("--output", "-o", help="output directory")]
