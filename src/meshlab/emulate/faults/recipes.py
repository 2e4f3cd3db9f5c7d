"""Map faults of the incident catalogue to the emulator commands that reproduce them."""

from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.catalogue.table import FAULTS
from meshlab.model import InputError
from meshlab.model.spec import reference


def recipe(fault: str, machine: str | None = None) -> tuple[list[list[str]], str]:
    """Return the ``meshlab emulate`` commands that inject a fault, and how faithful they are.

    Log lines come first, because the effect may stop the program that logs them.

    Parameters
    ----------
    fault
        A catalogue id.
    machine
        Replaces the first machine of the catalogue's example, which is written for the reference cluster.

    Raises
    ------
    InputError
        The fault is unknown, or a machine is given for a fault that has none.

    Examples
    --------
    >>> recipe("overheating", "worker-1")[0]
    [['inject-log', 'overheating', 'worker-1'], ['kill', 'worker-1']]
    """
    if fault not in FAULTS:
        hint = next(
            (f"did you mean {name!r}?" for name in suggest_names(fault, FAULTS)), "see docs/faults.md"
        )
        raise InputError.single("emulate inject", f"unknown fault {fault[:60]!r}", hint)
    injection = FAULTS[fault].injection
    steps = [command.split() for command in (injection.symptoms, injection.effect) if command]
    if not steps:
        raise InputError.single("emulate inject", f"{fault} has no recipe", "change the object with kubectl")
    if machine is not None:
        examples = {spec.name for spec in reference().machines}
        example = next((word for step in steps for word in step if word in examples), None)
        if example is None:
            hint = f"omit it, or adapt `meshlab emulate {injection.effect}`"
            raise InputError.single("emulate inject", f"{fault} does not take a machine", hint)
        steps = [[machine if word == example else word for word in step] for step in steps]
    if not injection.symptoms:
        fidelity = "effect"
    else:
        fidelity = "imitated effect and messages" if injection.effect else "messages only"
    return steps, "; ".join(filter(None, (fidelity, injection.limitation)))
