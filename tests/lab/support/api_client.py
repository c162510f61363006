"""Lists Secrets on each API server until its input ends, and keeps a watch open there, as controllers do. Prints the times of all answers.

  api_client.py KUBECONFIG ADDRESS...
"""

import base64
import contextlib
import http.client
import re
import ssl
import sys
import tempfile
import threading
import time
from pathlib import Path

SECRETS = "/api/v1/namespaces/default/secrets"


def tls_context(kubeconfig):
    text = Path(kubeconfig).read_text()
    decoded = {key: base64.b64decode(value).decode() for key, value in re.findall(r"(\S+)-data: (\S+)", text)}
    context = ssl.create_default_context(cadata=decoded["certificate-authority"])
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    with tempfile.NamedTemporaryFile("w") as client:
        client.write(decoded["client-certificate"] + decoded["client-key"])
        client.flush()
        context.load_cert_chain(client.name)
    return context


def repeat(context, address, path, timeout, answers):
    while True:
        connection = http.client.HTTPSConnection(address, 6443, context=context, timeout=timeout)
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            if b'"name":"db"' in response.read() and response.status == 200:
                answers.append(time.time())
        time.sleep(0.5)


def main():
    context, answers = tls_context(sys.argv[1]), []
    for address in sys.argv[2:]:
        for request in (SECRETS, 2, answers), (f"{SECRETS}?watch=1", 600, []):
            threading.Thread(target=repeat, args=(context, address, *request), daemon=True).start()
    sys.stdin.read()
    print(sorted(answers))


if __name__ == "__main__":
    main()
