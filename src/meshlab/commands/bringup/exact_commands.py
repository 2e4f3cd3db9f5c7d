"""Put the user's own spec and target into the commands that messages suggest, so that they can be pasted."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


def fill_in_commands(
    text: str, spec: Path, target: str, kubeconfig: Path | None = None, context: str | None = None
) -> str:
    """Return the text with this spec and target in each ``meshlab apply SPEC``."""
    from meshlab.model.worker_replacement import APPLY
    from meshlab.provision.request import PlanRequest

    command = PlanRequest().format_command(str(spec), target, kubeconfig=kubeconfig, context=context)
    return text.replace(APPLY, command)


@contextmanager
def exact_refusals(fill_in: Callable[[str], str]) -> Iterator[None]:
    """Pass the message of a plan that is refused through `fill_in`, a partial call of `fill_in_commands`."""
    from meshlab.provision.plan.builder import CannotPlan

    try:
        yield
    except CannotPlan as error:
        error.args = (fill_in(str(error)),)
        raise
