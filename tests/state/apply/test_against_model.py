"""Request validation and the state machine return the same responses and errors as the reference model."""

from __future__ import annotations

from tests.state.apply.model_comparison import ModelComparison

TestTwins = ModelComparison.TestCase
