"""Django's ORM, with a persistent connection for each worker. A round stands for a request."""

import os
from urllib.parse import unquote, urlsplit

import django
from django.conf import settings
from django.db import close_old_connections, models, transaction

from rounds import run_workers

# Since 4.2, Django prefers psycopg 3, which numbers the levels differently.
if django.VERSION >= (4, 2):
    from psycopg import IsolationLevel

    REPEATABLE_READ = IsolationLevel.REPEATABLE_READ
else:
    from psycopg2.extensions import ISOLATION_LEVEL_REPEATABLE_READ as REPEATABLE_READ

OWN_SETTINGS = {
    "options": "-c search_path=tenant -c statement_timeout=47000",
    "isolation_level": REPEATABLE_READ,
}

url = urlsplit(os.environ["DATABASE_URL"])
database = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": url.hostname,
    "PORT": url.port,
    "NAME": url.path[1:],
    "USER": url.username,
    "PASSWORD": unquote(url.password),
    "CONN_MAX_AGE": None,
    "OPTIONS": OWN_SETTINGS if "OWN_SETTINGS" in os.environ else {},
}
settings.configure(DATABASES={"default": database}, USE_TZ=True)
django.setup()


class Written(models.Model):
    id = models.BigAutoField(primary_key=True)
    client = models.TextField()
    worker = models.IntegerField()
    n = models.IntegerField()

    class Meta:
        app_label = "drivers"
        db_table = "written"


def write_and_read(worker: int, n: int) -> str:
    try:
        with transaction.atomic():
            Written.objects.create(client="django", worker=worker, n=n)
        row = Written.objects.get(client="django", worker=worker, n=n)
        return f"{row.client}:{row.n}"
    finally:
        close_old_connections()


run_workers(write_and_read)
