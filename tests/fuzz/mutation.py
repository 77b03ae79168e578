"""Changes samples: at random, but the same for a seed."""

import random

# What parsers have a special case for, or should have.
TOKENS = [
    *(b"0", b"-1", b"1e400", b"9223372036854775808", b"-32769", b"4294967296", b"infinity", b"-infinity", b"NaN", b"BC", b"epoch", b"24:00:00"),
    *(b"''", b"'", b'"', b"\\", b"\\N", b"\\.", b"\\x", b"{", b"}", b"[", b"]", b"(", b")", b",", b";", b"::", b"/*", b"--", b"$$", b"$1", b"\t"),
    *(b"\n", b"\r\n", b"\x00", b"\xff", b"\xf0\x9f\x98\x80", b"\xc3", b"NULL", b"SELECT", b"FROM", b"AS", b"ANY", b"ARRAY", b"CASE", b"ONLY"),
    *(b"\x00\x00\x00\x00", b"\xff\xff\xff\xff", b"\x7f\xff\xff\xff", b"\x80\x00\x00\x00"),
]
CHANGES_MAX = 4
# Of a repeated part: enough for what is nested too deep, and not for what is merely long.
REPEATS = [2, 3, 10, 100, 2000]
BYTES_MAX = 1 << 16


def mutated(sample: bytes, samples: list[bytes], rng: random.Random) -> bytes:
    """A sample with a few changes; sometimes as it is."""
    out = bytearray(sample)
    for _ in range(rng.randint(0, CHANGES_MAX)):
        at = rng.randint(0, len(out))
        end = min(len(out), at + rng.choice([1, 1, 2, 4, 16]))
        match rng.randrange(7):
            case 0:
                del out[at:end]
            case 1:
                out[at:at] = rng.choice(TOKENS)
            case 2:
                out[at:end] = rng.choice(TOKENS)
            case 3 if at < len(out):
                out[at] ^= 1 << rng.randrange(8)
            case 4:
                out[at:end] = bytes(out[at:end]) * rng.choice(REPEATS)
            case 5:
                other = rng.choice(samples)
                begin = rng.randint(0, len(other))
                out[at:at] = other[begin : begin + rng.choice([2, 8, 32])]
            case _:
                out[at:end] = bytes(rng.randrange(256) for _ in range(end - at))
    return bytes(out[:BYTES_MAX])


def overwritten(sample: bytes, rng: random.Random) -> bytes:
    """A sample with a few changes that keep its length, for formats with offsets."""
    out = bytearray(sample)
    for _ in range(rng.randint(1, CHANGES_MAX)):
        at = rng.randrange(len(out))
        new = rng.choice([bytes([out[at] ^ 1 << rng.randrange(8)]), rng.randbytes(1), b"\0", b"\xff" * 4, b"\xff\xff\xff\x7f"])
        out[at : at + len(new)] = new
    return bytes(out[: len(sample)])


def words_mutated(sample: str, samples: list[str], rng: random.Random) -> str:
    """Changes a sample word by word: what comes out has the look of a statement."""
    words = sample.split(" ")
    for _ in range(rng.randint(1, CHANGES_MAX)):
        at = rng.randrange(len(words))
        other = rng.choice(samples).split(" ")
        begin = rng.randrange(len(other))
        match rng.randrange(5):
            case 0 if len(words) > 1:
                del words[at]
            case 1:
                words[at:at] = other[begin : begin + rng.choice([1, 2, 6])]
            case 2:
                words[at] = other[begin]
            case 3:
                words[at : at + 3] = words[at : at + 3] * rng.choice(REPEATS[:4])
            case _:
                second = rng.randrange(len(words))
                words[at], words[second] = words[second], words[at]
    return " ".join(words)[:BYTES_MAX]
