"""Page servers are killed under load. `make page-kills` runs it: `__main__` kills, and `loads` has the clients."""
