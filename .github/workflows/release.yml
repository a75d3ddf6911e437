# Builds and publishes the release of a tag. See docs/development/releasing.md, which also says how
# each download is verified.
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
      image: rust:1.100-bookworm@sha256:ade39a710ef85f3506cffcfec3e8a24ba090badef1dff2fb798f71d878833fea
      options: --privileged --init
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make check-tag
      - run: make release-tools
      - run: make release
      - run: make check-release
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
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
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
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
