"""PostgreSQL's own regression files, statement by statement: `script` reads them as psql would, `session` sends them to a server."""
