"""The Prometheus metrics of one process, such as etcd, a kubelet or an API server."""

import math
import re
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.results import ParseError

START_TIME_METRIC: Final = "process_start_time_seconds"
_SAMPLE: Final = re.compile(r"(?m)^(\w+)(\{.*\}|) (\S+)")
_BOUND: Final = re.compile(r'\ble="([^"]+)"')


@dataclass(frozen=True, slots=True)
class SlowCount:
    """How many observations of a histogram exceeded a threshold, as far as its buckets tell.

    Attributes:
        threshold: The threshold in seconds.
        bound: The bound of the bucket that decides. It is the first at or above the threshold, or
            the largest if there is none.
        slow: The number of observations above that bound.
        total: The number of all observations.
        seconds: The sum of all observations, or None if it is not reported.
    """

    threshold: float
    bound: float
    slow: float
    total: float
    seconds: float | None

    def describe(self) -> str:
        """Return the duration that the slow observations are known to exceed."""
        if self.bound < self.threshold:
            return f"{self.bound:g} s, beyond which the histogram cannot tell"
        if self.bound > self.threshold:
            return f"{self.threshold:g} s (counted from the bucket of {self.bound:g} s)"
        return f"{self.threshold:g} s"


@dataclass(frozen=True, slots=True)
class Metrics:
    """The series of one process: for each name, the labels as text and the value."""

    series: dict[str, list[tuple[str, float]]]

    def total(self, name: str, labels: str = "") -> float:
        """Return the sum of the series whose labels match a pattern. The metric must exist."""
        return sum(value for text, value in self.series[name] if re.search(labels, text))

    def count(self, name: str, labels: str = "") -> float:
        """Return `total` for a counter with labels, which is absent until it first increases.

        A counter that the component does not export at all therefore counts as zero too.
        """
        return self.total(name, labels) if name in self.series else 0

    @property
    def start_time(self) -> float:
        """Return the Unix time at which the process started, or 0 if it does not say."""
        return max(value for _, value in self.series.get(START_TIME_METRIC, [("", 0)]))

    def count_slower(self, histogram: str, seconds: float) -> SlowCount:
        """Return how many observations took longer than that. The histogram must exist."""
        buckets: dict[float, float] = {}
        for labels, count in self.series[f"{histogram}_bucket"]:
            bound = float(_BOUND.findall(labels)[0])
            buckets[bound] = buckets.get(bound, 0) + count
        total = buckets.pop(math.inf)
        bounds = sorted(buckets)
        bound = next((bound for bound in bounds if bound >= seconds), bounds[-1])
        has_sum = f"{histogram}_sum" in self.series
        duration = self.total(f"{histogram}_sum") if has_sum else None
        return SlowCount(seconds, bound, total - buckets[bound], total, duration)


def parse_metrics(text: str) -> Metrics:
    """Parse Prometheus' text format, or raise `ParseError`."""
    series: dict[str, list[tuple[str, float]]] = {}
    for name, labels, value in _SAMPLE.findall(text):
        try:
            series.setdefault(name, []).append((labels, float(value)))
        except ValueError:
            raise ParseError("the value of a metric is not a number") from None
    if not series:
        raise ParseError("the response has no metrics")
    return Metrics(series)
