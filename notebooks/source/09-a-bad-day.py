# %% [markdown]
# # A bad day: how do I replace a dead worker?
#
# A worker of the emulated cluster dies for good, and you replace it. [Bring the cluster up](06-bring-it-up.ipynb)
# first. The red button cuts the power of the last node. You can run all cells again at any moment, even after a
# kernel restart.

# %% tags=["varies"]
import meshlab

cluster = meshlab.load()
live = cluster.emulate()

machine = [*cluster.control_plane, *cluster.workers][-1].name
drill = live.drill(machine=machine, duration=None)
drill

# %% tags=["varies"]
drill.require_fault()
live.status()

# %% [markdown]
# A degraded service still serves, so you have time to do this in order. One that is down stays so until the new server
# has its data. For a real cluster, bind as in the bring-up, name the dead machine, and leave out the lines
# with `drill`.
#
# ## Ask for advice

# %% tags=["varies"]
live.advise(machine)

# %% [markdown]
# Tell your team about each *Do not*: that mistake would make the failure worse.
#
# ## Retire the dead worker
#
# `lost` declares that the machine will not return, so it is neither drained nor wiped.

# %% tags=["varies"]
retirement = live.plan(retire=machine, lost=machine)
retirement

# %% [markdown]
# The plan names any data that goes with the machine, and where another copy is. If there is none, that data is lost.
#
# Type the approval phrase, and press **Run all**. Press it again to confirm each irreversible step. The notebook stops
# after each panel until it shows *Done*.

# %% tags=["varies"]
retirement_panel = retirement.widget()
retirement_panel

# %% [markdown]
# ## Install the new server
#
# Boot the new server, and describe it in the spec. This one has empty disks, the same address and 512 GiB of memory.
# A new address, other disks or [a new name](../docs/operations.md#replace-a-worker) take the same steps.
#
# If you upgraded a client in the [earlier notebook](07-change-it.ipynb) without saving, this plan also rolls that back.

# %% tags=["varies"]
retirement_panel.result()
drill.replace_hardware()

live = live.update(machine, memory="512GiB")
plan = live.plan()
plan

# %% [markdown]
# Approve this plan too. It pauses before it erases the install disk, and then restores what the machine ran.
# An emulated chain replica syncs in seconds; the plan above has the estimate for a real one.

# %% tags=["varies"]
panel = plan.widget()
panel

# %% [markdown]
# ## Is it back?

# %% tags=["varies"]
panel.result()
plan.run.checks()

# %% [markdown]
# If no check failed, the cluster has its redundancy back. **To keep the new description, run `live.save()`.**
#
# ## Your turn: what would you do if a control-plane node died?

# %% tags=["varies"]
cluster.advise(cluster.control_plane[:1])

# %% [markdown]
# The safest option comes first. Put it in your runbook, with what you must not do.
#
# `live.stop_emulator()` stops the emulator and deletes its data.
#
# Appendix: [how accurate is the simulator?](appendix-model-validation.ipynb)
