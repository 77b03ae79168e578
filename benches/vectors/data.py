"""The data sets that fit in memory. Each is made once, and kept in the user's cache as a .npy file."""

import gzip
import json
from collections.abc import Callable, Sequence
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
# Each set has so many vectors more than its rows, for the queries.
SEARCHES = 200
CLUSTER_DIMENSIONS = 128
# The standard deviation within a cluster. That of the centres is 1.
CLUSTER_NOISE = 0.5


def definitions() -> list[str]:
    """Returns each distinct definition of WordNet, without the examples that follow it."""
    folder = Shelf(CACHE).debian_files(["wordnet-base"]) / "usr/share/wordnet"
    lines = (line for part in ("noun", "verb", "adj", "adv") for line in (folder / f"data.{part}").read_text().splitlines())
    # The lines of the license begin with a space.
    glosses = (line.partition(" | ")[2] for line in lines if not line.startswith(" "))
    return sorted({gloss.partition('; "')[0].strip() for gloss in glosses} - {""})


def embedded(texts: Sequence[str], threads: int) -> Vectors:
    """Embeds texts as sentence-transformers does: the mean of the tokens' vectors, scaled to length 1."""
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
    tokens = [list(encoder.encode(text).ids) for text in texts]
    by_length: dict[int, list[int]] = {}
    for number, of_text in enumerate(tokens):
        by_length.setdefault(len(of_text), []).append(number)
    means: dict[int, Vectors] = {}
    for numbers in by_length.values():
        for first in range(0, len(numbers), BATCH_TEXTS):
            batch = numbers[first : first + BATCH_TEXTS]
            ids = np.array([tokens[number] for number in batch], dtype=np.int64)
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
            means.update(zip(batch, model.run(["last_hidden_state"], inputs)[0].mean(axis=1), strict=True))
    vectors = np.stack([means[number] for number in range(len(texts))])
    return (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype(np.float32)


def fashion() -> Vectors:
    """Returns the pixels of all 70,000 images of Fashion-MNIST."""
    folder = Shelf(CACHE).debian_files(["dataset-fashion-mnist"]) / "usr/share/datasets/fashion-mnist"
    files = (gzip.decompress((folder / f"{part}-images-idx3-ubyte.gz").read_bytes()) for part in ("train", "t10k"))
    pixels = np.concatenate([np.frombuffer(file, np.uint8, offset=IMAGE_HEADER_BYTES) for file in files])
    return pixels.reshape(-1, IMAGE_PIXELS).astype(np.float32)


def token_embeddings(model: str, count_max: int) -> Vectors:
    """Returns the first rows of a BERT model's table of tokens. Zero vectors have no cosine, and are left out."""
    from huggingface_hub import hf_hub_download

    # A safetensors file has the length of its header, the header in JSON, and the tensors.
    file = np.memmap(hf_hub_download(model, "model.safetensors"), np.uint8, "r")
    header_end = 8 + int.from_bytes(file[:8].tobytes(), "little")
    header = json.loads(file[8:header_end].tobytes())
    [tensor] = (found for name, found in header.items() if name.endswith("embeddings.word_embeddings.weight"))
    harness.expect(f"the type of the weights of {model}", tensor["dtype"], "F32")
    start, end = tensor["data_offsets"]
    vectors = np.array(file[header_end:][start:end].view("<f4").reshape(tensor["shape"])[:count_max])
    return vectors[vectors.any(axis=1)]


def cluster_centres(count: int) -> Vectors:
    return np.random.default_rng(5).standard_normal((count, CLUSTER_DIMENSIONS), np.float32)


def around(centres: Vectors, deviation: float, count: int, random: np.random.Generator) -> Vectors:
    """Returns random centres with Gaussian noise."""
    vectors = random.standard_normal((count, centres.shape[1]), np.float32)
    vectors *= deviation
    vectors += centres[random.integers(len(centres), size=count)]
    return vectors


def clusters() -> Vectors:
    return around(cluster_centres(30), CLUSTER_NOISE, 30_000 + SEARCHES, np.random.default_rng(6))


def groups(noise_length: float) -> Vectors:
    """Returns near duplicates of nine vectors of length 1."""
    centres = cluster_centres(9)
    centres /= np.linalg.norm(centres, axis=1, keepdims=True)
    return around(centres, noise_length / CLUSTER_DIMENSIONS**0.5, 9_000 + SEARCHES, np.random.default_rng(7))


# Each takes the number of threads that it may use.
MAKERS: dict[str, Callable[[int], Vectors]] = {
    "wordnet": lambda threads: embedded(definitions(), threads),
    "fashion": lambda _: fashion(),
    "bert": lambda _: token_embeddings("google-bert/bert-base-uncased", 50_000 + SEARCHES),
    "multilingual": lambda _: token_embeddings("sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2", 50_000 + SEARCHES),
    "clusters": lambda _: clusters(),
    "groups": lambda _: groups(0.3),
    "tight-groups": lambda _: groups(0.1),
}


def cached(name: str, make: Callable[[], Vectors]) -> Vectors:
    file = CACHE / f"{name}.npy"
    if not file.exists():
        print(f"preparing {file}, which can take several minutes", flush=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        unfinished = file.with_suffix(".unfinished.npy")
        np.save(unfinished, make())
        unfinished.rename(file)
    return np.load(file)


def shuffled(name: str, threads: int) -> Vectors:
    """Returns all vectors of a set in a fixed random order, so that any slice is a fair sample."""
    return cached(name, lambda: np.random.default_rng(1).permutation(MAKERS[name](threads)))
