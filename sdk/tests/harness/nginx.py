"""nginx as a load balancer. It passes `Host` on, as docs/access/browser.md asks.

Otherwise only its user, files and ports differ from the defaults.
"""

import grp
import os
import pwd

from .processes import Process, reserve_port

_CONFIGURATION = """
daemon off;
user {user};
pid nginx.pid;
events {{}}
http {{
    access_log access.log;
    client_body_temp_path temporary;
    proxy_temp_path temporary;
    fastcgi_temp_path temporary;
    scgi_temp_path temporary;
    uwsgi_temp_path temporary;

    upstream backends {{ {servers} }}
    server {{
        listen 127.0.0.1:{port};
        proxy_set_header Host $http_host;
        location / {{ proxy_pass http://backends; }}
    }}
}}
"""


class Nginx:
    """Shares the requests for `url` among the ports of the backends."""

    def __init__(self, directory, backends):
        port = reserve_port()
        servers = " ".join(f"server 127.0.0.1:{each.port};" for each in backends)
        directory.mkdir()
        file = directory / "nginx.conf"
        user = (
            f"{pwd.getpwuid(os.getuid()).pw_name} {grp.getgrgid(os.getgid()).gr_name}"
        )
        file.write_text(_CONFIGURATION.format(user=user, port=port, servers=servers))
        command = ["nginx", "-p", directory, "-c", file, "-e", "stderr"]
        self._process = Process(command, directory / "error.log")
        self.access_log = directory / "access.log"
        self.url = f"http://127.0.0.1:{port}"

    def assert_running(self):
        self._process.assert_running()

    def close(self):
        self._process.end()
