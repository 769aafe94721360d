# with_django.py migrate|write: a client of 526_sandbox_frameworks.pl
import sys
import dj_database_url, django
from django.conf import settings
from django.core.management import call_command

settings.configure(DATABASES={"default": dj_database_url.config()},
                   INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth"])
django.setup()
if sys.argv[1] == "migrate":
    call_command("migrate", verbosity=0)
else:
    from django.contrib.auth.models import Group
    Group.objects.create(name="written")
