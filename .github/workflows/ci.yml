# Runs each part of .ci/run as a job of its own. `long` runs once a week, and `longest` once a month.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 0"
    - cron: "17 9 1 * *"
  workflow_dispatch:
    inputs:
      tier:
        description: Enter `long` or `longest` to run that tier instead of the default parts
        type: string

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        env:
          WHICH: >-
            ${{ inputs.tier
            || (github.event.schedule == '17 9 1 * *' && 'longest')
            || (github.event.schedule && 'long')
            || '' }}
        run: |
          parts=$(.ci/run --list ${WHICH:+"$WHICH"} | sed 's/.*/"&"/' | paste -sd , -)
          echo "parts=[$parts]" >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: ${{ startsWith(matrix.part, 'longest-') && 360 || 45 }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # some tests read earlier commits
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: requirements.lock
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
