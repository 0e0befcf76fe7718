name: Install the toolchains
description: Install Python, Go, Java, Node.js and micromamba. The runner already has Rust.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        # The wheel is tested on each version in tests/clusters/python_versions.py.
        python-version: "3.14"
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        check-latest: true
        cache-dependency-path: peers/**/go.sum
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
    - name: Install micromamba
      shell: bash
      run: |
        "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
        sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/micromamba
