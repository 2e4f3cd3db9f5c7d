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
# What must you order, and when, so that no disk, link or quota fills and this cluster keeps surviving the loss of a
# node, zone or site (*N+1 capacity*)? And where does it overspend?
# Set `SPEC` and `USAGE` to your own files and run all cells. No live system is contacted.

# %% tags=["parameters"]
SPEC = None  # your spec, or "reference" for blockchain nodes; None: the starter, with sample usage
USAGE = None  # Prometheus JSON or CSV files, or a DataFrame; None: use the spec's growth rates
PRICES = None  # a CSV file of your prices
HORIZON = "24mo"  # how long the cluster has to last
BUDGET = None  # USD per month
SCENARIOS = "../scenarios"
OUT = "../out"

# %%
import meshlab

cluster = meshlab.load(SPEC) if SPEC else meshlab.starter()
cluster = cluster.with_inputs(usage=USAGE, prices=PRICES)
sizing = cluster.size_workers(HORIZON, budget=BUDGET)
sizing

# %% [markdown]
# ## Where can you save?
#
# The recommended requests follow the usage. `savings.export(folder)` writes them as Kubernetes patches, and
# `savings.fixed` is the cluster with them and without the workers that it then no longer needs.

# %%
savings = cluster.rightsize()
savings

# %% [markdown]
# ## What if demand jumps?
#
# Here it doubles in a year. To plan for a new workload, use `add_workload("sol", role="solana", starts="12mo")`.

# %%
cluster.add_demand(at="12mo", scale=2).size_workers(HORIZON, budget=BUDGET)

# %% [markdown]
# ## What does the fix change?
#
# `sizing.fixed` is the cluster with the fix applied, or None if there is none. `sizing.fixed.save("fixed.yaml")`
# writes its spec.

# %%
designs = {"today": cluster, "fixed": sizing.fixed} if sizing.fixed else {"today": cluster}
meshlab.compare(designs, horizon=HORIZON)

# %% [markdown]
# ## Try failures and changes
#
# Click a machine, zone or link to fail it. Edit the design to compare it with the original; `editor.cluster` is the
# result.

# %%
editor = cluster.widget(OUT)
editor

# %% [markdown]
# ## How available is each service?
#
# Computed exactly from the failure and repair rates in the spec.

# %%
cluster.availability()

# %% [markdown]
# ## How long does recovery take?
#
# A simulation adds elections, timeouts, reboots and unsealing. Here a control-plane node fails, with its zone if it
# has one. *Degraded* means serving with reduced redundancy.

# %%
node = (cluster.control_plane or cluster.machines)[0]
outage = cluster.simulate(fail=node.zone or node, duration="20m", replicates=20)
outage.widget(SCENARIOS)

# %% [markdown]
# ## What if a data centre's uplink is down for six hours?
#
# A blockchain node is stale without its peers, and stays so until it has caught up.

# %%
site = cluster[(cluster.workers or cluster.machines)[0].site]
has_link = any(site.name in (link.a, link.b) and link.a != link.b for link in cluster.links)
has_uplink = any(part.kind == "uplink" and part.site == site.name for part in cluster)
cut = f"{site.name} has no uplink in the spec."
if has_uplink or (has_link and site.place == "datacentre"):
    cut = cluster.simulate(fail=f"{site.name}-uplink", duration="6h", replicates=10)
cut

# %% [markdown]
# ## Share the plan
#
# The first page is for whoever signs the order. Each number links to its method and sources in the appendix.

# %%
cluster.report(f"{OUT}/decision.html", f"{OUT}/decision.md", horizon=HORIZON, budget=BUDGET)

# %% [markdown]
# ## Go further
#
# Each result has `.to_frame()` and `.to_csv(file)`, and most have `.plot()`.
#
# | Question | Call |
# |---|---|
# | Does the design have known flaws? | `cluster.review()` |
# | How long does each resource last? | `cluster.capacity()` |
# | How fast are requests? | `cluster.latency()` |
# | What does it cost? | `cluster.cost()`, `cluster.cost(by="namespace")` |
# | How many more replicas fit? | `cluster.headroom()` |
# | What should I do while a node is down? | `cluster.advise(node)` |
# | Which of many variants is best? | `cluster.explore(masters=[3, 5])` |
#
# Next: [bring the cluster up](02-guided-bring-up.ipynb) in the emulator.
