"""Django's models and migrations, its own accounts and sessions included: a program as its users write it."""

import datetime as dt
import io
import os
import pathlib
import random
import sys
import time
import uuid
from decimal import Decimal

import django
from django.conf import settings

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent))
from steps import end, equal, restart_the_node, sqlstate, step, version

env = os.environ
settings.configure(
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": env["PGHOST"], "PORT": env["PGPORT"], "NAME": env["PGDATABASE"], "USER": env["PGUSER"],
            "PASSWORD": env["PGPASSWORD"],
            "OPTIONS": {"sslmode": env["PGSSLMODE"], "sslrootcert": env.get("PGSSLROOTCERT")},
            "CONN_MAX_AGE": None,
            "CONN_HEALTH_CHECKS": True,
        }
    },
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions", "django.contrib.postgres",
                    "survey"],
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    SECRET_KEY="of a program that serves nobody",
    TIME_ZONE="UTC",
    USE_TZ=True,
)
django.setup()

from django.contrib.auth.models import Group, User
from django.contrib.sessions.backends.db import SessionStore
from django.core.management import call_command
from django.db import IntegrityError, OperationalError, close_old_connections, connection, transaction
from django.db.models import Avg, Count, Exists, F, OuterRef, Q
from django.db.models.functions import TruncMonth
from survey.models import Reef, Sample, Sighting, Tag

SAMPLE = {
    "id": 1,
    "small": -32768,
    "large": 2**63 - 1,
    "price": Decimal("12345678901234567890.123456789"),
    "ratio": 0.1,
    "label": "Ärger, 'quotes', \"more\", \\ and\nlines 🐠",
    "valid": True,
    "taken": dt.datetime(2024, 2, 29, 23, 59, 59, 123456, tzinfo=dt.timezone.utc),
    "day": dt.date(1582, 10, 15),
    "at_time": dt.time(13, 14, 15, 16),
    "span": dt.timedelta(days=3, seconds=4, microseconds=5),
    "code": uuid.UUID("01234567-89ab-cdef-0123-456789abcdef"),
    "document": {"a": [1, 2.5, None, True], "ü": {"b": "c"}},
    "counts": [1, None, -3],
    "tags": ["plain", 'with "quotes"', "and, commas", "NULL", ""],
    "raw": bytes(range(256)),
}
NOTHING = {name: None for name in SAMPLE} | {"id": 2}


def retrying(work):
    """Runs work(attempt) in a transaction until it was not disturbed; answers how many it took."""
    for attempt in range(1, 20):
        try:
            with transaction.atomic():
                with connection.cursor() as cursor:
                    cursor.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
                work(attempt)
            return attempt
        except OperationalError as error:
            if sqlstate(error) not in ("40001", "40P01"):
                raise
            time.sleep(random.uniform(0, 0.02) * attempt)
    raise RuntimeError("too many retries")


def said(*words, **options):
    out = io.StringIO()
    call_command(*words, stdout=out, **options)
    return out.getvalue()


version(django.get_version())

with step("connect"):
    with connection.cursor() as cursor:
        cursor.execute("SELECT current_user")
        equal(cursor.fetchone()[0], env["PGUSER"])
    assert connection.pg_version >= 150000, connection.pg_version
    call_command("check", databases=["default"])

with step("migrate"):
    said("migrate")
    assert "No migrations to apply" in said("migrate")
    assert "No changes detected" in said("makemigrations", check_changes=True, dry_run=True)

with step("downgrade"):
    said("migrate", "survey", "zero")
    said("migrate")

with step("write"):
    equal(Reef.objects.get().name, "first")
    Reef.objects.all().delete()
    north = Reef.objects.create(name="north", depth=Decimal("12.5"))
    Reef.objects.bulk_create([Reef(name="South", depth=3), Reef(name="empty")])
    by_zone = Reef.objects.raw("SELECT id, name FROM survey_reef JOIN reef_zones USING (name) ORDER BY zone, name")
    equal([reef.name for reef in by_zone], ["empty", "south", "north"])
    Sighting.objects.bulk_create(
        Sighting(reef=north, species="turtle", seen=dt.datetime(2024, 1, day, tzinfo=dt.timezone.utc)) for day in range(1, 11))
    moray = Sighting.objects.create(reef=north, species="moray")
    moray.tags.set([Tag.objects.create(name="shy"), Tag.objects.create(name="night")])
    Sighting.objects.create(reef=north, species="parrotfish").tags.add(Tag.objects.get(name="night"))
    equal(Reef.objects.filter(name="north").update(visits=F("visits") + 1), 1)
    equal(Reef.objects.get_or_create(name="south")[1], False)
    equal(Reef.objects.update_or_create(name="south", defaults={"depth": 4})[1], False)
    Reef.objects.bulk_create(
        [Reef(name="empty", depth=None)], update_conflicts=True, unique_fields=["name"], update_fields=["depth"])
    user = User.objects.create_user("ann", "ann@example.org", "secret")
    user.groups.add(Group.objects.create(name="divers"))
    session = SessionStore()
    session["basket"] = [1, 2]
    session.save()
    equal(SessionStore(session.session_key)["basket"], [1, 2])

with step("read"):
    reefs = Reef.objects.prefetch_related("sightings").order_by("name")
    equal([(reef.name, reef.depth, reef.visits, len(reef.sightings.all())) for reef in reefs],
          [("empty", None, 0, 0), ("north", Decimal("12.50"), 1, 12), ("south", Decimal("4.00"), 0, 0)])
    turtles = Sighting.objects.select_related("reef").filter(
        Q(species__istartswith="TURT") | Q(species__regex="^turt"), reef__depth__range=(10, 20), seen__year=2024).order_by("-seen")[3:5]
    equal([(turtle.seen.day, turtle.reef.name) for turtle in turtles], [(7, "north"), (6, "north")])
    equal(list(Reef.objects.annotate(seen=Count("sightings")).filter(seen__gt=0).values_list("name", "seen")), [("north", 12)])
    equal(Reef.objects.filter(Exists(Sighting.objects.filter(reef=OuterRef("pk"), tags__name="shy"))).get().name, "north")
    equal(list(Tag.objects.annotate(n=Count("sighting")).order_by("-n", "name").values_list("name", "n")), [("night", 2), ("shy", 1)])
    equal(Reef.objects.aggregate(mean=Avg("depth"))["mean"], Decimal("8.25"))
    by_month = Sighting.objects.filter(species="turtle").annotate(month=TruncMonth("seen")).values("month").annotate(n=Count("id"))
    equal([(row["month"].date(), row["n"]) for row in by_month], [(dt.date(2024, 1, 1), 10)])
    equal(Sighting.objects.filter(seen__date=dt.date(2024, 1, 3)).count(), 1)
    equal(Reef.objects.filter(sightings__tags__name="night").distinct().count(), 1)
    both = Reef.objects.filter(name="south").union(Reef.objects.filter(name="empty")).order_by("name")
    equal(list(both.values_list("name", flat=True)), ["empty", "south"])
    equal(User.objects.filter(groups__name="divers").get().check_password("secret"), True)
    equal(user.has_perm("survey.add_reef"), False)
    assert Reef.objects.filter(name="north").explain()

with step("cursor"):
    equal(sum(1 for _ in Sighting.objects.order_by("id").iterator(chunk_size=5)), 12)

with step("rollback"):
    try:
        with transaction.atomic():
            Reef.objects.all().delete()
            raise ZeroDivisionError
    except ZeroDivisionError:
        pass
    with transaction.atomic():
        try:
            with transaction.atomic():  # a savepoint
                Reef.objects.create(name="north")
        except IntegrityError as error:
            equal(sqlstate(error), "23505")
        Reef.objects.select_for_update().filter(name="south").update(visits=7)
    equal(sum(Reef.objects.values_list("visits", flat=True)), 8)
    for make, state in [(lambda: Sighting.objects.create(reef_id=-1, species="ghost"), "23503"),
                        (lambda: Reef.objects.create(name="hill", depth=-1), "23514"),
                        (lambda: Reef.objects.create(name=None), "23502")]:
        try:
            with transaction.atomic():
                make()
            raise AssertionError(f"{state} did not come")
        except IntegrityError as error:
            equal(sqlstate(error), state)

with step("deferred"):
    with transaction.atomic():  # Django's foreign keys are checked at the end, so what is pointed at may come later
        Sighting.objects.create(reef_id=1_000_000, species="early")
        Reef.objects.create(id=1_000_000, name="late")
    Reef.objects.get(name="late").delete()
    equal(Sighting.objects.count(), 12)

with step("types"):
    Sample.objects.bulk_create([Sample(**SAMPLE), Sample(**NOTHING)])
    for wanted in (SAMPLE, NOTHING):
        sample = Sample.objects.get(id=wanted["id"])
        found = {name: getattr(sample, name) for name in wanted}
        equal(found | {"raw": found["raw"] and bytes(found["raw"])}, wanted)
    found = Sample.objects.filter(
        document__contains={"a": [1]}, document__ü__b="c", document__has_key="a", tags__contains=["plain"], counts__0=1, tags__len=5,
        code=SAMPLE["code"], taken__date=dt.date(2024, 2, 29))
    equal(list(found.values_list("id")), [(1,)])

with step("reflect"):
    models = said("inspectdb")
    for words in ["class SurveyReef(models.Model)", "name = models.TextField(unique=True)",
                  "depth = models.DecimalField(max_digits=6, decimal_places=2, blank=True, null=True",
                  "reef = models.ForeignKey(SurveyReef, models.DO_NOTHING)", "document = models.JSONField(blank=True, null=True)",
                  "id = models.BigAutoField(primary_key=True)", "db_table_comment = 'where divers go'",
                  "unique_together = (('reef', 'species', 'seen'),)"]:
        assert words in models, f"inspectdb lacks {words!r}: {models}"
    with connection.cursor() as cursor:
        constraints = connection.introspection.get_constraints(cursor, "survey_sighting")
        equal((constraints["sighting_by_species"]["columns"], constraints["sighting_by_species"]["orders"]),
              (["species", "seen"], ["ASC", "DESC"]))
        equal([sequence["table"] for sequence in connection.introspection.get_sequences(cursor, "survey_reef")], ["survey_reef"])

with step("conflict"):
    def visit(attempt):
        reef = Reef.objects.get(name="north")
        if attempt == 1:
            other = connection.copy()
            with other.cursor() as cursor:
                cursor.execute("UPDATE survey_reef SET visits = visits + 10 WHERE name = 'north'")
            other.close()
        reef.visits += 1
        reef.save()

    equal(retrying(visit), 2)
    equal(Reef.objects.get(name="north").visits, 12)

with step("restart"):
    restart_the_node()
    close_old_connections()  # as at the beginning of each request
    equal(Sighting.objects.count(), 12)
    Reef.objects.create(name="new")
    equal(bytes(Sample.objects.get(id=1).raw), SAMPLE["raw"])

with step("flush"):
    said("flush", interactive=False)
    equal(Reef.objects.count(), 0)

end()
