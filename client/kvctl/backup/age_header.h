/* age_header.h - the text header of an age file, and the nonce that follows it. They determine the payload key. */
#ifndef KV_KVCTL_BACKUP_AGE_HEADER_H
#define KV_KVCTL_BACKUP_AGE_HEADER_H

#include "client/kvctl/backup/age.h"

/* Generates a file key, and appends a header that wraps it for each recipient. */
void age_header_write(const struct age_keys *recipients, struct buf *out,
                      uint8_t payload_key[AGE_KEY_SIZE]);
/* Authenticates the header at the start of @data. @size includes the nonce.
 *   ERR_MORE  (without a message)      ERR_PERMISSION      ERR_CORRUPT */
enum err age_header_read(const struct age_keys *identities, struct slice data, uint64_t *size,
                         uint8_t payload_key[AGE_KEY_SIZE], char *message);

#endif
