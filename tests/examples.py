"""How many examples a property test tries: `make test` two fifths of what `make test-all` does."""

from __future__ import annotations

from hypothesis import HealthCheck, settings

USUAL = 100


def load_profiles() -> None:
    """Seed all of them; ``--hypothesis-profile=long`` tries fifty times as many, and others each time."""
    heavy = [HealthCheck.too_slow, HealthCheck.data_too_large]
    settings.register_profile(
        "modest", max_examples=USUAL, derandomize=True, deadline=None, suppress_health_check=heavy
    )
    settings.register_profile("brief", settings.get_profile("modest"), max_examples=40)
    settings.register_profile("long", settings.get_profile("modest"), max_examples=5000, derandomize=False)
    settings.load_profile("modest")


def examples(usual: int) -> int:
    """Return how many the present profile wants of a test that usually tries so many."""
    return usual * settings().max_examples // USUAL
