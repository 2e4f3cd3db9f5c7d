# ---
# jupyter:
#   jupytext:
#     text_representation:
#       extension: .py
#       format_name: percent
#   kernelspec:
#     display_name: Python 3 (ipykernel)
#     language: python
#     name: python3
# ---

# %% [markdown]
# # Capacity planning
#
# On what date does this cluster stop surviving the loss of a node or zone, and what is the cheapest fix? Set `SPEC` to
# your spec and run all cells. No live system is contacted. Each result has `.to_frame()` for your own analysis.

# %% tags=["parameters"]
SPEC = None
OUT = "../out"
SCENARIOS = "../scenarios"  # your own scenario files, if any
HORIZON = "24mo"  # how long the cluster has to last
USAGE = None  # measurements: Prometheus JSON or CSV files, or a DataFrame
PRICES = None  # a CSV file of your prices

# %%
import meshlab

cluster = meshlab.load(SPEC) if SPEC else meshlab.reference()
cluster = cluster.with_inputs(usage=USAGE, prices=PRICES)
sizing = cluster.size_workers(HORIZON)
sizing

# %% [markdown]
# *N+1 capacity* means that the pods of any one lost node, host or zone fit on the others. If a change is needed,
# `sizing.fixed` is the cluster with it applied. The rest of this notebook examines the unchanged cluster.

# %%
cluster

# %% [markdown]
# ## Summary
#
# The sections below explain each row.

# %%
cluster.report(horizon=HORIZON)

# %% [markdown]
# ## Design review
#
# An *error* does not work or loses data. A *warning* works until a foreseeable event. An *info* finding passed its
# check, or depends on an assumed value.

# %%
cluster.review()

# %% [markdown]
# ## Availability
#
# Computed exactly from the failure and repair rates in the spec. The bars show the uncertainty of those rates.

# %%
availability = cluster.availability()
availability

# %%
availability.plot()

# %% [markdown]
# ### What survives a failure?
#
# Tick components to fail them. In code, this is `cluster.fail(name)`.

# %%
cluster.fail().widget()

# %% [markdown]
# ### How long does recovery take?
#
# A simulation adds elections, timeouts, reboots and unsealing. Here a control-plane node fails, together with its zone
# if it has one. *Degraded* means serving with reduced redundancy.

# %%
node = (cluster.control_plane or cluster.machines)[0]
outage = cluster.simulate(fail=node.zone or node, duration="20m", replicates=20)
outage

# %%
outage.plot()

# %% [markdown]
# Try other scenarios. The bundled ones choose their targets by role, and only those that apply are listed.

# %%
outage.widget(SCENARIOS)

# %% [markdown]
# ### What should you do while that node is down?

# %%
cluster.advise(node)

# %% [markdown]
# ## Latency
#
# Each kind of request is followed hop by hop on an idle cluster. Pass `load=` in requests per second to add queueing.

# %%
latency = cluster.latency()
latency

# %%
latency.plot()

# %% [markdown]
# What if the slowest link were slower still? The values are one way, so `45ms` is a round trip of 90 ms. A spec without
# links skips this cell.

# %%
link = max(cluster.links, key=lambda link: link.latency.mean, default=None)
delays = ["5ms", "25ms", "45ms"]
link and cluster.sweep(link, lambda c: c.latency(samples=2000), latency=delays).plot(column="p99_ms")

# %% [markdown]
# ## Capacity
#
# A workload needs what the spec requests or what its vendor requires, whichever is more. `capacity.machines()` lists
# this for each machine.

# %%
capacity = cluster.capacity(horizon=HORIZON)
capacity

# %%
capacity.plot()

# %% [markdown]
# Each single loss today, with the pods that stay Pending and why:

# %%
capacity.n_plus_one().reset_index().rename_axis(columns="row")

# %% [markdown]
# ## Cost

# %%
cost = cluster.cost()
cost

# %%
cost.plot()

# %% [markdown]
# ## What would a change gain?
#
# Move a slider to update every answer. The circles mark the unchanged design.

# %%
capacity.widget(OUT)

# %% [markdown]
# Edits return a new, validated cluster. This one adds a copy of a worker and shows the new bill; `update` and
# `remove` work the same way. To keep the result, call `bigger.save("bigger.yaml")`.

# %%
model = (cluster.workers or cluster.machines)[-1]
bigger = cluster.add_machine(f"{model.name[:50]}-copy", like=model, role="worker")
bigger.cost().plot()

# %% [markdown]
# `explore` evaluates every combination of the given choices. It rejects a design if a resource has more than a 10 %
# chance of running out within the horizon, or if it lacks N+1 capacity at the horizon.

# %%
wanted = ("workers", "worker_size", "masters", "spare_workers", "worker_memory")
choices = {name: values for name, values in cluster.dimensions().items() if name in wanted}
comparison = cluster.explore(horizon=HORIZON, samples=1000, **choices)
comparison

# %%
comparison.plot()

# %% [markdown]
# ## Conclusion
#
# The plan is one self-contained page, in which each number links to its method and sources.

# %%
plan = cluster.report(f"{OUT}/decision.html", f"{OUT}/decision.md", horizon=HORIZON, comparison=comparison)
plan

# %%
plan.actions()

# %% [markdown]
# Next: [bring the cluster up](02-guided-bring-up.ipynb) in the emulator.
