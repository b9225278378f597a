name: malachi-model
description: Check the invariants of Malachi's broker protocol, or test and model-check a broker.
inputs:
  command:
    description: "`check`, `prove`, `conform run` or `conform live`. `check` and `conform run` read your malachi-conform.toml."
    default: check
  arguments:
    description: "Options and arguments, as in a shell: `roll faults`, or `-- python3 adapter.py`."
    default: ""
  accept:
    description: "Exit codes that let the job pass, besides 0: `3` while an adapter lacks calls."
    default: ""
  python-version:
    description: The Python that runs malachi-model. Adapters and later steps keep the job's own.
    default: "3.14"
  artifact:
    description: The artifact that keeps the reports; empty to keep none. A matrix adds the job to it.
    default: malachi-model
runs:
  using: composite
  steps:
    - id: python
      uses: actions/setup-python@v6
      with:
        python-version: ${{ inputs.python-version }}
        update-environment: false
    - id: names
      shell: bash
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        ARTIFACT: ${{ inputs.artifact }}
        JOB: ${{ github.job }}-${{ strategy.job-index }}
        JOBS: ${{ strategy.job-total }}
        CALL: ${{ inputs.command }} ${{ inputs.arguments }}
      run: |
        if [[ $RUNNER_OS == Windows ]]; then
          echo "::error::malachi-model does not run on Windows: choose a Linux runner for this job"
          exit 2
        fi
        # In a container, this Python is not where it was built, and does not find its library.
        "$PYTHON" -c '' 2> /dev/null ||
          export LD_LIBRARY_PATH=${PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
        hash=$(cat "$GITHUB_ACTION_PATH"/{requirements.lock,pyproject.toml} |
          "$PYTHON" -c 'import hashlib, sys; print(hashlib.sha256(sys.stdin.buffer.read()).hexdigest()[:16])')
        if ((${JOBS:-1} > 1)); then ARTIFACT=$ARTIFACT-$JOB; fi
        # A job may use the action twice, and each use needs its own key for the cache.
        call=$(cksum <<< "$CALL")
        printf '%s\n' "hash=$hash" "job=$JOB-${call%% *}" "artifact=$ARTIFACT" "spare=$ARTIFACT-$RANDOM$RANDOM" \
          "libraries=$LD_LIBRARY_PATH" >> "$GITHUB_OUTPUT"
    - uses: actions/cache@v5
      with:
        path: ~/.cache/pip
        key: malachi-model-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ steps.names.outputs.hash }}
    # A cache is never written twice, so each run saves its own and begins with the latest.
    - id: verdicts
      uses: actions/cache/restore@v5
      with:
        path: ~/.cache/malachi-model
        key: malachi-verdicts-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ steps.names.outputs.job }}-${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: malachi-verdicts-${{ runner.os }}-${{ runner.arch }}-${{ inputs.python-version }}-${{ steps.names.outputs.job }}-
    - name: Install
      shell: bash
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        LD_LIBRARY_PATH: ${{ steps.names.outputs.libraries }}
      run: |
        # Saving a folder that does not exist gives a warning, and not every command makes this one.
        mkdir -p ~/.cache/malachi-model
        "$PYTHON" -m venv "$RUNNER_TEMP/malachi-model"
        # Python compiles the few modules that are imported; pip would compile thousands.
        "$RUNNER_TEMP/malachi-model/bin/pip" install --quiet --disable-pip-version-check --no-compile \
          --cache-dir ~/.cache/pip --constraint "$GITHUB_ACTION_PATH/requirements.lock" "$GITHUB_ACTION_PATH"
    # A report names the invariants that were edited since the base, which a shallow clone lacks.
    - name: Fetch the base
      shell: bash
      run: |
        cd "$GITHUB_ACTION_PATH"
        git ls-files --error-unmatch reference > /dev/null 2>&1 || cd "${GITHUB_WORKSPACE:-$OLDPWD}"
        if [[ -f reference/__init__.py && $(git rev-parse --is-shallow-repository 2> /dev/null) == true ]]; then
          base=${GITHUB_BASE_REF:-HEAD}
          for commits in "$(git rev-parse HEAD)" "+${GITHUB_BASE_REF:+refs/heads/}$base:refs/remotes/origin/$base"; do
            GIT_TERMINAL_PROMPT=0 git fetch --quiet --no-tags --depth=100 origin "$commits" ||
              echo "::warning::the base cannot be fetched, so reports may name no edit: check out with fetch-depth: 0"
          done
        fi
    - name: Run
      shell: bash
      env:
        COMMAND: ${{ inputs.command }}
        ARGUMENTS: ${{ inputs.arguments }}
        ACCEPT: ${{ inputs.accept }}
        LD_LIBRARY_PATH: ${{ steps.names.outputs.libraries }}
      run: |
        mkdir -p "$RUNNER_TEMP/malachi-reports"
        export MALACHI_LIVE_OUT=$RUNNER_TEMP/malachi-reports
        # Both are written by whoever writes the workflow, and are split as a shell splits them.
        # Each is on lines of its own, so that it can end with a comment.
        printf -v words 'command=(\n%s\n)\narguments=(\n%s\n)' "$COMMAND" "$ARGUMENTS"
        if ! "$BASH" -n <<< "$words" 2> /dev/null; then
          echo "::error::the inputs 'command' and 'arguments' are split as in a shell: close each quote, and quote ( ) ; & | < >"
          exit 2
        fi
        eval "$words"
        accepted=${ACCEPT//[][,[:space:]]/ }
        if [[ $accepted == *[^0-9\ ]* ]]; then
          echo "::error::the input 'accept' takes exit codes, such as: 3, 4"
          exit 2
        fi
        "$RUNNER_TEMP/malachi-model/bin/malachi-model" "${command[@]}" \
          --junit "$RUNNER_TEMP/malachi-reports/junit.xml" \
          --markdown "$GITHUB_STEP_SUMMARY" "${arguments[@]}" || {
            code=$?
            if [[ " $accepted " != *" $code "* ]]; then
              echo "malachi-model ended with $code, which the input 'accept' does not list"
              exit "$code"
            fi
          }
    - if: ${{ always() && steps.verdicts.outcome == 'success' }}
      uses: actions/cache/save@v5
      with:
        path: ~/.cache/malachi-model
        key: ${{ steps.verdicts.outputs.cache-primary-key }}
    - id: reports
      if: ${{ always() && inputs.artifact != '' && steps.names.outcome == 'success' }}
      continue-on-error: true
      uses: actions/upload-artifact@v6
      with:
        name: ${{ steps.names.outputs.artifact }}
        path: ${{ runner.temp }}/malachi-reports
        if-no-files-found: ignore
    # A name can be used once in a run, and another job or step may have taken it.
    - if: ${{ always() && steps.reports.outcome == 'failure' }}
      uses: actions/upload-artifact@v6
      with:
        name: ${{ steps.names.outputs.spare }}
        path: ${{ runner.temp }}/malachi-reports
        if-no-files-found: ignore
