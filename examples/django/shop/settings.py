"""Development settings. `shop` is both the project and its only app."""

import os
from pathlib import Path

QWERQ_BROKER = os.environ.get("QWERQ_BROKER", "localhost:9876")

DEBUG = True
SECRET_KEY = "only for development"
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": Path(__file__).parents[1] / "shop.sqlite3",
    }
}
