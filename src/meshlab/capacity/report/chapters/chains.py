"""The table of blockchain workloads on a plan's first page."""

from meshlab.capacity.chains import HEADINGS, ChainSummary
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import availability, capacity, cost, redundancy
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Basis, Table, numbered
from meshlab.model import Workload


def build_table(results: Answers, sources: Sources) -> Table | None:
    """Return one row for each chain, or None without chains."""
    rows = tuple(_format_chain(chain, results, sources) for chain in results.chains)
    return Table(("Chains, at median growth",), ("chain", *HEADINGS), rows) if rows else None


def _format_chain(chain: ChainSummary, results: Answers, sources: Sources) -> Row:
    stated = sources.basis("chains", *(_cite_workload(member, sources) for member in chain.members))
    bases = (
        stated,  # replicas
        stated,  # survives loss of
        stated,  # load after a loss
        _get_limit_basis(chain, results, sources),
        availability.get_service_basis(chain.availability, sources) if chain.availability else stated,
        sources.basis("chains", *cost.get_total_basis(results, sources).sources),
    )
    *cells, usd = chain.format_cells()
    # The main workload's row has the cost of the whole Service, and the column must add up.
    cells.append(usd if chain.is_main else "")
    return to_row(chain.workload.name, *map(numbered, cells, bases, strict=True))


def _cite_workload(workload: Workload, sources: Sources) -> str:
    values = {
        "replicas": workload.replicas,
        "requests-per-second": workload.requests_per_second,
        "max-requests-per-second": workload.max_requests_per_second,
    }
    text = ", ".join(f"{key} {value:g}" for key, value in values.items() if value)
    return sources.cite_spec(f"workloads, {workload.name}", text)


def _get_limit_basis(chain: ChainSummary, results: Answers, sources: Sources) -> Basis:
    for runout in results.runouts:
        resource = runout.resource
        if chain.limit and (resource.subject, resource.resource) == (
            chain.limit.subject,
            chain.limit.resource,
        ):
            return capacity.get_resource_basis(resource, sources)
    return redundancy.get_basis(results, sources)
