"""Makes the clients for threads usable in the child of a fork."""

import _thread
import os
from weakref import WeakSet

from .context import Context
from .service import Service
from .thread_runtime import ThreadRuntime

contexts = WeakSet[Context]()


def reset_in_child() -> None:
    for context in list(contexts):
        runtime = context.runtime
        assert isinstance(runtime, ThreadRuntime)
        runtime.reset_after_fork()
        services = runtime.run(context.leave_to_parent())
        if services:
            # Thread.start would wait. With gevent, that lets the parent's greenlets
            # run in a child that is only about to call exec.
            _thread.start_new_thread(resume, (runtime, services))


def resume(runtime: ThreadRuntime, services: list[Service]) -> None:
    with runtime.lock:
        for service in services:
            if not service.context.is_draining:
                service.resume_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_in_child)
