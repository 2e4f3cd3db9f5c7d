"""The `meshlab emulate inject` command, which reproduces a known fault on the emulated cluster.

The fault catalogue (docs/faults.md) gives a recipe for each fault: the `meshlab emulate` subcommands to run,
and their "fidelity", which is how closely they match the real fault.
"""

import io
import json
from contextlib import redirect_stdout
from typing import Annotated, Any

import typer

from meshlab.commands.output import Json, print_result


def inject(
    context: typer.Context,
    fault: Annotated[str, typer.Argument(metavar="FAULT", help="a fault id from docs/faults.md")],
    machine: Annotated[
        str | None, typer.Argument(help="a machine (default: the catalogue's example)")
    ] = None,
    as_json: Json = False,
) -> None:
    """Reproduce a catalogue fault's effect and log lines. Example: `meshlab emulate inject nic-hang worker-2`"""
    from meshlab.emulate.faults.recipes import recipe

    steps, fidelity = recipe(fault, machine)
    group: Any = context.parent
    results = []
    for name, *arguments in steps:
        command = group.command.commands[name]
        with redirect_stdout(io.StringIO()) as output:
            command.invoke(command.make_context(name, [*arguments, "--json"], parent=group))
        results.append({"command": " ".join((name, *arguments)), **json.loads(output.getvalue())})
    lines = [
        f"injected {fault} ({fidelity})",
        *(f"  {result.get('text', result['command'])}" for result in results),
    ]
    print_result({"fault": fault, "fidelity": fidelity, "steps": results}, as_json, "\n".join(lines))
