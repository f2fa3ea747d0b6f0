from django.core.management.base import BaseCommand

from shop.jobs import worker


class Command(BaseCommand):
    help = "Runs jobs until SIGTERM or Ctrl-C."

    def handle(self, *args: object, **options: object) -> None:
        worker.run()
