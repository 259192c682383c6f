/* age.h - streaming encryption in the age format, version 1, with X25519 keys (https://c2sp.org/age).
 *
 * After an error, @message (ERR_MESSAGE_SIZE) says what happened and what to do. It never contains a secret. */
#ifndef KV_KVCTL_BACKUP_AGE_H
#define KV_KVCTL_BACKUP_AGE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define AGE_KEYS_MAX 32u
#define AGE_KEY_SIZE 32u

/* Recipients (public keys) or identities (private keys). Zero-initialized: none. */
struct age_keys {
    uint8_t keys[AGE_KEYS_MAX][AGE_KEY_SIZE];
    uint32_t count;
};
struct age_writer;
struct age_reader;

/* The option --recipient: public keys separated by commas, or the path of a recipients file. This function and the next
 * accept several values, joined with CTL_KEY_SEPARATOR. */
enum err age_load_recipients(const char *text, struct age_keys *recipients, char *message);
/* The option --identity: a file as age-keygen writes it. */
enum err age_load_identities(const char *path, struct age_keys *identities, char *message);
/* The same for the contents of such a file. Messages call it @origin. */
enum err age_parse_identities(struct slice text, const char *origin, struct age_keys *identities,
                              char *message);
/* @start: the first 64 bytes of a file, or all of a shorter one. */
bool age_is_encrypted(struct slice start);

/* These append ciphertext to @out. The last call of age_write() has @is_last. */
struct age_writer *age_writer_create(const struct age_keys *recipients, struct buf *out);
void age_write(struct age_writer *writer, struct slice data, bool is_last, struct buf *out);
void age_writer_destroy(struct age_writer *writer);

struct age_reader *age_reader_create(const struct age_keys *identities);
/* Appends authenticated plaintext to @out. Only a call with @is_last detects truncation.
 *   ERR_PERMISSION  no identity matches, or there is none      ERR_CORRUPT */
enum err age_read(struct age_reader *reader, struct slice data, bool is_last, struct buf *out,
                  char *message);
void age_reader_destroy(struct age_reader *reader);

#endif
