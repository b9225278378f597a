"""The pytest plugin that runs conformance scenarios as test items; inactive unless requested.

PYTEST_DONT_REWRITE: this module has no test assertions.

Pytest finds the plugin by its entry point once the project is installed. The code that runs
scenarios is loaded only if the run names an adapter or an adapter's configuration file.
"""

import pytest

JUDGING = "malachi_model.checker.conform.plugin.items"
CONFIG = "malachi-conform.toml"
"""The name of the configuration file. Pytest runs its scenarios if it is an argument."""
GROUP = "conformance of a broker (malachi-model)"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options and the ini keys that name an adapter and its configuration."""
    group = parser.getgroup("malachi-conform", GROUP)
    of_adapter = "test the frontend behind this adapter, with one test item for each scenario"
    group.addoption("--conform-adapter", metavar="COMMAND", help=of_adapter)
    of_config = f"take adapter, profiles, level and known failures from FILE [{CONFIG}]"
    group.addoption("--conform-config", metavar="FILE", help=of_config)
    parser.addini("conform_adapter", "the command that starts an adapter; see --conform-adapter")
    parser.addini("conform_config", "the configuration of an adapter; see --conform-config")


def pytest_configure(config: pytest.Config) -> None:
    """Load the plugin that runs scenarios, if this pytest run names an adapter."""
    if names_an_adapter(config):
        config.pluginmanager.import_plugin(JUDGING)


def names_an_adapter(config: pytest.Config) -> bool:
    """Return whether an option, the ini file or an argument names an adapter."""
    named = (
        config.getoption("conform_adapter"),
        config.getoption("conform_config"),
        config.getini("conform_adapter"),
        config.getini("conform_config"),
        *(each for each in config.args if each.partition("::")[0].endswith(CONFIG)),
    )
    return any(named)
