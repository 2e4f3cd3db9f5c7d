"""Plans as data: steps, dependencies, durations, diffs and previews. Start at `step.Step` and `plan.Plan`."""
