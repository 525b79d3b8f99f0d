"""Sets up users for the scenarios that enable authentication."""

from .api import Api
from .driver import data


def add_user(api, name, permission, folder):
    keys = {"key": data(f"{folder}/"), "range_end": data(f"{folder}0")}
    # A retry is rejected if the first attempt took effect, so we rely on the grants
    # below to confirm that these two requests succeeded.
    api.attempt("POST", "/v3/auth/role/add", {"name": name})
    api.attempt("POST", "/v3/auth/user/add", {"name": name, "password": "secret"})
    grant = {"name": name, "perm": {"permType": permission, **keys}}
    api.request("POST", "/v3/auth/role/grant", grant)
    api.request("POST", "/v3/auth/user/grant", {"user": name, "role": name})


def log_in(cluster, name, password="secret"):
    body = {"name": name, "password": password}
    return Api(cluster, None).request("POST", "/v3/auth/authenticate", body)["token"]
