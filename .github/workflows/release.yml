# Publishes a release for each tag vX.Y.Z: wheels, a source archive, checksums, release notes and a container image.
# See CONTRIBUTING.md#releasing.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

env:
  CIBUILDWHEEL: cibuildwheel==4.4.0

jobs:
  test:
    uses: ./.github/workflows/test.yml

  source:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: python -m tools.release notes "$GITHUB_REF_NAME" > notes.md
      - run: python -m pip install "setuptools>=77"
      - run: python -m tools.release archive dist
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: files-source
          path: dist

  wheels:
    needs: source
    strategy:
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 180
    env:
      MACOSX_DEPLOYMENT_TARGET: "11.0"
      PIP_PREFER_BINARY: "1"  # On an Intel Mac, the test of the wheel would otherwise compile cryptography and bcrypt.
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: python -m pip install "$CIBUILDWHEEL"
      - name: Build a mypyc wheel for each Python version
        run: python -m cibuildwheel --output-dir dist
      - name: Build the abi3 wheel for all Python versions
        run: python -m cibuildwheel --output-dir dist
        env:
          CIBW_BUILD: cp314-*
          CIBW_ENVIRONMENT: PYETCD_ENGINE=required PATH=$HOME/.cargo/bin:$PATH
      - uses: actions/upload-artifact@v7
        with:
          name: files-${{ matrix.machine }}
          path: dist

  image:
    needs: [test, source]
    strategy:
      matrix:
        include:
          - machine: ubuntu-24.04
            architecture: amd64
          - machine: ubuntu-24.04-arm
            architecture: arm64
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make images
      - name: Push the images
        env:
          TOKEN: ${{ github.token }}
          ARCHITECTURE: ${{ matrix.architecture }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          for variant in "" /etcd; do
            image="ghcr.io/${GITHUB_REPOSITORY,,}$variant:${GITHUB_REF_NAME#v}-$ARCHITECTURE"
            docker tag "pyetcd${variant/\//-}" "$image"
            docker push "$image"
          done

  publish:
    needs: [test, source, wheels, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - uses: actions/download-artifact@v8
        with:
          pattern: files-*
          path: dist
          merge-multiple: true
      - uses: actions/download-artifact@v8
        with:
          name: notes
      - run: python -m tools.release sums dist
      - name: Create the multi-architecture images
        run: |
          version="${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for image in "ghcr.io/${GITHUB_REPOSITORY,,}" "ghcr.io/${GITHUB_REPOSITORY,,}/etcd"; do
            docker buildx imagetools create --tag "$image:$version" --tag "$image:latest" "$image:$version-amd64" "$image:$version-arm64"
          done
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes.md
