"""What the tests run on: members, drivers, a faulty proxy and nginx."""
