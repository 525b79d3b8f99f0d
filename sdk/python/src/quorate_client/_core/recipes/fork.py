"""Makes the clients for threads usable in the child of a fork.

Each call notices a fork by the pid, because servers such as uWSGI fork without
Python's hooks. The hook only lets a child follow its settings before its first call.
"""

import _thread
import os
from weakref import WeakSet

from ..base.thread_runtime import ThreadRuntime
from .context import Context
from .service import Service

runtimes = WeakSet[ThreadRuntime]()


def register(runtime: ThreadRuntime, context: Context) -> None:
    def start_afresh() -> None:
        if services := context.reset_after_fork():
            # Thread.start would wait. With gevent, that lets the parent's greenlets
            # run in a child that is only about to call exec.
            _thread.start_new_thread(runtime.locked, (resume, services))

    runtime.on_fork = start_afresh
    runtimes.add(runtime)


def resume(services: list[Service]) -> None:
    for service in services:
        if not service.channel.is_draining:
            service.resume_after_fork()


def follow_fork() -> None:
    for runtime in list(runtimes):
        runtime.follow_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=follow_fork)
