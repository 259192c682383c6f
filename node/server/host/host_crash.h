/* host_crash.h - reports a fatal signal, a failed CHECK or a failed allocation, and names the request at fault.
 *
 * The crashing thread builds the report without the heap. Whatever needs the heap or may block, namely TLS and the
 * encrypted data directory, runs on the watchdog's thread. An alarm bounds it all, because the crashing thread may hold
 * any lock. A report has no key, value or other argument. */
#ifndef KV_SERVER_HOST_HOST_CRASH_H
#define KV_SERVER_HOST_HOST_CRASH_H

struct host_core;

/* Call on the main thread. */
void host_crash_install(void);
/* The calling thread runs @host from now on; NULL: no longer. A request that occupies it for long is announced to the
 * peers as a suspect (node/replication/forwarding/poison.h). */
void host_crash_attach(struct host_core *host);

#endif
