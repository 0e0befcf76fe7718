"""The HTTP server, common assets and access control that the web UIs share."""
