"""`quire load` reads files as people have them, and gets the values that pandas or DuckDB get with the right options."""
