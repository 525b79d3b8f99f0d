"""Tests that no SDK silently does without a secret."""

import pytest
from quorate_harness import eventually

from harness.following import await_report, follow

CACHE_WARNING = "the cache can't start this service"


def test_published_secret_is_hidden_from_other_readers(each_sdk, api):
    def scenario(client, _):
        name = f"shop/{client.driver.sdk}"
        values = {"a": "one", "b": "two", "size": 1}
        publish = client.do("publish", set=name, values=values, secret=["a", "b"])
        publish.expect("published", version=1)
        api.expect(f"configs/{name}", {"values": {"size": 1}, "secrets": ["a", "b"]})
        client.config(set=name, secrets=True).expect("ready", values=values)

    each_sdk(scenario)


def test_exposed_value_only_becomes_secret_if_allowed(each_sdk, api):
    def scenario(client, _):
        name = f"shop/{client.driver.sdk}"
        api.publish({"password": "old"}, name)
        release = {"set": name, "values": {"password": "old"}, "secret": ["password"]}
        client.do("publish", **release).fails("Problem", code="secret-exposed")
        client.do("publish", **release, allow_exposed=True).expect("published")
        api.expect(f"configs/{name}", {"secrets": ["password"]})

    each_sdk(scenario)


def test_map_rejects_releases_while_its_key_is_secret(each_sdk, api):
    def scenario(client, _):
        name, config = follow(client, api)
        api.publish({"password": "old"}, name)
        await_report(api, name, 2, "applied")
        api.publish_secret("password", "new", name)
        error = await_report(api, name, 3, "failed")["error"]
        assert "password is now a secret" in error
        api.publish({"size": 2}, name)
        await_report(api, name, 4, "failed")
        kept = {"size": 1, "password": "old"}
        config.do("settings").expect("settings", version=2, values=kept)
        api.publish({"password": None}, name)
        await_report(api, name, 5, "applied")

    each_sdk(scenario)


def test_map_accepts_secret_that_it_never_had(each_sdk, api):
    def scenario(client, _):
        name, config = follow(client, api)
        api.publish_secret("password", "new", name)
        await_report(api, name, 2, "applied")
        config.do("settings").expect("settings", version=2, values={"size": 1})

    each_sdk(scenario)


def test_restarted_map_remembers_its_keys_through_the_cache(each_sdk, api, tmp_path):
    def scenario(client, _):
        cache = tmp_path / client.driver.sdk
        name, _ = follow(client, api, cache=str(cache))
        eventually(cache.exists, "the cache file")
        client.reopen()
        api.publish_secret("size", 2, name)
        config = client.config(set=name, cache=str(cache))
        config.expect("ready", version=1, values={"size": 1})
        assert "size is now a secret" in await_report(api, name, 2, "failed")["error"]

        client.reopen()
        config = client.config(set=name, cache=str(cache), secrets=True)
        config.expect("ready", version=2, values={"size": 2})

    each_sdk(scenario)


def test_new_map_does_not_pass_off_secret_as_missing(program, connect, api):
    api.publish({"size": 1, "password": "old"})
    api.publish_secret("password", "new")
    client = connect(program=program)
    config = client.config()
    config.expect("ready", values={"size": 1})
    if "failing_lookup" in program.without:
        client.await_log("leaving out secrets", "password")
        return
    config.do("setting", key="size").expect("setting", value=1)
    config.do("setting", key="missing").expect("setting", value=None)
    error = config.do("setting", key="password").fails("Invalid")
    assert "password is a secret" in error["message"]


@pytest.mark.parametrize(
    ("key", "old", "new"),
    [
        ("pool.size", 1, 2),
        ("pool", {"size": 1}, {"size": 2}),
        ("zones.eu.host", "a", "b"),
        ("zones", {"eu": {"host": "a"}}, {"eu": {"host": "b"}}),
    ],
    ids=["field", "field-in-object", "map-entry", "whole-map"],
)
def test_optional_field_does_not_replace_secret(each_sdk, api, key, old, new):
    def scenario(client, _):
        name = f"shop/{client.driver.sdk}"
        api.publish({key: old}, name)
        client.config(set=name, model="table").expect("ready")
        api.publish_secret(key, new, name)
        assert "secret" in await_report(api, name, 2, "failed")["error"]
        client.reopen()
        assert key in client.config(set=name, model="table").fails("Invalid")["message"]

    each_sdk(scenario)


def test_model_needs_no_secret_that_it_does_not_use(each_sdk, api, tmp_path):
    def scenario(client, _):
        name = f"shop/{client.driver.sdk}"
        options = {"set": name, "model": True, "cache": str(tmp_path / name)}
        api.publish({"pool.size": 1, "password": "old"}, name)
        client.config(**options).expect("ready")
        api.publish_secret("password", "new", name)
        await_report(api, name, 2, "applied")

        client.reopen()
        client.config(**options, secrets=True).expect("ready", version=2)
        assert CACHE_WARNING not in client.log()

    each_sdk(scenario)


@pytest.mark.parametrize("model", [{}, {"model": True}], ids=["map", "model"])
def test_cache_that_cannot_start_service_warns_once(each_sdk, api, tmp_path, model):
    def scenario(client, _):
        name = f"shop/{client.driver.sdk}"
        api.publish_secret("pool.size", 1, name)
        cache = str(tmp_path / name)
        client.config(set=name, secrets=True, cache=cache, **model).expect("ready")
        client.await_log(CACHE_WARNING, "pool.size")
        for version in (2, 3):
            api.publish({"other": version}, name)
            await_report(api, name, version, "applied")
        assert client.log().count(CACHE_WARNING) == 1

    each_sdk(scenario)
