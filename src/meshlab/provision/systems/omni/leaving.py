"""Machines that leave a cluster which goes on, and machines that Omni forgets."""

from __future__ import annotations

from functools import partial

from meshlab.provision.systems.aws.instances import recorded_ids
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.omni.calls import asking_omni, away, is_at
from meshlab.provision.systems.omni.ownership import may_delete
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed


class Member(Operation):
    """A machine as a part of its cluster in Omni; only to be taken away. Omni has it leave etcd, and wipes it.

    Settings: `address`, and `lost` where the machine is gone for good: Omni would wait until it can wipe it.
    """

    name = "omni.member"

    def probe(self, context: Context) -> Probe:
        found = self._ids(context)
        return Found({"machines": found}) if found else Absent()

    def _ids(self, context: Context) -> list[str]:
        address = str(self.settings["address"])
        with asking_omni(context, self.step.title) as omni:
            machines = omni.machines()
        return [one.id for one in machines if one.spec.cluster == context.cluster and is_at(one, address)]

    def perform(self, context: Context) -> Result:
        raise StepFailed(f"{self.step.title}: only a bring-up plan can add machines")

    def undo(self, context: Context) -> Result:
        from meshlab.live.omni import clusters
        from meshlab.live.omni import resources as types

        ids = self._ids(context)
        owned = partial(may_delete, context.ownership)

        def free() -> Probe:
            with asking_omni(context, self.step.title, changing=True) as omni:
                if self.settings["lost"]:
                    for id in ids:
                        omni.remove(types.LINK, id)
                left = [part for id in ids for part in clusters.release(omni, context.cluster, id, owned)]
                # Of a machine that it forgets this is there longest.
                held = any(omni.find(types.CLUSTER_MACHINE_STATUS, id) for id in ids)
            if left:
                return Absent(f"Omni is still removing {', '.join(left)}")
            return (
                Absent("Omni is wiping the node") if held or self._ids(context) else Found({"machines": ids})
            )

        return context.wait_until(free, context.target.patience.deletion, self.step.title)


class Forgotten(Operation):
    """Omni forgets machines that are gone for good; those in a rack stay joined, free for another cluster."""

    name = "omni.forgotten"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        gone = self._gone(context)
        return Found({"machines": gone}) if gone else Absent()

    def _gone(self, context: Context) -> list[str]:
        """Return our terminated or disconnected instances that are in no cluster. Other VPCs reuse the addresses."""
        launched = recorded_ids(context)
        with asking_omni(context, self.step.title) as omni:
            machines = omni.machines()
        instances = (
            one
            for one in machines
            if one.spec.platform_metadata.instance_id in launched
            and not one.spec.cluster
            and any(is_at(one, address) for address in self.settings["addresses"])
        )
        return [one.id for one in away(context, instances)]

    def perform(self, context: Context) -> Result:
        return {}

    def undo(self, context: Context) -> Result:
        from meshlab.live.omni import resources as types

        def left() -> Probe:
            still = self._gone(context)
            with asking_omni(context, self.step.title, changing=True) as omni:
                still = [id for id in still if not omni.remove(types.LINK, id)]
            return Absent(f"Omni still lists {', '.join(still)}") if still else Found()

        return context.wait_until(left, context.target.patience.deletion, self.step.title)


OPERATIONS = (Member, Forgotten)
