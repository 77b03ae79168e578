#!/usr/bin/env bash
# warnings.sh CARGO-FLAGS…: fails if rustc or clippy (see compile-ours.sh) has anything to say of that build. Cargo says it again of what is up to date.
set -euo pipefail

cargo build "$@" --quiet --message-format json | python3 -c '
import json, sys

messages = [json.loads(line) for line in sys.stdin]
said = {message["message"]["rendered"] for message in messages if message["reason"] == "compiler-message"}
sys.exit("".join(sorted(said)) or None)'
