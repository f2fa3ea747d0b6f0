from pydantic import BaseModel


class Signup(BaseModel):
    email: str
    seats: int
    referrer: str | None = None
    tags: list[str] = []
