# %% [markdown]
# # What does my cluster consist of?
#
# `cluster.yaml` describes your cluster. Every notebook and command reads this file, and running all cells never
# changes it. To start from a cluster that already runs, create a project with
# [`meshlab init FOLDER --from-cluster`](../docs/bind.md).

# %%
import meshlab

cluster = meshlab.load()
cluster

# %% [markdown]
# Each large frame is a site, and each card is a machine with what it runs. If something differs from your cluster,
# correct it below: every later answer follows from this picture.
#
# ## Can the chains lose a server or a site?

# %%
cluster.chains()

# %% [markdown]
# *Load after a loss* is the peak request rate, as a share of what the remaining replicas can serve after the loss in
# brackets, if each is like the smallest. Above 100 %, the chain needs another replica outside that node, zone or site.
# The column leaves out a site that has every replica; the headline names it.
# A single replica has no spare at any load. The share is only as good
# as `requests-per-second` and `max-requests-per-second`, so [measure both](../docs/chains.md#request-capacity).
#
# ## Does the design have known flaws?

# %%
cluster.review()

# %% [markdown]
# Fix each error before a bring-up. Fix each warning too, or list it under `accepted-risks` with your reason.
# `cluster.review().fixed` is the cluster with the mechanical fixes applied.
#
# ## Edit it in the diagram

# %%
editor = cluster.widget("../out")
editor

# %% [markdown]
# The editor compares each edit with the loaded design. **Save** shows the difference, and **Confirm** writes it.
# After saving, run `meshlab.load()` again in each open notebook.
#
# ## Edit it in Python
#
# Each edit returns a new cluster. The keywords are the keys of the spec; `help(cluster.update)` describes them.

# %%
machine = cluster.machines[-1]
draft = cluster.update(machine, memory="1TiB")
draft.to_frame().loc[[machine.name], ["site", "cores", "memory_gib"]]

# %% [markdown]
# Only `draft` has the new memory, until `draft.save()` writes it to `cluster.yaml`. It refuses if the editor or another
# draft has saved since `meshlab.load()`; run the cells again from the top then. Add your
# [measurements and prices](../docs/capacity-planning.md) in the same way:
#
# ```python
# meshlab.load().with_inputs(usage="../usage.csv", prices="../prices.csv").save()
# ```
#
# ## Your turn: describe your own cluster
#
# These cells do not read your project. They turn a bundled design into two rented racks in Europe, with Ethereum and
# Tron. First choose the region and the sites:

# %%
racks = meshlab.load("hardened").remove("solana", "worker-1", "worker-4")
racks = racks.update("us-east-1", region="eu-central-1")
racks = racks.update("dc-1", name="fra", monthly_cost=400, uplinks=["1Gbps"])
racks = racks.add_site("ams", like="fra", network="10.43.0.0/24", monthly_cost=400)
racks = racks.update(racks.link_between("fra", "ams"), latency="3.5ms")  # one way

# %% [markdown]
# Then place the servers, and state the requests and where they come from. The figures are examples.

# %%
mine = racks.update("worker-2", name="eth-fra").update("worker-5", name="eth-ams", site="ams")
mine = mine.update("worker-3", name="tron-fra").update("worker-6", name="tron-ams", site="ams")
mine = mine.update("ethereum", requests_per_second=300, max_requests_per_second=1000)
mine = mine.update("tron", requests_per_second=400, max_requests_per_second=1000)

europe = {"name": "europe", "share": "70%", "latency": {"fra": "8ms", "ams": "12ms"}}
america = {"name": "america", "share": "30%", "latency": {"fra": "45ms", "ams": "40ms"}}
mine = mine.update(mine.name, name="racks", users=[europe, america])
mine

# %% [markdown]
# A line joins each group of users to its nearest site. `mine.gaps` lists the values that are still assumed, and
# `mine.chains()` and `mine.review()` check the design as above.
#
# Change the cells until they describe your cluster. Then run `mine.save("../cluster.yaml")` **once, and delete that
# line**: it replaces the whole spec, including its list of measurements and any later edit. The previous spec
# is kept in `cluster.yaml.bak`. From then on, every notebook answers for your cluster.
#
# Next: [find what the chains depend on](02-explore-the-graph.ipynb).
