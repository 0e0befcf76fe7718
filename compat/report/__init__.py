"""Report the results by client and feature: on a terminal, as JSON, and as an HTML page."""

from .html import write_html
from .json import write_json
from .terminal import show
from .totals import Report

__all__ = ["Report", "show", "write_html", "write_json"]
