"""Report the results of a conformance test as JSON, JUnit XML or an HTML page."""

from .html import write_html
from .json import write_json
from .junit import write_junit
from .totals import Report

__all__ = ["Report", "write_html", "write_json", "write_junit"]
