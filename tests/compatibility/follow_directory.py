"""Record a `config follow --to` directory, and check that a later binary can use it."""

from fixtures import extract, pack
from member import Member
from quorate_harness import Failure, Process, eventually

FILES = ["follow.tar.xz"]
FOLLOW = ["config", "follow", "shop/prod", "--secrets", "--to=follow"]
RELEASES = "/v1/configs/shop/prod/releases"
# Every release's directory has these items.
RECORDED = {"pool.size": "10", "nginx/site.conf": "listen 80;\n", "db.password": "old"}
# This changes two items, removes one, and adds one.
NEXT = {"nginx/site.conf": "listen 81;\n", "db.password": "new", "added": "yes"}


def record(program, folder):
    with Member(program, folder) as member:
        member.start()
        publish(member, RECORDED)
        member.run(*FOLLOW, "--once")
    expect_files(folder / "follow", RECORDED)
    pack(folder / "follow", folder / "follow.tar.xz")


def check(program, release, folder):
    extract(release / "follow.tar.xz", folder)
    directory = folder / "follow"
    recorded = (directory / "pool.size").resolve().parent
    with Member(program, folder) as member:
        member.start()
        publish(member, NEXT)
        member.stop()

        with follow(member, "--once") as init_container:
            eventually(lambda: init_container.poll() is not None, "follow to exit")
            if init_container.returncode != 0:
                raise init_container.failure()
        expect_files(directory, RECORDED)

        init_container.log.unlink()
        with follow(member) as follower:

            def has_noticed_outage():
                follower.assert_running()
                return "keeping the existing files" in follower.log.read_text()

            def has_removed_old_release():
                follower.assert_running()
                return not recorded.exists()

            eventually(has_noticed_outage, "follow to keep the existing files")
            expect_files(directory, RECORDED)
            member.start()
            eventually(has_removed_old_release, "follow to replace the recorded files")
            expect_files(directory, NEXT)


def publish(member, items):
    member.call("POST", RELEASES, {"changes": items, "secret": ["db.password"]})


def follow(member, *flags):
    command = [member.program, *FOLLOW, "--command-timeout=1s", *flags]
    env = member.env | member.environment()
    log = member.directory / "follow.log"
    return Process(command, log, cwd=member.directory, env=env)


def expect_files(directory, items):
    """Fail unless a program that reads the directory would see exactly `items`."""
    found = {}
    for entry in directory.glob("[!.]*"):
        for file in entry.iterdir() if entry.is_dir() else [entry]:
            text = file.read_text() if file.exists() else "a dangling link"
            found[str(file.relative_to(directory))] = text
    if found != items:
        raise Failure(f"expected the files {items}, got {found}")
