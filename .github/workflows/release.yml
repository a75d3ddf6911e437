# Builds and publishes the release of a tag. See docs/development/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    # The program and the image get Debian 12's C library. The demo in the image needs namespaces and mounts.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make check-tag
      - run: make release-tools
      - run: make release
      - run: make check-release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/artefacts/amd64
          if-no-files-found: error
          retention-days: 7

  # Only this job may write to the repository, so it runs no code of the project or its dependencies.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Attach the files to the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        # The release exists already if the tag was created together with it, on GitHub's page.
        run: |
          if gh release view "$TAG" >/dev/null 2>&1; then
            gh release upload "$TAG" ./*
          else
            gh release create "$TAG" ./* --verify-tag --title "Pointsman ${TAG#v}" \
              --notes "Read CHANGELOG.md before you upgrade. SHA256SUMS has the checksums of all files."
          fi
