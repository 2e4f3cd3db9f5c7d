"""The review rule for rows of versions, forks and prices that have expired."""

import json
from collections.abc import Iterator, Sequence

from meshlab.base.errors import InputError
from meshlab.model.tables.expiry import Fact, describe_expired, list_facts, select_expired
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, report_warning, review_rule

FACTS_EXPIRED = "facts-expired"
_REASON = "Vendors and networks change after a row was checked. A later fork, release or price is unknown."


@review_rule(FACTS_EXPIRED, sources=["https://kubernetes.io/releases/"])
def check_facts_expired(topology: Topology) -> Iterator[Finding]:
    """Flag the versions, forks and prices that the cluster relies on, and that were checked too long ago."""
    try:
        expired = select_expired(list_facts(topology))
    except InputError as error:
        message = f"the age of the facts is unknown: {str(error).splitlines()[0]}"
        evidence = str(error)
        fix = "Correct the table, or remove it."
    else:
        if not expired:
            return
        message = describe_expired(expired)
        evidence = _format_rows(expired)
        fix = "Update meshlab, or put current rows in facts.csv beside the spec; see docs/facts.md."
    sites = tuple(site.name for site in topology.sites)
    yield report_warning(sites, message, why=_REASON, evidence=evidence, fix=fix)


def _format_rows(facts: Sequence[Fact]) -> str:
    """Return the rows as a list that the spec's `facts` accepts. Workloads can share a row."""
    rows = (json.dumps({column: text for column, text in fact.row.items() if text}) for fact in facts)
    return f"facts: [{', '.join(dict.fromkeys(rows))}]"
