"""The parsed content of one exported file, such as saved kubectl output.

Besides the objects, an `Export` keeps the lists that they came in. `inference` uses these to decide which kinds
and namespaces were exported completely.
"""

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import PurePath

from meshlab.base.errors import InputError
from meshlab.importers.snapshot.coverage import Coverage, Outcome
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.importers.snapshot.records import Record

EXPORT_HINT = (
    "create the file with "
    "`kubectl get nodes,pods,deploy,sts,ds,cj,svc,cm,pdb,hpa,limits,quota,pv,pvc,sc -A -o json`"
)
BUNDLE_PODS = "systemPods.yaml"
"""The file of a support bundle that lists the pods of kube-system."""


@dataclass
class Listing:
    """The result of one list command, or the lists of one namespace in a dump.

    Attributes
    ----------
    kinds
        The kinds that were listed, including those without objects.
    scope
        The namespace if the source states it; empty if it states all namespaces; otherwise None.
    typed
        Whether it consists of typed lists, such as ``PodList``, which a dump has once per namespace.
    has_namespace_column
        Whether it is a table with that column, which kubectl prints only with ``-A``.
    """

    file: str
    kinds: set[str] = field(default_factory=set)
    records: list[Record] = field(default_factory=list)
    scope: str | None = None
    typed: bool = False
    has_namespace_column: bool = False


@dataclass
class Export:
    """The parsed content of a file. `reads` is the coverage that needs no inference; `errors` lists parse failures.

    `truncated` means that the file ends early, although every list in it is whole.
    """

    file: str
    records: list[Record] = field(default_factory=list)
    listings: list[Listing] = field(default_factory=list)
    reads: list[Coverage] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    errors: list[InputError] = field(default_factory=list)
    truncated: bool = False

    def add_unlisted(self, records: list[Record]) -> None:
        """Add objects that are not in a list. A single object says nothing about the others of its kind."""
        self.records += records
        counts = Counter(record.kind for record in records)
        kinds = {kind for kind, count in counts.items() if count > 1 or kind == "Node"}
        kinds.discard("Event")  # A description has only the Events of its own object.
        if kinds:
            listed = [record for record in records if record.kind in kinds]
            self.listings.append(Listing(self.file, kinds, listed))

    def add_error(self, error: InputError, kinds: Iterable[str] = ()) -> None:
        """Record damage, as a failed read of `kinds` or else of the kind that the file is named after."""
        self.errors.append(error)
        scope = "kube-system" if PurePath(self.file).name == BUNDLE_PODS else ""
        self.add_failed_reads(sorted(set(kinds) or {kind_of_file(self.file)}), str(error), scope)

    def add_failed_reads(
        self, kinds: Iterable[str], detail: str, scope: str = "", *, denied: bool = False
    ) -> None:
        """Record that the known ones among these kinds could not be listed."""
        outcome = Outcome.DENIED if denied else Outcome.FAILED
        self.reads += [
            Coverage(kind, outcome, scope, source=self.file, detail=detail) for kind in kinds if kind
        ]


def kind_of_resource(resource: str) -> str:
    """Return the kind of a resource name such as ``pod`` or ``deployments.apps``; empty if it is unknown."""
    name, _, group = resource.lower().partition(".")
    for kind, api_resource in KUBERNETES_KINDS.items():
        if name in (api_resource.plural, kind.lower()) and group in ("", "extensions", api_resource.group):
            return kind
    return ""


def kind_of_file(file: str) -> str:
    """Return the kind that a file of a dump or bundle is named after; empty for other names."""
    name = PurePath(file).name
    if name == BUNDLE_PODS:
        return "Pod"
    match = re.fullmatch(r"([a-z-]+s)\.(?:json|ya?ml|txt)", name)
    return kind_of_resource(match[1].replace("-", "")) if match else ""
