"""What the models of all Kubernetes kinds share: metadata, conditions, selectors and parsing.

Each kind has one model, in this package. A model declares the fields that some check reads. A
missing field takes its default, because the API omits empty fields, and a value of the wrong type
raises `ParseError`.

`parse_object` and `parse_list` are strict: they also reject an unexpected null, and an object that
fails its `validate`. `decode` is lenient, for checks that read every object of any cluster.
"""

import re
import shlex
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from operator import attrgetter
from typing import Annotated, Any, ClassVar, Final, Literal, cast

import msgspec
from msgspec import Meta, field

from rke2_acceptance.cluster.queries.json_models import JsonModel
from rke2_acceptance.cluster.queries.results import ParseError, require_unique

LONG_AGO: Final = datetime(1970, 1, 1, tzinfo=UTC)
"""Stands for a missing timestamp, so that a missing one never excuses a bad state."""

Time = Annotated[datetime, Meta(tz=True)]
Quantities = dict[str, str | float]
"""Amounts of resources by name, such as `{"cpu": "250m"}`. `parse_quantity` reads the values."""

_QUANTITY: Final = re.compile(r"([+-]?[\d.]+(?:[eE][+-]?\d+)?)([A-Za-z]{0,2})")
_FACTORS: Final = (
    {"n": 1e-9, "u": 1e-6, "m": 1e-3, "": 1.0}
    | {unit: 1000.0**power for power, unit in enumerate("kMGTPE", 1)}
    | {f"{unit}i": 1024.0**power for power, unit in enumerate("KMGTPE", 1)}
)


class Struct(JsonModel, frozen=True, gc=False):
    """A part of a Kubernetes object. Fields that are not declared are skipped while decoding."""


class Reference(Struct, frozen=True):
    """The name of an object."""

    name: str = ""
    namespace: str = ""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}".removeprefix("/")

    def kubectl(self, *arguments: str) -> str:
        """Return the kubectl command with these arguments, followed by the object's name."""
        namespace = ("-n", self.namespace) if self.namespace else ()
        return shlex.join(["kubectl", *namespace, *arguments, self.name])


class OwnerReference(Struct, frozen=True):
    """An owner of an object. The one that is its controller recreates it if it is deleted."""

    kind: str = ""
    name: str = ""
    uid: str = ""
    controller: bool = False
    api_version: str = ""


class Write(Struct, frozen=True):
    """An entry of `managedFields`."""

    time: Time | None = None


class Metadata(Reference, frozen=True):
    """The metadata of an object.

    The two timestamps are the API's text, as the results of fixtures have always had them. Checks
    use `created` and `deletion_due`.
    """

    uid: str = ""
    resource_version: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    generation: int = 0
    creation_timestamp: str | None = None
    deletion_timestamp: str | None = None
    deletion_grace_period_seconds: int = 0
    owner_references: tuple[OwnerReference, ...] = ()
    managed_fields: tuple[Write, ...] = ()

    def __post_init__(self) -> None:
        # A malformed timestamp makes the object unreadable, whichever check reads it.
        _parse_time(self.creation_timestamp)
        _parse_time(self.deletion_timestamp)

    @property
    def created(self) -> datetime | None:
        """Return when the object was created by the API server's clock, if that is reported."""
        return _drop_zero_time(_parse_time(self.creation_timestamp))

    @property
    def exists_since(self) -> datetime:
        """Return when the object was created, or `LONG_AGO` if that is not reported."""
        return self.created or LONG_AGO

    @property
    def deletion_due(self) -> datetime | None:
        """Return the end of the object's grace period, or None if it is not being deleted."""
        return _parse_time(self.deletion_timestamp)

    @property
    def changed_at(self) -> datetime:
        """Return when the object or its status was last written."""
        return max([self.exists_since, *(write.time or LONG_AGO for write in self.managed_fields)])

    def require_created(self) -> datetime:
        """Return when the object was created, or raise `ParseError` if that is not reported."""
        if (created := self.created) is None:
            raise ParseError("creationTimestamp is not a timestamp")
        return created


class Condition(Struct, frozen=True):
    """A condition in an object's status. `status` is `True`, `False` or `Unknown`, as a string."""

    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_transition_time: Time | None = None
    last_update_time: Time | None = None
    last_heartbeat_time: Time | None = None

    def __str__(self) -> str:
        return ": ".join(filter(None, (f"{self.type}={self.status}", self.reason, self.message)))

    @property
    def since(self) -> datetime | None:
        """Return when the condition got its status by the reporter's clock, if that is reported."""
        return _drop_zero_time(self.last_transition_time)

    @property
    def changed_at(self) -> datetime:
        """Return when the condition got its status, or `LONG_AGO` if that is not reported."""
        return self.since or LONG_AGO


class Status(Struct, frozen=True):
    """The status of an object."""

    phase: str = ""
    conditions: tuple[Condition, ...] = ()

    def find(self, kind: str, *statuses: str) -> Condition | None:
        """Return the condition of that type, if it has one of the statuses or none is given."""
        for condition in self.conditions:
            if condition.type == kind:
                return condition if not statuses or condition.status in statuses else None
        return None

    def validate(self) -> None:
        """Raise `ParseError` if a condition is repeated or has an invalid status."""
        require_unique(self.conditions, "a condition", attrgetter("type"))
        if any(item.status not in {"True", "False", "Unknown"} for item in self.conditions):
            raise ParseError("a condition's status is not True, False or Unknown")


class Expression(Struct, frozen=True):
    """One of a selector's `matchExpressions`."""

    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"]
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels satisfy it. For `Gt` and `Lt`, the label only has to exist."""
        if self.operator in {"In", "NotIn"}:
            return (labels.get(self.key) in self.values) is (self.operator == "In")
        return (self.key in labels) is (self.operator != "DoesNotExist")


class Selector(Struct, frozen=True):
    """A label selector. An empty one selects everything."""

    match_labels: dict[str, str] | None = field(default_factory=dict)
    match_expressions: tuple[Expression, ...] | None = ()

    def __post_init__(self) -> None:
        for expression in self.match_expressions or ():
            if expression.operator in {"Gt", "Lt"}:
                raise ParseError("only a node affinity can compare labels with Gt or Lt")

    @property
    def expressions(self) -> tuple[Expression, ...]:
        """Return the expressions that an object's labels must all satisfy."""
        labels = self.match_labels or {}
        exact = (Expression(key, "In", (value,)) for key, value in labels.items())
        return *exact, *(self.match_expressions or ())


class Object(Struct, frozen=True):
    """An object of any kind, and the base class of the models.

    Attributes:
        kind_name: The kind that a model stands for.
        path: The API path of the list of all objects of that kind.
        required: The dotted paths of the fields that `validate` requires besides the name.
        kind: The kind that the object states. The items of a list need not state one.
    """

    kind_name: ClassVar[str] = ""
    path: ClassVar[str]
    required: ClassVar[tuple[str, ...]] = ()
    metadata: Metadata
    kind: str = ""

    def __str__(self) -> str:
        return str(self.metadata)

    def __repr__(self) -> str:
        # pytest prints the operands of a failed assertion, and the fields can hold secrets.
        return f"<{type(self).__name__} {str(self)!r}>"

    def __hash__(self) -> int:
        return hash(str(self))

    @classmethod
    def path_in(cls, namespace: str) -> str:
        """Return the API path of the list of this kind's objects in one namespace."""
        group, _, resource = cls.path.rpartition("/")
        return f"{group}/namespaces/{namespace}/{resource}"

    @classmethod
    def path_of(cls, name: str, namespace: str = "") -> str:
        """Return the API path of one object of this kind."""
        return f"{cls.path_in(namespace) if namespace else cls.path}/{name}"

    @property
    def name(self) -> str:
        """Return the object's name."""
        return self.metadata.name

    @property
    def namespace(self) -> str:
        """Return the object's namespace, which is empty for a cluster-scoped object."""
        return self.metadata.namespace

    @property
    def uid(self) -> str:
        """Return the object's UID, which changes if the object is deleted and created again."""
        return self.metadata.uid

    @property
    def deleting(self) -> bool:
        """Return whether the object is being deleted."""
        return self.metadata.deletion_timestamp is not None

    @property
    def controller(self) -> OwnerReference | None:
        """Return the owner that is marked as its controller, or None if there is none."""
        return next((owner for owner in self.metadata.owner_references if owner.controller), None)

    def validate(self) -> None:
        """Raise `ParseError` if the object is incomplete, invalid or of another kind."""
        if self.kind_name and self.kind not in {"", self.kind_name}:
            raise ParseError(f"expected an object of kind {self.kind_name}")
        require_fields(self, "metadata.name", *self.required)
        for owner in self.metadata.owner_references:
            require_fields(owner, "kind", *(("name", "uid") if owner.controller else ()))


class ListMetadata(Struct, frozen=True):
    """The metadata of a list. `token` is empty on its last page."""

    token: str = field(name="continue", default="")
    resource_version: str = ""
    remaining_item_count: int = 0


class Page[StructT: Struct](Struct, frozen=True):
    """A list of objects, or one page of it."""

    kind: str
    items: list[StructT]
    metadata: ListMetadata = ListMetadata()

    def __post_init__(self) -> None:
        if not self.kind.endswith("List"):
            raise ParseError("the response is not a list")


class MetadataPage[StructT: Struct](Page[StructT], frozen=True):
    """A page with only the objects' metadata. The API writes its items as null if it has none."""

    items: list[StructT] = field(default_factory=list)


class _FirstPage(Struct, frozen=True):
    items: list[Struct] | None
    metadata: ListMetadata = ListMetadata()


def parse_list_size(text: str) -> int:
    """Parse the first page of a list, and return the number of objects on all of its pages."""
    page = decode(text, _FirstPage, strict=True)
    return len(page.items or ()) + page.metadata.remaining_item_count


def parse_object[ObjectT: Object](text: str, kind: type[ObjectT]) -> ObjectT:
    """Parse the JSON of one complete object that states this kind, or raise `ParseError`."""
    item = decode(text, kind, strict=True)
    if kind.kind_name and not item.kind:
        raise ParseError(f"expected an object of kind {kind.kind_name}")
    item.validate()
    return item


def parse_list[ObjectT: Object](text: str, kind: type[ObjectT]) -> tuple[ObjectT, ...]:
    """Parse the JSON of a list of complete objects, which may be empty, or raise `ParseError`."""
    items = decode_page(text, kind, strict=True).items
    for item in items:
        item.validate()
    return tuple(items)


def parse_unique_list[ObjectT: Object](text: str, kind: type[ObjectT]) -> tuple[ObjectT, ...]:
    """Parse a list as `parse_list` does, and also reject a name that is repeated."""
    return require_unique(parse_list(text, kind), f"a {kind.kind_name}", str)


def decode_page[StructT: Struct](
    text: str, kind: type[StructT], *, strict: bool = False
) -> Page[StructT]:
    """Decode the JSON of a list, or of one page of it, as `decode` does."""
    page: Page[StructT] = decode(text, cast("Any", Page)[kind], strict=strict)
    return page


def decode[StructT: Struct](text: str, kind: type[StructT], *, strict: bool = False) -> StructT:
    """Decode JSON as that type, or raise `ParseError`.

    Go writes some empty values as null, which counts as absent unless `strict` is set.
    """
    try:
        try:
            return msgspec.json.decode(text, type=kind)
        except msgspec.ValidationError:
            if strict:
                raise
            return msgspec.convert(_drop_nulls(msgspec.json.decode(text)), kind)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise ParseError(str(error)) from None


def require_fields(struct: Struct, *paths: str) -> None:
    """Raise `ParseError` if a field, named by its dotted path, is None or an empty string."""
    for path in paths:
        if attrgetter(path)(struct) in (None, ""):
            raise ParseError(f"the {type(struct).__name__} has no {path}")


@lru_cache(maxsize=1024)
def parse_quantity(quantity: str | float) -> float:
    """Return the value of a Kubernetes quantity, such as `250m` or `2Gi`."""
    match = _QUANTITY.fullmatch(str(quantity))
    if not match or match[2] not in _FACTORS:
        raise ValueError(f"{quantity!r} is not a quantity")
    return float(match[1]) * _FACTORS[match[2]]


def _parse_time(text: str | None) -> datetime | None:
    """Parse a timestamp that has a time zone, or raise `msgspec.ValidationError`."""
    if text is None:
        return None
    # Converting to an annotated type is several times slower, so only the error comes from it.
    time = msgspec.convert(text, datetime)
    return time if time.tzinfo else msgspec.convert(text, Time)


def _drop_zero_time(time: datetime | None) -> datetime | None:
    """Return the time, or None if it is before 1970, as Go's zero time is."""
    return time if time and time >= LONG_AGO else None


def _drop_nulls(value: object) -> object:
    """Return a copy of a JSON value without the object keys whose value is null."""
    if isinstance(value, dict):
        return {key: _drop_nulls(item) for key, item in value.items() if item is not None}
    return list(map(_drop_nulls, value)) if isinstance(value, list) else value
