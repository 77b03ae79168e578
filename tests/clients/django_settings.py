"""Settings of Django's suite: two servers, each with a database that is there already (--keepdb)."""

import os


def database(port: str) -> dict[str, object]:
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": os.environ["QUIRE_DATABASE"],
        "USER": "quire",
        "HOST": "127.0.0.1",
        "PORT": port,
        "TEST": {"NAME": os.environ["QUIRE_DATABASE"]},
    }


DATABASES = {name: database(port) for name, port in zip(("default", "other"), os.environ["QUIRE_PORTS"].split(","), strict=True)}
SECRET_KEY = "a key of tests"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "django_runner.Runner"
