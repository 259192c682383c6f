/* probe.h - recognizes the sessions of health probes (node/server/probe_client.h), which statistics leave out. */
#ifndef KV_SESSION_PROBE_H
#define KV_SESSION_PROBE_H

#include <string.h>

#include "node/session/session.h"

/* No socket has this address. Upstream and proxy sessions inherit it with the login. */
#define PROBE_ADDRESS "probe"

static inline bool probe_owns(const struct session *session)
{
    return memcmp(session->address, PROBE_ADDRESS, sizeof PROBE_ADDRESS) == 0;
}

#endif
