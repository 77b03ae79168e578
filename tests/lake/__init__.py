"""Other engines read Quire's tables and files, and get what Quire gives. Quire reads their files, and gets what they give."""

import os

# Every client here is given its endpoint and keys. AWS's libraries must not ask a cloud's metadata service for more.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
