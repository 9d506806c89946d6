"""Finds the ConfigMaps that pods use, so that the drift drill can prefer an unused one."""

from __future__ import annotations

from dataclasses import replace

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import Object, Struct, parse_list
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.query import Observer, Query, query


class _Reference(Struct, frozen=True):
    name: str = ""


class _VolumeSource(Struct, frozen=True):
    config_map: _Reference = _Reference()


class _Projection(Struct, frozen=True):
    sources: tuple[_VolumeSource, ...] | None = None


class _Volume(_VolumeSource, frozen=True):
    projected: _Projection = _Projection()


class _EnvironmentSource(Struct, frozen=True):
    config_map_ref: _Reference = _Reference()
    config_map_key_ref: _Reference = _Reference()


class _Variable(Struct, frozen=True):
    value_from: _EnvironmentSource = _EnvironmentSource()


class _Container(Struct, frozen=True):
    env: tuple[_Variable, ...] = ()
    env_from: tuple[_EnvironmentSource, ...] = ()


class _PodSpec(Struct, frozen=True):
    volumes: tuple[_Volume, ...] = ()
    containers: tuple[_Container, ...] = ()
    init_containers: tuple[_Container, ...] = ()


class _Pod(Object, frozen=True):
    """A pod's references. `PodObject` omits them, because health decodes every pod with it."""

    spec: _PodSpec = _PodSpec()


class ConfigMapUsage(Observer):
    """Queries for the ConfigMaps that pods use."""

    @query
    def used_names(self, namespace: str) -> Query[frozenset[str] | None]:
        """Return the names of the used ConfigMaps, or None if listing pods is forbidden."""
        request = objects.build_list_request(self.cluster, PodObject.path_in(namespace))
        # A slim list has neither variables nor projected volumes.
        result = yield replace(request, slim=False)
        if objects.is_forbidden(result):
            return None
        return objects.parse_response(result, parse_used_names)


def parse_used_names(text: str) -> frozenset[str]:
    """Parse a list of pods, and return the ConfigMaps that they mount or take variables from."""
    references: list[_Reference] = []
    # Finished pods count too, because a CronJob will start another one.
    for pod in parse_list(text, _Pod):
        for volume in pod.spec.volumes:
            references.append(volume.config_map)
            references += [source.config_map for source in volume.projected.sources or ()]
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            references += [source.config_map_ref for source in container.env_from]
            references += [variable.value_from.config_map_key_ref for variable in container.env]
    return frozenset(reference.name for reference in references if reference.name)
