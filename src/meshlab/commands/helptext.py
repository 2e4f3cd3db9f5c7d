"""The CLI's help: command classes that hide Python types, and what each command says about similar ones."""

from itertools import pairwise
from typing import Any

from typer import BadParameter
from typer.core import TyperCommand, TyperGroup

from meshlab.base.messages.call_log import enable_call_log
from meshlab.base.messages.guesses import find_by_meaning, suggest_by_meaning

OPTIONAL_VALUES = ("--from-cluster",)
"""Options whose value may be left out, which Typer does not support. The value is then an empty string."""
_PLACEHOLDERS = {"bool": "", "int": "N", "float": "NUMBER", "path": "PATH"}
SIMILAR_COMMANDS = (
    {
        "init": "to start a project, with notebooks and scenarios",
        "import": "to write only a spec",
    },
    {
        "capacity": "to learn when resources run out, and what to order",
        "headroom": "to count the replicas that still fit today",
        "rightsize": "to find the requests and nodes that you can cut",
    },
    {
        "fail": "for the state after a failover",
        "simulate": "for the downtime during a failover",
        "availability": "for the downtime in a year",
    },
    {
        "review": "to find the design errors in one spec",
        "check": "to pass or fail a change to a spec, as in a pull request",
        "doctor": "to check the real accounts and machines before a bring-up",
    },
    {
        "calibrate": "to fit the simulator to measurements of your cluster",
        "validate": "to measure the simulator's accuracy against local processes",
    },
    {
        "plan": "to preview the steps",
        "apply": "to let meshlab run the steps",
        "export": "to write files that OpenTofu and a GitOps controller apply instead",
    },
    {
        "status": "to see whether the running cluster is healthy",
        "drift": "to see whether the running cluster matches its spec",
        "diff": "to see what changed between two snapshots",
    },
    {
        "triage": "for a quick diagnosis that keeps no files",
        "incident explain": "to rank the causes of a saved incident and write its report",
        "advise": "for the recovery steps, once you know what is down",
    },
    {
        "observe": "to record a drill, or timings for `calibrate`",
        "incident watch": "to record an outage and see its likely causes as it goes on",
    },
    {
        "snapshot": "to save the cluster's objects, without logs",
        "incident collect": "to save the cluster's logs and state for a post-mortem",
        "backup": "to save meshlab's own secret store",
    },
    {
        "incident collect": "to fetch evidence from the cluster",
        "incident ingest": "to add files that you already have",
    },
    {
        "report": "to write a capacity plan",
        "incident explain": "with `--report` to write a post-mortem",
    },
    {
        "emulate kill": "for a sudden loss of power, or a crash",
        "emulate stop": "to stop an instance through the EC2 API",
        "emulate pause": "to freeze a machine or process, which keeps its memory",
    },
    {
        "emulate lose-disk": "to erase the pods' data but keep the disk",
        "emulate pull-disk": "to remove the disk too",
    },
    {
        "emulate fill": "to fill etcd's database to its quota",
        "emulate fill-disk": "to fill the disk under one etcd member",
    },
    {
        "emulate inject": "to cause a fault of the catalogue",
        "emulate inject-log": "to write only a fault's log lines",
    },
)
"""Each set has the commands that are close, by their full name, with the purpose that tells each from the others."""


class Command(TyperCommand):
    """A command whose example is its own paragraph, and so stays out of the list of commands."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.help = (self.help or "").replace(". Example: ", ".\n\nExample: ")
        _hide_types(self.params)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if "--debug" in args and not ctx.ignore_unknown_options:  # also accepted after the command's name
            enable_call_log()
            args = [argument for argument in args if argument != "--debug"]
        expanded_args = []
        # The appended "-" makes the end of the line look like another option.
        for argument, next_argument in pairwise([*args, "-"]):
            expanded_args.append(argument)
            if argument in OPTIONAL_VALUES and next_argument.startswith("-"):
                expanded_args.append("")
        try:
            return super().parse_args(ctx, expanded_args)
        except Exception as error:  # Typer does not export the classes of its usage errors.
            if hint := self._suggest_usage(error):
                ctx.fail(hint)
            raise

    def _suggest_usage(self, error: Exception) -> str:
        """Return a usage error that names what the user probably meant, or an empty string."""
        options = [name[2:] for option in self.params for name in option.opts if name.startswith("--")]
        if hasattr(error, "possibilities"):
            guess = getattr(error, "option_name", "").lstrip("-")
            for answer in find_by_meaning(guess, options):
                return f"{error}. Did you mean --{answer}?"
            arguments = [item.name or "" for item in self.params if item.param_type_name == "argument"]
            for answer in find_by_meaning(guess, arguments):
                return f"{error}. Give the {answer} without an option."
        elif "against" in options and "unexpected extra argument" in str(error):
            return f"{error}. Give the file to compare with as --against FILE."
        elif (
            self.name == "validate"
            and isinstance(error, BadParameter)
            and "SYSTEM" in error.format_message().upper()
        ):
            return f"{error.format_message()}\nTo validate a spec, use `meshlab review` or `meshlab check`."
        return ""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        _hide_types(self.get_params(ctx))
        super().format_help(ctx, formatter)


class Group(TyperGroup):
    """A group with the same help style as `Command`, which suggests a command for an unknown one."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        name = args[0]
        if name not in self.commands and not name.startswith("-") and not ctx.resilient_parsing:
            for suggestion in suggest_by_meaning(name, list(self.commands)):
                ctx.fail(f"No such command {name!r}. Did you mean {suggestion!r}?")
        return super().resolve_command(ctx, args)

    def format_help(self, ctx: Any, formatter: Any) -> None:
        _hide_types(self.get_params(ctx))
        super().format_help(ctx, formatter)


def _hide_types(parameters: list[Any]) -> None:
    # Typer has no setting for this.
    for parameter in parameters:
        parameter._get_constraint_help = lambda: []
        if parameter.param_type_name == "argument":
            parameter.metavar = parameter.metavar or parameter.name.upper()
            parameter.display_type_rich = lambda ctx: None
        elif parameter.metavar is None:
            kind = parameter.display_type(None).strip("<>]").removeprefix("list[").removesuffix(" range")
            last_word = parameter.opts[0].rpartition("-")[2].upper()
            parameter.metavar = kind if "|" in kind else _PLACEHOLDERS.get(kind.lower(), last_word)


def describe_similar(name: str) -> str:
    """Return the sentences that say when to use another command than `name`. Most commands have none."""
    return " ".join(
        f"Use `meshlab {other}` {purpose}."
        for purposes in SIMILAR_COMMANDS
        if name in purposes
        for other, purpose in purposes.items()
        if other != name
    )
