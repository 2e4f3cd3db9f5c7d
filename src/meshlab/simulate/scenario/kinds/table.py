"""The registry of fault kinds by name, in display order."""

from meshlab.simulate.scenario.kinds.chains import Halt, Rewind
from meshlab.simulate.scenario.kinds.interface import FaultKind
from meshlab.simulate.scenario.kinds.machines import (
    DeleteNode,
    Fail,
    LoseDisk,
    Pause,
    RefusePods,
    Restart,
    StallDisk,
)
from meshlab.simulate.scenario.kinds.maintenance import Drain, RollingReboot, RollingUpgrade
from meshlab.simulate.scenario.kinds.network import Degrade, MtuBlackHole, Partition
from meshlab.simulate.scenario.kinds.raft_members import AddVoter, BlockAudit, Fill, Remove, Seal
from meshlab.simulate.scenario.kinds.requests import Errors, Load, Slow

KINDS: dict[str, FaultKind] = {
    kind.name: kind
    for kind in (
        *(Fail(), Partition(), Degrade(), Restart(), LoseDisk(), StallDisk(), Fill(), Pause(), Halt()),
        *(Remove(), AddVoter(), Seal(), BlockAudit(), DeleteNode(), RefusePods(), Rewind(), MtuBlackHole()),
        *(Load(), Slow(), Errors()),
        *(Drain(), RollingReboot(), RollingUpgrade()),
    )
}
