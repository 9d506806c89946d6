"""`frozen_dataclass` gives a class the same behaviour as the standard decorator."""

import copy
from dataclasses import FrozenInstanceError, astuple, dataclass, field, replace
from itertools import product

import pytest

from rke2_acceptance.frozen import frozen_dataclass


def build_samples(decorate):
    """Return instances of classes with each kind of field and of inheritance."""

    @decorate
    class Empty:
        pass

    @decorate
    class Single:
        number: float

    @decorate
    class Child(Single):
        secret: str = field(default="key", repr=False)
        note: str = field(default="", compare=False)
        items: list = field(default_factory=list, hash=False)

    @decorate
    class OwnMethods:
        number: int

        def __eq__(self, other):
            return isinstance(other, OwnMethods)

        def __hash__(self):
            return 7

        def __repr__(self):
            return "own"

    recursive = Child(2)
    recursive.items.append(recursive)
    return [
        *(Empty(), Empty(), Single(1), Single(1), Single(2), Single(NOT_A_NUMBER)),
        *(Child(1), Child(1, note="x"), Child(1, "other"), Child(1, items=[1]), recursive),
        *(OwnMethods(1), OwnMethods(2), (1,)),
    ]


NOT_A_NUMBER = float("nan")
STANDARD = build_samples(dataclass(frozen=True, slots=True))
FAST = build_samples(frozen_dataclass)


@pytest.mark.parametrize("function", [repr, hash])
def test_the_text_and_the_hash_are_the_standard_ones(function):
    assert list(map(function, FAST)) == list(map(function, STANDARD))


def test_the_same_instances_are_equal():
    def compare_all(samples):
        return [first == second for first, second in product(samples, repeat=2)]

    assert compare_all(FAST) == compare_all(STANDARD)


def test_an_instance_is_a_frozen_dataclass_with_slots():
    child = FAST[6]
    assert astuple(replace(child, number=3)) == (3, "key", "", [])
    assert copy.deepcopy(child) == child
    assert not hasattr(child, "__dict__")
    with pytest.raises(FrozenInstanceError):
        child.number = 2


def test_the_standard_decorator_can_extend_the_class():
    @dataclass(frozen=True)
    class Extended(type(FAST[2])):
        name: str

    assert Extended(1, "a") == Extended(1, "a") != Extended(1, "b")
