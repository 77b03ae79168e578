"""How the store behind the slow proxy answers. A benchmark changes that while the proxy runs."""

import random

# `hang`: a request gets no answer. `refuse`: its connection is closed at once.
OUTAGES = ("hang", "refuse")


class Conditions:
    def __init__(self, latency_ms: float, seed: int = 1) -> None:
        self.latency_ms = latency_ms
        # Each request has this chance to be a straggler, whose first byte comes so much later.
        self.straggler_share, self.straggler_ms = 0.0, 0.0
        # one of OUTAGES, or empty
        self.outage = ""
        self.random = random.Random(seed)

    def change(self, values: dict[str, str]) -> None:
        for name, text in values.items():
            if name == "outage" and text in ("", *OUTAGES):
                self.outage = text
            elif name in ("latency_ms", "straggler_share", "straggler_ms"):
                setattr(self, name, float(text))
            else:
                raise ValueError(f"{name}={text} is no condition")

    def draws_straggler(self) -> bool:
        """Draws only while there are stragglers, so that the requests of earlier parts do not change which ones are late."""
        return self.straggler_share > 0 and self.random.random() < self.straggler_share
