# Runs every part of tests/run daily, with new random seeds. A failure opens an issue instead of blocking a change.
name: extended

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  extended:
    # A fork runs it only on request.
    if: github.event_name != 'schedule' || !github.event.repository.fork
    strategy:
      fail-fast: false
      matrix:
        # tests/runner/test_runner.py compares this list with the parts that exist.
        part: [format, tidy, lint, analyzer, build, unit, sim, seeds, mutants.core, mutants.shards,
               sanitize.unit, sanitize.cluster, sanitize.search, sanitize.server,
               tsan, arm64, fuzz, client, cluster.faults, cluster.tools,
               cluster.operations, cluster.upgrades, cluster.redis, cluster.copies, cluster.features,
               known-issues, power, soak, compat.redis, compat.clients, compat.queues,
               compat.agents, compat.split.clients, compat.split.queues,
               deploy.local, deploy.packages, kubernetes.upgrades, kubernetes.disasters,
               jepsen, jepsen-unit, gray.plain, gray.shards, bench-smoke]
    uses: ./.github/workflows/tests.yml
    with:
      name: ${{ matrix.part }}
      command: tests/run --extended ${{ matrix.part }}
      clients: ${{ startsWith(matrix.part, 'compat.') }}

  report:
    needs: extended
    if: failure() && github.event_name == 'schedule'
    runs-on: ubuntu-latest
    permissions:
      issues: write
    steps:
      - name: Open an issue, or comment on the open one
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          RUN: ${{ github.server_url }}/${{ github.repository }}/actions/runs/${{ github.run_id }}
        run: |
          title='The extended tests fail'
          body="At $GITHUB_SHA: $RUN. The output of each part begins with its seed."
          number=$(gh issue list --search "\"$title\" in:title" --json number --jq '.[0].number // empty')
          if [ -n "$number" ]; then
            gh issue comment "$number" --body "$body"
          else
            gh issue create --title "$title" --body "$body"
          fi
