"""Find the rows of the growth and requirements tables that apply to a workload.

A client is an implementation of a blockchain node, such as Geth or Reth, and is identified from the container
image. Its mode (such as ``full``) determines how much data it keeps. A part is a program or data set of a
workload that has its own rows, such as ``ethereum/consensus`` or ``solana/ledger``. The ``workload`` of a row's key
is a workload name, a role such as ``ethereum``, or a part. A row's value is a range: ``low``, ``mid`` and ``high``.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date

from meshlab.model.components import Workload
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_data_volumes
from meshlab.model.image_names import identify_client, parse_image_version, split_version
from meshlab.model.imported_chains import find_chain_role
from meshlab.model.profiles import MAIN_NETWORKS
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.tables.chain_clients import infer_client, list_clients
from meshlab.model.tables.loading import RangeRow, WorkloadRowKey, load_clients
from meshlab.model.tables.validation import RELATIVE_GROWTH_UNIT, UNIT_SCALE
from meshlab.model.topology import Topology

EVERY_WORKLOAD = "*"
_SCALING_QUANTITIES = ("cores-growth", "memory-growth", "replicas-growth")
"""The quantities that fall back to the ``*`` row if a workload has no row for them."""


@dataclass(frozen=True)
class ClientProgram:
    """One program of a workload: its part (such as ``ethereum/consensus``), client, version and mode.

    ``client`` and ``version`` are empty if the image does not identify them. If the spec gives no mode, the
    client's default is assumed.
    """

    part: str
    client: str = ""
    version: tuple[int, ...] = ()
    mode: str = ""
    is_mode_assumed: bool = False

    def describe(self) -> str:
        """Return a description such as ``geth 1.17.2, full (assumed)``."""
        version = ".".join(str(number) for number in self.version)
        client = f"{self.client} {version}".strip() or f"any {self.part.rpartition('/')[2]} client"
        if not self.mode:
            return client
        return f"{client}, {self.mode}{' (assumed)' if self.is_mode_assumed else ''}"


@dataclass(frozen=True)
class RowSelector:
    """Selects a workload's table rows: those under its name if there are any, otherwise those under its role."""

    name: str
    role: str = ""
    programs: tuple[ClientProgram, ...] = ()
    user_rows_only: bool = False
    """Ignore the tables bundled with meshlab."""
    excluded_parts: tuple[str, ...] = ()
    volume: str = DATA_VOLUME
    volumes: tuple[str, ...] = ()
    """The workload's volumes, if it has several. Then only the parts stored on `volume` count.

    A part is stored on the volume that has its name, or else on the data volume.
    """

    def on_volume(self, workload: Workload, volume: str) -> RowSelector:
        """Return the selector for the data on one of the workload's volumes."""
        volumes = list_data_volumes(workload)
        return replace(self, volume=volume, volumes=volumes) if len(volumes) > 1 else self

    def _is_on_volume(self, key: WorkloadRowKey, row: RangeRow) -> bool:
        if not self.volumes:
            return True
        _, _, part = key.workload.partition("/")
        if not part and row.unit == RELATIVE_GROWTH_UNIT:  # A percentage for the whole workload
            return True
        volume_of_part = part if part in self.volumes else DATA_VOLUME
        return self.volume == volume_of_part

    def select_rows(
        self, table: Mapping[WorkloadRowKey, RangeRow], quantity: str
    ) -> tuple[tuple[WorkloadRowKey, RangeRow], ...]:
        """Return the rows that add up to a quantity, one per part of the workload.

        Each part uses the row that is most specific about client, mode and version. A row for the whole role is
        returned in addition to the rows for its parts.
        """
        keys_by_part: dict[str, list[WorkloadRowKey]] = {}
        names = (self.name, self.role or self.name)
        for key, row in table.items():
            if key.quantity != quantity or not key.workload.startswith(names):
                continue
            is_excluded_bundled_row = self.user_rows_only and not row.origin
            if not is_excluded_bundled_row and key.workload not in self.excluded_parts:
                keys_by_part.setdefault(key.workload, []).append(key)

        named_programs = self.programs if self.name == self.role else ()
        keys = _select_keys(keys_by_part, self.name, named_programs)
        if not keys:
            keys = _select_keys(keys_by_part, self.role, self.programs)
        if keys:
            return tuple((key, table[key]) for key in keys if self._is_on_volume(key, table[key]))

        default_key = WorkloadRowKey(EVERY_WORKLOAD, quantity)
        if quantity in _SCALING_QUANTITIES and default_key in table:
            return ((default_key, table[default_key]),)
        return ()

    def project_size(self, table: Mapping[WorkloadRowKey, RangeRow], day: date) -> float:
        """Return the most likely bytes of data on a day, from a growth table."""
        rates = {key.workload: row for key, row in self.select_rows(table, "growth")}
        size = 0.0
        for key, row in self.select_rows(table, "size"):
            initial_size = row.mid * UNIT_SCALE[row.unit]
            size += initial_size
            if (rate := rates.get(key.workload)) and row.day:
                base = initial_size if rate.unit == RELATIVE_GROWTH_UNIT else 1.0
                size += base * rate.mid * UNIT_SCALE[rate.unit] * (day - row.day).days
        return size

    def sum_requirements(
        self, table: Mapping[WorkloadRowKey, RangeRow], quantity: str
    ) -> tuple[float, float, tuple[str, ...]]:
        """Return the minimum and the recommended amount in a requirements table, and their sources."""
        rows = [row for _, row in self.select_rows(table, quantity)]
        minimum = sum(row.low * UNIT_SCALE[row.unit] for row in rows)
        recommended = sum(max(row.low, row.high) * UNIT_SCALE[row.unit] for row in rows)
        return minimum, recommended, tuple(row.source for row in rows)


def _select_keys(
    keys_by_part: Mapping[str, Sequence[WorkloadRowKey]], name: str, programs: Sequence[ClientProgram]
) -> list[WorkloadRowKey]:
    """Return the best key for a workload name or role itself, and for each part below it."""
    if not name:
        return []
    selected = []
    for part, keys in keys_by_part.items():
        if part != name and not part.startswith(f"{name}/"):
            continue
        if key := _find_most_specific_key(part, keys, programs):
            selected.append(key)
    return selected


def _find_most_specific_key(
    part: str, keys: Iterable[WorkloadRowKey], programs: Sequence[ClientProgram]
) -> WorkloadRowKey | None:
    program = next((candidate for candidate in programs if _parts_overlap(candidate.part, part)), None)
    if program is None and programs:
        return None  # another workload runs this part
    program = program or ClientProgram(part)
    applicable_keys = [key for key in keys if _applies_to(key, program)]
    return max(
        applicable_keys,
        key=lambda key: (bool(key.client), bool(key.mode), split_version(key.since)),
        default=None,
    )


def _parts_overlap(first: str, second: str) -> bool:
    return first == second or first.startswith(f"{second}/") or second.startswith(f"{first}/")


def _applies_to(key: WorkloadRowKey, program: ClientProgram) -> bool:
    is_too_old = program.version and split_version(key.since) > program.version
    return key.client in ("", program.client) and key.mode in ("", program.mode) and not is_too_old


def _find_consensus_client(workload: Workload) -> tuple[str, str]:
    """Return the name of the consensus client in a workload's pods, and its image. Each is empty if unknown."""
    if not workload.is_blockchain:
        return "", ""
    default_image = get_deployment(workload).consensus_image
    runs_consensus = workload.is_designed_chain or workload.consensus_image or workload.consensus_client
    if not default_image or not runs_consensus:
        return "", ""
    name = list_clients(workload)[-1]  # It follows the execution client.
    image = workload.consensus_image or default_image
    if name != infer_client(workload.role, image, is_consensus=True):
        return name, ""
    return name, image


def build_row_selector(workload: Workload, topology: Topology | None = None) -> RowSelector:
    """Build the row selector for a workload from its image and mode.

    An Ethereum node consists of two programs. A program that another workload in the spec runs is left out.
    The bundled rows describe each blockchain's main network, so only the user's rows apply to another.
    """
    role = workload.role or find_chain_role(workload)
    if not role:
        # An application that shares its name with bundled rows does not necessarily run that software.
        bundled_names = {"etcd", "talos", *(client.part.split("/")[0] for client in load_clients())}
        return RowSelector(workload.name, user_rows_only=workload.name in bundled_names)
    if workload.chain_network not in MAIN_NETWORKS:
        return RowSelector(workload.name, user_rows_only=True)
    programs = _list_programs(workload, role, topology.all_workloads if topology else ())
    # Audit logs with dedicated storage do not add to the workload's data.
    rotated_parts = (f"{role}/audit",) if workload.audit_storage else ()
    return RowSelector(workload.name, role, programs, excluded_parts=rotated_parts)


def _list_programs(workload: Workload, role: str, workloads: Sequence[Workload]) -> tuple[ClientProgram, ...]:
    """Return one program for each part of a role, except the parts that another of the `workloads` runs."""
    role_clients = [client for client in load_clients() if client.part.split("/")[0] == role]
    image = workload.image
    if workload.client and workload.client != infer_client(role, image, is_consensus=False):
        image = (
            workload.client
        )  # The version in the image of another client says nothing about the stated one.
    image_client = identify_client(image, role_clients)
    consensus_name, consensus_image = _find_consensus_client(workload)

    peer_parts = set()
    for peer in workloads:
        if peer is workload or peer.role not in ("", role):
            continue
        if peer_client := identify_client(peer.image, role_clients):
            peer_parts.add(peer_client.part)

    programs = []
    for part in dict.fromkeys(client.part for client in role_clients):
        part_clients = [client for client in role_clients if client.part == part]
        default_mode = part_clients[0].mode
        mode = (workload.mode or default_mode) if default_mode else ""
        is_mode_assumed = bool(default_mode and not workload.mode)
        if image_client and image_client.part == part:
            version = parse_image_version(image)
            programs.append(ClientProgram(part, image_client.name, version, mode, is_mode_assumed))
        elif image_client and part in peer_parts:
            continue
        elif any(client.name == consensus_name for client in part_clients):
            programs.append(ClientProgram(part, consensus_name, parse_image_version(consensus_image)))
        else:
            programs.append(ClientProgram(part, mode=mode, is_mode_assumed=is_mode_assumed))
    return tuple(programs)
