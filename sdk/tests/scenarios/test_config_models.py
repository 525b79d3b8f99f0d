"""Tests that every SDK binds the cases in bindings.json to the same typed settings."""

import json
from collections import defaultdict

from quorate_harness import eventually

from harness.programs import ROOT
from harness.proxy import Action


def load_cases():
    """Return one case per release. Accepted scalars share releases, to save time."""
    table = json.loads((ROOT / "sdk/tests/bindings.json").read_text())
    cases = [case for case in table if "items" in case]
    accepted = defaultdict(lambda: {"items": {}, "fields": {}})
    for scalar in (case for case in table if "field" in case):
        field = scalar["field"]
        cases += [{"items": {field: bad}, "error": field} for bad in scalar["rejects"]]
        for index, (value, result) in enumerate(scalar["accepts"]):
            accepted[index]["items"][field] = value
            accepted[index]["fields"][field] = result
    return [*cases, *accepted.values()]


CASES = load_cases()


def comparable(value):
    """Drop absent fields and normalize how each language spells names."""
    if isinstance(value, list):
        return list(map(comparable, value))
    if not isinstance(value, dict):
        return value
    return {
        name.replace("_", "").lower(): comparable(field)
        for name, field in value.items()
        if field is not None
    }


def test_model_field_binds_value_or_fails_validation(each_sdk, api):
    for number, case in enumerate(CASES):
        api.publish(case["items"], f"case/{number}")

    def scenario(client, _):
        for number, case in enumerate(CASES):
            config = client.config(set=f"case/{number}", model="table")
            if "error" in case:
                assert case["error"] in config.fails("Invalid")["message"].lower(), case
            else:
                values = config.expect("ready")["values"]
                assert comparable(values) == comparable(case["fields"]), case

    each_sdk(scenario)


def test_numbers_are_exact_in_reads_streams_and_caches(each_sdk, api, tmp_path):
    numbers = [2**53 + 1, 2**64 - 1, -(2**63), 0.1 + 0.2, 2.2250738585072014e-308]

    def scenario(client, proxy):
        name = f"numbers/{client.driver.sdk}"
        cache = tmp_path / f"{client.driver.sdk}.json"
        api.publish({"extra": numbers}, name)
        client.config(set=name).expect("ready", values={"extra": numbers})
        config = client.config(set=name, model="table", cache=str(cache))
        config.expect("ready")
        config.expect("applied")
        api.publish({"extra": numbers[::-1], "label": 2.0}, name)
        expected = {"extra": numbers[::-1], "label": "2.0"}
        assert comparable(config.expect("applied")["values"]) == expected

        eventually(lambda: cache.exists() and "label" in cache.read_text(), "the cache")
        client.reopen()
        outage = proxy.outage(Action.DROP_REQUEST)
        config = client.config(set=name, model="table", cache=str(cache))
        assert comparable(config.expect("ready")["values"]) == expected
        outage.end()

    each_sdk(scenario)


def test_nested_secret_fails_binding_without_leaking_value(each_sdk, api):
    api.publish({"db.host": "a"})
    api.publish_secret("db.max-conns", "hunter2")

    def scenario(client, _):
        assert "secret" in client.config(model="table").fails("Invalid")["message"]
        error = client.config(model="table", secrets=True).fails("Invalid")
        assert "hunter2" not in error["message"] + client.log()

    each_sdk(scenario)
