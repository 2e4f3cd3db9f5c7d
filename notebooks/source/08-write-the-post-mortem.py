# %% [markdown]
# # What did users see, and what should change?
#
# You state the incident. meshlab measures, replays and prices it, and writes a post-mortem of two pages.
#
# `load_incident` reads the project's newest evidence: a drill, a recording, `snapshot.zip`, or the request metrics,
# alerts, notes and logs in `logs/`. Without any, it reads a synthetic example.

# %% tags=["varies"]
import pandas as pd

import meshlab

pd.set_option("display.max_colwidth", 200)
cluster = meshlab.load()
incident = meshlab.load_incident(cluster=cluster)
incident.outages()

# %% [markdown]
# This is what the post-mortem must explain. Failed requests are counted from
# [probes, error ratios and request counters](../docs/incident-impact.md). Block heights alone show only that a replica
# followed its chain. A drill counts the requests that it sent.
#
# ## What does the evidence suggest?

# %% tags=["varies"]
incident

# %% [markdown]
# A cause is only a suggestion, so read its evidence before you accept it. Secrets in known formats are masked, and
# times are in UTC. Step through a recording, or search the logs:

# %% tags=["varies"]
incident.widget()

# %% [markdown]
# `logs()` is a DataFrame. Which programs logged the most warnings?

# %% tags=["varies"]
warnings = incident.logs(level="warning")
counts = warnings.groupby(["component", "program", "level"], observed=True).size()
counts.nlargest(5).to_frame("records")

# %% [markdown]
# A noisy program is often a victim. Read the earliest of its records, and what came just before.
#
# ## State the incident
#
# A [statement](../docs/post-mortem.md#state-the-incident) has the period, the faults and your notes. A drill has stated
# the fault that it injected. For other evidence, meshlab proposes a first statement:

# %% tags=["varies"]
proposal = incident.statement()
proposal

# %% [markdown]
# The next cell accepts it. Replace it with what you know:
#
# ```python
# incident = incident.with_period("2026-12-14 10:00", "2026-12-14 11:30", timezone="Europe/Berlin")
# incident = incident.with_faults([{"at": "10:04", "errors": "ethereum", "share": "20%", "for": "1h"}])
# ```

# %% tags=["varies"]
incident = incident.with_period(*proposal.period).with_faults(proposal.faults)

# %% [markdown]
# ## Do the faults explain it?

# %% tags=["varies"]
replay = incident.replay()
replay

# %% [markdown]
# Where the prediction and the evidence differ, a fault is missing or has the wrong time. The plot shows when they part,
# and the diagram shows what the faults take down.

# %% tags=["varies"]
replay.plot()

# %% tags=["varies"]
replay.diagram()

# %% [markdown]
# Try a rival hypothesis. Would the loss of the first node explain the evidence too?

# %% tags=["varies"]
start, end = proposal.period
incident.with_faults([{"at": start, "fail": "$node"}]).replay().symptoms()[["verdict", "description"]].head(3)

# %% [markdown]
# A hypothesis that leaves symptoms unexplained, or predicts ones that nobody saw, is the weaker one.
#
# ## What would have helped, and at what price?
#
# meshlab replays the faults on a few designs that fit them, and lists those that save failed requests or downtime.

# %% tags=["varies"]
changes = incident.counterfactuals()
changes

# %% [markdown]
# Weigh what a design saves in this incident against its monthly price. Add your own designs too.
# Start from the cluster as it was during the incident.

# %% tags=["varies"]
before = meshlab.load(incident.topology)
designs = {"a spare node": before.add_machine("spare", like=before.machines[-1])}
incident.counterfactuals(designs)

# %% [markdown]
# A design that saves nothing would not have helped here, whatever else it is good for.
#
# `apply` makes the best change to your cluster, if one helped and fits. `improved.save()` writes it to the project.
# `replay.repairs()` lists the repair times of failed hardware, for `cluster.update(name, repair=...)`.

# %% tags=["varies"]
improved = changes.apply(cluster)

# %% [markdown]
# ## Write the two pages
#
# These entries of the timeline go on the pages. The other rows of `timeline` go to the appendix.

# %% tags=["varies"]
timeline = incident.timeline()
timeline.query("chosen")[["description"]]

# %% [markdown]
# Add what only your team knows to the next cell, and keep the statement in git.
#
# ```python
# incident = incident.with_cause("Both uplinks ran through one edge switch, which failed.")
# incident = incident.with_details(owner="Platform team", resolution="The data centre replaced the switch.")
# incident = incident.with_timeline(1, 2, "acknowledges", "replaces", "closed")
# incident = incident.with_lessons("Two providers are not independent if they share a switch.")
# incident = incident.with_actions({"text": "Move isp-b to its own switch", "owner": "Network team"})
# ```

# %% tags=["varies"]
incident.statement().save("../out/statement.yaml")
incident.report("../out/post-mortem.html", designs)

# %% [markdown]
# Send `out/post-mortem.html`. This one file has the two pages and, below them, the evidence for each claim, including
# the logs. To send only the two pages, print it as a PDF.
#
# ## Was the prediction right?

# %% tags=["varies"]
incident.replay().conclusion

# %% [markdown]
# If the two shares are close, you can trust the model with faults of this kind that you have not tried.
#
# Next: [replace a dead worker](09-a-bad-day.ipynb).
