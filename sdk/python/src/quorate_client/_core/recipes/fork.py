"""Makes threaded clients usable in a forked child.

Every call checks the process ID to detect a fork, because servers such as uWSGI fork
without running Python's hooks. The only reason we register a hook as well is so that
the child can receive settings updates and look for dead processes before it makes its
first call.
"""

import _thread
import os
from weakref import WeakSet, ref

from ..base.thread_runtime import ThreadRuntime
from .context import Context
from .service import Service

runtimes = WeakSet[ThreadRuntime]()


def register(runtime: ThreadRuntime, context: Context) -> None:
    def start_afresh() -> None:
        services = context.reset_after_fork()
        if services or context.channel.options.session_dir:
            # `Thread.start` would block. Under gevent, that would give the parent's
            # greenlets a chance to run in a child that's about to exec.
            _thread.start_new_thread(runtime.locked, (resume, context, services))

    # The lookout's thread refers to the runtime, and mustn't keep the client alive.
    context.channel.on_fork = start_afresh
    runtime.on_fork = ref(start_afresh)
    runtimes.add(runtime)


def resume(context: Context, services: list[Service]) -> None:
    context.lookout.start()
    for service in services:
        if not service.channel.is_draining:
            service.resume_after_fork()


def follow_fork() -> None:
    for runtime in list(runtimes):
        runtime.follow_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=follow_fork)
