"""The state that a team shares in an S3 bucket. Each operator works on a local copy of it."""
