"""The changes of one step to a chain, each as a whole cluster with its price."""

from dataclasses import dataclass
from datetime import date

from meshlab.capacity.cost.bill import compute_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_layouts import ChainOptions, Layout, complete, list_variable_chains
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.model import Topology
from meshlab.model.reference_date import today
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT


@dataclass(frozen=True)
class Step:
    """A cluster after one change. `usd_per_month` is what that adds to the bill; None if it is unknown.

    `kind` is ``add``, ``remove``, ``move``, ``clients`` or ``proxy``. `site` is that of a new replica.
    """

    label: str
    kind: str
    site: str
    topology: Topology
    usd_per_month: float | None


def list_one_step_changes(topology: Topology, chain: str, day: date | None = None) -> list[Step]:
    """Return each change of one step to the Service of a workload; none unless meshlab deploys it.

    They answer what would have helped, so a step may use a client that has no release for a coming fork yet.

    Examples
    --------
    >>> import meshlab
    >>> [step.kind for step in list_one_step_changes(meshlab.load("hardened").topology, "tron")]
    ['proxy', 'add', 'remove']
    """
    day = day or today()
    mains = list_variable_chains(topology, day)
    main = next((name for name in mains if chain in topology.platform.list_service_members(name)), None)
    if main is None:
        return []
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, 0, topology=topology)
    options = ChainOptions(ClusterDemand(topology, day), main, 0, sampler, allows_open_release=True)
    before = compute_monthly_total(complete(topology, topology, day), sampler)
    steps = []
    for layout in options.list_steps(options.today):
        design = complete(topology, options.build(topology, layout), day)
        after = compute_monthly_total(design, sampler)
        usd = after.monthly.mid - before.monthly.mid if set(after.missing) <= set(before.missing) else None
        new = [replica for replica in layout.replicas if replica not in options.today.replicas]
        label = "; ".join(options.list_changes(layout))
        steps.append(
            Step(label, _classify(options.today, layout), new[0].machine.site if new else "", design, usd)
        )
    return steps


def _classify(before: Layout, after: Layout) -> str:
    if after.proxy != before.proxy:
        return "proxy"
    if len(after.replicas) != len(before.replicas):
        return "add" if len(after.replicas) > len(before.replicas) else "remove"
    pairs = zip(before.replicas, after.replicas, strict=True)
    return "clients" if all(old.workload != new.workload or old == new for old, new in pairs) else "move"
