# Every target creates the virtual environment if it is missing.
# The lock files cover only the version in .python-version.
CHECK_VERSION := -c 'import sys; sys.exit(sys.version_info[:2] != (3, 14))'
PYTHON ?= $(shell for p in python3 python3.14; do $$p $(CHECK_VERSION) 2>/dev/null && echo $$p && break; done)
VENV ?= .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
TEST_READY := $(VENV)/.test-ready

# Always cache bytecode: these commands start many Python processes.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: demo docs test test-core test-all test-busy test-cluster cluster-programs test-slice test-long test-vendor test-talos crash-matrix lab bench incidents fuzz lint lint-platforms lock wheel wheel-check masking-accuracy clean

# --no-compile: most installed modules are never imported.
PIP = $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps
# uv does not read pip's settings, so pass on the package index that pip is configured to use.
PIP_INDEX = $${PIP_INDEX_URL:-$$($(BIN)/python -m pip config get global.index-url 2>/dev/null)}
WITH_INDEX = UV_INDEX_URL="$${UV_INDEX_URL:-$(PIP_INDEX)}"
UV = $(WITH_INDEX) $(BIN)/uv pip install --quiet --python $(BIN)/python --no-deps
LOCK_FILES := locks/installer.txt locks/dev.txt

# Install the packages $(1) with uv, or with pip if uv fails. Both check the hashes.
# To use only pip: make UV=false.
install = { $(UV) $(1) 2>$(VENV)/uv.log || { echo "using pip instead of uv; see $(VENV)/uv.log" >&2; $(PIP) $(1); }; }

$(READY): pyproject.toml $(LOCK_FILES)
	@test -n "$(PYTHON)" && $(PYTHON) $(CHECK_VERSION) || \
	  { echo "meshlab needs Python 3.14; set its path: make PYTHON=/path/to/python3.14"; exit 2; }
	@test ! -x $(BIN)/python || $(BIN)/python $(CHECK_VERSION) || \
	  { echo "$(VENV) has another version of Python than 3.14; delete that folder and run make again"; exit 2; }
	@echo "installing meshlab into $(VENV) (once)"
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	@$(PIP) -r locks/installer.txt
	@$(call install,--require-hashes -r locks/dev.txt)
	@$(call install,--no-build-isolation --editable .)
	@touch $@

# After a failed download, the other tests still run, and the next run tries again.
$(TEST_READY): $(READY) scripts/install_kubectl.py
	@$(BIN)/python scripts/install_kubectl.py && touch $@ || \
	  echo "kubectl could not be installed from conda-forge; the tests that need it fail unless it is on PATH"

demo: $(READY)
	@$(BIN)/meshlab demo

# With the long tests, which CI also runs: make test WHICH="not nightly and not vendor".
QUICK := not long and not nightly and not vendor
WHICH ?= $(QUICK)

# Long tests wait for real processes, so four workers keep two cores busy. The longest files start first (tests/conftest.py).
# ONLY is passed to pytest: make test ONLY="tests/live -k tunnel". SLOWEST is the number of slow tests to list.
WORKERS = 4
SLOWEST ?= 5
PYTEST = $(BIN)/python -m pytest -q -n $(WORKERS) --dist loadfile --no-loadscope-reorder --durations=$(SLOWEST) $(ONLY)

# Quick tests seldom wait, and every worker collects the whole suite. With more cores: make test WORKERS=4.
ifeq ($(WHICH),$(QUICK))
test: WORKERS = 2
endif
test: $(TEST_READY)
	@$(PYTEST) -m "$(WHICH)"

# The tests of the twelve calls in docs/core.md, including their long tests.
CORE_TESTS := design_check cluster_results chain_table chain_answers own_cluster project cluster_edits \
  bind plan_and_run status_chains status_problems load_incident
test-core: WORKERS = 2
test-core: $(TEST_READY)
	@$(PYTEST) -m "not nightly and not vendor and not embedded" $(CORE_TESTS:%=tests/api/test_%.py)

# Run with four busy loops per CPU, to find tests that depend on host speed.
test-busy: $(TEST_READY)
	@$(BIN)/python scripts/busy.py $(PYTEST) -m "$(WHICH)"

# Kill the runner around every side effect, and run 1,000 random schedules. Takes hours; `make test-long` runs a sample.
crash-matrix: $(TEST_READY)
	@MESHLAB_CRASHES=all $(BIN)/python -m pytest -q -n 2 tests/provision/systems/aws/test_crash_matrix.py tests/provision/systems/aws/test_crash_schedules.py \
	  tests/provision/e2e/test_crash_lifecycle.py tests/provision/guard/test_maintenance_sequences.py
	@MESHLAB_CRASHES=all $(BIN)/python -m pytest -q tests/provision/e2e/test_breakages.py tests/provision/systems/vault/test_vault_kms_migration.py

# End-to-end tests: bring-up and destroy, notebooks in a browser, installation, and every script and benchmark.
test-long: $(TEST_READY)
	@$(PYTEST) -m "long or (nightly and not vendor)"

# Tests on real kubelets (contributing/guide.md). They need root, and download their programs into build/cluster.
# Each worker starts a cluster. They run apart from the other tests, because a worker moves into its cluster's network.
CLUSTER_WHICH ?= not nightly
test-cluster: $(TEST_READY)
	@$(BIN)/python -m pytest -q -n 3 --dist loadscope --no-loadscope-reorder --durations=$(SLOWEST) \
	  -m "$(CLUSTER_WHICH)" $(or $(ONLY),tests/cluster)

# Download these programs ahead of the tests. CI does this while other tests run.
cluster-programs: $(READY)
	@PYTHONPATH=tests $(BIN)/python -c 'from support.real_cluster.programs import install; install()'

# The slice of the nightly tests that this commit selects. SLICE is passed to the script: a slice's name, --list or --all.
test-slice: $(TEST_READY)
	@$(BIN)/python scripts/nightly_slice.py $(SLICE)

# Check generated configuration and the emulators against the vendors' programs, which tests/support/needs.py lists:
# make test-vendor MESHLAB_TALOSCTL=/path/to/talosctl.
test-vendor: $(TEST_READY)
	@PATH="$$PATH$(if $(MESHLAB_VENDOR_BIN),:$(MESHLAB_VENDOR_BIN))" $(PYTEST) -m vendor

# Every test, including nightly and vendor tests. Run it before a release.
test-all: $(TEST_READY)
	@status=0; $(PYTEST) -m "not vendor" || status=$$?; $(MAKE) --no-print-directory -k test-vendor test-cluster CLUSTER_WHICH= && exit $$status

# WIPES the machines in SPEC, after listing their disks and asking for consent (docs/bring-up.md).
test-talos: $(READY)
	@$(BIN)/python tests/talos/rehearse.py "$(SPEC)" "$(TARGET)" --consent "$(CONSENT)" $(if $(filter 1,$(FULL)),--full)

# Strict and offline (mkdocs.yml); writes build/docs/index.html.
docs: $(READY)
	@NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build

lab: $(READY)
	@$(BIN)/meshlab lab

bench: $(TEST_READY)
	@$(BIN)/python benchmarks

# Reanalyze incidents saved with `meshlab incident keep`, and print the old and new rank. KEPT names another folder.
incidents: $(READY)
	@$(BIN)/meshlab incident recheck $(or $(KEPT),$(wildcard incident* out),incidents)

# Corrupt COUNT valid files and load each as the commands do; a failure prints how to reproduce it.
# Then feed 10 MB of corrupted lines to each log parser.
fuzz: $(READY)
	@$(BIN)/python tests/fuzz/fuzz.py --count $(or $(COUNT),10000) --seed $(or $(SEED),1)
	@$(BIN)/python tests/fuzz/evidence.py

# --no-cache: adding or removing a module changes the import order of others, which ruff's cache misses.
lint: $(READY)
	@$(BIN)/ruff check --no-cache src tests benchmarks scripts notebooks/source
	@$(BIN)/ruff format --no-cache --check src tests benchmarks scripts notebooks/source
	@$(BIN)/mypy
	@$(BIN)/lint-imports --no-logo

# Type-check for systems that the tests do not run on. The emulator and validation do not support Windows.
lint-platforms: $(READY)
	@$(BIN)/mypy --platform darwin --no-warn-unreachable --cache-dir .mypy_cache/darwin
	@$(BIN)/mypy --platform win32 --no-warn-unreachable --cache-dir .mypy_cache/win32 \
	  --exclude 'meshlab/(emulate|validation)/' --follow-imports silent

# Needs a package index. scripts/lock.py --upgrade selects newer versions.
lock: $(READY)
	@$(BIN)/python scripts/lock.py

wheel: $(READY)
	@$(BIN)/python -m hatchling build --clean --target wheel --directory build/dist

# Install the built wheel alone and with each extra, in separate environments. Needs a package index.
# CHECK is passed to the script: make wheel-check CHECK="--lowest jobs".
wheel-check: $(READY)
	@$(WITH_INDEX) $(BIN)/python scripts/wheel_check.py $(CHECK)

# Let gitleaks judge the masking of secrets. Needs Go and its module proxy.
masking-accuracy: $(READY)
	$(BIN)/python scripts/masking_accuracy.py

clean:
	rm -rf $(VENV) out build .mypy_cache .pytest_cache .ruff_cache .hypothesis
