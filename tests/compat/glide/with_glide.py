"""Connects Valkey GLIDE to the given ports, then writes and reads. The first argument is standalone or cluster."""

import sys

import glide_sync as glide

addresses = [glide.NodeAddress("127.0.0.1", int(port)) for port in sys.argv[2:]]
# The default timeouts of 250 ms and 2 s are too short for a busy test machine.
if sys.argv[1] == "cluster":
    advanced = glide.AdvancedGlideClusterClientConfiguration(connection_timeout=20_000)
    client = glide.GlideClusterClient.create(
        glide.GlideClusterClientConfiguration(addresses, request_timeout=20_000, advanced_config=advanced))
else:
    advanced = glide.AdvancedGlideClientConfiguration(connection_timeout=20_000)
    client = glide.GlideClient.create(
        glide.GlideClientConfiguration(addresses, request_timeout=20_000, advanced_config=advanced))

count = client.incr("connections")
assert client.get("connections") == b"%d" % count
client.close()
print(count)
