# Part of `build`: the Python wheel, with the executable and the fixtures for pytest.

package-wheel() {
    install-executable "$work/wheel/pollux"
    install-licences "$work/wheel"
    POLLUX_BIN="$work/wheel/pollux" POLLUX_NOTICES="$work/wheel/THIRD-PARTY-LICENSES" \
        python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$finished" ./tests/kits/python
}
