"""The application guard, which protects workloads while maintenance takes nodes down.

Start with `gate.ApplicationGate`. It reads the cluster into `applications.RunningApplications`, and applies `rule`
and `health`. `prediction` and `observation` give each application's expected and actual interruption.
"""
