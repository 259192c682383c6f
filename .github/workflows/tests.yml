# Runs one test command on a fresh Debian 12. gate.yml and extended.yml call it.
name: tests

on:
  workflow_call:
    inputs:
      name:
        description: Names the artifact with the logs.
        type: string
        required: true
      command:
        type: string
        required: true
      micromamba:
        description: Without it, the tests that need other releases of Redis, MinIO or Helm are skipped.
        type: boolean
        default: false

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: debian:12
      # Fault injection mounts file systems and creates network namespaces.
      options: --privileged --init
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The upgrade tests build earlier releases from the history.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        if: inputs.micromamba
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - name: Test
        env:
          COMMAND: ${{ inputs.command }}
        run: sh -c "$COMMAND"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ inputs.name }}
          path: |
            build/test-logs/
            build/fuzz/failures/
            build/jepsen/seed-*/report.html
