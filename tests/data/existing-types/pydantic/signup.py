from pydantic import BaseModel


class Signup(BaseModel, extra="forbid"):
    email: str
    seats: int
    referrer: str | None = None
    tags: list[str] = []
