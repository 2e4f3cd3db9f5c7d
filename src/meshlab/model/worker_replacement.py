"""The procedure that replaces a worker, as refusals, advice and the manual give it."""

from collections.abc import Sequence

from meshlab.base.messages.sanitize import join_names

APPLY = "meshlab apply SPEC"
"""How a message starts a command. The command line replaces it with the user's own spec and target."""


def list_replacement_commands(machines: Sequence[str], *, lost: bool = True) -> tuple[str, str]:
    """Return the command that retires the machines, and the one that installs their replacements.

    Examples
    --------
    >>> list_replacement_commands(["worker-5"])
    ('meshlab apply SPEC --retire worker-5 --lost worker-5', 'meshlab apply SPEC')
    """
    flags = ("--retire", "--lost") if lost else ("--retire",)
    return " ".join([APPLY, *(f"{flag} {name}" for name in machines for flag in flags)]), APPLY


def describe_replacement(machines: Sequence[str], *, lost: bool = True, is_spec_edited: bool = False) -> str:
    """Return the procedure as an instruction. The retirement works before and after the spec is edited."""
    retire, apply = list_replacement_commands(machines, lost=lost)
    if is_spec_edited:
        return f"run `{retire}`. Then boot any new hardware, and run `{apply}`"
    return (
        f"run `{retire}`. Then boot the new hardware, describe it in the spec in place of {join_names(machines)},"
        f" and run `{apply}`"
    )
