from uuid import UUID, uuid4

from django.db import models


class Invoice(models.Model):
    id: models.UUIDField[UUID, UUID] = models.UUIDField(primary_key=True, default=uuid4)
    is_paid: models.BooleanField[bool, bool] = models.BooleanField(default=False)
