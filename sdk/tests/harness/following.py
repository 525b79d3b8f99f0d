"""Steps of the scenarios in which a client follows a configuration."""


def follow(client, api, **fields):
    """Follows a new configuration. Returns its name, and the call."""
    name = f"shop/{client.driver.sdk}"
    api.publish({"size": 1}, name)
    config = client.config(set=name, **fields)
    config.expect("applied")
    config.expect("ready", version=1)
    return name, config


def roll_out(api, name, changes):
    """Begins a rollout whose bake outlasts the scenario."""
    step = {"percent": 100, "min_acks": 1, "bake": "1h"}
    release = {"changes": changes, "rollout": {"steps": [step]}}
    api.request("POST", f"configs/{name}/releases", release)


def await_report(api, name, version, status):
    fields = {"items.0.version": version, "items.0.status": status}
    return api.expect(f"configs/{name}/clients", fields)["items"][0]
