# malachi-model: every target sets up what it needs, and is safe to repeat.
PYTHON ?= $(shell command -v python$(file < .python-version))
# If the machine lacks that release, as Debian 12 does, uv fetches it.
WITH_UV := python3 -m venv .cache/uv \
	&& .cache/uv/bin/pip install --quiet --constraint requirements.lock uv \
	&& .cache/uv/bin/uv venv --quiet --clear --seed .venv
BIN := .venv/bin
# Two stages: the command with its own dependencies, and then all tools for development.
PLAIN := .venv/.ready
READY := .venv/.tools
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check
# Tests start hundreds of programs: without byte code, each would compile every edited module again.
PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest --numprocesses 2 --dist worksteal
# TESTS has further arguments for pytest, such as a folder, and CHECK has those for `check`.

.DEFAULT_GOAL := help
.PHONY: help setup check record test test-slow test-long test-all mutants lint format bench clean

help: ## show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: $(READY) ## make .venv with the pinned packages and the command malachi-model in it

$(PLAIN): requirements.lock pyproject.toml
	@test -e $@ || rm -rf .venv # a setup that was cut off begins anew
	@test -x $(BIN)/python || { $(if $(PYTHON),$(PYTHON) -m venv --clear .venv,$(WITH_UV)); }
	@rm -f $@
	$(PIP) --constraint requirements.lock --editable .
	$(BIN)/python -m compileall -q -x /tests/ spec reference checker extensions src/malachi_model/*.py
	@touch $@

$(READY): $(PLAIN)
	@rm -f $(PLAIN) $@ # so that this too begins anew if it is cut off
	$(PIP) --requirement requirements.lock
	@touch $(PLAIN) $@

check: $(PLAIN) ## search the default scopes: the main job
	$(BIN)/malachi-model check $(CHECK)

record: $(READY) ## after an edit that breaks nothing: write sizes, proof, pictures, pages and golden text
	$(BIN)/python -m tests.record $(STATES)
	$(PYTEST) --update-golden

test: $(READY) ## run the quick tests: every command, chapter and invariant
	$(PYTEST) -m "not slow" $(TESTS)

test-slow: $(READY) ## run only the slow tests: samples of the sweeps, other languages, the browser
	$(PYTEST) -m "slow and not long" $(TESTS)

test-long: $(READY) ## run the rest of the sweeps: every defect, scope and seed
	$(PYTEST) -m "long and not longest" --verbose --durations=20 -o faulthandler_timeout=10800 $(TESTS)

test-all: $(READY) ## run the quick tests, then the slow ones
	$(MAKE) --no-print-directory test
	$(MAKE) --no-print-directory test-slow

mutants: $(READY) ## see that tests or searches notice a fixed sample of changes to the reference
	$(BIN)/malachi-model mutants --sample 100

lint: $(READY) ## ruff, mypy, codespell
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/codespell

format: $(READY) ## let ruff write the layout
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

bench: $(READY) ## time replay and search, then race a small budget against TLC
	$(BIN)/python -m bench.speed.replay_and_search
	$(BIN)/python -m bench.peers.machine --race machine-repaired:produce=2,roll=1

clean: ## remove what setup and the tools made
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist
