"""Runs the loop of a Patroni replica with Patroni's own client for etcd, but without PostgreSQL.

Usage: patroni-member.py NAME discover|fixed ADDRESS...

It prints one line of JSON per event, and exits when its input closes.
"""

import json
import logging
import os
import sys
import threading
import time

from patroni.dcs import get_dcs

LOOP_SECONDS = 1


def report(call, at_ms=None):
    print(json.dumps({"call": call, "atMs": at_ms or int(time.time() * 1000)}), flush=True)


def exit_with_input():
    sys.stdin.read()
    os._exit(0)


def main():
    name, mode, *hosts = sys.argv[1:]
    logging.disable(logging.CRITICAL)
    threading.Thread(target=exit_with_input, daemon=True).start()
    settings = {"scope": "db", "name": name, "ttl": 20, "loop_wait": 5, "retry_timeout": 5}
    dcs = get_dcs({**settings, "etcd3": {"hosts": hosts, "use_proxies": mode == "fixed"}})
    # Patroni picks its first node at random.
    dcs._client.set_base_uri(f"http://{hosts[0]}")
    lease = dcs._lease
    while True:
        try:
            report("Watch", int(dcs.get_cluster().initialize))
            if dcs.touch_member({"xlog_location": time.time_ns()}):
                report("Put")
        except Exception as error:  # noqa: BLE001 (Patroni's loop survives every error too.)
            logging.getLogger(__name__).debug("the round failed: %r", error)
        if dcs._lease != lease:
            report("lease lost")
        time.sleep(LOOP_SECONDS)


main()
