"""Reads and writes ConfigMaps of the namespace `default` through an API server.

  config_maps.py KUBECONFIG ADDRESS METHOD NAME VALUE
"""

import json
import sys
import urllib.request

sys.dont_write_bytecode = True
from api_client import tls_context

kubeconfig, address, method, name, value = sys.argv[1:]
context = tls_context(kubeconfig)

url = f"https://{address}:6443/api/v1/namespaces/default/configmaps"
config_map = {"metadata": {"name": name}, "data": {"value": value}}
request = urllib.request.Request(url if method == "POST" or not name else f"{url}/{name}", method=method,
                                 data=json.dumps(config_map).encode() if value else None, headers={"Content-Type": "application/json"})
print(urllib.request.urlopen(request, context=context, timeout=10).read().decode())
