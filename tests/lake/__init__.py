"""Other engines read Quire's tables and files, and get what Quire gives."""
