# Each target makes its own virtual environment when there is none.
NEW_ENOUGH := -c 'import sys; sys.exit(sys.version_info < (3, 11))'
PYTHON ?= $(shell for p in python3 python3.14 python3.13 python3.12 python3.11; do \
            $$p $(NEW_ENOUGH) 2>/dev/null && echo $$p && break; done)
VENV ?= .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready

# What Python compiles is kept, also where the environment says otherwise: each command here starts many processes.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: demo docs compiled test test-busy test-long test-vendor test-talos crash-matrix lab bench field incidents fuzz lint lock wheel-check clean

# What is imported is compiled then; all the rest never.
PIP = $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile
INSTALLED := locks/installer.txt locks/dev.txt locks/counting.txt locks/compare.txt

# Every file in locks/ demands the hash of each package; what is not what was locked is not installed.
$(READY): pyproject.toml $(INSTALLED)
	@test -n "$(PYTHON)" && $(PYTHON) $(NEW_ENOUGH) || \
	  { echo "meshlab needs Python 3.11 or later; set its path: make PYTHON=/path/to/python3.12"; exit 2; }
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	@echo "installing meshlab into $(VENV) (once; a few minutes)"
	@$(PIP) --no-deps -r locks/installer.txt
	@$(PIP) --no-deps -r locks/dev.txt
	@$(PIP) --no-deps --no-build-isolation --editable .
	@$(call optional,counting) || \
	  echo "no model counter for this machine (optional; needed only for very large fault trees)"
	@$(call optional,compare) || \
	  echo "no CUDD for this machine (optional; needed only for one test and one benchmark)"
	@touch $@

# What not every machine can have: it may be missing, but a package that is not what was locked stops everything.
optional = $(PIP) --no-deps --no-build-isolation -r locks/$(1).txt 2>$(VENV)/$(1).log || \
	  { ! grep -q 'DO NOT MATCH THE HASHES' $(VENV)/$(1).log || { cat $(VENV)/$(1).log >&2; exit 1; }; false; }

demo: $(READY)
	@$(BIN)/meshlab demo

# Most tests wait for real processes, so it takes four files at a time to keep two cores busy; the longest come first (tests/conftest.py).
# ONLY is handed on: make test ONLY="tests/live -k tunnel".
PYTEST = $(BIN)/python -m pytest -q -n 4 --dist loadfile --no-loadscope-reorder $(ONLY)

# What each worker of the first run would compile for itself, a minute of each: the tests' imports, and the largest kernel.
compiled: $(READY)
	@$(BIN)/python -m pytest -q --collect-only >/dev/null || true  # what is wrong there, the tests tell
	@$(BIN)/python -c 'from meshlab.simulate.raft_groups.failovers import prepare; prepare()'

# With the long ones, as every change must pass them: make test WHICH="not nightly and not vendor".
WHICH ?= not long and not vendor
test: $(READY)
	@$(PYTEST) -m "$(WHICH)"

# Beside four spinning processes per processor: what is right there as well does not count on being quick.
test-busy: $(READY)
	@$(BIN)/python scripts/busy.py $(PYTEST) -m "$(WHICH)"

# A runner killed around every effect, and a thousand schedules: hours. `make test-long` draws a few of these kills.
crash-matrix: $(READY)
	@MESHLAB_CRASHES=all $(BIN)/python -m pytest -q -n 2 tests/provision/systems/aws/test_crash_matrix.py tests/provision/systems/aws/test_crash_schedules.py \
	  tests/provision/e2e/test_crash_whole_road.py tests/provision/guard/test_day_after_day.py
	@MESHLAB_CRASHES=all $(BIN)/python -m pytest -q tests/provision/e2e/test_breakages.py tests/provision/systems/vault/test_vault_resealed.py

# Whole roads: clusters brought up and destroyed, notebooks in a browser, packages installed, every script and benchmark.
test-long: $(READY)
	@$(PYTEST) -m long

# What we write and what stands in for others, judged by the vendors' own programs (docs/contributing.md says which, and how
# they are found): make test-vendor MESHLAB_TALOSCTL=/path/to/talosctl.
test-vendor: $(READY)
	@$(PYTEST) -m vendor

# WIPES the machines in SPEC, after listing their disks and asking for consent (docs/bring-up.md).
test-talos: $(READY)
	@$(BIN)/python tests/talos/rehearse.py "$(SPEC)" "$(TARGET)" --consent "$(CONSENT)" $(if $(filter 1,$(FULL)),--full)

# Strict and offline (mkdocs.yml); writes build/docs/index.html.
docs: $(READY)
	@NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build

lab: $(READY)
	@$(BIN)/meshlab lab

bench: $(READY)
	@$(BIN)/python benchmarks

# Public incidents, read and judged; it takes the published data in ../shared.
field: $(READY)
	@$(BIN)/python tests/incident/field.py

# Incidents that were kept (`meshlab incident keep`), read and judged again: old rank → new rank. KEPT says where, if not here.
incidents: $(READY)
	@$(BIN)/meshlab incident recheck $(or $(KEPT),$(wildcard incident* out),incidents)

# Spoils COUNT sound files and takes each as the commands do; a failure says how it is tried again. Then ten million
# bytes of spoiled lines for each reader of evidence.
fuzz: $(READY)
	@$(BIN)/python tests/fuzz/fuzz.py --count $(or $(COUNT),10000) --seed $(or $(SEED),1)
	@$(BIN)/python tests/fuzz/evidence.py

# Without ruff's cache: a module that came or went changes how others are judged, and the cache does not know.
lint: $(READY)
	@$(BIN)/ruff check --no-cache src tests benchmarks scripts notebooks/source
	@$(BIN)/ruff format --no-cache --check src tests benchmarks scripts notebooks/source
	@$(BIN)/mypy
	@$(BIN)/lint-imports --no-logo

# Takes uv and the package index; scripts/lock.py --upgrade takes newer versions.
lock:
	@$(PYTHON) scripts/lock.py

# Takes the package index: the built wheel alone, and with each extra, in environments of their own.
wheel-check: $(READY)
	@$(BIN)/python scripts/wheel_check.py

clean:
	rm -rf $(VENV) out build .mypy_cache .pytest_cache .ruff_cache .hypothesis
