# %% [markdown]
# # How do I change it while it serves?
#
# This notebook changes the emulated cluster, so [bring it up](06-bring-it-up.ipynb) first. Nothing happens
# until you approve it. For a real cluster, bind as in the bring-up, and leave out the lines with `drill`.
# You can run all cells again at any moment, even after a kernel restart.

# %% tags=["varies"]
import meshlab

cluster = meshlab.load()
live = cluster.emulate()

machine = [*cluster.control_plane, *cluster.workers][-1].name
drill = live.drill(machine=machine, folder="../out/drill")
drill.require_no_fault()
live.status()

# %% [markdown]
# Start a change only while everything is up: it takes away some redundancy while it runs. If the drill below has left
# a fault, its panel appears here: press **Heal**, and run all cells again once the machine is back.
#
# ## Upgrade a client
#
# An upgrade is an edit, followed by a plan. The new image reaches one replica at a time. Each replica must follow its
# chain again before the next one restarts.
#
# `UPGRADES` maps each running image to the one that you want. If no workload runs one of them, the plan has no change.
# `cluster.review()` names the clients that lack a [coming fork](../docs/forks.md).

# %% tags=["varies"]
UPGRADES = {"tronprotocol/java-tron:GreatVoyage-v4.8.2.4": "tronprotocol/java-tron:GreatVoyage-v4.8.3"}

for chain in cluster.chains().to_frame().index:
    running = cluster[chain].image
    live = live.update(chain, image=UPGRADES.get(running, running))
plan = live.plan()
plan

# %% [markdown]
# Read what restarts, and the predicted interruption: a chain with one replica is down meanwhile. Then type the approval
# phrase and press **Run all**. The notebook stops after the panel until it shows *Done*.

# %% tags=["varies"]
panel = plan.widget()
panel

# %% tags=["varies"]
panel.result()
plan.run.checks()

# %% [markdown]
# If no check failed, the cluster matches the edit. **To keep an upgrade, run `live.save()`.** Until then,
# `cluster.yaml` has the old image, and the next plan from it rolls the upgrade back.
#
# ## Lose a machine
#
# A drill cuts the power of an emulated machine, and records the cluster for 75 seconds. Meanwhile it sends
# 10 requests a second to each chain, as its Service routes them. First predict the outcome at your peak:

# %% tags=["varies"]
cluster.simulate(fail=machine, duration="2m", replicates=20)

# %% [markdown]
# The drill should fail the same share of its requests. Press the red button to start, and **Heal** afterwards.
# Use an idle computer: on a busy one, probes time out.

# %% tags=["varies"]
drill  # Only its button injects the fault.

# %% [markdown]
# The notebook stops here until there is a recording.

# %% tags=["varies"]
drill.incident().plot()

# %% [markdown]
# Read from the left: the first component to change its state points to the cause, and the later ones are its effects.
# The next notebook sets the measured share of failed requests beside the prediction.
#
# ## Your turn: plan another change
#
# Each of these [operations](../docs/operations.md) has the same `.widget()`.
#
# | To | Call |
# |---|---|
# | Add, move or remove a chain replica | `live.update(name, machines=[...]).plan()` |
# | Resync a replica | `live.plan(resync="CHAIN@MACHINE")` |
# | Reboot or remove a machine | `live.plan(reboot=machine)`, `live.plan(retire=machine)` |
# | Upgrade Talos | `live.update("versions", talos=...).plan(upgrade="talos")` |
# | Take a snapshot | `live.plan(snapshot="etcd")` |
#
# `live.stop_emulator()` stops the emulator and deletes its data. The recording stays.
#
# Next: [write the post-mortem](08-write-the-post-mortem.ipynb) of the drill.
