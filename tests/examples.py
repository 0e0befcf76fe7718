"""Hypothesis profiles, which set the number of examples per property test.

`make test` runs 40% of the examples that `make test-all` runs.
"""

from __future__ import annotations

from hypothesis import HealthCheck, settings

DEFAULT_EXAMPLES = 100


def load_profiles() -> None:
    """Register the profiles. All use a fixed seed except ``long``, which runs 50 times as many random examples."""
    heavy = [HealthCheck.too_slow, HealthCheck.data_too_large]
    settings.register_profile(
        "modest", max_examples=DEFAULT_EXAMPLES, derandomize=True, deadline=None, suppress_health_check=heavy
    )
    settings.register_profile("brief", settings.get_profile("modest"), max_examples=40)
    settings.register_profile("long", settings.get_profile("modest"), max_examples=5000, derandomize=False)
    settings.load_profile("modest")


def examples(usual: int) -> int:
    """Scale a test's usual number of examples to the current profile."""
    return usual * settings().max_examples // DEFAULT_EXAMPLES
