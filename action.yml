name: malachi-model
description: Check the invariants of Malachi's broker protocol, or test a broker against it.
inputs:
  command:
    description: "`check`, or `conform run`."
    default: check
  arguments:
    description: "Options and arguments, as in a shell: `roll faults`, or `-- python3 adapter.py`."
    default: ""
  accept:
    description: "Exit codes that let the job pass, besides 0: `3` while an adapter lacks calls."
    default: ""
  python-version:
    description: The Python to install and run with.
    default: "3.13"
  artifact:
    description: The artifact that keeps the reports; empty to keep none.
    default: malachi-model
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: ${{ inputs.python-version }}
    - id: version
      shell: bash
      run: echo "hash=$(cat "$GITHUB_ACTION_PATH"/{requirements.lock,pyproject.toml} | sha256sum | cut -c 1-16)" >> "$GITHUB_OUTPUT"
    - uses: actions/cache@v5
      with:
        path: ~/.cache/pip
        key: malachi-model-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ steps.version.outputs.hash }}
    # A cache is never written twice, so each run saves its own and begins with the latest.
    - id: verdicts
      uses: actions/cache/restore@v5
      with:
        path: ~/.cache/malachi-model
        key: malachi-verdicts-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ github.job }}-${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: malachi-verdicts-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ github.job }}-
    - name: Install
      shell: bash
      run: |
        python3 -m venv "$RUNNER_TEMP/malachi-model"
        # Python compiles the few modules that are imported; pip would compile thousands.
        "$RUNNER_TEMP/malachi-model/bin/pip" install --quiet --disable-pip-version-check --no-compile \
          --constraint "$GITHUB_ACTION_PATH/requirements.lock" "$GITHUB_ACTION_PATH"
    - name: Run
      shell: bash
      env:
        COMMAND: ${{ inputs.command }}
        ARGUMENTS: ${{ inputs.arguments }}
        ACCEPT: ${{ inputs.accept }}
      run: |
        mkdir -p "$RUNNER_TEMP/malachi-reports"
        # Both are written by whoever writes the workflow, and are split as a shell splits them.
        eval "command=($COMMAND) arguments=($ARGUMENTS)"
        "$RUNNER_TEMP/malachi-model/bin/malachi-model" "${command[@]}" \
          --junit "$RUNNER_TEMP/malachi-reports/junit.xml" \
          --markdown "$GITHUB_STEP_SUMMARY" "${arguments[@]}" || {
            code=$?
            [[ " $ACCEPT " == *" $code "* ]] || exit "$code"
          }
    - if: ${{ always() && steps.verdicts.outcome == 'success' }}
      uses: actions/cache/save@v5
      with:
        path: ~/.cache/malachi-model
        key: ${{ steps.verdicts.outputs.cache-primary-key }}
    - if: ${{ always() && inputs.artifact != '' }}
      uses: actions/upload-artifact@v6
      with:
        name: ${{ inputs.artifact }}
        path: ${{ runner.temp }}/malachi-reports
        if-no-files-found: ignore
