/* host_key_scan.h - walks the data directory for storage/key_usage.h. It blocks. */
#ifndef KV_SERVER_HOST_HOST_KEY_SCAN_H
#define KV_SERVER_HOST_HOST_KEY_SCAN_H

#include "storage/keyring.h"

#define HOST_KEY_SCAN_PATH_SIZE 300u

/* Marks the retired keys that nothing beneath @directory uses, and returns whether there were any. @blocker receives a
 * path that has a retired key or is unreadable, or an empty text. @descriptor is that of the open directory. */
bool host_key_scan(struct keyring *keyring, const char *directory, int descriptor,
                   char blocker[HOST_KEY_SCAN_PATH_SIZE]);

#endif
