/* store_reopen.h - lets an event loop keep running while a store is closed and opened again on another thread.
 *
 * The loop uses a *placeholder* meanwhile: a store without files, log or client keys, whose applied index is 0. No read
 * index is ever reached there. It has the vote of the old store and its small internal keys, so that users, options and
 * the cluster version do not change. Nothing may be appended to it, and store_close() frees it without any I/O. */
#ifndef KV_STORAGE_STORE_REOPEN_H
#define KV_STORAGE_STORE_REOPEN_H

#include "storage/store.h"

/* Gives the placeholder for @store, whose views of the past and streams end. */
struct store *store_detach(struct store *store);
bool store_is_placeholder(const struct store *store);
/* Completes the operations of a detached @store without blocking. Call it in each iteration until it returns true.
 * The disk is then idle, and another thread may call store_install_finish() and store_close(). If @is_closing, it
 * returns true at once, and the caller blocks in those functions itself. */
bool store_drain(struct store *store, struct store *placeholder, bool is_closing);

#endif
