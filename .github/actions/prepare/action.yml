name: Prepare the container
description: Adds what the Makefile expects of a machine to the image rust:bookworm.

runs:
  using: composite
  steps:
    - name: Install micromamba, which fetches Helm, cargo-nextest and actionlint
      shell: bash
      env:
        ARCHIVE: micromamba-2.9.0-0.tar.bz2
        SHA256: 8761c382127e6363bd9e0a2451aa3ef90d071a79133f736e2f759a3bf13040dd
      run: |
        cd "$(mktemp -d)"
        curl -fsSLO "https://conda.anaconda.org/conda-forge/linux-64/$ARCHIVE"
        echo "$SHA256  $ARCHIVE" | sha256sum --check
        tar -xjf "$ARCHIVE" -C /usr/local bin/micromamba
    - name: Install Python
      shell: bash
      run: |
        micromamba create -y -p /opt/python --file .github/actions/prepare/python.lock
        echo /opt/python/bin >>"$GITHUB_PATH"
    # The checkout belongs to the runner's user. Without this, `pointsman --version` would not name the commit.
    - name: Let root use Git in the checkout
      shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
