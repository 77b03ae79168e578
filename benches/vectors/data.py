"""The two data sets of real vectors. Each is made once, and kept in the user's cache as a .npy file."""

import gzip
from collections.abc import Callable
from typing import TypeAlias

import harness
import numpy as np
from harness import Shelf
from numpy.typing import NDArray

Vectors: TypeAlias = NDArray[np.float32]

CACHE = harness.CACHE / "vectors"
MODEL = "Xenova/all-MiniLM-L6-v2"
MODEL_TOKENS_MAX = 256
BATCH_TEXTS = 32
IMAGE_HEADER_BYTES = 16
IMAGE_PIXELS = 28 * 28


def definitions() -> list[str]:
    """Returns each distinct definition of WordNet, without the examples that follow it."""
    folder = Shelf(CACHE).debian_files(["wordnet-base"]) / "usr/share/wordnet"
    lines = (line for part in ("noun", "verb", "adj", "adv") for line in (folder / f"data.{part}").read_text().splitlines())
    # The lines of the license begin with a space.
    glosses = (line.partition(" | ")[2] for line in lines if not line.startswith(" "))
    return sorted({gloss.partition('; "')[0].strip() for gloss in glosses} - {""})


def wordnet(threads: int) -> Vectors:
    """Embeds the definitions as sentence-transformers does: the mean of the tokens' vectors, scaled to length 1."""
    # These libraries are slow to import, and only the first run needs them.
    import onnxruntime
    from huggingface_hub import hf_hub_download
    from tokenizers import Tokenizer, Truncation

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding, tokenizer.truncation = None, Truncation(max_length=MODEL_TOKENS_MAX)
    encoder = tokenizer.compile()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = threads
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"), options)
    # Texts with equally many tokens share a batch, so none is padded.
    by_length: dict[int, list[list[int]]] = {}
    for text in definitions():
        tokens = list(encoder.encode(text).ids)
        by_length.setdefault(len(tokens), []).append(tokens)
    means = []
    for texts in by_length.values():
        for first in range(0, len(texts), BATCH_TEXTS):
            ids = np.array(texts[first : first + BATCH_TEXTS], dtype=np.int64)
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
            means.append(model.run(["last_hidden_state"], inputs)[0].mean(axis=1))
    vectors = np.concatenate(means)
    return (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype(np.float32)


def fashion(_threads: int) -> Vectors:
    """Returns the pixels of all 70,000 images of Fashion-MNIST."""
    folder = Shelf(CACHE).debian_files(["dataset-fashion-mnist"]) / "usr/share/datasets/fashion-mnist"
    files = (gzip.decompress((folder / f"{part}-images-idx3-ubyte.gz").read_bytes()) for part in ("train", "t10k"))
    pixels = np.concatenate([np.frombuffer(file, np.uint8, offset=IMAGE_HEADER_BYTES) for file in files])
    return pixels.reshape(-1, IMAGE_PIXELS).astype(np.float32)


MAKERS: dict[str, Callable[[int], Vectors]] = {"wordnet": wordnet, "fashion": fashion}


def shuffled(name: str, threads: int) -> Vectors:
    """Returns all vectors of a set in a fixed random order, so that any slice is a fair sample."""
    file = CACHE / f"{name}.npy"
    if not file.exists():
        print(f"preparing {file}, which can take several minutes", flush=True)
        vectors, unfinished = MAKERS[name](threads), file.with_suffix(".unfinished.npy")
        np.save(unfinished, np.random.default_rng(1).permutation(vectors))
        unfinished.rename(file)
    return np.load(file)
