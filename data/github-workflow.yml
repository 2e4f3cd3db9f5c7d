# Checks what a pull request does to the cluster, and posts the answer as a comment.
name: meshlab
on: pull_request

permissions:
  contents: read
  pull-requests: write

env:
  # Relative to the root of the repository.
  SPEC: "cluster.yaml"
  # USD per month; optional. With a budget, every item in `meshlab cost` needs a price.
  BUDGET: ""
  # Where to install meshlab from: git+https://HOST/PATH@COMMIT, or the URL of a wheel. It is not on PyPI.
  MESHLAB_URL: ""

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    defaults:
      run:
        shell: bash
    steps:
      # This is the merge commit of the pull request. Its first parent is the base branch.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 2
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install meshlab
        run: pip install "meshlab @ ${MESHLAB_URL:?set it at the top of this workflow}"
      - name: Check the change
        run: |
          # The whole tree is needed, because a spec can name patches and tables beside it.
          base=$(mktemp -d)
          git worktree add --quiet --detach "$base" HEAD^1
          options=()
          if [ -f "$base/$SPEC" ]; then options+=(--against "$base/$SPEC"); fi
          if [ -n "$BUDGET" ]; then options+=(--budget "$BUDGET"); fi
          meshlab check "$SPEC" "${options[@]}" | tee "$RUNNER_TEMP/comment.md" "$GITHUB_STEP_SUMMARY"
      # A pull request from a fork has a read-only token. Its answer is in the job summary.
      - name: Comment
        if: ${{ !cancelled() && github.event.pull_request.head.repo.full_name == github.repository }}
        env:
          GH_TOKEN: ${{ github.token }}
          PULL_REQUEST: ${{ github.event.pull_request.html_url }}
        run: |
          if [ -s "$RUNNER_TEMP/comment.md" ]; then
            gh pr comment "$PULL_REQUEST" --body-file "$RUNNER_TEMP/comment.md"
          else
            gh pr comment "$PULL_REQUEST" --body "**meshlab could not check this change.** The job's log has the error."
          fi
