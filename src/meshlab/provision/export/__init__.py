"""Export a plan for Terraform, Omni, Talos and kubectl (start with `files`), and its access policies (`policies`)."""
