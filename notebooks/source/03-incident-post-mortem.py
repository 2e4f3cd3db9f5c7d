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
# # What happened, why, and what should change?
#
# Part 4 of 4: [plan the cluster](01-capacity-planning.ipynb) → [build it](02-guided-bring-up.ipynb) →
# [upgrade a client and lose a replica](05-day-two.ipynb) → **write the post-mortem**
#
# In production, an Ethereum replica of `hardened` drops out for eleven minutes. This notebook turns saved
# logs into a timeline, a ranked list of causes and a post-mortem report. It needs no access to the cluster and does
# not modify the logs.
#
# - `LOGS`: a log folder, a `talosctl support` bundle, a file, a list of them, or a recording from `meshlab observe`.
#   `None` loads the example, which is **synthetic**: half an hour of generated logs of both geth replicas, and one
#   Kubernetes Event.
# - `SPEC`: the cluster that wrote your logs. Without it, the cluster is derived from the logs.
# - `AT`: a time in the episode to analyse, such as `"2026-12-14 09:05"` (UTC). `None` selects the ongoing or most
#   severe one.
# - `OPTIONS`: further arguments of `load_incident`, such as `{"baseline": "yesterday.zip", "about": "shop/api"}`.
# - `OUT`: the folder for the report.

# %% tags=["parameters"]
LOGS = None
SPEC = None
AT = None
OPTIONS = {}
OUT = "../out"

# %% [markdown]
# ## Load the logs
#
# Secrets in known formats are masked, and timestamps are converted to UTC. For timestamps in local time, pass
# `timezone=`; for your own fault rules, `rules=`. The example has logs of only two machines, which a note points out.

# %%
import pandas as pd
from IPython.display import HTML

import meshlab

# %%
pd.set_option("display.max_colwidth", 200)


def table(frame):
    """Show a DataFrame with a single header row and left-aligned text."""
    frame = frame.rename_axis(index=None, columns=frame.index.name or "row")
    for column in frame.select_dtypes("datetimetz"):
        frame[column] = frame[column].dt.strftime("%Y-%m-%d %H:%M:%S")
    html = frame.to_html(border=0, na_rep="", classes="left")
    return HTML(f"<style>table.left :is(th, td) {{ text-align: left !important }}</style>{html}")


# %%
incident = meshlab.load_incident(
    LOGS or "lost-replica", cluster=SPEC if LOGS else "hardened", at=AT, **OPTIONS
)
table(pd.DataFrame({"summary": [incident.title, *incident.notes]}))

# %% [markdown]
# Unparsed lines are still searched for errors. These files have the most of them:

# %%
table(incident.files().nlargest(8, "unparsed_lines"))

# %% [markdown]
# ## Choose an episode
#
# Days of logs hold several *episodes*, separated by quiet periods, boots and recovery. The rest of the notebook
# describes the selected one: after picking another, run the cells below again. `incident.episodes()` and
# `incident.state()` return the episodes and the state at capture as DataFrames.

# %% tags=["varies"]
incident if incident.recorded else incident.widget("episodes")

# %% [markdown]
# ## What happened?
#
# The state of each chain replica follows from its block heights. A chain is served while one replica follows it.

# %%
replicas = incident.replicas()[["replica", "machine", "state", "start", "duration_s", "evidence"]]
table(replicas.head(20)) if len(replicas) else HTML("<p>The evidence shows no chain replica.</p>")

# %% [markdown]
# A *finding* is a symptom or a change detected in the logs. `incident.to_frame()` lists all of them, with their
# evidence.

# %%
incident.plot()

# %%
findings = incident.to_frame()
selected = findings["episode"].isin(incident.episodes().query("selected").index)
table(findings.loc[selected, ["start", "duration_s", "component", "description"]].head(15))

# %% [markdown]
# ## Why?
#
# A cause ranks higher the more findings it explains. Its confidence depends on independent evidence. If a symptom
# ranks first, no rule knows the cause: look for it in `incident.anomalies()` and `incident.changes()`.

# %%
table(incident.causes()[["cause", "role", "confidence", "confidence_evidence"]].head(3).fillna(""))

# %% [markdown]
# Check the first cause against its log records and those of its symptoms. To see each record as it was written, add
# the `text` column.

# %%
table(incident.logs(cause=1)[["time", "message", "file", "line"]].head(30))

# %% [markdown]
# ## What changed?
#
# A change to the failing object or to a dependency, shortly before the onset, is the likely `trigger`.

# %%
changes = incident.changes()[["time", "description", "trigger", "undo"]]
table(changes.head(10)) if len(changes) else HTML("<p>The evidence shows no earlier change.</p>")

# %% [markdown]
# ## Explore the logs
#
# `incident.logs()` is a DataFrame. Filter it with `component=`, `program=`, `level=`, `contains=`, `since=` and
# `until=`, or with pandas. Which programs logged the most warnings and errors?

# %%
problems = incident.logs(level="warning")
counts = problems.groupby(["component", "program", "level"], observed=True, dropna=False).size()
table(counts.nlargest(10).reset_index(name="records"))

# %% [markdown]
# Drag across the timeline to zoom in, point at a bar to read its records, or search for text.

# %% tags=["varies"]
incident.widget("logs")

# %% [markdown]
# ## Confirm the cause
#
# The ranking is a proposal; the report should state your conclusion. Write it in the next cell:
#
# - `with_cause` takes a rank to confirm, a fault of the catalog such as `"machine-lost=worker-2"`, or your own words.
#   Its `evidence=` takes lines such as `["ethereum-0-0.log:22-23"]`, or rows of `incident.logs()`.
# - `without_cause` takes the ranks that you have ruled out.
# - `with_actions` adds your follow-up actions, and `without_action` removes a recommendation.
#
# For the example, the cell writes a cause. `fault=1` links the words to the first ranked cause, for its advice and
# its simulation.

# %%
final = incident  # to confirm the first cause: incident.with_cause(1)
if not LOGS:
    shutdown = incident.logs(contains="Low disk space")
    final = final.with_cause("Debug traces filled the volume of ethereum-0", fault=1, evidence=shutdown)
    final = final.with_actions("Write debug traces to a separate volume")
table(final.causes()[["cause", "confidence", "evidence"]].head(2).fillna(""))

# %% [markdown]
# ## Impact and next steps
#
# The first cause is simulated on this cluster, and a note says if that does not reproduce the symptoms.
# Without `SPEC`, whatever the logs do not state is assumed; the report lists those assumptions.

# %%
meshlab.load(incident.topology) if incident.topology else "The logs do not list the nodes; set SPEC."

# %%
final.outages()

# %%
final.counterfactuals()

# %% [markdown]
# How would another design have fared? For the example, the cell asks what the second replica was worth.

# %%
designs = {}  # your own clusters or spec files, by name
if not (LOGS or designs):
    design = meshlab.load(incident.topology)
    single = design.update("ethereum", replicas=1, machines=design["ethereum"].machines[:1])
    designs = {"one Ethereum replica": single}
final.counterfactuals(designs=designs) if designs else "Set designs to try your own."

# %%
final.actions()

# %% [markdown]
# ## Finish the report
#
# - `with_details` sets `title`, `owner`, `trigger`, `resolution` and `impact` (on customers).
# - `with_event` adds an entry to the timeline, in UTC.
# - `without_event` removes one, by its time or by words from its text.

# %%
if not LOGS:
    final = final.with_details(owner="Platform team", resolution="The volume was enlarged.")
    final = final.with_event("09:06", "On-call paged")
table(final.timeline())

# %% [markdown]
# ## Write the report
#
# The report is one self-contained file. Its first page has the summary, impact, timeline, cause and actions. A name
# ending in `.md` writes Markdown. `final.save(folder)` keeps the masked logs and your edits for the command line, and
# `meshlab.to_csv(incident.logs(), "logs.csv")` exports the records.

# %%
final.report(f"{OUT}/post-mortem.html")

# %% [markdown]
# This ends the example. On a real cluster, `meshlab observe` records an incident while it happens, and
# `meshlab incident collect` saves the logs afterwards. Set `LOGS` to the folder that either command writes, or to the
# recording of the [drill](05-day-two.ipynb), `"../out/incident-notebook"`.
#
# Next: update the [capacity plan](01-capacity-planning.ipynb) with what you have learned, or check [how accurate the
# simulator is](04-model-validation.ipynb).
