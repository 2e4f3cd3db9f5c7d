"""The kinds of fault that a scenario may have, by name, in the order in which they are listed to people."""

from __future__ import annotations

from meshlab.simulate.scenario.kinds.degrade import Degrade
from meshlab.simulate.scenario.kinds.fail import Fail
from meshlab.simulate.scenario.kinds.interface import FaultKind
from meshlab.simulate.scenario.kinds.lose_disk import LoseDisk
from meshlab.simulate.scenario.kinds.narrow import Narrow
from meshlab.simulate.scenario.kinds.partition import Partition
from meshlab.simulate.scenario.kinds.pause import Pause
from meshlab.simulate.scenario.kinds.restart import Restart
from meshlab.simulate.scenario.kinds.services.add_voter import AddVoter
from meshlab.simulate.scenario.kinds.services.block_audit import BlockAudit
from meshlab.simulate.scenario.kinds.services.delete_node import DeleteNode
from meshlab.simulate.scenario.kinds.services.fill import Fill
from meshlab.simulate.scenario.kinds.services.halt import Halt
from meshlab.simulate.scenario.kinds.services.refuse_pods import RefusePods
from meshlab.simulate.scenario.kinds.services.remove import Remove
from meshlab.simulate.scenario.kinds.services.rewind import Rewind
from meshlab.simulate.scenario.kinds.services.seal import Seal
from meshlab.simulate.scenario.kinds.stall_disk import StallDisk

KINDS: dict[str, FaultKind] = {
    kind.name: kind
    for kind in (
        *(Fail(), Partition(), Degrade(), Restart(), LoseDisk(), StallDisk(), Fill(), Pause(), Halt()),
        *(Remove(), AddVoter(), Seal(), BlockAudit(), DeleteNode(), RefusePods(), Rewind(), Narrow()),
    )
}
