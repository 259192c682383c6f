/* host_signal.h - signal handling during startup, which can take minutes with many keys or while waiting for an
 * address.
 *
 * The signals are blocked from the start of main(), so that none is lost: the kernel drops signals for which PID 1
 * of a container has no handler. A thread receives SIGTERM and SIGINT and exits with status 0. That is safe at any
 * time, because the data directory survives crashes. SIGHUP stays pending until the event loop handles it. */
#ifndef KV_SERVER_HOST_HOST_SIGNAL_H
#define KV_SERVER_HOST_HOST_SIGNAL_H

/* Call on the main thread before any other thread exists. */
void host_signal_begin(void);
/* Call once the event loop has its own handlers. Pending signals are delivered to them. */
void host_signal_end(void);

#endif
