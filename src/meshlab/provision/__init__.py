"""Plan and execute cluster bring-up, maintenance and destruction.

A `Plan` is an explicit graph of steps that is built once and saved. The guard checks its safety, and the runner
executes it and records each step in a journal. Start at `bringup.plan_bringup`, `run.attach.start_or_attach`
and `plan.step.Step`.
"""
