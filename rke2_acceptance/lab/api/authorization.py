"""Impersonation, access reviews and RBAC in the lab's API.

The lab has no roles or bindings, so it behaves like a new cluster: the group system:masters may do
everything, and ordinary users and default service accounts may only discover the API and review
themselves. Kubernetes' own components and other service accounts have roles that the lab does not
model. It answers 501 for them, because a guess could make a check pass.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import urlsplit

from rke2_acceptance.lab.api import paths
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.api.responses import (
    ApiResponse,
    StatusError,
    bad_request_error,
    build_json_response,
)
from rke2_acceptance.lab.api.rules import build_forbidden_response
from rke2_acceptance.lab.model.pki import ClientIdentity

_MASTERS, _AUTHENTICATED = "system:masters", "system:authenticated"
_DEFAULT_ACCOUNT = re.compile(r"system:serviceaccount:([^:]+):default")
_PUBLIC_PATH = re.compile(r"/(healthz|livez|readyz|version/?|(api|apis|openapi)(/.*)?)")
_REVIEW_PATH = re.compile(
    r"/apis/(auth(?:oriz|entic)ation\.k8s\.io/v1)/(?:namespaces/[^/]+/)?(\w+reviews)"
)
_REVIEW_KINDS = {
    f"{kind.lower()}s": kind
    for kind in (
        *("SubjectAccessReview", "LocalSubjectAccessReview"),
        *("SelfSubjectAccessReview", "SelfSubjectReview"),
    )
}


@dataclass(frozen=True, slots=True)
class User:
    """The identity that a request is authorized as."""

    name: str
    groups: tuple[str, ...]

    def is_administrator(self) -> bool:
        """Return whether the user may do everything; raise 501 if its roles are not modelled."""
        if _MASTERS in self.groups:
            return True
        built_in = self.name.startswith("system:") and not _DEFAULT_ACCOUNT.fullmatch(self.name)
        known_groups = (_AUTHENTICATED, "system:serviceaccounts")
        if built_in or any(
            group.startswith("system:") and not group.startswith(known_groups)
            for group in self.groups
        ):
            raise not_modelled_error(f"the roles of {self.name}")
        return False


def not_modelled_error(feature: str) -> StatusError:
    """Return the 501 error for a feature of the real API server that the lab lacks."""
    return StatusError(501, "NotImplemented", f"the embedded lab does not model {feature}")


def get_effective_user(client: ClientIdentity, headers: Iterable[tuple[str, str]]) -> User:
    """Return the impersonated user, or else the administrator that the certificate names."""
    lowercase_headers = [(name.lower(), value) for name, value in headers]
    name = next((value for key, value in lowercase_headers if key == "impersonate-user"), "")
    groups = [value for key, value in lowercase_headers if key == "impersonate-group"]
    if not name:
        if any(key.startswith("impersonate-") and value for key, value in lowercase_headers):
            raise bad_request_error(
                "requested groups, extra fields or a UID without impersonating a user"
            )
        return User(client.user, (_MASTERS, _AUTHENTICATED))
    if not groups and (account := _DEFAULT_ACCOUNT.fullmatch(name)):
        groups = ["system:serviceaccounts", f"system:serviceaccounts:{account[1]}"]
    return User(name, tuple(dict.fromkeys([*groups, _AUTHENTICATED])))


def find_rbac_denial(user: User, method: str, path: str) -> ApiResponse | None:
    """Return the 403 that RBAC gives to the request, or None if it is allowed."""
    review = _REVIEW_PATH.fullmatch(urlsplit(path).path)
    if user.is_administrator() or (review and review[2].startswith("self")):
        return None
    target = paths.parse_request_target(path)
    if target is None:
        raise not_modelled_error(f"{method} {path} for {user.name}")
    return build_forbidden_response(target, method, ClientIdentity(user.name, is_valid=True))


def is_review_request(method: str, path: str) -> bool:
    """Return whether the request creates an access review or a token review."""
    return method == "POST" and bool(_REVIEW_PATH.fullmatch(urlsplit(path).path))


def handle_review_request(user: User, path: str, body: KubeObject) -> ApiResponse:
    """Return the response to a review request from `user`."""
    match = _REVIEW_PATH.fullmatch(urlsplit(path).path)
    assert match is not None
    if not (kind := _REVIEW_KINDS.get(match[2])):
        raise not_modelled_error(match[2])
    result: KubeObject = {"kind": kind, "apiVersion": match[1], "metadata": {}}
    if kind == "SelfSubjectReview":
        identity = {"username": user.name, "groups": user.groups}
        return build_json_response(201, result | {"status": {"userInfo": identity}})
    spec = body.get("spec") or {}
    if not kind.startswith("Self"):
        user = User(spec.get("user") or "", tuple(spec.get("groups") or ()))
    if not (user.name or user.groups):
        raise _invalid_review_error(
            kind, "spec.user", "at least one of user or group must be specified"
        )
    if ("resourceAttributes" in spec) == ("nonResourceAttributes" in spec):
        message = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        raise _invalid_review_error(kind, "spec.resourceAttributes", message)
    allowed = user.is_administrator() or (_AUTHENTICATED in user.groups and _is_public(spec))
    return build_json_response(201, result | {"spec": spec, "status": {"allowed": allowed}})


def _is_public(spec: KubeObject) -> bool:
    """Return whether the roles system:discovery and system:basic-user allow what is reviewed."""
    if url := spec.get("nonResourceAttributes"):
        return url.get("verb") == "get" and bool(_PUBLIC_PATH.fullmatch(url.get("path", "")))
    resource = spec.get("resourceAttributes") or {}
    return resource.get("verb") == "create" and (
        f"{resource.get('resource')}.{resource.get('group')}"
        in {
            "selfsubjectaccessreviews.authorization.k8s.io",
            "selfsubjectrulesreviews.authorization.k8s.io",
            "selfsubjectreviews.authentication.k8s.io",
        }
    )


def _invalid_review_error(kind: str, field: str, reason: str) -> StatusError:
    """Return the HTTP 422 error for an access review that has an invalid field."""
    return StatusError(422, "Invalid", f'{kind} "" is invalid: {field}: Invalid value: {reason}')
