"""Communication with the other members: connections, requests, snapshot transfers and leader changes."""
