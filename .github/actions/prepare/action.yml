name: Prepare the container
description: Adds what the Makefile expects of a machine to the image rust:bookworm.

runs:
  using: composite
  steps:
    - name: Install micromamba, which fetches Helm, cargo-nextest and actionlint
      shell: bash
      run: |
        curl -fsSL https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2 |
          tar -xj -C /usr/local bin/micromamba
    - name: Install Python
      shell: bash
      run: |
        micromamba create -y -q -p /opt/python --override-channels -c conda-forge "python=$(cat .python-version)" pip
        echo /opt/python/bin >>"$GITHUB_PATH"
    # The checkout belongs to the runner's user. Without this, `pointsman --version` would not name the commit.
    - name: Let root use Git in the checkout
      shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
