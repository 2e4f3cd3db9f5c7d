"""The table of losses: a row for each Service and each single loss, and one for no loss.

N+1 has one meaning, which `LossTable.judge` gives: a chain survives the loss of any machine, or what its `survives`
asks for. A loss that takes every replica is never exempt, so a further replica cannot make a verdict worse.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property, lru_cache

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.method_cache import cache_calls
from meshlab.model import Topology
from meshlab.model.chains.load import accepts_no_spare
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.model import ChainRequests, Demand, list_modelled_services
from meshlab.simulate.run.steady_state import Stopped
from meshlab.simulate.verdict.finding import Finding, combine_statuses
from meshlab.simulate.verdict.losses import NO_LOSS, Level, Loss, group_losses, list_failed_components
from meshlab.simulate.verdict.row import LossRow, Status

_RECENT_TABLES = 32


class _ClusterStates:
    """One cluster after each single loss. The states do not depend on the demand, so forecasts share them."""

    def __init__(self, topology: Topology) -> None:
        self.healthy = SettledState(topology)
        self.get = cache_calls(self._settle)

    @cached_property
    def groups(self) -> list[Sequence[Loss]]:
        return group_losses(self.healthy)

    def _settle(self, loss: Loss) -> SettledState:
        if loss == NO_LOSS:
            return self.healthy
        topology = self.healthy.topology
        return SettledState(topology, list_failed_components(topology, [loss.name]), healthy=self.healthy)


@lru_cache(maxsize=_RECENT_TABLES)
def _get_states(design: ResolvedDesign) -> _ClusterStates:
    return _ClusterStates(design.topology)


class LossTable:
    """What each single loss does to each chain of a design. Get one from `get_loss_table`.

    A Service is named by any of its workloads.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=500, max_requests_per_second=1000)
    >>> table = get_loss_table(resolve(cluster.topology))
    >>> str(table.evaluate("tron").status), str(table.find_level("tron"))
    ('holds', 'machine')
    >>> [str(row.loss) for row in table.list_rows("tron") if row.failed_fraction > 0.5][:1]
    ['site dc-1']
    """

    def __init__(self, design: ResolvedDesign) -> None:
        self.design = design
        self._topology = design.topology
        self._states = _get_states(resolve(design.topology, design.day))
        self._modelled = [service.main.name for service in list_modelled_services(self._topology)]
        self._get_chain = cache_calls(self._build_chain)
        self._get_row = cache_calls(self._build_row)

    @property
    def services(self) -> list[str]:
        """The main workload of each chain's Service."""
        return [service.main.name for service in self._topology.platform.chain_services]

    def _get_service(self, name: str) -> ChainService:
        return self._topology.platform.get_service(name)

    def _build_chain(self, name: str) -> ChainRequests:
        return ChainRequests(self._states.healthy, self._get_service(name), Demand(design=self.design))

    def _build_row(self, name: str, losses: tuple[Loss, ...]) -> LossRow:
        return LossRow(self._get_chain(name), self._states.get(losses[0]), losses, self.design.coverage)

    def list_rows(self, service: str, level: Level | None = None) -> list[LossRow]:
        """Return the rows of the losses up to a level, by default of all. That of no loss is the first.

        A Service whose replicas have no known machines has none.
        """
        name = self._get_service(service).main.name
        if name not in self._modelled:
            return []
        groups = [(NO_LOSS,)] if level is Level.NONE else self._states.groups
        return [self._get_row(name, tuple(losses)) for losses in groups if _covers(level, losses[0])]

    def settle(self, failed: Iterable[str] = (), stopped: Stopped | None = None) -> dict[str, LossRow]:
        """Return the row of each Service after any number of failures, by default after none."""
        names = tuple(failed)
        if not (names or stopped):
            return {name: self._get_row(name, (NO_LOSS,)) for name in self._modelled}
        components = list_failed_components(self._topology, names)
        cluster = SettledState(self._topology, components, stopped, healthy=self._states.healthy)
        losses = (Loss("", join_truncated(names)),)
        return {
            name: LossRow(self._get_chain(name), cluster, losses, self.design.coverage)
            for name in self._modelled
        }

    def get_required_level(self, service: str) -> Level:
        """Return what N+1 asks of a Service: its `survives`, or else a machine, unless the spec accepts no spare."""
        chain = self._get_service(service)
        if stated := [Level[member.survives.upper()] for member in chain.workloads if member.survives]:
            return max(stated)
        return Level.NONE if accepts_no_spare(self._topology, chain) else Level.MACHINE

    def evaluate(self, service: str, level: Level | None = None) -> Finding:
        """Return whether a Service survives every loss up to a level. By default, that is whether it has N+1."""
        chain = self._get_service(service)
        level = self.get_required_level(service) if level is None else level
        rows = self.list_rows(service, level)
        return Finding(chain.main.name, level, rows, self._find_unknown_input(chain, level))

    def _find_unknown_input(self, service: ChainService, level: Level) -> str:
        if service.main.name not in self._modelled:
            return "the spec does not say on which machines it runs"
        sites = {self._topology.machine(name).site for name in service.machines}
        unnamed = [site.name for site in self._topology.sites if site.name in sites and not site.provider]
        if level is Level.PROVIDER and unnamed:
            return f"the spec names no `provider` for {join_truncated(unnamed)}"
        return ""

    def evaluate_all(self) -> list[Finding]:
        """Return the N+1 finding of each Service."""
        return [self.evaluate(name) for name in self.services]

    @property
    def status(self) -> Status | None:
        """Whether every chain has N+1; None without chains."""
        findings = self.evaluate_all()
        return combine_statuses(finding.status for finding in findings) if findings else None

    def find_limit(self, service: str) -> Finding | None:
        """Return the finding of the lowest level that does not hold; None if every level does."""
        findings = (self.evaluate(service, level) for level in Level)
        return next((finding for finding in findings if not finding.holds), None)

    def find_level(self, service: str) -> Level | None:
        """Return the highest level that a Service is known to survive; None if even that of a machine is unknown."""
        if self.evaluate(service, Level.MACHINE).status is Status.UNKNOWN:
            return None
        limit = self.find_limit(service)
        return Level.PROVIDER if limit is None else Level(max(limit.level - 1, 0))

    def find_possible_level(self, service: str) -> Level:
        """Return the level that a Service survives if its load, where that is unknown, is low enough."""
        for level in (Level.MACHINE, Level.SITE, Level.PROVIDER):
            finding = self.evaluate(service, level)
            if finding.status is Status.FAILS or finding.unknown_input:
                return Level(level - 1)
        return Level.PROVIDER

    def find_kept_level(self, service: str) -> Level:
        """Return what orders and changes must keep: the required level, or today's if that is higher."""
        return max(self.get_required_level(service), self.find_possible_level(service))


def _covers(level: Level | None, loss: Loss) -> bool:
    return level is None or (loss.level is not None and loss.level <= level)


@lru_cache(maxsize=_RECENT_TABLES)
def get_loss_table(design: ResolvedDesign) -> LossTable:
    """Return the table of a design. For a later day, pass `ResolvedDesign.look_ahead`."""
    return LossTable(design)
